"""The Node authorizer: a kubelet may read only objects that its pods use, and write only its own objects.

The rules are those of plugin/pkg/auth/authorizer/node. The graph "node <- pod -> secret, configmap, ..." is
stored in two maps. It is updated from the watch cache when a node makes a request.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from apimachinery import selectors
from apimachinery.errors import StatusError
from apimachinery.objects import Object
from apimachinery.scheme import Scheme
from apiserver.auth.authorize import Attributes, Decision
from apiserver.auth.policy import node_rules
from apiserver.auth.rbac import RBAC
from apiserver.storage.cacher import Cacher
from apiserver.storage.watchcache import Entry, Follower

Ref = tuple[str, str, str]  # resource, namespace, name

READ = ("get", "list", "watch")
WRITES = {"": ("create", "update", "patch"), "status": ("update", "patch")}  # for Nodes, by subresource
GUARDED = {  # allowed verbs for objects that the node's pods use
    ("", "secrets"): READ,
    ("", "configmaps"): READ,
    ("", "persistentvolumeclaims"): ("get",),
    ("", "persistentvolumes"): ("get",),
    ("resource.k8s.io", "resourceclaims"): ("get",),
    ("storage.k8s.io", "volumeattachments"): ("get",),
}


def references(pod: Object) -> Iterator[Ref]:
    """The objects that a pod's spec refers to: service account, Secrets, ConfigMaps and claims."""
    namespace, spec = pod["metadata"]["namespace"], pod.get("spec") or {}
    yield "serviceaccounts", namespace, spec.get("serviceAccountName") or "default"
    for secret in spec.get("imagePullSecrets") or []:
        yield "secrets", namespace, secret.get("name", "")
    made = {item.get("name"): item for item in (pod.get("status") or {}).get("resourceClaimStatuses") or []}
    for claim in spec.get("resourceClaims") or []:
        name = claim.get("resourceClaimName") or made.get(claim.get("name"), {}).get("resourceClaimName")
        if name:
            yield "resourceclaims", namespace, name
    for volume in spec.get("volumes") or []:
        yield from ((resource, namespace, name) for resource, name in _volume(pod, volume))
    for key in ("containers", "initContainers", "ephemeralContainers"):
        for container in spec.get(key) or []:
            yield from ((resource, namespace, name) for resource, name in _environment(container))


def _volume(pod: Object, volume: Object) -> Iterator[tuple[str, str]]:
    if "secret" in volume:
        yield "secrets", volume["secret"].get("secretName", "")
    if "configMap" in volume:
        yield "configmaps", volume["configMap"].get("name", "")
    if "persistentVolumeClaim" in volume:
        yield "persistentvolumeclaims", volume["persistentVolumeClaim"].get("claimName", "")
    if "ephemeral" in volume:
        yield "persistentvolumeclaims", f"{pod['metadata']['name']}-{volume['name']}"
    for source in (volume.get("projected") or {}).get("sources") or []:
        if "secret" in source:
            yield "secrets", source["secret"].get("name", "")
        if "configMap" in source:
            yield "configmaps", source["configMap"].get("name", "")
    for driver in ("csi", "cephfs", "flexVolume", "iscsi", "rbd", "scaleIO", "storageos"):
        ref = (volume.get(driver) or {}).get("secretRef") or (volume.get(driver) or {}).get(
            "nodePublishSecretRef"
        )
        if ref:
            yield "secrets", ref.get("name", "")


def _environment(container: Object) -> Iterator[tuple[str, str]]:
    for source in container.get("envFrom") or []:
        for key, resource in (("secretRef", "secrets"), ("configMapRef", "configmaps")):
            if source.get(key):
                yield resource, source[key].get("name", "")
    for variable in container.get("env") or []:
        source = variable.get("valueFrom") or {}
        for key, resource in (("secretKeyRef", "secrets"), ("configMapKeyRef", "configmaps")):
            if source.get(key):
                yield resource, source[key].get("name", "")


def selects(selector: str, path: str, value: str) -> bool:
    """True if a field selector matches only objects with this value."""
    if not selector:
        return False
    try:
        return selectors.parse_field_selector(selector).exact(path) == value
    except StatusError:
        return False


