"""The Node authorizer: a kubelet may read only objects that its pods use, and write only its own objects.

Rules and reasons are those of plugin/pkg/auth/authorizer/node. The authorizer does not see bodies, so it
leaves creations and the writes of Nodes and pods to the admission plugin NodeRestriction.
"""

from __future__ import annotations

from collections.abc import Callable

from apimachinery import selectors
from apimachinery.errors import StatusError
from apimachinery.scheme import Scheme
from apiserver.auth.authorize import Attributes, Decision
from apiserver.auth.nodegraph import Graph
from apiserver.auth.policy import node_rules
from apiserver.auth.rbac import rule_allows
from apiserver.storage.cacher import Cacher
from apiserver.storage.watchcache import ResourceCache
from componentbase import features

Result = tuple[Decision, str]

ALLOWED: Result = Decision.ALLOW, ""
READ = ("get", "list", "watch")
UPDATE = ("update", "patch")
ON_ONE_OBJECT = ("get", "create", "update", "patch", "delete")
# The allowed writes, by subresource.
NODE_WRITES = {"": ("create", *UPDATE), "status": UPDATE}
POD_WRITES = {"": ("create", "delete"), "status": UPDATE, "eviction": ("create",)}
LEASE_NAMESPACE = "kube-node-lease"
OTHER_NAMESPACE = f'can only access leases in the "{LEASE_NAMESPACE}" system namespace'
OTHER_NAME = "can only access {} with the same name as the requesting node"


def _no(reason: str = "") -> Result:
    """The authorizer never denies, so that a role can give a node more."""
    return Decision.NO_OPINION, reason


def _selects_node(wanted: Attributes, node: str) -> bool:
    """True if the field selector matches only objects of this node (KEP-4601)."""
    try:
        requirements = selectors.parse_field_selector(wanted.field_selector).requirements
    except StatusError:
        return False
    return any(
        (each.field, each.operator, each.value) == ("spec.nodeName", "=", node) for each in requirements
    )


