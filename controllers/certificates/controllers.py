"""The three loops: approve, sign, clean."""

from __future__ import annotations

import base64
from pathlib import Path
from typing import ClassVar

from apimachinery import objects as o
from apimachinery.api import CertificateSigningRequest
from componentbase.failures import Contained
from controllers.certificates import signing
from controllers.runtime import Context, Controller, Periodic, TryAgain, ignore_not_found
from kubeclient.resources import CERTIFICATESIGNINGREQUESTS, SUBJECTACCESSREVIEWS
from pki.signer import load_signer

PERIOD = 600.0
DONE, PENDING = 3600.0, 24 * 3600.0  # seconds that decided and undecided requests are kept
_APPROVALS = (
    ("selfnodeclient", "Auto approving self kubelet client certificate after SubjectAccessReview."),
    ("nodeclient", "Auto approving kubelet client certificate after SubjectAccessReview."),
)


def has(csr: CertificateSigningRequest, kind: str) -> bool:
    return o.condition(csr, kind) is not None


def with_condition(
    csr: CertificateSigningRequest, kind: str, reason: str, message: str, now: float
) -> CertificateSigningRequest:
    stamp = o.format_time(now)
    new = {
        "type": kind,
        "status": "True",
        "reason": reason,
        "message": message,
        "lastUpdateTime": stamp,
        "lastTransitionTime": stamp,
    }
    conditions = [*(o.status(csr).get("conditions") or ()), new]
    return o.with_status(csr, {**o.status(csr), "conditions": conditions})


class CSRApprover(Controller):
    """Approves a kubelet's request for its own client certificate if RBAC allows the requestor to have it."""

    name: ClassVar[str] = "certificatesigningrequest-approving-controller"
    account: ClassVar[str] = "certificate-controller"

    def __init__(self, ctx: Context) -> None:
        super().__init__(ctx)
        self.requests = self.watch(CERTIFICATESIGNINGREQUESTS, self.enqueue)

    async def sync(self, key: str) -> float | None:
        csr = self.requests.store.get(key)
        if csr is None or has(csr, "Approved") or has(csr, "Denied") or o.status(csr).get("certificate"):
            return None
        subject = signing.recognized(csr)
        if subject is None:
            return None
        for subresource, message in _APPROVALS:
            if subresource == "selfnodeclient" and subject.common_name != o.spec(csr).get("username"):
                continue
            if await self._may(csr, subresource):
                approved = with_condition(csr, "Approved", "AutoApproved", message, self.clock.now())
                await ignore_not_found(
                    self.client.update(CERTIFICATESIGNINGREQUESTS, approved, subresource="approval")
                )
                return None
        # Permissions may be granted later, and that causes no event for the request.
        raise TryAgain(f"recognized csr {key} but subject access review was not approved")

    async def _may(self, csr: CertificateSigningRequest, subresource: str) -> bool:
        spec = o.spec(csr)
        review = {
            "apiVersion": SUBJECTACCESSREVIEWS.api_version,
            "kind": SUBJECTACCESSREVIEWS.kind,
            "spec": {
                "user": spec.get("username", ""),
                "uid": spec.get("uid", ""),
                "groups": list(spec.get("groups") or ()),
                "extra": dict(spec.get("extra") or {}),
                "resourceAttributes": {
                    "group": CERTIFICATESIGNINGREQUESTS.group,
                    "resource": CERTIFICATESIGNINGREQUESTS.resource,
                    "version": "*",
                    "verb": "create",
                    "subresource": subresource,
                },
            },
        }
        result = await self.client.create(SUBJECTACCESSREVIEWS, review)
        return bool(o.status(result).get("allowed"))


class CSRSigner(Controller):
    """Signs approved requests for the four signers of Kubernetes itself."""

    name: ClassVar[str] = "certificatesigningrequest-signing-controller"
    queue_name: ClassVar[str] = "certificate"
    account: ClassVar[str] = "certificate-controller"

    def __init__(self, ctx: Context) -> None:
        super().__init__(ctx)
        files = ctx.options.signing_files
        loaded = {(cert, key): load_signer(Path(cert), Path(key)) for cert, key in set(files.values())}
        self.authorities = {signer: loaded[pair] for signer, pair in files.items()}
        self.requests = self.watch(CERTIFICATESIGNINGREQUESTS, self.enqueue)

    async def sync(self, key: str) -> float | None:
        """Sign an approved request, and write the certificate into its status."""
        csr = self.requests.store.get(key)
        if csr is None or not has(csr, "Approved") or has(csr, "Denied") or has(csr, "Failed"):
            return None
        authority = self.authorities.get(o.spec(csr).get("signerName", ""))
        if o.status(csr).get("certificate") or authority is None:
            return None
        now = self.clock.now()
        try:
            pem = signing.sign(csr, authority, self.ctx.options.cluster_signing_duration, now)
        except signing.Refused as refused:
            new = with_condition(csr, "Failed", "SignerValidationFailure", str(refused), now)
        else:
            new = o.with_status(csr, {**o.status(csr), "certificate": base64.b64encode(pem).decode()})
        await ignore_not_found(self.client.update(CERTIFICATESIGNINGREQUESTS, new, subresource="status"))
        return None


def is_due(csr: CertificateSigningRequest, now: float) -> bool:
    """Tell whether the request can be deleted.

    That is one hour after the decision, one day without a decision, or when its certificate has expired. An
    approved request waits one day for its certificate.
    """
    end = signing.expires_at(csr)
    if end is not None and end < now:
        return True
    decided = [
        c for c in o.status(csr).get("conditions") or () if c["type"] in ("Approved", "Denied", "Failed")
    ]
    if not decided:
        return o.created_at(csr) < now - PENDING
    for condition in decided:
        waits = condition["type"] == "Approved" and end is None
        if o.parse_time(condition.get("lastUpdateTime")) < now - (PENDING if waits else DONE):
            return True
    return False


class CSRCleaner(Periodic):
    """Deletes old requests: they are large and nothing else removes them."""

    name: ClassVar[str] = "certificatesigningrequest-cleaner-controller"
    account: ClassVar[str] = "certificate-controller"

    def __init__(self, ctx: Context) -> None:
        super().__init__(ctx, period=PERIOD)
        self.requests = ctx.informers.informer(CERTIFICATESIGNINGREQUESTS)

    async def step(self) -> None:
        now = self.clock.now()
        for csr in self.requests.store.list():
            with Contained(self.log, "request not deleted", key=o.name(csr)):
                if is_due(csr, now):
                    await ignore_not_found(self.client.delete_object(CERTIFICATESIGNINGREQUESTS, csr))