class Graph:
    """The graph from objects to the nodes that run a pod which refers to them."""

    def __init__(self) -> None:
        self._pods: dict[str, tuple[str, frozenset[Ref]]] = {}
        self._users: dict[Ref, dict[str, int]] = {}

    def put(self, entry: Entry) -> None:
        """Add or update a pod. A pod without a node has no references."""
        pod = entry.decoded()
        node = (pod.get("spec") or {}).get("nodeName", "")
        mirror = "kubernetes.io/config.mirror" in (pod["metadata"].get("annotations") or {})
        itself: Ref = ("pods", pod["metadata"]["namespace"], pod["metadata"]["name"])
        refs = frozenset([itself, *(() if mirror else references(pod))]) if node else frozenset()
        if self._pods.get(entry.key) == (node, refs):
            return
        self.drop(entry.key)
        self._pods[entry.key] = (node, refs)
        for ref in refs:
            users = self._users.setdefault(ref, {})
            users[node] = users.get(node, 0) + 1

    def drop(self, key: str) -> None:
        node, refs = self._pods.pop(key, ("", frozenset()))
        for ref in refs:
            users = self._users[ref]
            users[node] -= 1
            if not users[node]:
                del users[node]
            if not users:
                del self._users[ref]

    def uses(self, node: str, ref: Ref) -> bool:
        return node in self._users.get(ref, ())


def _driver_secrets(volume: Object) -> set[tuple[str, str]]:
    """The Secrets that a kubelet needs for a PersistentVolume: those of its CSI driver, or that of CHAP."""
    spec = volume.get("spec") or {}
    if chap := (spec.get("iscsi") or {}).get("secretRef"):
        namespace = chap.get("namespace") or (spec.get("claimRef") or {}).get("namespace", "")
        return {(namespace, chap.get("name", ""))}
    csi = spec.get("csi") or {}
    refs = (csi.get(f"node{call}SecretRef") for call in ("Stage", "Publish", "Expand"))
    return {(ref.get("namespace", ""), ref.get("name", "")) for ref in refs if ref}


def _decided(related: bool, node: str) -> tuple[Decision, str]:
    if related:
        return Decision.ALLOW, ""
    return Decision.NO_OPINION, f"no relationship found between node '{node}' and this object"


def _node_of(entry: Entry | None) -> str:
    return str((entry.decoded().get("spec") or {}).get("nodeName", "")) if entry else ""


