"""The flags for OpenID Connect and for webhooks, which are older than the configuration files."""

from __future__ import annotations

from pathlib import Path

from apimachinery.objects import Object
from apiserver.auth.oidc import JwtIssuer
from apiserver.auth.webhookauthorizer import ACCESS_REVIEW, Settings, WebhookAuthorizer
from apiserver.auth.webhooktokens import REVIEW_SCHEMA, WebhookTokens
from apiserver.registry.webhookclient import poster
from apiserver.registry.webhookconnections import WebhookConnections
from componentbase.flags import Values
from kubeclient.transport import from_kubeconfig


def issuer(values: Values) -> JwtIssuer | None:
    """The issuer of `--oidc-*`, if there is one. Raises OSError."""
    if not values.oidc_issuer_url:
        return None
    return JwtIssuer(issuer_entry(values), algorithms=values.oidc_signing_algs)


def issuer_entry(values: Values) -> Object:
    """The entry of an AuthenticationConfiguration that means the same as `--oidc-*`."""
    url, claim, prefix = values.oidc_issuer_url, values.oidc_username_claim, values.oidc_username_prefix
    if not prefix and claim != "email":
        prefix = f"{url}#"  # so that no issuer can name the users of another one
    mappings: Object = {"username": {"claim": claim, "prefix": "" if prefix == "-" else prefix}}
    if values.oidc_groups_claim:
        mappings["groups"] = {"claim": values.oidc_groups_claim, "prefix": values.oidc_groups_prefix}
    authority = Path(values.oidc_ca_file).read_text() if values.oidc_ca_file else ""
    required = (each.partition("=") for each in values.oidc_required_claim)
    return {
        "issuer": {"url": url, "audiences": [values.oidc_client_id], "certificateAuthority": authority},
        "claimMappings": mappings,
        "claimValidationRules": [{"claim": name, "requiredValue": value} for name, _, value in required],
    }


def token_webhook(values: Values, connections: WebhookConnections) -> WebhookTokens | None:
    """The server of `--authentication-token-webhook-*`, if there is one. Raises KubeconfigError, OSError."""
    file = values.authentication_token_webhook_config_file
    if not file:
        return None
    return WebhookTokens(
        poster(connections, from_kubeconfig(file), REVIEW_SCHEMA),
        values.authentication_token_webhook_cache_ttl,
        values.authentication_token_webhook_version,
        values.api_audiences or values.service_account_issuer,
    )


def authorizer(values: Values, connections: WebhookConnections) -> WebhookAuthorizer:
    """The server of `--authorization-webhook-*`. Raises KubeconfigError, OSError."""
    settings = Settings(
        "default",
        values.authorization_webhook_cache_authorized_ttl,
        values.authorization_webhook_cache_unauthorized_ttl,
        version=values.authorization_webhook_version,
    )
    target = from_kubeconfig(values.authorization_webhook_config_file)
    return WebhookAuthorizer(settings, poster(connections, target, ACCESS_REVIEW))
