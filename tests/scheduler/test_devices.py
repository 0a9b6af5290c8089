"""Devices: what the scenarios of tests/real/control cannot show, or only in the slow tests."""

from __future__ import annotations

import itertools
import random
from typing import Any

import pytest

from apimachinery.objects import Object
from componentbase import features
from scheduler import pluginargs
from scheduler.cluster import Cluster
from scheduler.columns import Columns
from scheduler.config import default_profile
from scheduler.core import decide
from scheduler.devices.allocator import AllocationError, Budget, Choice
from scheduler.devices.generated import for_creation
from scheduler.devices.requests import open_requests
from scheduler.devices.results import allocation_after
from scheduler.framework import Decision, Outcome, PluginError
from scheduler.plugins.dynamic_resources import DynamicResources
from scheduler.podinfo import PodInfo, compile_pod
from scheduler.queue import Place, SchedulingQueue
from scheduler.resultcache import ResultCache
from tests.scheduler.objects import node, pod

PROFILE = default_profile()
PLUGIN = DynamicResources()
SAME_NUMA = [{"matchAttribute": "gpu.example/numa"}]


def gpus(count: int, **fields: Any) -> list[Object]:
    return [
        {"name": f"d{index}", "attributes": {"index": {"int": index}}, **fields} for index in range(count)
    ]


def slice_of(name: str, devices: list[Object], slices: int = 1) -> Object:
    """The first letter of the name is its node and pool."""
    pool = {"name": name[0], "resourceSliceCount": slices}
    spec = {"driver": "gpu.example", "nodeName": name[0], "pool": pool, "devices": devices}
    return {"metadata": {"name": name}, "spec": spec}


def cluster(**devices: list[Object]) -> Columns:
    nodes = Columns()
    nodes.devices.set_class({"metadata": {"name": "gpu"}, "spec": {}})
    for name, own in devices.items():
        nodes.set_node(node(name))
        nodes.devices.set_slice(slice_of(name, own))
    return nodes


def wanted(count: int = 1, test: str = "", **fields: Any) -> Object:
    selectors = [{"cel": {"expression": f"device.attributes['gpu.example'].{test}"}}] if test else []
    return {"deviceClassName": "gpu", "count": count, "selectors": selectors, **fields}


def claiming(nodes: Columns, name: str, *exactly: Object, **fields: Any) -> PodInfo:
    requests = [{"name": f"r{index}", "exactly": request} for index, request in enumerate(exactly)]
    metadata = {"name": name, "namespace": "default", "uid": name, "resourceVersion": "1"}
    nodes.devices.set_claim({"metadata": metadata, "spec": {"devices": {"requests": requests, **fields}}})
    return compile_pod(pod(name, resourceClaims=[{"name": "gpu", "resourceClaimName": name}]))


def place(nodes: Columns, info: PodInfo, seed: int = 0) -> Decision:
    return decide(PROFILE, info, nodes, random.Random(seed))


def test_the_search_finds_the_first_of_all_valid_assignments() -> None:
    solved = 0
    for seed in range(150):
        rng = random.Random(seed)
        numa = [rng.randrange(2) for _ in range(6)]
        devices = gpus(6)
        for device, value in zip(devices, numa, strict=True):
            device["attributes"]["numa"] = {"int": value}
        asked = [(rng.randint(1, 2), sorted(rng.sample(range(6), 4))) for _ in range(3)]
        constraints = [{**SAME_NUMA[0], "requests": ["r0", "r2"]}]
        valid = [
            [f"d{index}" for index in first + second + third]
            for first, second, third in itertools.product(*(itertools.combinations(of, n) for n, of in asked))
            if len({*first, *second, *third}) == len(first + second + third)
            if len({numa[index] for index in first + third}) == 1
        ]
        nodes = cluster(a=devices)
        info = claiming(
            nodes, "p", *(wanted(n, f"index in {of}") for n, of in asked), constraints=constraints
        )
        PLUGIN.reserve(info, "a", nodes)
        assert [device.name for device in nodes.devices.taken] == (valid[0] if valid else []), seed
        solved += bool(valid)
    assert 30 < solved < 140


