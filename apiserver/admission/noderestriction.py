"""NodeRestriction: a kubelet can change only its own objects and the pods that are bound to it.

Rules and messages are those of plugin/pkg/admission/noderestriction. As there, it runs in the mutating
phase, so it checks what the node sent: before validation, and before webhooks add labels or taints.
"""

from __future__ import annotations

import base64
from collections.abc import Mapping

from cryptography import x509
from cryptography.x509.oid import NameOID

from apimachinery import errors
from apimachinery import objects as o
from apimachinery.kinds.pod.annotations import MIRROR
from apimachinery.nodelabels import kubelet_may_set
from apimachinery.objects import Object
from apiserver.admission import nodecertificates
from apiserver.admission.base import Plugin, forbid, is_create
from apiserver.admission.nodeaudiences import Missing, pod_names_audience
from apiserver.auth import references
from apiserver.auth.authorize import Attributes
from apiserver.auth.node import LEASE_NAMESPACE, OTHER_NAME, OTHER_NAMESPACE
from apiserver.kinds.certificates import request_error
from apiserver.registry.call import Call
from apiserver.request.user import NODE_PREFIX
from componentbase import features

KUBELET_SIGNERS = ("kubernetes.io/kubelet-serving", "kubernetes.io/kube-apiserver-client-kubelet")
CLAIM_FIELDS = "update fields other than status.quantity and status.conditions"
GROWTH = ("capacity", "conditions", "allocatedResourceStatuses", "allocatedResources")
AUDIENCE_VERB = "request-serviceaccounts-token-audience"
# Fields of a pod's status that give its node access to ResourceClaims.
CLAIM_STATUSES = {
    "resourceClaimStatuses": "resource claim statues",
    "extendedResourceClaimStatus": "extended resource claim status",
}
# Volumes and projections that need API objects, although they name no Secret and no ConfigMap.
API_VOLUMES = {
    "csi": "csidrivers (via CSI volumes)",
    "glusterfs": "endpoints (via glusterFS volumes)",
    "persistentVolumeClaim": "persistentvolumeclaims",
    "ephemeral": "persistentvolumeclaims (via ephemeral volumes)",
    "serviceAccountToken": "serviceaccounts (via projected volumes)",
    "clusterTrustBundle": "clustertrustbundles",
    "podCertificate": "podcertificates",
}