class NodeAuthorizer:
    def __init__(self, cacher: Cacher, scheme: Scheme, rbac: RBAC) -> None:
        def cache(group: str, resource: str) -> Any:
            kind = scheme.resource(group, "v1", resource)
            assert kind is not None, resource
            return cacher.of(kind)

        self._pods = Follower(cache("", "pods"))
        self._volumes = cache("", "persistentvolumes")
        self._attachments = cache("storage.k8s.io", "volumeattachments")
        self._slices = cache("resource.k8s.io", "resourceslices")
        self._graph = Graph()
        self._rules = node_rules()

    def authorize(self, wanted: Attributes) -> tuple[Decision, str]:
        node = wanted.user.node_name
        if not node:
            return Decision.NO_OPINION, ""
        if wanted.is_resource and (wanted.group, wanted.resource) in GUARDED:
            return self._related(node, wanted)
        if wanted.resource == "serviceaccounts":
            return self._token(node, wanted)
        if wanted.resource == "nodes" and wanted.group == "":
            return self._own(node, wanted)
        if (
            wanted.resource == "pods"
            and wanted.group == ""
            and wanted.verb in READ
            and not wanted.subresource
        ):
            return self._pod(node, wanted)
        if wanted.resource == "resourceslices" and not selects(wanted.field_selector, "spec.nodeName", node):
            return Decision.NO_OPINION, "can only access resource slices with spec.nodeName field selector"
        if wanted.resource in ("leases", "csinodes"):
            return self._own_lease(node, wanted)
        if wanted.resource == "resourceslices":
            return self._slice(node, wanted)
        if any(rule.allows(wanted) for rule in self._rules):
            return Decision.ALLOW, ""
        return Decision.NO_OPINION, ""

    def _related(self, node: str, wanted: Attributes) -> tuple[Decision, str]:
        allowed, subresource = GUARDED[wanted.group, wanted.resource], ""
        if wanted.resource == "persistentvolumeclaims" and wanted.subresource == "status":
            allowed, subresource = ("update", "patch"), "status"
        if wanted.verb not in allowed or wanted.subresource != subresource:
            return Decision.NO_OPINION, f"can only {', '.join(allowed)} individual resources of this type"
        if not wanted.name:
            return Decision.NO_OPINION, "No Object name found"
        ref = (wanted.resource, wanted.namespace, wanted.name)
        if wanted.resource == "volumeattachments":
            return _decided(_node_of(self._attachments.get(wanted.name)) == node, node)
        if wanted.resource == "persistentvolumes":
            ref = self._claim_of(wanted.name)
        related = self._current().uses(node, ref)
        if not related and wanted.resource == "secrets" and wanted.verb == "get":
            related = self._is_for_driver(node, wanted)
        return _decided(related, node)

    def _is_for_driver(self, node: str, wanted: Attributes) -> bool:
        """True if a volume of the node's pods names this Secret."""
        secret = (wanted.namespace, wanted.name)
        volumes = (entry.decoded() for entry in self._volumes.scan())
        return any(
            secret in _driver_secrets(volume)
            and self._current().uses(node, self._claim_of(volume["metadata"]["name"]))
            for volume in volumes
        )

    def _slice(self, node: str, wanted: Attributes) -> tuple[Decision, str]:
        """Requests for ResourceSlices. Admission checks that a node creates only its own."""
        if wanted.subresource:
            return Decision.NO_OPINION, "cannot authorize ResourceSlice subresources"
        if wanted.verb == "create":
            return Decision.ALLOW, ""
        if wanted.verb in ("get", "update", "patch", "delete"):
            return _decided(_node_of(self._slices.get(wanted.name)) == node, node)
        if selects(wanted.field_selector, "spec.nodeName", node):
            return Decision.ALLOW, ""
        why = "can only list/watch/deletecollection resourceslices with nodeName field selector"
        return Decision.NO_OPINION, why

    def _pod(self, node: str, wanted: Attributes) -> tuple[Decision, str]:
        """Requests for pods of the node: a single one, or all with a field
        selector for the node (KEP-4601).
        """
        if wanted.verb != "get" and selects(wanted.field_selector, "spec.nodeName", node):
            return Decision.ALLOW, ""
        if wanted.name:
            return _decided(self._current().uses(node, ("pods", wanted.namespace, wanted.name)), node)
        return Decision.NO_OPINION, "can only list/watch pods with spec.nodeName field selector"

    def _claim_of(self, volume: str) -> Ref:
        """The claim that a volume is bound to. It connects the volume with the pods that use it."""
        entry = self._volumes.get(volume)
        claim = (entry.decoded().get("spec") or {}).get("claimRef") or {} if entry else {}
        return "persistentvolumeclaims", claim.get("namespace", ""), claim.get("name", "")

    def _token(self, node: str, wanted: Attributes) -> tuple[Decision, str]:
        if wanted.verb == "create" and wanted.subresource == "token":
            return _decided(
                self._current().uses(node, ("serviceaccounts", wanted.namespace, wanted.name)), node
            )
        ref = ("serviceaccounts", wanted.namespace, wanted.name)
        if wanted.verb == "get" and not wanted.subresource and self._current().uses(node, ref):
            return Decision.ALLOW, ""
        return Decision.NO_OPINION, "can only create tokens for individual service accounts"

    def _own(self, node: str, wanted: Attributes) -> tuple[Decision, str]:
        """Requests for Nodes. Admission (NodeRestriction) checks that the node writes only its own."""
        if wanted.verb in WRITES.get(wanted.subresource, ()):
            return Decision.ALLOW, ""
        if wanted.verb not in READ or wanted.subresource:
            return Decision.NO_OPINION, ""
        if wanted.name == node:
            return Decision.ALLOW, ""
        which = f"'{wanted.name}'" if wanted.name else "all nodes"
        return Decision.NO_OPINION, f"node '{node}' cannot read {which}, only its own Node object"

    def _own_lease(self, node: str, wanted: Attributes) -> tuple[Decision, str]:
        if wanted.resource == "leases" and wanted.namespace != "kube-node-lease":
            return Decision.NO_OPINION, 'can only access leases in the "kube-node-lease" system namespace'
        if wanted.verb not in ("get", "create", "update", "patch", "delete") or wanted.subresource:
            return Decision.NO_OPINION, "can only get, create, update, patch, or delete a node lease"
        if wanted.verb != "create" and wanted.name != node:
            return (
                Decision.NO_OPINION,
                "can only access node lease with the same name as the requesting node",
            )
        return Decision.ALLOW, ""

    def _current(self) -> Graph:
        """The graph, updated with the changes of pods since the last request."""
        events = self._pods.news()
        if events is None:
            self._graph = Graph()
            for entry in self._pods.cache.scan():
                self._graph.put(entry)
        else:
            for event in events:
                if event.entry is not None:
                    self._graph.put(event.entry)
                elif event.previous is not None:
                    self._graph.drop(event.previous.key)
        return self._graph