def test_a_device_is_held_without_a_gap_while_the_watch_is_behind() -> None:
    nodes = cluster(a=gpus(1))
    first, second = claiming(nodes, "p", wanted()), claiming(nodes, "q", wanted())
    inventory = nodes.devices
    PLUGIN.reserve(first, "a", nodes)
    assert "in the process of being allocated" in place(nodes, first).message
    PLUGIN.unreserve(first, "a", nodes)
    assert place(nodes, second).node == "a"
    PLUGIN.reserve(first, "a", nodes)
    ((claim, allocation, _),) = inventory.reservations[first.uid]

    def version(number: int, **status: Any) -> Object:
        return {**claim, "metadata": {**claim["metadata"], "resourceVersion": str(number)}, "status": status}

    for step in (
        lambda: inventory.note_written_claim(version(3, allocation=allocation)),
        lambda: inventory.end_reservations(first.uid),
        lambda: inventory.set_claim(version(2)),
        lambda: inventory.set_claim(version(3, allocation=allocation)),
        lambda: inventory.set_claim(version(4)),
    ):
        assert place(nodes, second).node is None
        step()
    inventory.note_written_claim(version(3, allocation=allocation))
    assert place(nodes, second).node == "a"


def test_the_node_with_the_preferred_option_wins() -> None:
    nodes = cluster(a=gpus(1), b=gpus(2), c=gpus(1))
    options = [wanted(2, name="two"), wanted(1, name="one")]
    info = claiming(nodes, "p", requests=[{"name": "r", "firstAvailable": options}])
    assert {place(nodes, info, seed).node for seed in range(10)} == {"b"}


def test_a_pool_must_be_complete_and_have_distinct_names() -> None:
    nodes = cluster(a=[])
    info = claiming(nodes, "p", wanted())
    nodes.devices.set_slice(slice_of("a", gpus(1), slices=2))
    assert "cannot allocate all claims" in place(nodes, info).message
    nodes.devices.set_slice(slice_of("a2", gpus(1), slices=2))
    assert "invalid resource pools" in place(nodes, info).message
    nodes.devices.set_slice(slice_of("a2", [], slices=2))
    assert place(nodes, info).node == "a"
    nodes.devices.delete_slice(slice_of("a2", []))
    assert place(nodes, info).node is None


@pytest.mark.parametrize(
    ("device", "asked", "claim", "named"),
    [
        ({"consumesCounters": [{"counterSet": "s"}]}, {}, {}, "consumesCounters (DRAPartitionableDevices)"),
        ({"allowMultipleAllocations": True}, {}, {}, "allowMultipleAllocations"),
        ({"bindingConditions": ["Attached"]}, {}, {}, "bindingConditions"),
        ({}, {"capacity": {"requests": {"memory": "1"}}}, {}, "capacity (DRAConsumableCapacity)"),
        ({}, {}, {"constraints": [{"distinctAttribute": "gpu.example/index"}]}, "distinctAttribute"),
    ],
)
def test_beta_fields_are_refused_by_name(device: Object, asked: Object, claim: Object, named: str) -> None:
    nodes = cluster(a=gpus(1, **device))
    assert named in place(nodes, claiming(nodes, "p", wanted(**asked), **claim)).message


@pytest.mark.parametrize(
    ("effect", "tolerations", "placed"),
    [
        ("NoSchedule", [], None),
        ("NoExecute", [{"key": "hot", "effect": "NoSchedule"}], None),
        ("NoExecute", [{"operator": "Exists"}], "a"),
        ("None", [], "a"),
    ],
)
def test_a_tainted_device_needs_a_toleration(
    effect: str, tolerations: list[Object], placed: str | None
) -> None:
    nodes = cluster(a=gpus(1, taints=[{"key": "hot", "effect": effect}]))
    assert place(nodes, claiming(nodes, "p", wanted(tolerations=tolerations))).node == placed


