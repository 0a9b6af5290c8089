"""Builds the authenticators and authorizers that the flags ask for, and again when their files change."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from functools import lru_cache
from typing import Any

from apimachinery.scheme import Scheme
from apiserver.auth import configuration, flagconfig, statictokens, tokens
from apiserver.auth.authenticate import Authenticator, FrontProxy, TokenCheck
from apiserver.auth.authorize import AlwaysAllow, AlwaysDeny, Authorizer, Union
from apiserver.auth.externalsigner import ExternalSigner
from apiserver.auth.legacytokens import LastUses, LegacyTokens
from apiserver.auth.node import NodeAuthorizer
from apiserver.auth.oidc import JwtIssuer
from apiserver.auth.rbacauthorizer import RBAC
from apiserver.registry.reading import relative_key
from apiserver.registry.registry import Registry
from apiserver.registry.webhookconnections import WebhookConnections
from apiserver.request.user import User
from apiserver.storage import codec
from componentbase import tlsutil
from componentbase.flags import Values

DISCOVERY_RETRY_SECONDS = 10.0


class Access:
    """Who a client is, and what it may do. Each `reload_` method changes nothing if it raises."""

    def __init__(
        self,
        values: Values,
        registry: Registry,
        scheme: Scheme,
        hooks: WebhookConnections,
        signer: ExternalSigner | None,
    ) -> None:
        self.values = values
        self.registry = registry
        self.cacher = registry.cacher
        self.settings = registry.settings
        self.scheme = scheme
        self.hooks = hooks
        self.signer = signer
        self.rbac = RBAC(self.cacher, scheme)
        self._by_mode: dict[str, Authorizer] = {}  # all but the webhooks of a configuration file
        self.authorizer = Union(self._authorizers())
        self.verifier = self._verifier()
        self.authentication = self._authentication()
        self._issuers = [JwtIssuer(entry) for entry in self.authentication.get("jwt") or ()]
        self._issuer_of_flags = flagconfig.issuer(values)
        self.tokens = self._known_tokens()
        self._current = self._authenticator()

    def authenticate(self, der: bytes | None, headers: Mapping[str, str], path: str = "") -> User:
        return self._current.authenticate(der, headers, path)

    async def discover_issuers(self) -> None:
        """Contact each issuer until it has responded. So the log shows a wrong URL before anybody logs in."""
        while True:
            issuers = [self._issuer_of_flags] if self._issuer_of_flags else self._issuers
            if not await _undiscovered(issuers):
                return
            await asyncio.sleep(DISCOVERY_RETRY_SECONDS)

    async def reload_authorities(self) -> None:
        """Each request is checked against the CAs, so removing one affects open connections too."""
        self._current = await asyncio.to_thread(self._authenticator)

    async def reload_authentication(self) -> None:
        document = await asyncio.to_thread(self._authentication)
        if document.get("anonymous") != self.authentication.get("anonymous"):
            raise ValueError("anonymous: Forbidden: changed from initial configuration file")
        issuers = await asyncio.to_thread(self._renew_issuers, document.get("jwt") or ())
        # A typo in a URL must not lock out the users of the old configuration.
        if failed := await _undiscovered([issuer for issuer in issuers if issuer not in self._issuers]):
            raise ConnectionError(f"the discovery of {', '.join(failed)} has failed")
        for issuer in self._issuers:
            if issuer not in issuers:
                issuer.provider.metrics.remove()
        self._issuers = issuers
        self.authentication = document

    def _renew_issuers(self, entries: Sequence[dict[str, Any]]) -> list[JwtIssuer]:
        """An issuer that has not changed keeps its keys, so its users stay logged in even if it is down."""
        old_entries = self.authentication.get("jwt") or []
        return [
            self._issuers[old_entries.index(entry)] if entry in old_entries else JwtIssuer(entry)
            for entry in entries
        ]

    async def reload_authorization(self) -> None:
        """Webhooks may change. As upstream, Node and RBAC cannot be added or removed."""
        entries = await asyncio.to_thread(self._read_authorizers)
        if {entry["type"] for entry in entries} - {"Webhook"} != self._by_mode.keys():
            raise ValueError("non-webhook authorizer types must remain the same")
        self.authorizer.replace(await asyncio.to_thread(self._configured_authorizers, entries))

    def _authorizers(self) -> dict[str, Authorizer]:
        if self.values.authorization_config:
            return self._configured_authorizers(self._read_authorizers())
        names = {
            mode: "default" if mode == "Webhook" else mode.lower() for mode in self.values.authorization_mode
        }
        return {name: self._authorizer(mode) for mode, name in names.items()}

    def _read_authorizers(self) -> list[dict[str, Any]]:
        return list(
            configuration.load(self.values.authorization_config, "AuthorizationConfiguration")["authorizers"]
        )

    def _configured_authorizers(self, entries: Sequence[dict[str, Any]]) -> dict[str, Authorizer]:
        authorizers: dict[str, Authorizer] = {}
        for entry in entries:
            mode = entry["type"]
            if mode == "Webhook":
                authorizers[entry["name"]] = configuration.webhook_of(entry, self.hooks)
                continue
            if mode not in self._by_mode:
                self._by_mode[mode] = self._authorizer(mode)
            authorizers[entry["name"]] = self._by_mode[mode]
        return authorizers

    def _authorizer(self, mode: str) -> Authorizer:
        if mode == "RBAC":
            return self.rbac
        if mode == "Node":
            return NodeAuthorizer(self.cacher, self.scheme)
        if mode == "Webhook":
            return flagconfig.authorizer(self.values, self.hooks)
        return AlwaysAllow() if mode == "AlwaysAllow" else AlwaysDeny()

    def _authentication(self) -> dict[str, Any]:
        """The AuthenticationConfiguration. Raises ConfigurationError."""
        values = self.values
        if not values.authentication_config:
            return {}
        found = configuration.load(values.authentication_config, "AuthenticationConfiguration")
        if "anonymous" in found and values.changed("anonymous-auth"):
            why = "--anonymous-auth cannot be given when the file has the field anonymous"
            raise configuration.ConfigurationError(f"{values.authentication_config}: {why}")
        own = {each["issuer"]["url"] for each in found.get("jwt") or ()} & {*values.service_account_issuer}
        if own:
            why = f"{', '.join(own)} is the issuer of service account tokens"
            raise configuration.ConfigurationError(f"{values.authentication_config}: {why}")
        return found

    def _verifier(self) -> tokens.Verifier | None:
        values = self.values
        files = values.service_account_key_file or [
            name for name in [values.service_account_signing_key_file] if name
        ]
        if not (files or self.signer) or not values.service_account_issuer:
            return None
        self.token_keys: tokens.Keyring = self.signer or tokens.FixedKeys(
            [key for name in files for key in tokens.load_public_keys(name)]
        )
        audiences = values.api_audiences or values.service_account_issuer
        secrets = self.scheme.built_in("", "secrets")
        self.last_uses = LastUses(self.registry, secrets)
        legacy = LegacyTokens(self.token_keys, self._find, self.last_uses.note)
        return tokens.Verifier(
            values.service_account_issuer,
            self.token_keys,
            audiences,
            self._find_uid,
            legacy=legacy.user,
            catch_up=lambda: self.registry.reader.reach(""),
        )

    def _find(self, resource: str, namespace: str, name: str) -> dict[str, Any] | None:
        kind = self.scheme.resource("", "v1", resource)
        entry = self.cacher.of(kind).get(relative_key(kind, namespace, name)) if kind else None
        return entry.decoded() if entry else None

    def _find_uid(self, resource: str, namespace: str, name: str) -> str:
        kind = self.scheme.resource("", "v1", resource)
        entry = self.cacher.of(kind).get(relative_key(kind, namespace, name)) if kind else None
        return tokens.uid_of(_bound(entry.rest) if entry else None, self.settings.now())

    def _authenticator(self) -> Authenticator:
        values, proxy = self.values, None
        if values.requestheader_client_ca_file:
            proxy = FrontProxy(
                tlsutil.read_authority(values.requestheader_client_ca_file),
                values.requestheader_allowed_names,
                [name.lower() for name in values.requestheader_username_headers],
                [name.lower() for name in values.requestheader_group_headers],
                [name.lower() for name in values.requestheader_extra_headers_prefix],
                [name.lower() for name in values.requestheader_uid_headers],
            )
        authority = tlsutil.read_authority(values.client_ca_file) if values.client_ca_file else None
        # An empty section counts too: it turns anonymous requests off.
        anonymous = self.authentication.get("anonymous", {"enabled": values.anonymous_auth})
        paths = frozenset(each.get("path", "") for each in anonymous.get("conditions") or ())
        return Authenticator(authority, proxy, self._user_of, bool(anonymous.get("enabled")), paths)

    def _user_of(self, token: str) -> User | None:
        """The user of a bearer token, None if it is not valid."""
        return (self.verifier.user(token) if self.verifier else None) or self.other_user(token)

    def other_user(self, token: str) -> User | None:
        """The user of a token that does not belong to a service account."""
        return next((user for known in self.tokens if (user := known(token)) is not None), None)

    def _known_tokens(self) -> list[TokenCheck]:
        values = self.values
        found: list[TokenCheck] = []
        if values.token_auth_file:
            found.append(statictokens.load(values.token_auth_file).get)
        if values.enable_bootstrap_token_auth:
            found.append(statictokens.BootstrapTokens(self._find, self.settings.now).user)
        found.append(self._user_of_jwt)
        elsewhere = (self._issuer_of_flags, flagconfig.token_webhook(values, self.hooks))
        return [*found, *(each.user for each in elsewhere if each is not None)]

    def _user_of_jwt(self, token: str) -> User | None:
        for issuer in self._issuers:
            if user := issuer.user(token):
                return user
        return None


async def _undiscovered(issuers: Sequence[JwtIssuer]) -> list[str]:
    """Run the discovery of these issuers. Returns the URLs of those for which it fails."""
    results = await asyncio.gather(*(issuer.provider.discover() for issuer in issuers))
    return [issuer.provider.url for issuer, succeeded in zip(issuers, results, strict=True) if not succeeded]


@lru_cache(512)
def _bound(rest: bytes) -> dict[str, Any]:
    """The metadata that decide if the tokens of an encoded object are valid. Most requests repeat a token."""
    fields = codec.decode(b"{" + rest)["metadata"]
    return {"metadata": {name: fields[name] for name in ("uid", "deletionTimestamp") if name in fields}}
