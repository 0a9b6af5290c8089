"""The signer's CA, and its control loop.

The CA is the signer's own. No daemon of the cluster trusts it, so a pod's certificate means something only to
pods that mount the signer's ClusterTrustBundle. It is stored in a Secret, which backups include.
"""

import base64
from typing import ClassVar

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec

from apimachinery import objects as o
from apimachinery.api import Secret
from controllers.podsigner.issuing import SIGNER_NAME, decide
from controllers.runtime import Context, Controller
from kubeclient.manager.loops import ignore_already_exists
from kubeclient.resources import PODCERTIFICATEREQUESTS, SECRETS
from kubeclient.rest import RestClient
from pki.ca import Authority, key_pem
from pki.signer import Signer, parse_key

CA_NAME = "ca"  # the name of the Secret


async def ensure_authority(client: RestClient, namespace: str) -> Signer:
    """Return the CA in the Secret, which the first signer creates. Raises ValueError if it is unusable."""
    new = Authority.create(SIGNER_NAME, ec.generate_private_key(ec.SECP256R1()))
    files = {"tls.crt": new.pem, "tls.key": key_pem(new.key)}
    secret: Secret = {
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": CA_NAME, "namespace": namespace},
        "type": "kubernetes.io/tls",
        "immutable": True,
        "data": {name: base64.b64encode(content).decode() for name, content in files.items()},
    }
    await ignore_already_exists(client.create(SECRETS, secret, namespace))
    stored = (await client.get(SECRETS, CA_NAME, namespace)).get("data") or {}
    certificate, key = (base64.b64decode(stored.get(name, "")) for name in files)
    if (parsed := parse_key(key)) is None:
        raise ValueError(f"the Secret {namespace}/{CA_NAME} has no private key in tls.key")
    return Signer(x509.load_pem_x509_certificate(certificate), parsed)


class PodSigner(Controller):
    """Decides each request that names this signer."""

    name: ClassVar[str] = "pod-signer"

    def __init__(self, ctx: Context, authority: Signer) -> None:
        super().__init__(ctx)
        self._authority = authority
        selector = f"spec.signerName={SIGNER_NAME}"
        self.requests = ctx.informers.informer(PODCERTIFICATEREQUESTS, field_selector=selector)
        self.requests.add_handler(on_add=self.enqueue, on_update=lambda _, new: self.enqueue(new))

    async def sync(self, key: str) -> float | None:
        request = self.requests.store.get(key)
        if request is None or o.status(request).get("conditions"):
            return None
        status = decide(request, self._authority, self.clock.now())
        if await self.write_status(PODCERTIFICATEREQUESTS, request, status):
            fields = {"request": key, "pod": request["spec"]["podName"]}
            self.log.info("%s", status["conditions"][0]["type"], extra=fields)
        return None