def test_an_allocation_keeps_the_tolerations() -> None:
    nodes = cluster(a=gpus(1))
    claiming(nodes, "p", wanted(tolerations=[{"operator": "Exists"}]))
    claim = nodes.devices.claims["default/p"]
    ((option,),) = open_requests([claim], nodes.devices)
    allocation = allocation_after(claim, [Choice(option, nodes.devices.slices_of_node("a")[0].devices)])
    assert allocation["devices"]["results"][0]["tolerations"] == [{"operator": "Exists"}]


def test_a_hopeless_search_ends() -> None:
    nodes = cluster(a=gpus(16))
    assert "cannot allocate" in place(nodes, claiming(nodes, "counted", *[wanted()] * 17)).message
    hidden = claiming(nodes, "hidden", wanted(), *[wanted(test="index < 12")] * 13)
    with pytest.raises(PluginError, match="timed out trying to allocate devices"):
        place(nodes, hidden)


def test_filter_timeout_sets_the_budget() -> None:
    nodes = cluster(a=gpus(8))
    hidden = claiming(nodes, "hidden", wanted(), *[wanted(test="index < 5")] * 6)
    for timeout, reason in (("1ms", "timed out"), ("10s", "cannot allocate"), ("0s", "cannot allocate")):
        plugin: Any = pluginargs.make("DynamicResources", {"filterTimeout": timeout})
        assert reason in plugin.filter(hidden, nodes, nodes.every).reasons(0)[0]
    for timeout in ("-1s", "soon"):
        with pytest.raises(pluginargs.ConfigError, match="filterTimeout"):
            pluginargs.make("DynamicResources", {"filterTimeout": timeout})


def after_refusal(nodes: Columns, info: PodInfo) -> Outcome:
    return PLUGIN.post_filter(PROFILE, info, nodes, place(nodes, info).failures, [], random.Random(0))


GPU = "example.com/gpu"


def providing(name: str, created: str = "", selects: bool = True) -> Object:
    spec = {"extendedResourceName": GPU, "selectors": [{"cel": {"expression": str(selects).lower()}}]}
    return {"metadata": {"name": name, "creationTimestamp": created}, "spec": spec}


def asking(resource: str = GPU, **status: Any) -> PodInfo:
    made = pod("p") | {"status": status}
    made["spec"]["containers"][0]["resources"] = {"requests": {resource: "1"}}
    return compile_pod(made)


@pytest.mark.parametrize("resource", [GPU, "deviceclass.resource.kubernetes.io/gpu"])
@pytest.mark.parametrize(("gates", "placed"), [((), "a"), (("DRAExtendedResource=false",), None)])
def test_a_class_provides_extended_resources(resource: str, gates: tuple[str], placed: str | None) -> None:
    with features.configured(gates):
        nodes = cluster(a=gpus(1), b=[])
        nodes.devices.set_class(providing("gpu"))
        assert place(nodes, asking(resource)).node == placed


def test_cached_results_follow_the_newest_class_of_a_resource() -> None:
    nodes, cache = cluster(a=gpus(1)), ResultCache()
    Cluster(nodes, SchedulingQueue(lambda: 0.0), ())
    old, new, tied = providing("z", "2025"), providing("b", "2026", selects=False), providing("a", "2026")
    for change, device_class, expected in (
        (nodes.devices.delete_class, old, "Insufficient"),
        (nodes.devices.set_class, new, "cannot allocate"),
        (nodes.devices.set_class, old, "cannot allocate"),
        (nodes.devices.set_class, tied, "a"),
        (nodes.devices.delete_class, tied, "cannot allocate"),
        (nodes.devices.delete_class, new, "a"),
        (nodes.devices.delete_class, old, "Insufficient"),
    ):
        change(device_class)
        decision = decide(PROFILE, asking(), nodes, random.Random(0), cache=cache)
        assert decision.node == expected or f"1 {expected} " in decision.message


