"""Parts of the cluster that are left out: what the hosts get, what `up` waits for, and what is reported."""

from __future__ import annotations

import tomllib
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
import yaml

from controllers.addons import folder
from deploy import addons, topology
from deploy.access.api import APIError
from deploy.access.goals import Reporter
from deploy.access.readiness import lacks_only_network
from deploy.addons import apply, leftout, table
from deploy.addons.folders import LEFT_OUT, REMOVED, Folders, changes_folder, content
from deploy.addons.webhooks import Writer
from deploy.bringup import diagnostics, podnetwork
from deploy.bringup.goals import DNS_READY, HANDED_OVER, Goals, applied
from deploy.bringup.plan import METRICS_POD, Plan
from deploy.bringup.start import Start, UpError
from deploy.images.standard import Archive
from deploy.machines import plan as machines
from deploy.plan import configs
from deploy.plan.state import State
from deploy.plan.units import units_for
from deploy.topology import Topology, TopologyError
from deploy.topology.fields import ADDONS
from tests.deploy.up import Up

HOSTS = [
    {"name": "worker", "role": "worker", "address": "10.240.0.20", "podCIDR": "10.200.1.0/24"},
    {"name": "controller", "role": "controller", "address": "10.240.0.10"},
    {"name": "balancer", "role": "balancer", "address": "10.240.0.30"},
]
MACHINES = [host | {"machine": host["address"]} for host in HOSTS]
NO_NETWORK, NO_PROXY = {"podNetwork": "none"}, {"proxyMode": "none"}
REMOVABLE = [addon for addon in table.ADDONS.values() if addon.field]


def parsed(**fields: Any) -> Topology:
    return topology.parse({"name": "one", "hosts": HOSTS, **fields})


@pytest.fixture(scope="module", autouse=True)
def _shared(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """All plans share one PKI and one name of an image, because both take long to compute."""
    inventory = Plan(parsed(), State("one", tmp_path_factory.mktemp("state"))).make_certificates(Reporter())
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Plan, "inventory", inventory)
        patch.setattr(State, "kubeconfig", inventory.path("commands.kubeconfig"))
        patch.setattr(Plan, "daemons_image", Archive(("image:1",), Path("image.tar")))
        yield


def goals_of(found: Topology, root: Path) -> Goals:
    return Goals(Up(found, State("one", root)), Mock())


def files_of(found: Topology, **machine: Any) -> dict[str, str]:
    return configs.files_for(found, found.hosts[0], configs.Machine(restrict_oom=False, **machine))


def test_each_switch_has_an_add_on_and_a_part() -> None:
    assert {addon.field for addon in REMOVABLE} == set(ADDONS.fields) <= set(leftout.PARTS)


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        (
            {"hosts": MACHINES, "network": NO_NETWORK},
            "network.podNetwork: none: not supported for hosts with",
        ),
        ({"hosts": MACHINES, "network": NO_PROXY}, "network.proxyMode: none: not supported for hosts with"),
        ({"network": NO_NETWORK | {"pods": "overlay"}}, "overlay contradicts network.podNetwork: none"),
        ({"network": {"pods": "none"}}, "network.pods"),
        ({"network": NO_PROXY, "units": {"kubeproxy": {"exec": "/bin/p"}}}, "kubeproxy has `exec`"),
        ({"addons": {"dns": "coredns"}}, "addons.dns.*true or false"),
    ],
)
def test_a_topology_that_cannot_work_is_refused(fields: dict[str, Any], message: str) -> None:
    with pytest.raises(TopologyError, match=message):
        parsed(**fields)


def test_the_embedded_runtime_cannot_have_another_network(tmp_path: Path) -> None:
    plan = Plan(parsed(network=NO_NETWORK, runtime="embedded"), State("one", tmp_path))
    with pytest.raises(UpError, match="podNetwork: none needs containerd"):
        Start(plan, Reporter()).preflight(())


