"""Reads the files of `--authentication-config` and `--authorization-config` (`apiserver.config.k8s.io/v1`).

A file is checked as a whole, and every fault is reported with its field.
"""

from __future__ import annotations

import ssl
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from apimachinery import meta
from apimachinery.objects import Object
from apimachinery.userfiles import configfile
from apiserver.auth import expressions
from apiserver.auth.webhookauthorizer import ACCESS_REVIEW, Settings, WebhookAuthorizer
from apiserver.options import AUTHORIZED_TTL, UNAUTHORIZED_TTL
from apiserver.registry.webhookclient import poster
from apiserver.registry.webhookconnections import WebhookConnections
from componentbase import tlsutil
from componentbase.flags import parse_duration
from kubeclient.transport import from_kubeconfig
from pki.kubeconfig import KubeconfigError

VERSIONS = tuple(f"apiserver.config.k8s.io/{version}" for version in ("v1", "v1beta1", "v1alpha1"))
MODES = ("Node", "RBAC", "AlwaysAllow", "AlwaysDeny")
MAX_WEBHOOK_SECONDS = 30.0
MAX_ISSUERS = 64
MAX_CONDITIONS = 64

_CLAIM = {"claim": str, "prefix": str, "expression": str}
_JWT = {
    "issuer": {
        "url": str,
        "discoveryURL": str,
        "certificateAuthority": str,
        "audiences": [str],
        "audienceMatchPolicy": str,
        "egressSelectorType": str,
    },
    "claimValidationRules": [{"claim": str, "requiredValue": str, "expression": str, "message": str}],
    "claimMappings": {
        "username": _CLAIM,
        "groups": _CLAIM,
        "uid": {"claim": str, "expression": str},
        "extra": [{"key": str, "valueExpression": str}],
    },
    "userValidationRules": [{"expression": str, "message": str}],
}
_WEBHOOK = {
    "authorizedTTL": str,
    "unauthorizedTTL": str,
    "cacheAuthorizedRequests": bool,
    "cacheUnauthorizedRequests": bool,
    "timeout": str,
    "subjectAccessReviewVersion": str,
    "matchConditionSubjectAccessReviewVersion": str,
    "failurePolicy": str,
    "connectionInfo": {"type": str, "kubeConfigFile": str},
    "matchConditions": [{"expression": str}],
}
AUTHENTICATION = {"anonymous": {"enabled": bool, "conditions": [{"path": str}]}, "jwt": [_JWT]}
AUTHORIZATION = {"authorizers": [{"type": str, "name": str, "webhook": _WEBHOOK}]}


class ConfigurationError(ValueError):
    """The error for an invalid file. The text names the file and every fault."""


def load(path: str, kind: str) -> Object:
    """Read an AuthenticationConfiguration or AuthorizationConfiguration.
    Raises ConfigurationError and OSError.
    """
    file = configfile.load(path, ConfigurationError)
    with file.locating(ConfigurationError):
        file.check_type(kind, VERSIONS)
        if kind == "AuthenticationConfiguration":
            document = file.decode(AUTHENTICATION)
            flaws = list(authentication_flaws(document))
        else:
            document = file.decode(AUTHORIZATION)
            flaws = list(authorization_flaws(document))
        if flaws:
            raise ValueError("; ".join(flaws))
    return document


def _repetitions(items: Iterable[Mapping[str, Any]], field: str, path: str) -> Iterator[str]:
    """A fault for each item whose field has the same value as in an earlier item."""
    seen = set()
    for index, item in enumerate(items):
        value = item.get(field)
        if value and value in seen:
            yield f"{path}[{index}].{field}: {value} is there twice"
        seen.add(value)


# -- authentication -----------------------------------------------------------------------------------------


def authentication_flaws(document: Object) -> Iterator[str]:
    issuers = document.get("jwt") or []
    if len(issuers) > MAX_ISSUERS:
        yield f"jwt has more than {MAX_ISSUERS} items"
    seen: set[str] = set()
    for at, each in enumerate(issuers):
        where = f"jwt[{at}]"
        yield from _issuer_flaws(each.get("issuer") or {}, f"{where}.issuer", seen)
        yield from _claim_rule_flaws(each.get("claimValidationRules", []), f"{where}.claimValidationRules")
        yield from _mapping_flaws(each.get("claimMappings") or {}, f"{where}.claimMappings")
        yield from _condition_flaws(
            each.get("userValidationRules", []), "user", f"{where}.userValidationRules"
        )
        if _trusts_unverified_email(each):
            yield (
                f"{where}.claimMappings.username.expression reads claims.email, so it, an extra mapping "
                "or a claim validation rule must read claims.email_verified"
            )
    yield from _repetitions((each.get("issuer", {}) for each in issuers), "discoveryURL", "jwt")
    anonymous = document.get("anonymous") or {}
    if anonymous.get("conditions") and not anonymous.get("enabled"):
        yield "anonymous.conditions: enabled should be set to true when conditions are defined"


