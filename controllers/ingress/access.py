"""Finds the annotations that restrict access to an Ingress. Each is enforced, or the Ingress is closed. Pure.

Basic authentication and source ranges are enforced as ingress-nginx does. All other restrictions are known by
their words, so that a misspelt annotation or that of a rare controller closes the Ingress too.
"""

from __future__ import annotations

import re
from functools import partial

from apimachinery import objects as o
from apimachinery.objects import Object
from controllers.ingress import filters, htpasswd
from controllers.ingress.annotations import ALB, NGINX, Annotations, one_of, ranges, secret_key
from controllers.ingress.cache import Cache
from controllers.ingress.model import Access, Broken, Unsupported, User

REASON = "AccessControlFailed"
ALLOWING = (f"{NGINX}allowlist-source-range", f"{NGINX}whitelist-source-range", f"{ALB}inbound-cidrs")
# The last line has references to objects of a controller. We cannot know that these restrict nothing.
_RESTRICTING = re.compile(
    r"auth|jwt|oidc|openid|saml|ldap|\bsso\b|\biap\b|api-?key|password|login"
    r"|mtls|mutual|client-?(ca|cert|crl)|verify-client|tls[.-]options|ssl-profile|pass-?tls-?cert"
    r"|(white|black|allow|deny|block)[-_]?list|source-?range|cidr|\bacls?\b|ip-?(restrict|filter)|access-?(control|list)"
    r"|(allow|deny|block)(ed)?[-_](ip|source|user|group|domain|idp|any)|security-group|source-ip"
    r"|/conditions\.|konghq\.com/(methods|headers|snis)|route-acl|geo-?(ip|block)|block-|/waf$|protect-enable"
    r"|middleware|plugin|(?<!ssl-)(?<!lb-)polic(y|ies)|skipper-(filter|routes|predicate)|modules|pomerium|ambassador",
    re.IGNORECASE,
)
_HARMLESS = re.compile(
    r"limit-(white|allow)list|cors-|(referrer|content-security|permissions)-policy", re.IGNORECASE
)
_OFF = ("false", "none", "off")
_SNIPPET = re.compile(r"snippet|/config-(backend|frontend)|backend-config$", re.IGNORECASE)
_RESTRICTING_SNIPPET = re.compile(
    r"(^|[;{}])[ \t]*+(deny|allow|satisfy|internal|limit_except|include"
    r"|(auth|secure_link|ssl_verify|ssl_client)\w*|\w+_by_lua\w*|js_\w+)(?=[\s;{])"
    r"|\breturn\s+[45]\d\d|\bif\s*\(\s*\$(ssl_client|cookie_|arg|query_|geoip|http_(?!origin|host|upgrade))"
    r"|\bif\s*\(\s*\$\w{0,20}(remote_|real_ip|_addr|forwarded_for)"
    r"|(http|tcp)-request\s.{0,80}\b(deny|auth|reject|tarpit|silent-drop|return|lua)\b"
    # A path that is led to a fixed other one may be hidden that way. To add a slash hides nothing.
    r"|\bif\s*\(\s*\$(request_)?uri\b[^{}]{0,200}\{[^{}]{0,200}\b(return|rewrite)\s"
    r"|\brewrite\s++[\"'^(]{0,4}(?P<path>/\(?\w++)\S*+\s++(?![\"']?(?P=path))[^\s$;]++[\s;]"
    r"|REMOTE_ADDR|,(deny|drop|block)\b|(?i:SecRuleEngine\s+On)",
    re.MULTILINE,
)
# These hold for all paths of a host, whichever Ingress has them. So do those of NGINX's master Ingress.
_OF_HOSTS = re.compile(r"/(auth-tls-|server-snippet|client-ca)")
_MERGEABLE = "nginx.org/mergeable-ingress-type"
# Some controllers also take restrictions from the Service. GKE's BackendConfig may have IAP or Cloud Armor.
_OF_SERVICES = re.compile(r"alb\.ingress\.|konghq\.com/|haproxy\.(org|com)/")
_BACKEND_CONFIG = "cloud.google.com/backend-config"


def read(annotations: Annotations, cache: Cache, namespace: str, of_middlewares: Access) -> Access | None:
    """The restrictions of an Ingress, or None if it has none. Raises Broken if one cannot be enforced."""
    try:
        access = _enforced(annotations, cache, namespace)
    except Unsupported as error:
        raise Broken(REASON, str(error)) from None
    if others := [key for key in annotations.unread() if _restricts(key, annotations.values[key])]:
        raise Broken(REASON, f"{', '.join(others[:10])} may restrict access, and cannot be enforced")
    found = {access, of_middlewares} - {Access()}
    if len(found) > 1:
        raise Broken(REASON, "it has restrictions both in router.middlewares and in other annotations")
    return next(iter(found), None)


def of_host(annotations: Annotations) -> str:
    """An annotation that may restrict all Ingresses of the host, or "". None of these can be enforced."""
    is_master = annotations.values.get(_MERGEABLE) == "master"
    wide = (key for key in annotations.values if is_master or _OF_HOSTS.search(key))
    return next((key for key in wide if _restricts(key, annotations.values[key])), "")


def check_service(service: Object) -> None:
    """Raises Broken if an annotation of a Service may restrict access to it."""
    for key, value in sorted(o.annotations_of(service).items()):
        restricts = _OF_SERVICES.match(key) and _restricts(key, value.strip())
        if value.strip() and (restricts or key.endswith(_BACKEND_CONFIG)):
            raise Broken(
                REASON, f"{key} of Service {o.key(service)} may restrict access, and cannot be enforced"
            )


def _restricts(key: str, value: str) -> bool:
    if _SNIPPET.search(key) and _RESTRICTING_SNIPPET.search(value):
        return True
    # Only `false` switches a restriction off. The value `none` or `off` may also be the name of an object.
    off = value.lower() in (_OFF if key.endswith(("auth-type", "verify-client")) else _OFF[:1])
    return bool(_RESTRICTING.search(key)) and not off and not _HARMLESS.search(key)


def _enforced(annotations: Annotations, cache: Cache, namespace: str) -> Access:
    given = {name: annotations.strict(name, ranges, ()) for name in ALLOWING if annotations.text(name)}
    if len(set(given.values())) > 1:
        raise Unsupported(f"{' and '.join(given)} differ")
    access = Access(next(iter(given.values()), None), annotations.strict("denylist-source-range", ranges, ()))
    if annotations.strict("auth-type", one_of("basic", "none"), "none") == "none":
        return access
    is_map = annotations.strict("auth-secret-type", one_of("auth-file", "auth-map"), "") == "auth-map"
    users = annotations.strict("auth-secret", partial(_users, cache, namespace, is_map), ())
    if not users:
        raise Unsupported(f"{NGINX}auth-type: the annotation auth-secret is missing")
    return access._replace(
        users=users,
        realm=annotations.get("auth-realm", filters.header_value, ""),
        either=annotations.get("satisfy", one_of("all", "any"), "all") == "any",
    )


def _users(cache: Cache, namespace: str, is_map: bool, name: str) -> tuple[User, ...]:
    key = secret_key(name, namespace)
    if (secret := cache.get("Secret", key)) is None:
        raise Unsupported(f"Secret {key[:320]} does not exist")
    return htpasswd.users_of(secret, None if is_map else "auth")