@pytest.mark.parametrize("addon", REMOVABLE, ids=lambda addon: addon.field)
@pytest.mark.parametrize("by_command", [False, True])
def test_both_ways_leave_an_add_on_out_alike(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, addon: table.AddOn, by_command: bool
) -> None:
    found, withdraw = parsed(addons={addon.field: by_command}), Mock()
    monkeypatch.setattr(Plan, "withdraw", withdraw)
    monkeypatch.setattr(Writer, "webhooks", lambda _: [])
    folders = Folders(found, State("one", tmp_path))
    if by_command:
        folders.write(f"{addon.name}.yaml", REMOVED)
    goals = goals_of(found, tmp_path)
    probes = {goal.name: goal.probe for goal in goals.all()}
    assert applied(addon) not in probes
    assert (DNS_READY in probes) == (addon is not table.DNS)
    assert {name for goal in goals.all() for name in (goal.after, *goal.prefers) if name} <= set(probes)
    goals._applied.update(table.ADDONS)
    assert probes[HANDED_OVER]() is None
    assert folders.copies()[f"{addon.name}.yaml"]["controller"].read_bytes() == (
        REMOVED if by_command else LEFT_OUT
    )
    assert [call.args[1] for call in withdraw.call_args_list] == [addon]
    cause = f"hardway addons remove {addon.name}" if by_command else f"addons.{addon.field}: false"
    assert goals.plan.left_out[addon.field] == cause
    assert Plan(parsed(), goals.plan.state).includes(addon.field) != by_command, (
        "only the command's removal lasts"
    )


@pytest.mark.parametrize(("network", "node"), [(NO_NETWORK, "registered"), (NO_PROXY, "Ready")])
def test_up_does_not_wait_for_what_needs_the_users_part(
    tmp_path: Path, network: dict[str, str], node: str
) -> None:
    names = [goal.name for goal in goals_of(parsed(network=network), tmp_path).all()]
    assert f"worker: node {node}" in names and applied(table.DNS) in names
    assert not [name for name in names if name.endswith(("DNS ready", "DNS responds"))]


@pytest.mark.parametrize(
    ("status", "message", "only"),
    [
        (
            "False",
            "container runtime network not ready: NetworkReady=false reason:NetworkPluginNotReady",
            True,
        ),
        ("False", "[PLEG is not healthy, container runtime network not ready: NetworkReady=false]", False),
        ("False", "container runtime is down", False),
        ("Unknown", "Kubelet stopped posting node status.", False),
    ],
)
def test_a_node_may_lack_only_its_network(status: str, message: str, only: bool) -> None:
    assert lacks_only_network({"status": status, "message": message}) == only


def test_without_our_network_only_our_configuration_goes(tmp_path: Path) -> None:
    found = parsed(network=NO_NETWORK)
    assert configs.CNI_CONF in files_of(parsed()) and configs.CNI_CONF not in files_of(found)
    file = tmp_path / configs.CNI_CONF.lstrip("/")
    file.parent.mkdir(parents=True)
    for text, stays in ((files_of(parsed())[configs.CNI_CONF], False), ('{"plugins": [{"mtu": 9}]}', True)):
        file.write_text(text)
        podnetwork.drop_outdated(tmp_path, found.network)
        assert file.exists() == stays


@pytest.mark.parametrize(
    ("other", "network", "warned"),
    [("10-flannel.conflist", {}, True), ("05-own.conflist", {}, False), ("calico-kubeconfig", {}, False),
     ("10-flannel.conflist", NO_NETWORK, False)],
)  # fmt: skip
def test_a_network_behind_ours_is_reported(
    tmp_path: Path, other: str, network: dict[str, str], warned: bool
) -> None:
    ours = tmp_path / "hosts/worker" / configs.CNI_CONF.lstrip("/")
    ours.parent.mkdir(parents=True)
    for file in (ours, ours.with_name(other)):
        file.touch()
    found = diagnostics.hidden_networks(parsed(network=network), State("one", tmp_path))
    assert [other in each.text for each in found] == [True] * warned


@pytest.mark.parametrize(
    ("share", "own", "bin_dir"),
    [("/mnt", True, "/opt/cni/bin"), ("/opt/cni/bin", True, "/opt/cni/bin"), ("/opt", True, "/usr/lib/cni"),
     ("/mnt", False, "/usr/lib/cni")],
)  # fmt: skip
def test_containerd_looks_where_daemon_sets_put_their_plugins(share: str, own: bool, bin_dir: str) -> None:
    files = files_of(parsed(shares=[{"folder": "/srv", "at": share}]), own_cni=own)
    plugins = tomllib.loads(files["/etc/containerd/config.toml"])["plugins"]
    assert plugins["io.containerd.grpc.v1.cri"]["cni"]["bin_dir"] == bin_dir


