"""Authentication and authorization for the kubelet's server.

Callers have a client certificate or a token. TokenReview and SubjectAccessReview go to the apiserver, and
their results are cached.
"""

from __future__ import annotations

import logging

from apimachinery.errors import StatusError
from componentbase import clientcerts, tlsutil
from componentbase.clock import Clock
from componentbase.log import Limited
from componentbase.tlserrors import log_unverified
from kubeclient.delegated import ANONYMOUS, Remembered, User, review_token, send_review
from kubeclient.resources import SUBJECTACCESSREVIEWS
from kubeclient.rest import ConnectionFailed, RestClient
from kubelet.config.file import KubeletConfig
from kubelet.server.refusal import Refused

log = logging.getLogger(__name__)

SUBRESOURCES = {
    "stats": "stats",
    "metrics": "metrics",
    "logs": "log",
    "spec": "spec",
    "healthz": "healthz",
    "pods": "pods",
    "runningpods": "pods",
    "configz": "configz",
    "flagz": "configz",
    "statusz": "statusz",
}
# A caller learns only "Unauthorized", so the log must tell the cause. Kubernetes' kubelet without --config
# admits everyone, and guides rely on that.
NO_CLIENT_CA = (
    "it cannot check client certificates. Give it --client-ca-file (authentication.x509.clientCAFile)"
)
NO_CREDENTIALS = "the caller has neither a client certificate nor a token"
FOR_APISERVER = (
    "For kubectl logs and exec, kube-apiserver needs --kubelet-client-certificate and --kubelet-client-key "
    "from the CA of the kubelet's --client-ca-file. Or let anyone in, with --anonymous-auth=true"
)
NO_AUTHORIZER = (
    "a standalone kubelet has no API server to ask for permissions. "
    "With --authorization-mode=AlwaysAllow, every authenticated caller may do everything"
)
VERBS = {"GET": "get", "HEAD": "get", "POST": "create", "PUT": "update", "PATCH": "patch", "DELETE": "delete"}


class Guard:
    """Authenticates and authorizes requests."""

    def __init__(
        self, client: RestClient, config: KubeletConfig, node: str, clock: Clock, *, standalone: bool = False
    ) -> None:
        self._client, self._config, self._node = client, config, node
        self._standalone = standalone
        self._log = Limited(log, clock.monotonic)
        self._users, self._decisions = Remembered(clock.monotonic), Remembered(clock.monotonic)
        self._client_ca = clientcerts.AuthorityFile(config.client_ca_file, clock.monotonic)

    async def check(self, method: str, path: str, token: str, certificate: bytes | None) -> User:
        """The caller, if the request is allowed. Raises `Refused`."""
        try:
            user = await self._identify(token, certificate)
            if self._config.authorization_mode != "AlwaysAllow":
                await self._authorize(user, method, path)
        except (StatusError, ConnectionFailed) as error:
            log.warning("review failed: %s", error)
            raise Refused(500, f"Internal Error: {error}") from error
        return user

    async def _identify(self, token: str, certificate: bytes | None) -> User:
        flaw = ""
        if certificate is not None and self._config.client_ca_file:
            flaw = clientcerts.flaw(certificate, await self._client_ca.current())
            if not flaw:
                who = tlsutil.identity(certificate)
                return User(who.common_name, groups=(*who.organizations, "system:authenticated"))
            log_unverified(flaw)
        if token and self._config.webhook_authentication:
            return await self._review_token(token)
        if self._config.anonymous and not token and not flaw:
            return ANONYMOUS
        if not token and not flaw:
            cause = NO_CREDENTIALS if self._config.client_ca_file else NO_CLIENT_CA
            self._log.warning(f"The kubelet refused a request as Unauthorized: {cause}. {FOR_APISERVER}")
        raise Refused(401, "Unauthorized")

    async def _review_token(self, token: str) -> User:
        known: User | None = self._users.get(token)
        if known is not None:
            return known
        user = await review_token(self._client, token)
        if user is None:
            raise Refused(401, "Unauthorized")
        self._users.put(token, user, self._config.authentication_ttl)
        return user

    async def _authorize(self, user: User, method: str, path: str) -> None:
        first = path.strip("/").partition("/")[0]
        wanted = [SUBRESOURCES.get(first, "proxy")]
        if wanted[0] in ("healthz", "pods", "configz"):
            wanted.append("proxy")  # KEP-2862: the specific permission first, then the general one
        for subresource in wanted:
            if await self._allowed(user, VERBS.get(method, method.lower()), subresource):
                return
        what = (
            f"verb={VERBS.get(method, method.lower())}, resource=nodes, subresource(s)=[{' '.join(wanted)}]"
        )
        raise Refused(403, f"Forbidden (user={user.name}, {what})")

    async def _allowed(self, user: User, verb: str, subresource: str) -> bool:
        if self._standalone:
            self._log.warning(f"The kubelet refused a request as Forbidden: {NO_AUTHORIZER}")
            return False
        key = (user, verb, subresource)
        known = self._decisions.get(key)
        if known is not None:
            return bool(known)
        attributes = {"verb": verb, "version": "v1", "resource": "nodes", "subresource": subresource}
        review = {
            "apiVersion": "authorization.k8s.io/v1",
            "kind": "SubjectAccessReview",
            "spec": {
                "user": user.name,
                "uid": user.uid,
                "groups": list(user.groups),
                "resourceAttributes": {**attributes, "name": self._node},
            },
        }
        allowed = bool((await send_review(self._client, SUBJECTACCESSREVIEWS, review)).get("allowed"))
        ttl = self._config.authorized_ttl if allowed else self._config.unauthorized_ttl
        self._decisions.put(key, allowed, ttl)
        return allowed