class NodeRestriction(Plugin):
    def handles(self, call: Call) -> bool:
        return call.user.node_name is not None

    async def mutate(self, call: Call) -> None:
        node = call.user.node_name
        if not node:
            raise forbid(call, f'could not determine node from user "{call.user.name}"')
        if call.is_for("", "pods"):
            await self._pod(call, node)
        elif call.is_for("", "serviceaccounts") and call.subresource == "token":
            await self._token(call, node)
        elif call.is_for("certificates.k8s.io", "podcertificaterequests"):
            await nodecertificates.check_request(self.context, call, node)
        elif (check := _CHECKS.get((call.kind.group, call.kind.resource))) and (why := check(call, node)):
            raise forbid(call, why)

    async def _pod(self, call: Call, node: str) -> None:
        if call.obj is not None and is_create(call):
            await self._mirror(call, node, call.obj)
        elif call.subresource == "eviction":
            if _node_of(await self._existing("pod", call.namespace, call.name)) != node:
                raise forbid(call, f"node {node} can only evict pods with spec.nodeName set to itself")
        elif why := _pod_change(call, node):
            raise forbid(call, why)

    async def _existing(self, kind: str, namespace: str, name: str) -> Object:
        """A pod or a node. Raises 404, which has the singular, as in Kubernetes."""
        found = await self.context.current("", f"{kind}s", namespace, name)
        if found is None:
            raise errors.not_found("", kind, name)
        return found

    async def _mirror(self, call: Call, node: str, pod: Object) -> None:
        if MIRROR not in (pod["metadata"].get("annotations") or {}):
            raise forbid(
                call, f'pod does not have "{MIRROR}" annotation, node "{node}" can only create mirror pods'
            )
        if _node_of(pod) != node:
            raise forbid(call, f'node "{node}" can only create pods with spec.nodeName set to itself')
        await self._owner(call, node, pod["metadata"].get("ownerReferences") or [])
        named = _named(pod)
        if named:
            raise forbid(call, f'node "{node}" can not create pods that reference {named}')

    async def _owner(self, call: Call, node: str, owners: list[Object]) -> None:
        """The owner of a mirror pod must be its Node, so that both are deleted together."""
        if len(owners) > 1:
            why = f'node "{node}" can only create pods with a single owner reference set to itself'
            raise forbid(call, why)
        owner = owners[0] if owners else {}
        if (owner.get("apiVersion"), owner.get("kind"), owner.get("name")) != ("v1", "Node", node):
            raise forbid(call, f'node "{node}" can only create pods with an owner reference set to itself')
        if not owner.get("controller"):
            why = f'node "{node}" can only create pods with a controller owner reference set to itself'
            raise forbid(call, why)
        if owner.get("blockOwnerDeletion"):
            raise forbid(call, f'node "{node}" must not set blockOwnerDeletion on an owner reference')
        uid = (await self._existing("node", "", node))["metadata"]["uid"]
        if owner.get("uid") != uid:
            raise forbid(call, f"node {node} UID mismatch: expected {owner.get('uid')} got {uid}")

    async def _token(self, call: Call, node: str) -> None:
        ref = ((call.obj or {}).get("spec") or {}).get("boundObjectRef") or {}
        if ref.get("kind") != "Pod" or ref.get("apiVersion") != "v1" or not ref.get("name"):
            raise forbid(call, "node requested token not bound to a pod")
        if not ref.get("uid"):
            raise forbid(call, "node requested token with a pod binding without a uid")
        pod = await self._existing("pod", call.namespace, ref["name"])
        if pod["metadata"]["uid"] != ref["uid"]:
            why = f"the UID in the bound object reference ({ref['uid']}) does not match the UID in record."
            raise forbid(call, f"{why} The object might have been deleted and then recreated")
        if _node_of(pod) != node:
            raise forbid(call, "node requested token bound to a pod scheduled on a different node")
        if features.enabled("ServiceAccountNodeAudienceRestriction"):
            await self._audience(call, pod)

    async def _audience(self, call: Call, pod: Object) -> None:
        """A token's audience must be one that the pod uses, or one that a role grants to the node."""
        audience, *more = (call.obj or {})["spec"].get("audiences") or [""]
        if more:
            raise forbid(call, "node may only request 0 or 1 audiences")
        try:
            if await pod_names_audience(self.context, pod, audience):
                return
        except Missing as error:
            raise forbid(call, f'error validating audience "{audience}": {error}') from error
        wanted = Attributes(call.user, AUDIENCE_VERB, "", audience, call.namespace, call.name, version="v1")
        if not self.context.authorizer.allows(wanted):
            raise forbid(
                call, f'{call.user.name} is not authorized to request tokens for audience "{audience}"'
            )


def _node(call: Call, node: str) -> str:
    refusal = f'node "{node}" is not allowed to'
    if call.name != node:
        return f'{refusal} modify node "{call.name}"'
    if call.obj is None:
        return ""
    new, old = call.obj, call.old or {}
    labels = _forbidden_labels(o.labels(new), o.labels(old))
    new_source = o.spec(new).get("configSource") not in (None, o.spec(old).get("configSource"))
    if call.old is None:
        if new_source:
            return f"{refusal} create pods with a non-nil configSource"
        return labels and f"{refusal} set the following labels: {labels}"
    if new_source:
        return f"{refusal} update configSource to a new non-nil configSource"
    if _differs(o.spec(new), o.spec(old), "taints"):
        return f"{refusal} modify taints"
    if _differs(new["metadata"], old["metadata"], "ownerReferences"):
        return f"{refusal} modify ownerReferences"
    return labels and f"is not allowed to modify labels: {labels}"


def _pod_change(call: Call, node: str) -> str:
    new, old = call.obj, call.old or {}
    if call.subresource not in ("", "status"):
        return f"unexpected pod subresource \"{call.subresource}\", only 'status' and 'eviction' are allowed"
    if new is not None and not call.subresource:
        return f'unexpected operation "UPDATE", node "{node}" can only create and delete mirror pods'
    if _node_of(old) != node:
        verb = "delete" if new is None else "update pod status for"
        return f'node "{node}" can only {verb} pods with spec.nodeName set to itself'
    if new is None:
        return ""
    if o.labels(new) != o.labels(old):
        return f'node "{node}" cannot update labels through pod status'
    for field, what in CLAIM_STATUSES.items():
        if _differs(new.get("status") or {}, old.get("status") or {}, field):
            return f'node "{node}" cannot update {what}'
    return ""


