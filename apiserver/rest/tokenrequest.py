"""`serviceaccounts/token`: TokenRequest (authentication/v1). Every pod gets its token this way."""

from __future__ import annotations

from collections.abc import Sequence

from apimachinery import errors, field
from apimachinery import objects as o
from apimachinery.kinds import checks
from apimachinery.objects import Object
from apimachinery.schema.encode import complete
from apimachinery.scheme import Kind, Scheme, Strategy
from apiserver.auth.externalsigner import SignerFailure
from apiserver.auth.tokens import Issuer
from apiserver.registry.call import Call
from apiserver.registry.registry import Registry
from apiserver.registry.virtual import VirtualResource
from componentbase import features

POD_SECONDS, YEAR = 3607, 365 * 24 * 3600
"""The lifetime that kubelets request for a pod's token, and the extended one for programs
that read the token only once.
"""
DEFAULT_SECONDS, MAX_SECONDS = 3600, 1 << 32
BOUND_RESOURCES = {"Pod": "pods", "Secret": "secrets", "Node": "nodes"}


def _default(request: Object) -> None:
    request.setdefault("spec", {}).setdefault("expirationSeconds", DEFAULT_SECONDS)


class TokenRequests(VirtualResource):
    kind = Kind("authentication.k8s.io", "v1", "TokenRequest", "token", True, strategy=Strategy(_default))
    keeps_system_fields = True

    def __init__(
        self,
        registry: Registry,
        scheme: Scheme,
        issuer: Issuer | None,
        audiences: Sequence[str],
        longest: int,
        *,
        extends: bool = True,
        signer_longest: int = 0,
    ) -> None:
        """`longest` is the largest lifetime that clients may request, `signer_longest` that of the external
        signer; 0 is no limit.
        """
        self._registry = registry
        self._scheme = scheme
        self._issuer = issuer
        self._audiences = list(audiences)
        self._longest = longest or signer_longest or MAX_SECONDS
        self._extended = min(YEAR, signer_longest or YEAR)
        self._extends = extends

    async def validate(self, call: Call, obj: Object) -> None:
        """The request gets the identity of its service account, and the default audiences."""
        if o.name(obj) not in ("", call.name):
            why = "must match the service account name if specified"
            cause = field.invalid("metadata.name", o.name(obj), why)
            raise errors.invalid(self.kind.group, self.kind.kind, call.name, [cause])
        account = (await self._registry.reader.get(call.kind, call.namespace, call.name)).decoded()
        _check_uid(call, o.uid(obj), account)
        now = o.format_time(self._registry.settings.now())
        obj["metadata"] |= {"name": call.name, "uid": o.uid(account), "creationTimestamp": now}
        obj["spec"].setdefault("audiences", self._audiences)
        obj.pop("status", None)
        complete(self.kind, obj)
        causes = list(checks.token_seconds("spec.expirationSeconds", obj["spec"]["expirationSeconds"]))
        if attestations := obj["spec"].get("attestations"):
            why = "needs the feature gate APIServerWebhookAuthenticationToken, which is not supported"
            causes.append(field.invalid("spec.attestations", attestations, why))
        if causes:
            raise errors.invalid("authentication.k8s.io", "TokenRequest", "", causes)

    async def create(self, call: Call, obj: Object) -> Object:
        if self._issuer is None:
            raise errors.service_unavailable(
                "no --service-account-signing-key-file is configured",
                retry_after=0,
            )
        account, spec = {"metadata": obj["metadata"]}, obj["spec"]
        audiences, seconds = spec["audiences"], spec["expirationSeconds"]
        bound = await self._bound(call.namespace, call.name, spec.get("boundObjectRef"))
        if seconds > self._longest:
            text = f"requested expiration of {seconds} seconds shortened to {self._longest} seconds"
            call.warn([text])
            seconds = self._longest
        lifetime, warned = seconds, None
        is_for_this_server = set(audiences) <= set(self._audiences)
        if self._extends and seconds == POD_SECONDS and "pod" in bound and is_for_this_server:
            lifetime, warned = self._extended, seconds
        try:
            token, expires = await self._issuer.issue(account, audiences, lifetime, bound, warned)
        except SignerFailure as error:
            raise errors.internal_error(f"failed to generate token: {error}") from error
        expires -= lifetime - seconds  # the kubelet renews it then
        status = {"token": token, "expirationTimestamp": o.format_time(expires)}
        return {**obj, "spec": {**spec, "expirationSeconds": seconds}, "status": status}

    async def _bound(self, namespace: str, account: str, ref: Object | None) -> dict[str, dict[str, str]]:
        """The claims that bind the token to an object. For a pod they also name its node."""
        if ref is None:
            return {}
        resource = BOUND_RESOURCES.get(ref.get("kind", ""))
        kind = (
            self._scheme.resource("", "v1", resource) if resource and ref.get("apiVersion") == "v1" else None
        )
        if kind is None:
            raise errors.bad_request(
                f"cannot bind token to object of type {_typed(ref)}, Kind={ref.get('kind', '')}"
            )
        obj = (
            await self._registry.reader.get(kind, namespace if kind.namespaced else "", ref.get("name", ""))
        ).decoded()
        uid = obj["metadata"]["uid"]
        if ref.get("uid") and ref["uid"] != uid:
            why = (
                f"the UID in the bound object reference ({ref['uid']}) does not match the UID in "
                "record. The object might have been deleted and then recreated"
            )
            raise errors.conflict("", kind.resource, ref["name"], why)
        bound = {kind.kind.lower(): {"name": ref["name"], "uid": uid}}
        if kind.resource == "pods":
            spec = obj.get("spec") or {}
            if spec.get("serviceAccountName", "default") != account:
                raise errors.bad_request(
                    f'cannot bind token for serviceaccount "{account}" to pod running with '
                    "different serviceaccount name."
                )
            if spec.get("nodeName"):
                bound["node"] = self._node_claim(spec["nodeName"])
        return bound

    def _node_claim(self, name: str) -> dict[str, str]:
        """A node that does not exist is named without a UID."""
        nodes = self._scheme.built_in("", "nodes")
        entry = self._registry.cacher.of(nodes).get(name)
        return {"name": name, "uid": o.uid(entry.decoded())} if entry else {"name": name}


def _typed(ref: Object) -> str:
    """The group and version of a reference, in the format of Go."""
    group, _, version = str(ref.get("apiVersion", "")).rpartition("/")
    return f"{group}/{version}"


def _check_uid(call: Call, uid: str, account: Object) -> None:
    """A request may name the uid of its account. It gets no token of a successor with the same name."""
    if uid in ("", o.uid(account)):
        return
    text = f"the UID in the token request ({uid}) does not match the UID of the service account"
    text += f" ({o.uid(account)})"
    gate = "TokenRequestServiceAccountUIDValidation"
    if features.enabled(gate):
        raise errors.conflict("authentication.k8s.io", "TokenRequest", o.name(account), text)
    call.warn([f"{text} but {gate} is not enabled. In the future, this will return a conflict error"])