def test_a_failed_binding_leaves_a_claim_to_delete_and_a_status_that_needs_a_new_one() -> None:
    nodes = cluster(a=gpus(1))
    nodes.set_node(node("b", **{GPU: "1"}))
    nodes.devices.set_class(providing("gpu"))
    info = asking(extendedResourceClaimStatus={"resourceClaimName": "old"})
    leftover = for_creation(info, {"spec": {}})
    leftover["metadata"]["name"] = "old"
    nodes.devices.set_claim(leftover)
    assert after_refusal(nodes, info).leftover_claim == leftover
    nodes.devices.delete_claim(leftover)
    assert {place(nodes, info, seed).node for seed in range(10)} == {"a"}


@pytest.mark.parametrize(
    ("selector", "expected"),
    [
        (None, "[d0]"),
        ({}, "cannot allocate"),
        ({"driver": "other.example"}, "[d0]"),
        ({"driver": "gpu.example", "pool": "b"}, "[d0]"),
        ({"pool": "a", "device": "d0"}, "[d1]"),
    ],
)
@pytest.mark.parametrize("is_newer_than_slice", [False, True])
def test_a_rule_taints_what_it_selects(
    selector: Object | None, expected: str, is_newer_than_slice: bool
) -> None:
    nodes = cluster(a=gpus(2))
    spec = {"deviceSelector": selector, "taint": {"key": "hot", "effect": "NoSchedule"}}
    nodes.devices.set_taint_rule({"metadata": {"name": "r"}, "spec": spec})
    if not is_newer_than_slice:
        nodes.devices.set_slice(slice_of("a", gpus(2)))
    assert expected in outcome(nodes, claiming(nodes, "p", wanted()))


def test_a_configuration_for_all_requests_names_none() -> None:
    nodes = cluster(a=gpus(2))
    configs = [{"requests": names, "opaque": {}} for names in (["r0", "r1"], ["r1"], [])]
    PLUGIN.reserve(claiming(nodes, "p", wanted(), wanted(), config=configs), "a", nodes)
    (reservation,) = nodes.devices.reservations["uid-p"]
    assert [each.get("requests") for each in reservation.allocation["devices"]["config"]] == [
        None,
        ["r1"],
        None,
    ]


