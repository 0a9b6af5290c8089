"""The built-in resources with their API paths."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, NamedTuple, cast

if TYPE_CHECKING:
    from apimachinery import api
    from apimachinery.objects import AnyObject, Object


class GVR[Kind: AnyObject = Any](NamedTuple):
    """Group, version and plural name of a resource, with its scope and kind.

    It also carries the type of its objects. `PODS` is a `GVR[Pod]`, so the client and the informers return a
    `Pod` for it, and mypy refuses to take that for a `Node`. A plain `GVR` stands for any resource.
    """

    group: str
    version: str
    resource: str
    namespaced: bool
    kind: str

    @property
    def api_version(self) -> str:
        return f"{self.group}/{self.version}" if self.group else self.version

    @property
    def qualified(self) -> str:
        """The name for messages, such as `deployments.apps` or `pods`."""
        return f"{self.resource}.{self.group}" if self.group else self.resource

    @property
    def untyped(self) -> GVR[Object]:
        """The same resource, for a subresource that returns another kind. mypy checks no field of that."""
        return cast("GVR[Object]", self)

    def path(
        self, namespace: str | None = None, name: str | None = None, subresource: str | None = None
    ) -> str:
        """The URL path with quoted segments. Raises ValueError when name and scope do not fit together."""
        if name is not None and self.namespaced and not namespace:
            raise ValueError(f"{self.qualified} {name!r} needs a namespace")
        if name == "" or (name is None and subresource):
            raise ValueError(f"{self.qualified} needs a name")
        root = f"/apis/{self.group}/{self.version}" if self.group else f"/api/{self.version}"
        scope = f"/namespaces/{path_segment(namespace)}" if self.namespaced and namespace else ""
        tail = f"/{path_segment(name)}" if name is not None else ""
        return root + scope + f"/{self.resource}" + tail + (f"/{subresource}" if subresource else "")


def path_segment(text: str) -> str:
    """A quoted path segment. Names in the API rarely need quoting, so that case is fast."""
    if text in (".", "..") or "/" in text:
        raise ValueError(f"{text!r} cannot be a path segment")
    if text.isascii() and not _NEEDS_QUOTING.intersection(text):
        return text
    from urllib.parse import quote

    return quote(text, safe=":")


_NEEDS_QUOTING = frozenset(" %?#[]@!$&'()*+,;=\"<>\\^`{|}\n\r\t")


def _core(resource: str, kind: str, *, namespaced: bool = True) -> GVR:
    return GVR("", "v1", resource, namespaced, kind)


def _of(group: str, resource: str, kind: str, *, namespaced: bool = True, version: str = "v1") -> GVR:
    return GVR(group, version, resource, namespaced, kind)


BINDINGS: GVR[api.Binding] = _core("bindings", "Binding")
CONFIGMAPS: GVR[api.ConfigMap] = _core("configmaps", "ConfigMap")
ENDPOINTS: GVR[api.Endpoints] = _core("endpoints", "Endpoints")
EVENTS: GVR[api.Event] = _core("events", "Event")
LIMITRANGES: GVR[api.LimitRange] = _core("limitranges", "LimitRange")
NAMESPACES: GVR[api.Namespace] = _core("namespaces", "Namespace", namespaced=False)
NODES: GVR[api.Node] = _core("nodes", "Node", namespaced=False)
PERSISTENTVOLUMECLAIMS: GVR[api.PersistentVolumeClaim] = _core(
    "persistentvolumeclaims", "PersistentVolumeClaim"
)
PERSISTENTVOLUMES: GVR[api.PersistentVolume] = _core(
    "persistentvolumes", "PersistentVolume", namespaced=False
)
PODS: GVR[api.Pod] = _core("pods", "Pod")
PODTEMPLATES: GVR[api.PodTemplate] = _core("podtemplates", "PodTemplate")
REPLICATIONCONTROLLERS: GVR[api.ReplicationController] = _core(
    "replicationcontrollers", "ReplicationController"
)
RESOURCEQUOTAS: GVR[api.ResourceQuota] = _core("resourcequotas", "ResourceQuota")
SECRETS: GVR[api.Secret] = _core("secrets", "Secret")
SERVICEACCOUNTS: GVR[api.ServiceAccount] = _core("serviceaccounts", "ServiceAccount")
SERVICES: GVR[api.Service] = _core("services", "Service")

CONTROLLERREVISIONS: GVR[api.ControllerRevision] = _of("apps", "controllerrevisions", "ControllerRevision")
DAEMONSETS: GVR[api.DaemonSet] = _of("apps", "daemonsets", "DaemonSet")
DEPLOYMENTS: GVR[api.Deployment] = _of("apps", "deployments", "Deployment")
REPLICASETS: GVR[api.ReplicaSet] = _of("apps", "replicasets", "ReplicaSet")
STATEFULSETS: GVR[api.StatefulSet] = _of("apps", "statefulsets", "StatefulSet")

HORIZONTALPODAUTOSCALERS: GVR[api.HorizontalPodAutoscaler] = _of(
    "autoscaling", "horizontalpodautoscalers", "HorizontalPodAutoscaler", version="v2"
)
CRONJOBS: GVR[api.CronJob] = _of("batch", "cronjobs", "CronJob")
JOBS: GVR[api.Job] = _of("batch", "jobs", "Job")

CERTIFICATESIGNINGREQUESTS: GVR[api.CertificateSigningRequest] = _of(
    "certificates.k8s.io", "certificatesigningrequests", "CertificateSigningRequest", namespaced=False
)
CLUSTERTRUSTBUNDLES: GVR[api.ClusterTrustBundle] = _of(
    "certificates.k8s.io", "clustertrustbundles", "ClusterTrustBundle", namespaced=False
)
PODCERTIFICATEREQUESTS: GVR[api.PodCertificateRequest] = _of(
    "certificates.k8s.io", "podcertificaterequests", "PodCertificateRequest"
)
LEASES: GVR[api.Lease] = _of("coordination.k8s.io", "leases", "Lease")
ENDPOINTSLICES: GVR[api.EndpointSlice] = _of("discovery.k8s.io", "endpointslices", "EndpointSlice")
NEW_EVENTS: GVR[api.EventsV1Event] = _of("events.k8s.io", "events", "Event")
INGRESSCLASSES: GVR[api.IngressClass] = _of(
    "networking.k8s.io", "ingressclasses", "IngressClass", namespaced=False
)
INGRESSES: GVR[api.Ingress] = _of("networking.k8s.io", "ingresses", "Ingress")
IPADDRESSES: GVR[api.IPAddress] = _of("networking.k8s.io", "ipaddresses", "IPAddress", namespaced=False)
NETWORKPOLICIES: GVR[api.NetworkPolicy] = _of("networking.k8s.io", "networkpolicies", "NetworkPolicy")
SERVICECIDRS: GVR[api.ServiceCIDR] = _of("networking.k8s.io", "servicecidrs", "ServiceCIDR", namespaced=False)
RUNTIMECLASSES: GVR[api.RuntimeClass] = _of("node.k8s.io", "runtimeclasses", "RuntimeClass", namespaced=False)
PODDISRUPTIONBUDGETS: GVR[api.PodDisruptionBudget] = _of(
    "policy", "poddisruptionbudgets", "PodDisruptionBudget"
)
PRIORITYCLASSES: GVR[api.PriorityClass] = _of(
    "scheduling.k8s.io", "priorityclasses", "PriorityClass", namespaced=False
)
CSIDRIVERS: GVR[api.CSIDriver] = _of("storage.k8s.io", "csidrivers", "CSIDriver", namespaced=False)
CSINODES: GVR[api.CSINode] = _of("storage.k8s.io", "csinodes", "CSINode", namespaced=False)
CSISTORAGECAPACITIES: GVR[api.CSIStorageCapacity] = _of(
    "storage.k8s.io", "csistoragecapacities", "CSIStorageCapacity"
)
DEVICECLASSES: GVR[api.DeviceClass] = _of("resource.k8s.io", "deviceclasses", "DeviceClass", namespaced=False)
DEVICETAINTRULES: GVR[api.DeviceTaintRule] = _of(
    "resource.k8s.io", "devicetaintrules", "DeviceTaintRule", namespaced=False
)
RESOURCESLICES: GVR[api.ResourceSlice] = _of(
    "resource.k8s.io", "resourceslices", "ResourceSlice", namespaced=False
)
RESOURCECLAIMS: GVR[api.ResourceClaim] = _of("resource.k8s.io", "resourceclaims", "ResourceClaim")
RESOURCECLAIMTEMPLATES: GVR[api.ResourceClaimTemplate] = _of(
    "resource.k8s.io", "resourceclaimtemplates", "ResourceClaimTemplate"
)
STORAGECLASSES: GVR[api.StorageClass] = _of(
    "storage.k8s.io", "storageclasses", "StorageClass", namespaced=False
)
VOLUMEATTACHMENTS: GVR[api.VolumeAttachment] = _of(
    "storage.k8s.io", "volumeattachments", "VolumeAttachment", namespaced=False
)
VOLUMEATTRIBUTESCLASSES: GVR[api.VolumeAttributesClass] = _of(
    "storage.k8s.io", "volumeattributesclasses", "VolumeAttributesClass", namespaced=False
)
STORAGEVERSIONMIGRATIONS: GVR[api.StorageVersionMigration] = _of(
    "storagemigration.k8s.io", "storageversionmigrations", "StorageVersionMigration", namespaced=False
)

CLUSTERROLEBINDINGS: GVR[api.ClusterRoleBinding] = _of(
    "rbac.authorization.k8s.io", "clusterrolebindings", "ClusterRoleBinding", namespaced=False
)
CLUSTERROLES: GVR[api.ClusterRole] = _of(
    "rbac.authorization.k8s.io", "clusterroles", "ClusterRole", namespaced=False
)
ROLEBINDINGS: GVR[api.RoleBinding] = _of("rbac.authorization.k8s.io", "rolebindings", "RoleBinding")
ROLES: GVR[api.Role] = _of("rbac.authorization.k8s.io", "roles", "Role")

TOKENREVIEWS: GVR[api.TokenReview] = _of(
    "authentication.k8s.io", "tokenreviews", "TokenReview", namespaced=False
)
SUBJECTACCESSREVIEWS: GVR[api.SubjectAccessReview] = _of(
    "authorization.k8s.io", "subjectaccessreviews", "SubjectAccessReview", namespaced=False
)
MUTATINGWEBHOOKCONFIGURATIONS: GVR[api.MutatingWebhookConfiguration] = _of(
    "admissionregistration.k8s.io",
    "mutatingwebhookconfigurations",
    "MutatingWebhookConfiguration",
    namespaced=False,
)
VALIDATINGWEBHOOKCONFIGURATIONS: GVR[api.ValidatingWebhookConfiguration] = _of(
    "admissionregistration.k8s.io",
    "validatingwebhookconfigurations",
    "ValidatingWebhookConfiguration",
    namespaced=False,
)
CUSTOMRESOURCEDEFINITIONS: GVR[api.CustomResourceDefinition] = _of(
    "apiextensions.k8s.io", "customresourcedefinitions", "CustomResourceDefinition", namespaced=False
)
APISERVICES: GVR[api.APIService] = _of(
    "apiregistration.k8s.io", "apiservices", "APIService", namespaced=False
)

BUILT_IN = tuple(each for each in list(globals().values()) if isinstance(each, GVR))
BUILT_IN_GROUPS = frozenset(each.group for each in BUILT_IN)
"""The groups of the resources above. The API server itself serves them, and no extension server."""
