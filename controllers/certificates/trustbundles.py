"""Publishes a signer's CA certificates as a ClusterTrustBundle."""

import hashlib
from typing import ClassVar

from apimachinery import objects as o
from apimachinery.api import ClusterTrustBundle
from controllers.runtime import Context, Controller, ignore_not_found
from kubeclient.manager.loops import ignore_already_exists
from kubeclient.resources import CLUSTERTRUSTBUNDLES

API_SERVER_SIGNER = "kubernetes.io/kube-apiserver-serving"


def trust_bundle(signer: str, ca_pem: str) -> ClusterTrustBundle:
    """Build a signer's bundle. Its name ends with a hash, so that another CA gets another object."""
    digest = hashlib.sha256(ca_pem.encode()).hexdigest()[:24]
    return {
        "apiVersion": CLUSTERTRUSTBUNDLES.api_version,
        "kind": CLUSTERTRUSTBUNDLES.kind,
        "metadata": {"name": f"{signer.replace('/', ':')}:{digest}"},
        "spec": {"signerName": signer, "trustBundle": ca_pem},
    }


class TrustBundlePublisher(Controller):
    """Keeps exactly one bundle for a signer. The only key is the signer's name."""

    name: ClassVar[str] = "clustertrustbundle-publisher"

    def __init__(self, ctx: Context, signer: str, ca_pem: str) -> None:
        super().__init__(ctx)
        self._signer, self._ca_pem = signer, ca_pem
        self.bundles = self.watch(CLUSTERTRUSTBUNDLES, self._on_bundle)
        self.bundles.add_handler(after_list=lambda: self.queue.add(signer))
        self.queue.add(signer)

    def _on_bundle(self, bundle: ClusterTrustBundle) -> None:
        if o.spec(bundle).get("signerName") == self._signer:
            self.queue.add(self._signer)

    async def sync(self, key: str) -> float | None:
        if not self._ca_pem:
            return None
        wanted = trust_bundle(key, self._ca_pem)
        current = self.bundles.store.get(o.name(wanted))
        if current is None:
            await ignore_already_exists(self.client.create(CLUSTERTRUSTBUNDLES, wanted))
        elif current["spec"] != wanted["spec"]:
            await self.client.update(CLUSTERTRUSTBUNDLES, o.edited(current, spec=wanted["spec"]))
        # The others are deleted last, so that pods always find a bundle.
        for other in self.bundles.store.list():
            if o.spec(other).get("signerName") == key and o.name(other) != o.name(wanted):
                await ignore_not_found(self.client.delete_object(CLUSTERTRUSTBUNDLES, other))
        return None


class ServingTrustBundlePublisher(TrustBundlePublisher):
    """Publishes the CA with which pods verify the API server, the same as in `kube-root-ca.crt`."""

    name: ClassVar[str] = "kube-apiserver-serving-clustertrustbundle-publisher-controller"
    queue_name: ClassVar[str] = "ca_cert_publisher_cluster_trust_bundles"
    account: ClassVar[str] = "kube-apiserver-serving-clustertrustbundle-publisher"

    def __init__(self, ctx: Context) -> None:
        super().__init__(ctx, API_SERVER_SIGNER, ctx.options.root_ca_pem)