def _trusts_unverified_email(jwt: Mapping[str, Any]) -> bool:
    """Many issuers let their users enter any address, also that of an administrator."""
    mappings = jwt.get("claimMappings", {})
    username = mappings.get("username", {}).get("expression", "")
    if not expressions.reads_claim(username, "email"):
        return False
    texts = [username]
    texts += [rule.get("expression", "") for rule in jwt.get("claimValidationRules", ())]
    texts += [extra.get("valueExpression", "") for extra in mappings.get("extra", ())]
    return not any(expressions.reads_claim(text, "email_verified") for text in texts)


def _claim_rule_flaws(rules: list[Object], path: str) -> Iterator[str]:
    for index, rule in enumerate(rules):
        where = f"{path}[{index}]"
        yield from _one_of(rule, ("claim", "expression"), where, is_condition=True)
        if rule.get("claim") and rule.get("message"):
            yield f"{where}.message does not go with a claim"
        if rule.get("expression") and rule.get("requiredValue"):
            yield f"{where}.requiredValue does not go with an expression"
    yield from _repetitions(rules, "claim", path)
    yield from _repetitions(rules, "expression", path)


def _condition_flaws(conditions: list[Object], variable: str, path: str) -> Iterator[str]:
    for index, condition in enumerate(conditions):
        if wrong := expressions.flaw(condition.get("expression"), variable, is_condition=True):
            yield f"{path}[{index}].expression: {wrong}"
    yield from _repetitions(conditions, "expression", path)


def _issuer_flaws(issuer: Mapping[str, Any], path: str, seen: set[str]) -> Iterator[str]:
    url, discovery = issuer.get("url") or "", issuer.get("discoveryURL") or ""
    for name, text in (("url", url), ("discoveryURL", discovery)):
        try:
            parts = urlsplit(text)
        except ValueError as error:
            yield f"{path}.{name} is not a URL: {error}"
            continue
        if "@" in parts.netloc or parts.fragment:
            yield f"{path}.{name} must have no user, password or fragment"
        elif (text or name == "url") and (parts.scheme != "https" or not parts.netloc or parts.query):
            yield f"{path}.{name} must be an https URL without a query, not {text!r}"
    if url in seen:
        yield f"{path}.url: {url} is there twice"
    seen.add(url)
    if discovery and discovery.rstrip("/") == url.rstrip("/"):
        yield f"{path}.discoveryURL must be different from url"
    if issuer.get("egressSelectorType"):
        yield f"{path}.egressSelectorType is not supported: this server connects to the issuer directly"
    audiences = issuer.get("audiences") or []
    if not audiences or not all(audiences):
        yield f"{path}.audiences must name at least one audience"
    if len(set(audiences)) < len(audiences):
        yield f"{path}.audiences names an audience twice"
    policy = issuer.get("audienceMatchPolicy") or ""
    if policy not in ("", "MatchAny") or (len(audiences) > 1 and not policy):
        yield f"{path}.audienceMatchPolicy must be MatchAny when there are several audiences"
    if authority := issuer.get("certificateAuthority"):
        try:
            tlsutil.client_context(authority.encode())
        except (ssl.SSLError, ValueError, TypeError) as error:
            yield f"{path}.certificateAuthority: {error}"


def _mapping_flaws(mappings: Mapping[str, Any], path: str) -> Iterator[str]:
    username = mappings.get("username") or {}
    yield from _one_of(username, ("claim", "expression"), f"{path}.username")
    for name in ("username", "groups"):
        source = mappings.get(name) or {}
        if source.get("claim") and source.get("prefix") is None:
            yield f"{path}.{name}.prefix is required when claim is set; it may be empty"
        if source.get("expression") and source.get("prefix") is not None:
            yield f"{path}.{name}.prefix does not go with an expression"
    for name in ("groups", "uid"):
        source = mappings.get(name) or {}
        if source.get("claim") or source.get("expression"):
            yield from _one_of(source, ("claim", "expression"), f"{path}.{name}")
    for at, each in enumerate(mappings.get("extra") or ()):
        key = str(each.get("key") or "")
        domain, _, rest = key.partition("/")
        reserved = any(f".{domain}".endswith(f".{own}") for own in ("k8s.io", "kubernetes.io"))
        if not rest or key != key.lower() or reserved or meta.dns1123_subdomain(domain):
            yield f"{path}.extra[{at}].key must be a path below a domain of your own, in lower case"
        if wrong := expressions.flaw(each.get("valueExpression"), "claims"):
            yield f"{path}.extra[{at}].valueExpression: {wrong}"
    yield from _repetitions(mappings.get("extra", ()), "key", f"{path}.extra")