def _claim(call: Call, node: str) -> str:
    """A node may change only the size of a claim and the progress of its expansion, in the status."""
    if call.subresource != "status" or call.obj is None or call.old is None:
        return "may only update PVC status"
    if _without_growth(call.obj) != _without_growth(call.old):
        return f'node "{node}" is not allowed to {CLAIM_FIELDS}'
    return ""


def _lease(call: Call, node: str) -> str:
    if call.namespace != LEASE_NAMESPACE:
        return OTHER_NAMESPACE
    return "" if call.name == node else OTHER_NAME.format("node lease")


def _csi_node(call: Call, node: str) -> str:
    return "" if call.name == node else OTHER_NAME.format("CSINode")


def _slice(call: Call, node: str) -> str:
    """Updates need no check: the authorizer knows the node of a stored slice, which cannot change."""
    if (call.obj is not None and call.old is not None) or _node_of(call.obj or call.old or {}) == node:
        return ""
    verb = "delete" if call.obj is None else "create"
    return f"can only {verb} ResourceSlice with the same NodeName as the requesting node"


def _certificate_request(call: Call, node: str) -> str:
    spec = o.spec(call.obj or {})
    if not is_create(call) or spec.get("signerName") not in KUBELET_SIGNERS:
        return ""
    if features.enabled("AllowInsecureKubeletCertificateSigningRequests"):
        return ""
    if error := request_error(spec.get("request") or ""):
        return f"unable to parse csr: {error}"
    subject = x509.load_pem_x509_csr(base64.b64decode(spec["request"])).subject
    names = [each.value for each in subject.get_attributes_for_oid(NameOID.COMMON_NAME)]
    # Of several common names, authentication takes the last.
    return (
        ""
        if names[-1:] == [NODE_PREFIX + node]
        else f"can only create a node CSR with CN={NODE_PREFIX}{node}"
    )


# Each returns the reason to refuse a call of a node, or "".
_CHECKS = {
    ("", "nodes"): _node,
    ("", "persistentvolumeclaims"): _claim,
    ("certificates.k8s.io", "certificatesigningrequests"): _certificate_request,
    ("coordination.k8s.io", "leases"): _lease,
    ("resource.k8s.io", "resourceslices"): _slice,
    ("storage.k8s.io", "csinodes"): _csi_node,
}


def _node_of(obj: Object) -> str:
    return str(o.spec(obj).get("nodeName") or "")


def _differs(new: Object, old: Object, field: str) -> bool:
    return (new.get(field) or None) != (old.get(field) or None)


def _named(pod: Object) -> str:
    """The first type of API object that a pod refers to.
    A node may read what its pods use, so a mirror pod may refer to none.
    """
    spec = o.spec(pod)
    if spec.get("serviceAccountName"):
        return "serviceaccounts"
    found = {resource for resource, _, _ in references.of_pod(pod)}
    for resource in ("secrets", "configmaps"):
        if resource in found:
            return resource
    if spec.get("resourceClaims"):
        return "resourceclaims"
    for volume in spec.get("volumes") or ():
        for source in (volume, *((volume.get("projected") or {}).get("sources") or ())):
            if types := source.keys() & API_VOLUMES:
                return API_VOLUMES[min(types)]
    return ""


def _without_growth(claim: Object) -> Object:
    ignored = ("resourceVersion", "managedFields")
    fields = {key: value for key, value in claim["metadata"].items() if key not in ignored}
    status = {key: value for key, value in (claim.get("status") or {}).items() if key not in GROWTH}
    return {"metadata": fields, "spec": claim.get("spec"), "status": status}


def _forbidden_labels(new: Mapping[str, str], old: Mapping[str, str]) -> str:
    """The keys of the changed labels that a kubelet may not set, for a message."""
    changed = {key for key, _ in new.items() ^ old.items()}
    return ", ".join(sorted(key for key in changed if not kubelet_may_set(key)))
