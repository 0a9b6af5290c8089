"""The volume plugins: messages with Kubernetes' wording, and the plan that the binding executes."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable
from typing import Any

import pytest

from apimachinery import errors
from apimachinery.objects import Object
from apimachinery.persistentvolumes import BIND_COMPLETED, SELECTED_NODE
from componentbase import features
from scheduler import pluginargs
from scheduler.columns import Columns
from scheduler.config import API_VERSION, default_profile, parse
from scheduler.core import decide
from scheduler.framework import Decision, PluginError
from scheduler.plugins.volume_binding import VolumeBinding
from scheduler.podinfo import PodInfo, compile_pod
from scheduler.volumes import Plan, compile_capacity
from tests.scheduler.objects import node, pod
from tests.scheduler.volumes import claim, storage_class

ZONE = "topology.kubernetes.io/zone"


def volume(name: str, *hosts: str, size: str = "1Gi", cls: str = "late", **spec: Any) -> Object:
    made: Object = {
        "metadata": {"name": name, "labels": {}},
        "spec": {
            "storageClassName": cls,
            "accessModes": ["ReadWriteOnce", "ReadWriteOncePod"],
            "capacity": {"storage": size},
            **spec,
        },
    }
    if hosts:
        expression = {"key": "kubernetes.io/hostname", "operator": "In", "values": list(hosts)}
        made["spec"]["nodeAffinity"] = {
            "required": {"nodeSelectorTerms": [{"matchExpressions": [expression]}]}
        }
    return made


def cluster(*claims: Object, volumes: tuple[Object, ...] = (), cls: Object | None = None) -> Columns:
    columns = Columns()
    for index in range(3):
        columns.set_node(node(f"n{index}", labels={ZONE: f"z{index}"}))
    for each in claims:
        columns.volumes.claims[f"default/{each['metadata']['name']}"] = each
    for each in volumes:
        columns.volumes.set_volume(each)
    columns.volumes.classes["late"] = cls or storage_class()
    return columns


@pytest.mark.parametrize(("offered", "fits"), [("gold", True), ("silver", False), (None, False)])
def test_a_volume_needs_the_attributes_class_of_its_claim(offered: str | None, fits: bool) -> None:
    golden = claim()
    golden["spec"]["volumeAttributesClassName"] = "gold"
    columns = cluster(golden, volumes=(volume("v", "n1", volumeAttributesClassName=offered),))
    assert place(columns, wants("data")).node == ("n1" if fits else None)


def wants(*names: str, name: str = "p") -> PodInfo:
    volumes = [{"name": each, "persistentVolumeClaim": {"claimName": each}} for each in names]
    return compile_pod(pod(name, volumes=volumes))


def place(columns: Columns, info: PodInfo) -> Decision:
    return decide(default_profile(), info, columns, random.Random(1))


@pytest.mark.parametrize(
    ("claims", "message"),
    [
        ((), 'persistentvolumeclaim "data" not found'),
        ((claim(cls="now"),), "pod has unbound immediate PersistentVolumeClaims"),
        (
            (claim(volume="gone") | {"status": {"phase": "Lost"}},),
            'persistentvolumeclaim "data" bound to non-existent persistentvolume "gone"',
        ),
    ],
)
def test_claims_that_rule_out_every_node(claims: tuple[Object, ...], message: str) -> None:
    decision = place(cluster(*claims), wants("data"))
    assert decision.message == f"0/3 nodes are available: {message}."
    assert decision.rejected_by == {"VolumeBinding" if claims else "VolumeRestrictions"}
    assert not decision.failures.curable


def test_a_bound_volume_draws_the_pod_to_its_nodes() -> None:
    columns = cluster(claim(volume="v"), volumes=(volume("v", "n2"),))
    assert place(columns, wants("data")).node == "n2"
    columns.remove_node("n2")
    assert place(columns, wants("data")).message == (
        "0/2 nodes are available: 2 node(s) didn't match PersistentVolume's node affinity."
    )


def capacity(host: str, size: str, **more: Any) -> Object:
    place = {"matchLabels": {"kubernetes.io/hostname": host}} if host else {}
    return {"storageClassName": "late", "nodeTopology": place, "capacity": size, **more}


PACKING = {"shape": [{"utilization": 0, "score": 0}, {"utilization": 100, "score": 10}]}


@pytest.mark.parametrize(
    ("claims", "volumes", "args", "expected"),
    [
        (["a"], (), {}, [50, 75, 90]),
        (["a"], (), PACKING, [50, 25, 10]),
        (["a", "b"], (), {}, [0, 50, 80]),
        (["a", "b"], (volume("v", "n2", size="5Gi"),), {}, [0, 50, 80]),
        (["a"], (volume("v", "n0", size="20Gi"), volume("w", "n2")), {}, [95, 75, 0]),
    ],
)
def test_the_score_follows_the_share_of_storage_in_use(
    claims: list[str], volumes: tuple[Object, ...], args: Object, expected: list[int]
) -> None:
    columns = cluster(*map(claim, claims), volumes=volumes, cls=storage_class("disks.example.com"))
    columns.volumes.csi_drivers["disks.example.com"] = {"spec": {"storageCapacity": True}}
    for host, size in (("n2", "10Gi"), ("n1", "4Gi"), ("", "2Gi")):
        columns.volumes.capacities[host] = compile_capacity(capacity(host, size))
    plugin: Any = pluginargs.make("VolumeBinding", args)
    assert plugin.score(wants(*claims), columns, columns.every).tolist() == expected
    with features.configured((), ["1.36"]):
        assert plugin.score(wants(*claims), columns, columns.every) is None


def test_a_shape_needs_its_gate() -> None:
    with features.configured((), ["1.36"]), pytest.raises(ValueError, match="StorageCapacityScoring"):
        pluginargs.make("VolumeBinding", PACKING)


@pytest.mark.parametrize(("version", "feasible"), [("1.37", 1), ("1.36", 3)])
def test_a_driver_can_demand_to_be_on_the_node(version: str, feasible: int) -> None:
    columns = cluster(claim(), cls=storage_class("disks.example.com"))
    columns.volumes.csi_drivers["disks.example.com"] = {"spec": {"preventPodSchedulingIfMissing": True}}
    for name, driver in (("n0", "other.example.com"), ("n1", "disks.example.com")):
        columns.volumes.csi_nodes[name] = {"spec": {"drivers": [{"name": driver}]}}
    with features.configured((), [version]):
        assert place(columns, wants("data")).feasible == feasible


def test_a_new_volume_needs_a_node_with_enough_storage() -> None:
    columns = cluster(claim(), cls=storage_class("disks.example.com"))
    volumes = columns.volumes
    volumes.csi_drivers["disks.example.com"] = {"spec": {"storageCapacity": True}}
    short = "0/3 nodes are available: 3 node(s) did not have enough free storage."
    assert place(columns, wants("data")).message == short
    volumes.capacities["a"] = compile_capacity(capacity("n0", "9Gi", maximumVolumeSize="1Mi"))
    volumes.capacities["b"] = compile_capacity(capacity("n1", "500Mi"))
    volumes.capacities["c"] = compile_capacity({**capacity("", "9Gi"), "nodeTopology": None})
    assert place(columns, wants("data")).message == short
    volumes.capacities["d"] = compile_capacity(capacity("n2", "1Gi"))
    assert place(columns, wants("data")).node == "n2"
    volumes.capacities["d"] = compile_capacity(capacity("", "1Gi"))
    columns.remove_node("n2")
    assert place(columns, wants("data")).node in ("n0", "n1")
    volumes.csi_drivers.clear()
    volumes.capacities.clear()
    assert place(columns, wants("data")).node


def test_a_claim_that_waits_goes_where_a_volume_is_free() -> None:
    columns = cluster(claim(), volumes=(volume("v", "n1"), volume("small", "n0", size="1Mi")))
    assert place(columns, wants("data")).node == "n1"
    columns.volumes.reserved["v"] = "default/other"
    assert place(columns, wants("data")).message == (
        "0/3 nodes are available: 3 node(s) didn't find available persistent volumes to bind."
    )


def test_two_claims_need_two_volumes_on_one_node() -> None:
    volumes = (volume("v0", "n0"), volume("v1", "n1"), volume("v2", "n1", size="5Gi"))
    columns = cluster(claim("data"), claim("logs"), volumes=volumes)
    info = wants("data", "logs")
    assert place(columns, info).node == "n1"
    plugin = VolumeBinding()
    assert plugin.reserve(info, "n1", columns) is None
    assert columns.volumes.plans[info.uid] == Plan((("v1", "default/data"), ("v2", "default/logs")))
    assert columns.volumes.reserved == {"v1": "default/data", "v2": "default/logs"}
    plugin.unreserve(info, "n1", columns)
    assert not columns.volumes.reserved
    assert plugin.reserve(info, "n0", columns) is not None


def test_a_class_that_provisions_is_held_to_its_topologies() -> None:
    term = {"matchLabelExpressions": [{"key": ZONE, "values": ["z2"]}]}
    columns = cluster(claim(), cls=storage_class("csi.example.com", allowedTopologies=[term]))
    assert place(columns, wants("data")).node == "n2"
    columns.volumes.claims["default/data"]["metadata"]["annotations"][SELECTED_NODE] = "n0"
    assert place(columns, wants("data")).node is None


def test_a_zone_label_of_the_volume_binds_the_pod_to_the_zone() -> None:
    zoned = volume("v")
    zoned["metadata"]["labels"] = {"failure-domain.beta.kubernetes.io/zone": "z1__z9"}
    columns = cluster(claim(volume="v"), volumes=(zoned,))
    assert place(columns, wants("data")).node == "n1"
    columns.remove_node("n1")
    assert place(columns, wants("data")).message == (
        "0/2 nodes are available: 2 node(s) had no available volume zone."
    )


def test_read_write_once_pod_serves_one_pod_at_a_time() -> None:
    columns = cluster(claim(volume="v", mode="ReadWriteOncePod"), volumes=(volume("v"),))
    columns.add_pod(wants("data", name="first"), "n0")
    assert place(columns, wants("data")).message == (
        "0/3 nodes are available: 3 node(s) unavailable due to PersistentVolumeClaim with ReadWriteOncePod "
        "access mode already in-use by another pod."
    )
    columns.remove_pod("default/first")
    assert place(columns, wants("data")).node is not None


def with_target(name: str, iqn: str, *, reads: bool) -> PodInfo:
    source = {"targetPortal": "192.0.2.1", "iqn": iqn, "lun": len(name), "readOnly": reads}
    return compile_pod(pod(name, volumes=[{"name": "v", "iscsi": source}]))


@pytest.mark.parametrize(
    ("iqn", "first_reads", "reads", "fits"),
    [
        ("a", False, False, False),
        ("a", True, False, False),
        ("a", False, True, False),
        ("a", True, True, True),
        ("b", False, False, True),
    ],
)
def test_pods_of_a_node_share_an_iscsi_target_only_to_read(
    iqn: str, first_reads: bool, reads: bool, fits: bool
) -> None:
    columns, wanted = cluster(), with_target("p", iqn, reads=reads)
    columns.remove_node("n1")
    for name in ("n0", "n2"):
        columns.add_pod(with_target(f"on-{name}", "a", reads=first_reads), name)
    decision = place(columns, wanted)
    assert (decision.node is not None) == fits
    if not fits:
        assert decision.message == "0/2 nodes are available: 2 node(s) had no available disk."
        assert decision.failures.curable
        columns.remove_pod("default/on-n2")
        assert place(columns, wanted).node == "n2"


def test_a_driver_limits_the_volumes_of_a_node() -> None:
    csi = [{"csi": {"driver": "d", "volumeHandle": str(i)}} for i in range(2)]
    columns = cluster(
        claim("a", volume="va"),
        claim("b", volume="vb"),
        volumes=(volume("va", **csi[0]), volume("vb", **csi[1])),
    )
    for name in ("n0", "n1", "n2"):
        spec = {"drivers": [{"name": "d", "allocatable": {"count": 1 if name != "n2" else 0}}]}
        columns.volumes.csi_nodes[name] = {"metadata": {"name": name}, "spec": spec}
    columns.add_pod(wants("a", name="first"), "n0")
    assert place(columns, wants("b")).node == "n1"
    assert place(columns, wants("a")).node in ("n0", "n1")  # a volume that is there already costs nothing


class Handle:
    """Writes go into the columns, as the volume controller and the watch would do it."""

    def __init__(self, columns: Columns) -> None:
        self.columns = columns
        self.written: list[Object] = []

    async def bind_pod(self, pod: PodInfo, node: str) -> None:
        raise AssertionError("not yet")

    async def get(self, gvr: Any, name: str, namespace: str | None = None) -> Object:
        raise AssertionError("the view is enough")

    async def update(self, gvr: Any, obj: Object) -> Object:
        self.written.append(obj)
        return obj | {"metadata": obj["metadata"] | {"resourceVersion": "8"}}

    async def changed(self, pod: PodInfo, ready: Callable[[], bool], seconds: float) -> None:
        assert not ready()
        for each in self.columns.volumes.claims.values():
            each["spec"]["volumeName"] = "v"
            each["metadata"]["annotations"][BIND_COMPLETED] = "yes"
        assert ready() == ("v" in self.columns.volumes.volumes)
        self.columns.volumes.volumes.setdefault("v", volume("v"))
        assert ready()


def test_binding_reserves_the_volume_and_waits_for_the_controller() -> None:
    columns = cluster(claim(), volumes=(volume("v", "n1"),))
    info, plugin, handle = wants("data"), VolumeBinding(), Handle(columns)
    plugin.reserve(info, "n1", columns)
    asyncio.run(plugin.pre_bind(handle, info, "n1"))
    reference = handle.written[0]["spec"]["claimRef"]
    assert (reference["name"], reference["uid"], reference["resourceVersion"]) == ("data", "data", "7")
    assert "claimRef" not in columns.volumes.volumes["v"]["spec"]  # what the cache holds is not touched
    assert not columns.volumes.reserved


def test_provisioning_is_requested_by_the_selected_node() -> None:
    columns = cluster(claim(), cls=storage_class("csi.example.com"))
    info, plugin, handle = wants("data"), VolumeBinding(), Handle(columns)
    plugin.reserve(info, "n0", columns)
    asyncio.run(plugin.pre_bind(handle, info, "n0"))
    assert handle.written[0]["metadata"]["annotations"][SELECTED_NODE] == "n0"


@pytest.mark.parametrize("provisioner", ["kubernetes.io/no-provisioner", "csi.example.com"])
def test_pods_that_share_a_claim_follow_the_first(provisioner: str) -> None:
    volumes = [volume(f"v{i}", f"n{i}") for i in range(3) if provisioner.startswith("kubernetes.io/")]
    columns, plugin = (
        cluster(claim(), volumes=tuple(volumes), cls=storage_class(provisioner)),
        VolumeBinding(),
    )
    first, second = wants("data", name="first"), wants("data", name="second")
    plugin.reserve(first, "n2", columns)
    assert (place(columns, second).node, place(columns, second).feasible) == ("n2", 1)
    plugin.reserve(second, "n2", columns)
    plugin.unreserve(first, "n2", columns)
    assert place(columns, first).feasible == 1
    plugin.unreserve(second, "n2", columns)
    assert place(columns, first).feasible == 3


def _replace_claim(columns: Columns, **changes: Any) -> None:
    made = claim(**changes)
    made["metadata"]["resourceVersion"] = "8"
    if changes:
        made["metadata"]["annotations"][SELECTED_NODE] = "n0"
    columns.volumes.claims["default/data"] = made


def _provision_elsewhere(columns: Columns) -> None:
    columns.volumes.set_volume(volume("far", "n1"))
    _replace_claim(columns, volume="far")


@pytest.mark.parametrize(
    ("meanwhile", "error"),
    [
        (_replace_claim, 'provisioning failed for PVC "data"'),
        (_provision_elsewhere, 'pv "far" node affinity doesn\'t match node "n0"'),
        (lambda columns: columns.remove_node("n0"), 'failed to get node "n0"'),
        (lambda columns: columns.volumes.claims.clear(), 'could not find object "default/data"'),
    ],
)
def test_the_wait_stops_when_the_plan_cannot_succeed(
    meanwhile: Callable[[Columns], None], error: str
) -> None:
    class Disturbed(Handle):
        async def changed(self, pod: PodInfo, ready: Callable[[], bool], seconds: float) -> None:
            assert not ready()  # the cache does not show the selected node yet
            meanwhile(self.columns)
            ready()

    columns, info, plugin = (
        cluster(claim(), cls=storage_class("csi.example.com")),
        wants("data"),
        VolumeBinding(),
    )
    plugin.reserve(info, "n0", columns)
    with pytest.raises(PluginError, match=f"binding volumes: {error}"):
        asyncio.run(plugin.pre_bind(Disturbed(columns), info, "n0"))


def marked(obj: Object, **metadata: Any) -> Object:
    return obj | {"metadata": obj["metadata"] | metadata}


def owned(uid: str) -> Object:
    return marked(claim("p-tmp"), ownerReferences=[{"uid": uid, "controller": True}])


@pytest.mark.parametrize(
    ("claims", "refusal"),
    [
        ([claim()], 'waiting for ephemeral volume controller to create the persistentvolumeclaim "p-tmp"'),
        (
            [claim(), owned("uid-old")],
            "PVC default/p-tmp was not created for pod default/p (pod is not owner)",
        ),
        ([claim(), owned("uid-p")], ""),
        ([claim(cls="now"), owned("uid-p")], "pod has unbound immediate PersistentVolumeClaims"),
        (
            [marked(claim(), deletionTimestamp="2026-01-01T00:00:00Z")],
            'persistentvolumeclaim "data" is being deleted',
        ),
    ],
)
def test_every_claim_of_a_pod_must_be_usable(claims: list[Object], refusal: str) -> None:
    ephemeral = {"name": "tmp", "ephemeral": {"volumeClaimTemplate": {}}}
    info = compile_pod(
        pod("p", volumes=[{"name": "d", "persistentVolumeClaim": {"claimName": "data"}}, ephemeral])
    )
    assert place(cluster(*claims), info).failures.refusal == refusal


def test_one_missing_volume_rules_out_every_node() -> None:
    columns = cluster(claim("a", volume="gone"), claim("b", volume="v"), volumes=(volume("v"),))
    assert place(columns, wants("a", "b")).failures.refusal == 'persistentvolume "gone" not found'
    assert place_with_only("VolumeBinding", columns, "a", "b").failures.counts == {
        "node(s) unavailable due to one or more pvc(s) bound to non-existent pv(s)": 3
    }


def test_a_reservation_checks_the_storage_again() -> None:
    columns, plugin = cluster(claim(), cls=storage_class("d")), VolumeBinding()
    columns.volumes.csi_drivers["d"] = {"spec": {"storageCapacity": True}}
    columns.volumes.capacities["a"] = compile_capacity(capacity("n0", "1Gi"))
    assert plugin.reserve(wants("data"), "n1", columns) is not None
    assert plugin.reserve(wants("data"), "gone", columns) is None
    assert not columns.volumes.plans


def test_a_bound_claim_is_shared_and_needs_no_binding() -> None:
    columns, plugin = cluster(claim(volume="v"), volumes=(volume("v"),)), VolumeBinding()
    columns.add_pod(wants("data", name="first"), "n0")
    assert place(columns, wants("data")).feasible == 3
    assert plugin.reserve(wants("data"), "n0", columns) is None
    assert not plugin.pre_bind_pre_flight(wants("data"), columns)
    asyncio.run(plugin.pre_bind(handle := Handle(columns), wants("data"), "n0"))
    assert not handle.written


@pytest.mark.parametrize(
    ("limits", "attached", "fits"),
    [
        ({"d": 2, "e": 1}, "", True),
        ({"d": 1, "e": 1}, "", False),  # the neighbour's unbound claim counts
        ({"d": 2, "e": 0}, "", False),
        ({"d": None}, "", True),
        ({"e": 1}, "left", False),
        ({"e": 1}, "v", True),
        ({"e": 1}, "gone", True),
    ],
)
def test_the_volumes_that_count_for_a_limit(limits: Object, attached: str, fits: bool) -> None:
    volumes = tuple(volume(name, cls="", csi={"driver": "e", "volumeHandle": name}) for name in ("v", "left"))
    claims = claim("new"), claim("bound", volume="v"), claim("other"), claim("classless", cls="")
    columns = cluster(*claims, volumes=volumes, cls=storage_class("d"))
    columns.add_pod(wants("other", "classless", "deleted", name="neighbour"), "n0")
    drivers = [{"name": name, "allocatable": {"count": count}} for name, count in limits.items()]
    columns.volumes.csi_nodes["n0"] = {"spec": {"drivers": drivers}}
    columns.volumes.attachments["a"] = {
        "spec": {"nodeName": "n0", "source": {"persistentVolumeName": attached}}
    }
    assert place(columns, wants("new", "bound")).feasible == 2 + fits


REFERENCE = {"namespace": "default", "name": "data"}


@pytest.mark.parametrize(
    ("code", "stored", "cached", "error"),
    [
        (409, REFERENCE, REFERENCE, "context deadline exceeded"),  # another pod of the claim has written it
        (409, REFERENCE, None, 'ClaimRef got reset for pv "v"'),
        (409, None, None, "refused"),
        (500, REFERENCE, None, "refused"),
    ],
)
def test_a_refused_write_of_a_volume(code: int, stored: Object, cached: Object, error: str) -> None:
    class Refusing(Handle):
        async def update(self, gvr: Any, obj: Object) -> Object:
            raise (
                errors.conflict("", "pv", "v", "refused") if code == 409 else errors.internal_error("refused")
            )

        async def get(self, gvr: Any, name: str, namespace: str | None = None) -> Object:
            return marked(volume("v", claimRef=stored), resourceVersion="8")

        async def changed(self, pod: PodInfo, ready: Callable[[], bool], seconds: float) -> None:
            self.columns.volumes.set_volume(marked(volume("v", claimRef=cached), resourceVersion="8"))
            assert not ready()
            raise TimeoutError

    columns, plugin = cluster(claim(), volumes=(volume("v"),)), VolumeBinding()
    plugin.reserve(wants("data"), "n0", columns)
    with pytest.raises(PluginError, match=error):
        asyncio.run(plugin.pre_bind(Refusing(columns), wants("data"), "n0"))


def place_with_only(plugin: str, columns: Columns, *claims: str) -> Decision:
    enabled = [{"name": name} for name in ("PrioritySort", "DefaultBinder", plugin)]
    profiles = [{"plugins": {"multiPoint": {"enabled": enabled, "disabled": [{"name": "*"}]}}}]
    config = parse({"apiVersion": API_VERSION, "kind": "KubeSchedulerConfiguration", "profiles": profiles})
    return decide(config.profiles[0], wants(*claims), columns, random.Random(1))


@pytest.mark.parametrize(
    ("plugin", "claims", "missing"),
    [
        ("VolumeRestrictions", [], 'persistentvolumeclaim "data"'),
        ("NodeVolumeLimits", [], 'persistentvolumeclaim "data"'),
        ("VolumeZone", [], 'persistentvolumeclaim "data"'),
        ("VolumeZone", [claim(volume="gone")], 'persistentvolume "gone"'),
        ("VolumeZone", [claim(cls="gone")], 'storageclass.storage.k8s.io "gone"'),
    ],
)
def test_each_filter_alone_refuses_what_it_cannot_judge(
    plugin: str, claims: list[Object], missing: str
) -> None:
    assert f"{missing} not found" in place_with_only(plugin, cluster(*claims), "data").message


@pytest.mark.parametrize(
    ("bound_to", "inline", "feasible"), [("v", "aws://z/a", 3), ("v", "b", 2), ("", "a", 2)]
)
def test_in_tree_disks_count_for_their_csi_driver(bound_to: str, inline: str, feasible: int) -> None:
    disk = volume("v", awsElasticBlockStore={"volumeID": "a"})
    columns = cluster(claim(volume=bound_to), volumes=(disk,), cls=storage_class("kubernetes.io/aws-ebs"))
    driver = {"name": "ebs.csi.aws.com", "allocatable": {"count": 1}}
    columns.volumes.csi_nodes["n0"] = {"spec": {"drivers": [driver]}}
    neighbour = pod("other", volumes=[{"name": "v", "awsElasticBlockStore": {"volumeID": inline}}])
    columns.add_pod(compile_pod(neighbour), "n0")
    assert place(columns, wants("data")).feasible == feasible