def _one_of(
    source: Mapping[str, Any], names: tuple[str, str], path: str, *, is_condition: bool = False
) -> Iterator[str]:
    """Faults in a source that must have exactly one of two fields, such as a claim or an expression."""
    if bool(source.get(names[0])) == bool(source.get(names[1])):
        yield f"{path} must have either {names[0]} or {names[1]}"
    elif source.get("expression") and (
        wrong := expressions.flaw(source["expression"], "claims", is_condition=is_condition)
    ):
        yield f"{path}.expression: {wrong}"


# -- authorization ------------------------------------------------------------------------------------------


def authorization_flaws(document: Object) -> Iterator[str]:
    authorizers = document.get("authorizers") or []
    if not authorizers:
        yield "authorizers: at least one authorization mode must be defined"
    types: list[str] = []
    names: list[str] = []
    for at, each in enumerate(authorizers):
        kind, name, where = each.get("type") or "", each.get("name") or "", f"authorizers[{at}]"
        if kind not in (*MODES, "Webhook"):
            yield f"{where}.type must be one of {', '.join((*MODES, 'Webhook'))}, not {kind!r}"
        if kind in types and kind != "Webhook":
            yield f"{where}.type: {kind} is there twice"
        if not name or name in names:
            yield f"{where}.name must be there, and differ from others"
        elif problems := meta.dns1123_subdomain(name):
            yield f"{where}.name: {problems[0]}"
        types.append(kind)
        names.append(name)
        webhook = each.get("webhook")
        if (kind == "Webhook") != (webhook is not None):
            yield f"{where}.webhook is for the type Webhook, which needs it"
        elif webhook is not None:
            yield from _webhook_flaws(webhook, f"{where}.webhook")


def _seconds_in(duration: str) -> float:
    """Negative for an invalid duration."""
    try:
        return parse_duration(duration)
    except ValueError:
        return -1.0


def _webhook_flaws(webhook: Mapping[str, Any], path: str) -> Iterator[str]:
    if not 0 < _seconds_in(webhook.get("timeout") or "0s") <= MAX_WEBHOOK_SECONDS:
        yield f"{path}.timeout must be a duration above 0s and at most {MAX_WEBHOOK_SECONDS:g}s"
    for name in ("authorizedTTL", "unauthorizedTTL"):
        if _seconds_in(webhook.get(name, "0s")) < 0:
            yield f"{path}.{name} must be a duration of at least 0s"
    if webhook.get("subjectAccessReviewVersion") not in ("v1", "v1beta1"):
        yield f"{path}.subjectAccessReviewVersion must be v1 or v1beta1"
    if webhook.get("failurePolicy") not in ("NoOpinion", "Deny"):
        yield f"{path}.failurePolicy must be NoOpinion or Deny"
    connection = webhook.get("connectionInfo") or {}
    file = str(connection.get("kubeConfigFile") or "")
    if connection.get("type") != "KubeConfigFile":
        yield f"{path}.connectionInfo.type must be KubeConfigFile; others are not supported"
    elif not Path(file).is_absolute() or not Path(file).is_file():
        yield f"{path}.connectionInfo.kubeConfigFile must be the absolute path of a file, not {file!r}"
    given = webhook.get("matchConditions") or []
    version = webhook.get("matchConditionSubjectAccessReviewVersion")
    if (given or version) and version != "v1":
        yield f"{path}.matchConditionSubjectAccessReviewVersion must be v1"
    if len(given) > MAX_CONDITIONS:
        yield f"{path}.matchConditions has more than {MAX_CONDITIONS} items"
    yield from _condition_flaws(given, "request", f"{path}.matchConditions")


def webhook_of(entry: Mapping[str, Any], connections: WebhookConnections) -> WebhookAuthorizer:
    """The authorizer for one valid entry. Raises ConfigurationError for an invalid kubeconfig."""
    webhook = entry["webhook"]
    # Go cannot tell a TTL of 0s from an absent one, so both mean the default.
    authorized_ttl = parse_duration(webhook.get("authorizedTTL", "0s")) or AUTHORIZED_TTL
    unauthorized_ttl = parse_duration(webhook.get("unauthorizedTTL", "0s")) or UNAUTHORIZED_TTL
    settings = Settings(
        entry["name"],
        authorized_ttl if webhook.get("cacheAuthorizedRequests", True) else 0.0,
        unauthorized_ttl if webhook.get("cacheUnauthorizedRequests", True) else 0.0,
        webhook["failurePolicy"] == "Deny",
        tuple(each["expression"] for each in webhook.get("matchConditions") or ()),
        webhook["subjectAccessReviewVersion"],
    )
    file = webhook["connectionInfo"]["kubeConfigFile"]
    try:
        target = from_kubeconfig(file)
    except (KubeconfigError, OSError) as error:
        raise ConfigurationError(f"{file}: {error}") from error
    seconds = parse_duration(webhook["timeout"])
    return WebhookAuthorizer(settings, poster(connections, target, ACCESS_REVIEW, seconds))