@pytest.mark.parametrize("family", ["ipv4", "dual"])
@pytest.mark.parametrize(
    ("mode", "change", "unit", "policies_only"),
    [
        ("nftables", {}, "kubeproxy", False),
        ("none", {}, "kubeproxy", True),
        ("iptables", {"exec": "/opt/kube-proxy"}, "networkpolicy", True),
    ],
)
def test_a_node_has_one_policy_agent_with_any_proxy(
    family: str, mode: str, change: dict[str, str], unit: str, policies_only: bool
) -> None:
    hosts = [{key: value for key, value in host.items() if key != "podCIDR"} for host in HOSTS]
    found = parsed(hosts=hosts, network={"proxyMode": mode, "ipFamily": family}, units={"kubeproxy": change})
    [agent] = (
        each for each in units_for(found, found.hosts[0], cgroup_root="/") if each.package == "kubeproxy"
    )
    assert (agent.name, "policies-only" in agent.flags) == (unit, policies_only)


@pytest.mark.parametrize(
    ("mode", "change", "expected"),
    [("iptables", {}, ["false"]), ("none", {}, []), ("iptables", {"exec": "/opt/kube-proxy"}, [None])],
)
def test_policies_can_be_left_to_the_users_pod_network(
    mode: str, change: dict[str, str], expected: list[str | None]
) -> None:
    network = {"podNetwork": "none", "policies": False, "proxyMode": mode}
    found = parsed(network=network, units={"kubeproxy": change})
    units = units_for(found, found.hosts[0], cgroup_root="/")
    proxies = [each for each in units if each.name in ("kubeproxy", "networkpolicy")]
    assert [each.flags.get("policies") for each in proxies] == expected
    with pytest.raises(TopologyError, match=r"network\.policies: can be false only"):
        parsed(network={"policies": False})


def test_without_our_proxy_policies_stay() -> None:
    found = parsed(network=NO_PROXY)
    assert "--policies-only=true" in units_for(found, found.hosts[0], cgroup_root="/")[-1].argv
    config = yaml.safe_load(files_of(found)["/etc/kubernetes/kube-proxy-config.yaml"])
    assert (config["mode"], config["conntrack"]) == ("nftables", {"maxPerCore": 0})


@pytest.mark.parametrize("metrics", [True, False])
def test_the_metrics_server_goes_as_a_static_pod_and_on_machines(tmp_path: Path, metrics: bool) -> None:
    found = parsed(addons={"metrics": metrics}, controlPlane="pods")
    assert (METRICS_POD in Plan(found, State("one", tmp_path)).manifests(found.hosts[1])) == metrics
    found = parsed(addons={"metrics": metrics}, hosts=MACHINES)
    files = machines.files(found, found.hosts[1], goals_of(found, tmp_path).plan.addon_values())
    assert ("/etc/systemd/system/metricsserver.service" in files) == metrics
    assert (files["/etc/kubernetes/addons/30-metrics-server.yaml"][0] != LEFT_OUT) == metrics


def test_machines_remember_a_removal_in_the_state(tmp_path: Path) -> None:
    state = State("one", tmp_path)
    changes_folder(state).mkdir()
    (changes_folder(state) / "20-cluster-dns.yaml").write_bytes(REMOVED)
    assert list(leftout.causes(parsed(hosts=MACHINES), state)) == [leftout.DNS]


def test_the_users_class_stays_though_the_manager_has_labelled_it(tmp_path: Path) -> None:
    found = {"metadata": {"uid": "1", "managedFields": [{"manager": "addon-manager"}]}, "provisioner": "mine"}
    objects = goals_of(parsed(), tmp_path).plan.addon("30-local-path")
    api = Mock(get=lambda _: found)
    apply.withdraw(api, [each for each in objects if each["kind"] == "StorageClass"])
    api.request.assert_not_called()