def test_reservations_of_failed_bindings_block_nobody() -> None:
    nodes = cluster(a=gpus(1))
    first = claiming(nodes, "p", wanted())
    second = compile_pod(pod("q", resourceClaims=first.source["spec"]["resourceClaims"]))
    term = {"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["gone"]}]}
    status = {
        "allocation": {"nodeSelector": {"nodeSelectorTerms": [term]}},
        "reservedFor": [{"uid": first.uid}, {"uid": second.uid}],
    }
    claim = {**nodes.devices.claims["default/p"], "status": status}
    deleted = {**claim, "metadata": {**claim["metadata"], "deletionTimestamp": "2026-01-01T00:00:00Z"}}
    for stuck in (deleted, claim):
        nodes.devices.set_claim(stuck)
        for info in (first, second):
            nodes.devices.set_claim(after_refusal(nodes, info).changed_claim)
        assert not nodes.devices.claims["default/p"]["status"].get("reservedFor")
    assert place(nodes, first).node == "a"


def test_a_failing_selector_counts_only_on_a_feasible_node() -> None:
    nodes = cluster(a=gpus(1), b=[{"name": "bare"}])
    info = claiming(nodes, "p", wanted(test="index == 0"))
    with pytest.raises(PluginError, match=r"on device gpu.example/b/bare: .*no such key: index.*orValue"):
        place(nodes, info)
    nodes.set_node({**node("b"), "spec": {"unschedulable": True}})
    assert place(nodes, info).node == "a"


def test_a_claim_wakes_only_its_pods_unless_it_frees_a_device() -> None:
    nodes = cluster(a=gpus(1))
    queue = Cluster(nodes, SchedulingQueue(lambda: 0.0), ()).queue
    for name in "pq":
        queue.add(claiming(cluster(), name, wanted()))  # its claim is not in `nodes` yet
        queue.park(queue.pop(), PLUGIN.events)
    first = claiming(nodes, "p", wanted())
    PLUGIN.reserve(first, "a", nodes)
    assert [queue.get(f"default/{name}").place for name in "pq"] == [Place.BACKOFF, Place.UNSCHEDULABLE]
    PLUGIN.unreserve(first, "a", nodes)
    assert queue.get("default/q").place is Place.BACKOFF


@pytest.mark.parametrize(
    "expression",
    [
        "device.attributes['other.example'].size() == 0 && !('other.example' in device.attributes)",
        "cel.bind(own, device.attributes['gpu.example'], own.firmware.isGreaterThan(semver('1.9.0')))",
        "device.capacity['bus.example'].memory == quantity('1024Mi')",
    ],
)
def test_selectors_see_typed_values_by_domain(expression: str) -> None:
    attributes = {"firmware": {"version": "1.10.0"}}
    nodes = cluster(a=gpus(1, attributes=attributes, capacity={"bus.example/memory": {"value": "1Gi"}}))
    assert place(nodes, claiming(nodes, "p", wanted(selectors=[{"cel": {"expression": expression}}]))).node


@pytest.mark.parametrize("written_during_the_list", [False, True])
def test_a_list_frees_the_device_of_an_allocation_that_a_restore_has_undone(
    written_during_the_list: bool,
) -> None:
    nodes = cluster(a=gpus(1))
    claiming(nodes, "p", wanted())
    inventory = nodes.devices
    listed = inventory.claims["default/p"]
    result = {"request": "r0", "driver": "gpu.example", "pool": "a", "device": "d0"}
    allocated: Any = {
        **listed,
        "metadata": {**listed["metadata"], "resourceVersion": "9"},
        "status": {"allocation": {"devices": {"results": [result]}}},
    }
    if written_during_the_list:  # then the list may just be older than the write
        inventory.before_claim_list()
        inventory.note_written_claim(allocated)
    else:
        inventory.note_written_claim(allocated)
        inventory.before_claim_list()
    inventory.set_claim(listed)
    assert len(inventory.taken) == 1
    inventory.after_claim_list(lambda _: listed)
    assert inventory.claims["default/p"] == (allocated if written_during_the_list else listed)
    assert bool(inventory.taken) == written_during_the_list


def test_a_budget_lasts_to_its_last_step_and_the_next_node_inherits_no_debt() -> None:
    budget = Budget(1)
    budget.spend(budget.steps)
    for steps in (1, 10**9):
        with pytest.raises(AllocationError, match="timed out"):
            budget.spend(steps)
    budget.begin_node()
    assert budget.steps > 0


def outcome(nodes: Columns, info: PodInfo) -> str:
    """The names of the devices that the pod gets on the node `a`, or the reason why it gets none."""
    try:
        decision = place(nodes, info)
    except PluginError as error:
        return str(error)
    if decision.node is None:
        return decision.message
    PLUGIN.reserve(info, "a", nodes)
    results = (allocation["devices"]["results"] for _, allocation, _ in nodes.devices.reservations[info.uid])
    return f"[{' '.join(result['device'] for result in itertools.chain.from_iterable(results))}]"


ALL = wanted(allocationMode="All")
ADMIN = wanted(adminAccess=True)
BARE = {"name": "bare"}


@pytest.mark.parametrize(
    ("devices", "requests", "expected"),
    [
        (gpus(2), [ALL], "[d0 d1]"),
        ([], [ALL], "cannot allocate"),
        (gpus(2), [wanted(), ALL], "cannot allocate"),
        (gpus(3), [wanted(), wanted(test="index < 2", allocationMode="All")], "[d2 d0 d1]"),
        (gpus(32), [wanted(31), wanted()], "d30 d31]"),
        (gpus(33), [wanted(32), wanted()], "33 exceeds the claim limit of 32"),
        (gpus(1), [wanted(), wanted(2**63 - 1)], "request r1: number of requested devices"),
        (gpus(2), [wanted(), ADMIN], "[d0 d1]"),
        ([*gpus(1), BARE], [wanted(test="index == 0")], "[d0]"),
        ([*gpus(1), BARE], [wanted(3, "index == 1")], "no such key: index"),
        ([*gpus(1), BARE], [wanted(test="index == 0", allocationMode="All")], "no such key: index"),
    ],
)
def test_the_devices_of_one_claim(devices: list[Object], requests: list[Object], expected: str) -> None:
    nodes = cluster(a=devices)
    assert expected in outcome(nodes, claiming(nodes, "p", *requests))


@pytest.mark.parametrize("first", [wanted(33), wanted(34), wanted(test="index < 0", allocationMode="All")])
def test_an_option_with_too_many_or_no_devices_is_passed_over(first: Object) -> None:
    nodes = cluster(a=gpus(33))
    options = [first | {"name": "first"}, wanted(name="second")]
    assert outcome(nodes, claiming(nodes, "p", requests=[{"name": "r", "firstAvailable": options}])) == "[d0]"


@pytest.mark.parametrize(
    ("second", "expected"), [(wanted(), "[d1]"), (ADMIN, "[d0]"), (ALL, "cannot allocate")]
)
def test_only_an_admin_gets_a_device_that_is_in_use(second: Object, expected: str) -> None:
    nodes = cluster(a=gpus(2))
    assert outcome(nodes, claiming(nodes, "p", wanted())) == "[d0]"
    assert expected in outcome(nodes, claiming(nodes, "q", second))


@pytest.mark.parametrize(
    ("devices", "asked", "expected"),
    [
        ([BARE, *gpus(1)], wanted(), "[d0]"),
        (gpus(2, attributes={"gpu.example/index": {"int": 0}}), ALL, "[d0 d1]"),
        (gpus(2), ALL, "cannot add device gpu.example/a/d1"),
    ],
)
def test_a_constraint_needs_the_attribute_in_every_device(
    devices: list[Object], asked: Object, expected: str
) -> None:
    nodes = cluster(a=devices)
    assert expected in outcome(
        nodes, claiming(nodes, "p", asked, constraints=[{"matchAttribute": "gpu.example/index"}])
    )


def test_a_constraint_ends_with_its_claim() -> None:
    nodes = cluster(a=gpus(2))
    for name in "pq":
        claiming(nodes, name, wanted(), constraints=[{"matchAttribute": "gpu.example/index"}])
    both = pod("both", resourceClaims=[{"name": name, "resourceClaimName": name} for name in "pq"])
    assert outcome(nodes, compile_pod(both)) == "[d0 d1]"


def test_nobody_gets_all_devices_of_an_incomplete_pool() -> None:
    nodes = cluster(a=[])
    nodes.devices.set_slice(slice_of("a", gpus(1), slices=2))
    assert "asks for all devices, but resource pool" in outcome(nodes, claiming(nodes, "p", ALL))


def test_an_admin_may_share_a_device_with_another_claim_of_its_pod() -> None:
    nodes = cluster(a=gpus(1))
    claiming(nodes, "p", wanted())
    claiming(nodes, "q", ADMIN)
    both = pod("both", resourceClaims=[{"name": name, "resourceClaimName": name} for name in "pq"])
    assert outcome(nodes, compile_pod(both)) == "[d0 d0]"
