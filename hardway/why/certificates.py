"""Explains why a pod is waiting for a pod certificate or a ClusterTrustBundle."""

from collections.abc import Iterator

from apimachinery import objects as o
from apimachinery import selectors
from apimachinery.objects import Object
from hardway.why import components as by
from hardway.why import references
from hardway.why.chain import Chain, Step, listed
from hardway.why.clusterstate import ClusterState
from hardway.why.components import Component
from kubeclient.resources import CLUSTERTRUSTBUNDLES, DEPLOYMENTS, PODCERTIFICATEREQUESTS

OWN_SIGNER, OWN_DEPLOYMENT = "hardway.dev/service-account", "pod-signer"  # its namespace has the same name
INSTALL = "Install it by applying deploy/addons/optional/pod-signer.yaml from Hardway's source."
DECISION_SECONDS = 10  # a signer that runs needs less
FINAL = "The kubelet does not ask again. Correct the pod's source or the signer, and replace the pod."


def mount_failure(cluster: ClusterState, pod: Object, words: str) -> Chain:
    """Return the cause of a FailedMount message that is about a certificate or a bundle."""
    if "credential bundle" in words or "no credentials yet" in words or "PodCertificateRequest" in words:
        found = cluster.all(PODCERTIFICATEREQUESTS, o.namespace(pod), fields=f"spec.podName={o.name(pod)}")
        own = (each for each in found if o.spec(each).get("podUID") == o.uid(pod))
        return cluster.worst(sorted(own, key=o.created_at, reverse=True))
    if "ClusterTrustBundle" in words and (bundles := cluster.find(CLUSTERTRUSTBUNDLES)) is not None:
        for source in _required_bundles(pod):
            if not any(selectors.selects_trust_bundle(source, each) for each in bundles):
                return _missing_bundle(cluster, pod, source, bundles)
    return []


def request(cluster: ClusterState, obj: Object) -> Chain:
    """Diagnose a PodCertificateRequest that is pending, or that its signer has refused."""
    signer = o.spec(obj).get("signerName", "")
    author = by.POD_SIGNER if signer == OWN_SIGNER else Component(signer)
    if o.condition(obj, "Issued"):
        return []
    for kind, verb in (("Denied", "has denied it"), ("Failed", "has failed to issue it")):
        if condition := o.condition(obj, kind):
            words = ": ".join(filter(None, (condition.get("reason"), condition.get("message"))))
            return [Step(obj, f"Its signer {signer} {verb}", author, words, FINAL)]
    advice, cause = _signer_state(cluster, signer)
    is_new = cluster.now - o.created_at(obj) < DECISION_SECONDS and advice != INSTALL
    title = f"It is waiting for its signer {signer}"
    return [Step(obj, title, author, advice=advice, passing=is_new), *cause]


def _signer_state(cluster: ClusterState, signer: str) -> tuple[str, Chain]:
    """Return advice about a signer that has not acted, and the reason if it is ours and unhealthy."""
    if signer != OWN_SIGNER:
        return "Kubernetes includes no signer. Check the name, and that this signer is running.", []
    if cluster.lacks(DEPLOYMENTS, OWN_DEPLOYMENT, OWN_DEPLOYMENT):
        return INSTALL, []
    deployment = cluster.get(DEPLOYMENTS, OWN_DEPLOYMENT, OWN_DEPLOYMENT)
    return "", cluster.why(deployment) if deployment else []


def _required_bundles(pod: Object) -> Iterator[Object]:
    for volume in o.spec(pod).get("volumes") or ():
        for source in o.dig(volume, "projected", "sources") or ():
            if (bundle := source.get("clusterTrustBundle")) and not bundle.get("optional"):
                yield bundle


def _missing_bundle(cluster: ClusterState, pod: Object, source: Object, bundles: list[Object]) -> Chain:
    signer, cause = source.get("signerName"), list[Step]()
    of_signer = [o.name(each) for each in bundles if o.spec(each).get("signerName") == signer]
    if name := source.get("name"):
        title = f"The ClusterTrustBundle {name} does not exist"
        hint = references.lookalike(cluster, CLUSTERTRUSTBUNDLES, "", name)
        advice = f"Create it, or correct the name. {hint}".rstrip()
    elif source.get("labelSelector") is None:
        title = "A `clusterTrustBundle` source without a `labelSelector` selects nothing"
        advice = "Add `labelSelector: {}` to select all bundles of the signer."
    elif of_signer:
        title = f"The `labelSelector` matches no ClusterTrustBundle of {signer}"
        advice = f"Compare it with the labels of {listed(of_signer)}."
    else:
        title = f"The signer {signer} has published no ClusterTrustBundle"
        advice, cause = _signer_state(cluster, str(signer))
    return [Step(pod, title, by.TRUST_BUNDLES, advice=advice, field="volumes"), *cause]