def test_only_our_own_objects_are_deleted(tmp_path: Path) -> None:
    def get(path: str) -> dict[str, Any]:
        manager = "addon-manager" if path.endswith("/local-path") else "kubectl-client-side-apply"
        metadata = {"uid": "1", "managedFields": [{"manager": manager}]}
        return {"metadata": metadata, "provisioner": "hardway.dev/local-path"}

    api, objects = Mock(get=get), goals_of(parsed(), tmp_path).plan.addon("30-local-path")
    apply.withdraw(api, objects)
    assert [call.args[:2] for call in api.request.call_args_list] == [
        ("DELETE", "/apis/storage.k8s.io/v1/storageclasses/local-path")
    ]
    apply.withdraw(Mock(get=Mock(side_effect=APIError(404, "gone"))), objects)


@pytest.mark.parametrize("edit", ["", "# mine\n"])
def test_an_edited_corefile_is_saved_before_it_is_deleted(tmp_path: Path, edit: str) -> None:
    [ours] = [each for each in goals_of(parsed(), tmp_path).plan.addon("20-cluster-dns") if "data" in each]
    metadata = ours["metadata"] | {"uid": "123456", "managedFields": [{"manager": "addon-manager"}]}
    data = {"Corefile": ours["data"]["Corefile"] + edit}
    api = Mock(get=lambda _: {"metadata": metadata, "data": data})
    notes = apply.withdraw(api, [ours])
    *saved, deleted = [call.args for call in api.request.call_args_list]
    copy = {"metadata": {"name": "coredns-edited-12345"}, "data": data}
    assert [each[2] for each in saved] == [copy] * len(notes) and len(notes) == bool(edit)
    assert deleted[0] == "DELETE"


def test_a_class_in_an_add_on_of_the_user_stays_theirs(tmp_path: Path) -> None:
    """Before we had `standard`, users added it. The manager refuses a file that repeats an object."""
    plan = goals_of(parsed(), tmp_path).plan
    *_, standard = (
        each for each in addons.load("30-local-path", plan.addon_values()) if "provisioner" in each
    )
    folders = Folders(plan.topology, plan.state)
    folders.write("mine.yaml", yaml.safe_dump(standard).encode())
    for addon in table.ADDONS.values():
        folders.write(f"{addon.name}.yaml", content(addon, plan.topology, plan.addon_values(), plan.taken))
    found = folder.read(folders.all()["controller"])
    assert not found.flaws and found.addons["mine.yaml"] == [standard]
    assert found.addons["30-local-path.yaml"] == plan.addon("30-local-path")
    assert [each["metadata"]["name"] for each in found.objects if "provisioner" in each] == [
        "local-path",
        "standard",
    ]


def test_standard_makes_the_same_volumes_as_the_default_class(tmp_path: Path) -> None:
    """Backups find volumes by the provisioner's folder, so they have those of both."""
    objects = goals_of(parsed(), tmp_path).plan.addon("30-local-path")
    default, standard = (each for each in objects if each["kind"] == "StorageClass")
    assert standard["metadata"]["name"] == "standard" and standard["metadata"]["annotations"] == {
        leftout.DEFAULT_CLASS: "false"
    }
    assert standard | {"metadata": None} == default | {"metadata": None}


@pytest.mark.parametrize(
    ("part", "item", "replaced"),
    [
        (leftout.DNS, {"spec": {"clusterIP": "10.32.0.10"}}, True),
        (leftout.DNS, {"spec": {"clusterIP": "10.32.0.1"}}, False),
        (leftout.STORAGE, {"metadata": {"annotations": {leftout.DEFAULT_CLASS: "true"}}}, True),
        (leftout.STORAGE, {"metadata": {}}, False),
        (leftout.METRICS, {"spec": {"group": "metrics.k8s.io"}}, True),
        (leftout.METRICS, {"spec": {"group": "apps"}}, False),
        (leftout.NETWORK, {"status": {"conditions": [{"type": "Ready", "status": "True"}]}}, True),
        (leftout.NETWORK, {"status": {"conditions": [{"type": "Ready", "status": "False"}]}}, False),
        (leftout.PROXY, {}, False),
    ],
)
def test_the_users_part_is_found(tmp_path: Path, part: str, item: dict[str, Any], replaced: bool) -> None:
    found = replace(parsed(network=NO_NETWORK | NO_PROXY), left_out=frozenset(ADDONS.fields))
    api = Mock(get=lambda path: {"items": [item]})
    assert [each.replaced for each in leftout.find(found, State("one", tmp_path), api, (part,))] == [replaced]