class NodeAuthorizer:
    def __init__(self, cacher: Cacher, scheme: Scheme) -> None:
        def cache_of(group: str, resource: str) -> ResourceCache:
            kind = scheme.resource(group, "v1", resource)
            return cacher.of(kind) if kind else ResourceCache()

        self._graph = Graph(cache_of)
        self._rules = node_rules()
        self._by_resource: dict[tuple[str, str], Callable[[str, Attributes], Result]] = {
            ("", "configmaps"): self._read,
            ("", "nodes"): _node,
            ("", "persistentvolumeclaims"): self._claim,
            ("", "persistentvolumes"): self._get,
            ("", "pods"): self._pod,
            ("", "secrets"): self._read,
            ("", "serviceaccounts"): self._service_account,
            ("certificates.k8s.io", "podcertificaterequests"): self._certificate_request,
            ("coordination.k8s.io", "leases"): _lease,
            ("resource.k8s.io", "resourceclaims"): self._get,
            ("resource.k8s.io", "resourceslices"): self._slice,
            ("storage.k8s.io", "csinodes"): _csi_node,
            ("storage.k8s.io", "volumeattachments"): self._get,
        }

    def authorize(self, wanted: Attributes) -> Result:
        node = wanted.user.node_name
        if node is None:
            return _no()
        if not node:
            return _no(f'unknown node for user "{wanted.user.name}"')
        if decide := self._by_resource.get((wanted.group, wanted.resource)):
            return decide(node, wanted)
        return ALLOWED if any(rule_allows(rule, wanted) for rule in self._rules) else _no()

    def _related(self, node: str, wanted: Attributes) -> Result:
        if not wanted.name:
            return _no("No Object name found")
        if self._graph.has_path((wanted.resource, wanted.namespace, wanted.name), node):
            return ALLOWED
        return _no(f"no relationship found between node '{node}' and this object")

    def _get(self, node: str, wanted: Attributes) -> Result:
        if wanted.verb != "get":
            return _no("can only get individual resources of this type")
        return _no("cannot get subresource") if wanted.subresource else self._related(node, wanted)

    def _read(self, node: str, wanted: Attributes) -> Result:
        if wanted.verb not in READ:
            return _no("can only read resources of this type")
        if wanted.subresource:
            return _no("cannot read subresource")
        if not wanted.namespace:
            return _no("can only read namespaced object of this type")
        return self._related(node, wanted)

    def _claim(self, node: str, wanted: Attributes) -> Result:
        if wanted.subresource != "status":
            return self._get(node, wanted)
        return (
            self._related(node, wanted)
            if wanted.verb in UPDATE
            else _no("can only get/update/patch this type")
        )

    def _service_account(self, node: str, wanted: Attributes) -> Result:
        if wanted.verb == "get" and not wanted.subresource:
            return self._read(node, wanted)
        if wanted.verb != "create" or not wanted.name:
            return _no("can only create tokens for individual service accounts")
        if wanted.subresource != "token":
            return _no("can only create token subresource of serviceaccount")
        return self._related(node, wanted)

    def _pod(self, node: str, wanted: Attributes) -> Result:
        if wanted.verb in POD_WRITES.get(wanted.subresource, ()):
            return ALLOWED
        if wanted.verb not in READ or wanted.subresource:
            return _no()
        if wanted.verb != "get" and _selects_node(wanted, node):
            return ALLOWED
        if wanted.verb == "get" or wanted.name:
            return self._related(node, wanted)
        return _no("can only list/watch pods with spec.nodeName field selector")

    def _certificate_request(self, node: str, wanted: Attributes) -> Result:
        if not features.enabled("PodCertificateRequest"):
            return _no()
        if wanted.subresource:
            return _no("nodes may not access the status subresource of PodCertificateRequests")
        if wanted.verb in ("create", "get"):
            return ALLOWED if wanted.verb == "create" else self._related(node, wanted)
        if wanted.verb not in READ:
            return _no(f"nodes may not {wanted.verb} podcertificaterequests")
        if _selects_node(wanted, node):
            return ALLOWED
        return _no("can only list/watch podcertificaterequests with nodeName field selector")

    def _slice(self, node: str, wanted: Attributes) -> Result:
        if wanted.subresource:
            return _no("cannot authorize ResourceSlice subresources")
        if wanted.verb in ON_ONE_OBJECT:
            return ALLOWED if wanted.verb == "create" else self._related(node, wanted)
        if wanted.verb not in ("list", "watch", "deletecollection"):
            verbs = "get, watch, list, create, update, patch, delete, deletecollection"
            return _no(f"only the following verbs are allowed for a ResourceSlice: {verbs}")
        if _selects_node(wanted, node):
            return ALLOWED
        return _no("can only list/watch/deletecollection resourceslices with nodeName field selector")


def _node(node: str, wanted: Attributes) -> Result:
    if wanted.verb in NODE_WRITES.get(wanted.subresource, ()):
        return ALLOWED
    if wanted.verb not in READ or wanted.subresource:
        return _no()
    if wanted.name == node:
        return ALLOWED
    which = f"'{wanted.name}'" if wanted.name else "all nodes"
    return _no(f"node '{node}' cannot read {which}, only its own Node object")


def _lease(node: str, wanted: Attributes) -> Result:
    if wanted.verb not in ON_ONE_OBJECT:
        return _no("can only get, create, update, patch, or delete a node lease")
    if wanted.namespace != LEASE_NAMESPACE:
        return _no(OTHER_NAMESPACE)
    return ALLOWED if wanted.verb == "create" or wanted.name == node else _no(OTHER_NAME.format("node lease"))


def _csi_node(node: str, wanted: Attributes) -> Result:
    if wanted.subresource == "status":
        return _no("CSINode status access requires CSIVolumeHealth feature")
    if wanted.subresource:
        return _no("cannot authorize CSINode subresources")
    if wanted.verb not in ON_ONE_OBJECT:
        return _no("can only get, create, update, patch, or delete a CSINode")
    return ALLOWED if wanted.verb == "create" or wanted.name == node else _no(OTHER_NAME.format("CSINode"))
