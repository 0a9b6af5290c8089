"""Plugins for CertificateSigningRequests, PodCertificateRequests and ClusterTrustBundles.

The server itself records who made a CertificateSigningRequest. Approving, signing and publishing a signer's
bundle each need a permission for that signer.
"""

from __future__ import annotations

import base64

from cryptography import x509
from cryptography.x509.oid import NameOID

from apimachinery import errors, field
from apimachinery import objects as o
from apiserver.admission.base import Plugin, forbid, is_create
from apiserver.admission.escalation import changes_only_gc_fields
from apiserver.auth.authorize import Attributes
from apiserver.registry.call import Call
from apiserver.request.user import MASTERS

GROUP, RESOURCE = "certificates.k8s.io", "certificatesigningrequests"
IDENTITY = ("username", "uid", "groups", "extra")
POD_REQUESTS, BUNDLES = "podcertificaterequests", "clustertrustbundles"
CLOCK_SKEW = 300  # the most seconds between now and the start of a new pod certificate
API_CLIENT = "kubernetes.io/kube-apiserver-client"


class CertificateRequestor(Plugin):
    """The plugin that sets the requesting user in the spec.

    It is always on, because approvers rely on these fields.
    """

    resources = (RESOURCE,)

    def handles(self, call: Call) -> bool:
        return call.is_for(GROUP, RESOURCE) and is_create(call)

    async def mutate(self, call: Call) -> None:
        assert call.obj is not None
        spec = call.obj.setdefault("spec", {})
        for name in IDENTITY:
            spec.pop(name, None)
        spec.update(call.user.as_dict())


class SignerPlugin(Plugin):
    """The base for operations that need a verb on the `signers` of a request."""

    verb, done = "", ""

    def _is_allowed(self, call: Call, signer: str) -> bool:
        """True if the user has the verb for this signer or for all signers of its domain."""
        names = (signer, f"{signer.partition('/')[0]}/*")
        wanted = (Attributes(call.user, self.verb, GROUP, "signers", "", name, version="*") for name in names)
        return any(self.context.authorizer.allows(each) for each in wanted)

    def _may(self, call: Call) -> None:
        """Raises 403 unless the user has the verb for the signer of the stored request."""
        assert call.old is not None
        signer = o.spec(call.old).get("signerName", "")
        if not self._is_allowed(call, signer):
            raise forbid(call, f'user not permitted to {self.done} requests with signerName "{signer}"')


class CertificateApproval(SignerPlugin):
    verb, done = "approve", "approve"

    resources = (RESOURCE,)

    def handles(self, call: Call) -> bool:
        updates = call.obj is not None and call.old is not None
        return updates and call.is_for(GROUP, RESOURCE) and call.subresource == "approval"

    async def validate(self, call: Call) -> None:
        self._may(call)


class CertificateSigning(SignerPlugin):
    """The plugin that requires permission to sign from users who set a certificate in the status."""

    verb, done = "sign", "sign"

    resources = (RESOURCE,)

    def handles(self, call: Call) -> bool:
        updates = call.obj is not None and call.old is not None
        return updates and call.is_for(GROUP, RESOURCE) and call.subresource == "status"

    async def validate(self, call: Call) -> None:
        assert call.obj is not None and call.old is not None
        new, old = call.obj.get("status") or {}, call.old.get("status") or {}
        if new.get("certificate") != old.get("certificate") or new.get("conditions") != old.get("conditions"):
            self._may(call)


class PodCertificateSigning(SignerPlugin):
    """The plugin that checks who decides a PodCertificateRequest, and when. It is always on."""

    verb = "sign"

    resources = (POD_REQUESTS,)

    def handles(self, call: Call) -> bool:
        return call.is_for(GROUP, POD_REQUESTS) and call.subresource == "status"

    async def validate(self, call: Call) -> None:
        assert call.obj is not None and call.old is not None
        status, signer = o.status(call.obj), o.spec(call.old).get("signerName", "")
        if status == o.status(call.old):
            return
        start = status.get("notBefore")
        if start and abs(o.parse_time(start) - self.context.registry.settings.now()) >= CLOCK_SKEW:
            detail = "must be set to within 5 minutes of kube-apiserver's current time"
            cause = field.invalid("status.notBefore", start, detail)
        elif not self._is_allowed(call, signer):
            detail = f'User {field.quote(call.user.name)} is not permitted to "sign" for signer "{signer}"'
            cause = field.forbidden("spec.signerName", detail)
        else:
            return
        raise errors.invalid(GROUP, call.kind.kind, call.name, [cause])


class ClusterTrustBundleAttest(SignerPlugin):
    """The plugin that requires permission to attest from users who write the bundle of a signer."""

    verb = "attest"

    resources = (BUNDLES,)

    def handles(self, call: Call) -> bool:
        return call.is_for(GROUP, BUNDLES) and call.obj is not None

    async def validate(self, call: Call) -> None:
        assert call.obj is not None
        signer = o.spec(call.obj).get("signerName")
        if signer and not changes_only_gc_fields(call) and not self._is_allowed(call, signer):
            raise forbid(call, f'user not permitted to attest for signerName "{signer}"')


class CertificateSubjectRestriction(Plugin):
    """The plugin that refuses requests for a client certificate in the administrators' group."""

    resources = (RESOURCE,)

    def handles(self, call: Call) -> bool:
        return call.is_for(GROUP, RESOURCE) and is_create(call)

    async def validate(self, call: Call) -> None:
        assert call.obj is not None
        spec = call.obj.get("spec") or {}
        if spec.get("signerName") != API_CLIENT:
            return
        try:
            request = x509.load_pem_x509_csr(base64.b64decode(spec.get("request", "")))
        except ValueError as error:
            raise forbid(call, f"unable to parse request: {error}") from error
        organizations = request.subject.get_attributes_for_oid(NameOID.ORGANIZATION_NAME)
        if any(each.value == MASTERS for each in organizations):
            raise forbid(call, f"use of {API_CLIENT} signer with {MASTERS} group is not allowed")
