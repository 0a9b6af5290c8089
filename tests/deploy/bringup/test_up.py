"""`up` on hosts that run. Each test ends with the hosts' files and units, and the API's objects."""

from __future__ import annotations

import datetime
import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from deploy import topology
from deploy.addons import table
from deploy.addons.folders import LEFT_OUT, REMOVED, Folders
from deploy.bringup import applied, clusters, journal, removal
from deploy.bringup.goals import DNS_READY
from deploy.bringup.plan import Plan
from deploy.bringup.start import UpError
from deploy.bringup.up import BringUp
from deploy.gateway import router
from deploy.hosts import started
from deploy.images import origins, standard
from deploy.plan import configs, folder, losses, steps
from deploy.plan.units import CLOUD_CONFIG
from deploy.topology import ROUTER, Topology
from pki import layout
from pki.clock import utc_now
from tests.deploy.backup.objects import by_hand, volume
from tests.deploy.bringup.livecluster import NODES, LiveCluster
from tests.deploy.bringup.runningcluster import DNS, LEASES, Running, any_machine, boot
from tests.deploy.bringup.stubhosts import DOCUMENT, SMALL, Lines, StubHosts, TemporaryState

pytestmark = [pytest.mark.medium, pytest.mark.filterwarnings("ignore:.*use of fork:DeprecationWarning")]
__all__ = ["any_machine"]


@pytest.fixture
def running(hosts: StubHosts, cluster: LiveCluster) -> Running:
    shutil.rmtree(hosts.state.host("worker-2"))
    return boot(hosts, cluster)


def test_up_does_what_is_missing(running: Running) -> None:
    hosts, server, folders = running.hosts, running.cluster.server, Folders(SMALL, running.hosts.state)
    hosts.change("worker-0", "kubeproxy", state="stopped")
    hosts.change("worker-1", "kubelet", state="waiting")  # an interrupted `up` has left it held
    hosts.change("balancer", "haproxy", state="waiting", last_exit="exit code 1")
    for name, path in (("balancer", "/etc/hosts"), ("controller-0", CLOUD_CONFIG)):
        running.file(name, path).unlink()
    (hosts.state.host("worker-1") / removal.CORDONED).touch()
    server.call("PATCH", f"{NODES}/worker-1", {"spec": {"unschedulable": True}})
    assert running.up(taken=steps.STEPS) == [] and running.accepted == 1
    assert hosts.journal("start", "stop") == ["worker-0 start kubeproxy", "worker-1 start kubelet"]
    assert running.said("started again") == [
        "worker-0: kubeproxy started again",
        "worker-1: kubelet started again",
    ]
    assert set(hosts.journal("asked")) == {
        *("controller-0 asked /health", "router asked /readyz", "worker-0 asked DNS", "worker-1 asked DNS")
    }
    assert "worker-1" in running.file("balancer", "/etc/hosts").read_text()
    assert [host.name for host in SMALL.hosts if running.file(host.name, CLOUD_CONFIG).exists()] == [
        "controller-0"
    ]
    assert "10.200.1.0/24" in running.file("worker-1", configs.CNI_CONF).read_text()
    assert any(running.file("worker-1", "/etc/containerd/certs.d").glob("*/hosts.toml"))
    assert list(folders.copies()) == [f"{name}.yaml" for name in table.ADDONS]
    assert server.find("/api/v1/namespaces/kube-public/configmaps/cluster-info")
    assert server.find("/apis/storage.k8s.io/v1/storageclasses/local-path")
    assert running.cluster.cordoned() == [] and running.said("warning") == running.said("former") == []
    assert origins.recall(hosts.state, Plan(SMALL, hosts.state).daemons_image.references[0])


def test_up_records_the_version_and_does_not_go_back(running: Running) -> None:
    root = running.hosts.state.root
    folder.record_version(root, "v1.36.0")
    assert running.up() == [] and folder.recorded_version(root) == SMALL.release
    (root / "hosts/controller-0/var-lib/etcd/member").mkdir(parents=True, exist_ok=True)
    older = BringUp(Plan(replace(SMALL, kept_version="v1.36.0"), running.hosts.state), Lines())
    with pytest.raises(ValueError, match=r"cannot go back to v1\.36\.0"):
        older.run(pytest.fail)
    assert folder.recorded_version(root) == SMALL.release


@pytest.mark.parametrize(
    ("name", "is_found"),
    [("docker.io/library/nginx:0123456789ab", False), (f"{standard.DNS_REPOSITORY}:0123456789ab", True)],
)
def test_only_another_build_of_our_daemons_needs_a_cleanup(
    state: TemporaryState, name: str, is_found: bool
) -> None:
    run = BringUp(Plan(SMALL, state), Lines())
    current = "REF TYPE DIGEST\n" + "".join(
        f"{each} a sha256:1\n" for each in run.plan.daemons_image.references
    )
    run.listings |= {"worker-0": current, "worker-1": f"{current}{name} a sha256:2\n"}
    assert run.has_found_other_builds() is is_found


def test_parts_that_are_left_out_go_and_runtime_classes_follow_the_topology(running: Running) -> None:
    server, folders = running.cluster.server, Folders(SMALL, running.hosts.state)
    classes = {"runtime": "containerd", "runtimeClasses": {"crun": {"program": "crun"}}}
    with_class = replace(SMALL, handlers=topology.parse(DOCUMENT | classes).handlers)
    for host in SMALL.hosts:
        started.remember(running.hosts.state, with_class, host)
    assert running.up(with_class, steps.STEPS) == []
    assert list(server.named("/apis/node.k8s.io/v1/runtimeclasses")) == ["crun"]
    assert len(folders.copies()) == len(table.ADDONS) + 1
    folders.write("30-local-path.yaml", REMOVED)
    without = replace(SMALL, left_out=topology.parse(DOCUMENT | {"addons": {"metrics": False}}).left_out)
    for host in SMALL.hosts:
        started.remember(running.hosts.state, without, host)
    for _ in range(2):
        assert running.up(without, steps.STEPS) == []
        assert running.hosts.not_running("controller-0") == ["metricsserver"]
    assert running.hosts.journal("start") == []
    assert server.named("/apis/storage.k8s.io/v1/storageclasses") == {} and server.find(DNS)
    assert server.find("/apis/apiregistration.k8s.io/v1/apiservices/v1beta1.metrics.k8s.io") is None
    contents = {name: holders["controller-0"].read_bytes() for name, holders in folders.copies().items()}
    assert (contents["30-local-path.yaml"], contents["30-metrics-server.yaml"]) == (REMOVED, LEFT_OUT)
    assert len(contents) == len(table.ADDONS)


def test_expiring_certificates_are_renewed_on_one_host_after_another(
    hosts: StubHosts, cluster: LiveCluster, state: TemporaryState
) -> None:
    layout.generate(state.root, SMALL.cluster_names(), now=utc_now() - datetime.timedelta(days=362))
    shutil.rmtree(state.host("worker-2"))
    running = boot(hosts, cluster)
    (key := state.root / "pki/encryption-config.yaml").write_text(key.read_text() + "# rotated\n")
    assert running.up(taken=steps.STEPS) == []
    order = [" ".join(line.split()[:2]) for line in hosts.journal("start", "asked") if "/readyz" not in line]
    assert list(dict.fromkeys(order)) == [
        "router start",
        *(
            f"{name} {verb}"
            for name in ("controller-0", "worker-0", "worker-1")
            for verb in ("start", "asked")
        ),
    ]
    assert running.said("new certificates")[1:] == [
        f"{name}: new certificates for kubelet, kubeproxy" for name in ("worker-0", "worker-1")
    ]
    copy = running.file("controller-0", "/etc/etcd/peer.pem")
    assert copy.read_bytes() == (state.root / "pki/controller-0/etcd-peer.pem").read_bytes()
    [replaced] = running.said("a key on a host was replaced")
    assert Path(replaced.rpartition(" ")[2]).read_text() + "# rotated\n" == key.read_text()
    assert [hosts.not_running(name) for name in hosts.up()] == [[]] * 5


def test_the_volumes_of_a_former_worker_move_before_dns_is_awaited(
    hosts: StubHosts, cluster: LiveCluster
) -> None:
    cluster.add_volume(volume("pvc-a", "worker-2"))
    cluster.add("StatefulSet", "db", "worker-2", claims=("pvc-a",))
    running = boot(hosts, cluster)
    assert running.up(taken=steps.STEPS) == []
    assert cluster.volumes() == {"pvc-a": "worker-0"} and cluster.pods() == {}
    assert "worker-2" not in cluster.server.named(NODES) and not hosts.state.host("worker-2").exists()
    lines = running.report.lines
    assert lines.index("claim default/of-pvc-a: has moved from worker-2 to worker-0") < lines.index(DNS_READY)
    assert lines.count(DNS_READY) == 1 and lines[-1].endswith("cluster DNS responds")


def test_after_a_missed_goal_a_former_workers_volume_is_tied_and_stays(
    hosts: StubHosts, cluster: LiveCluster
) -> None:
    cluster.add_volume(by_hand("loose", "/var/lib/loose"))
    (hosts.state.host("worker-0") / "var-lib").rename(hosts.state.host("worker-2") / "var-lib")
    cluster.add("StatefulSet", "db", "worker-2", claims=("loose",))
    running = boot(hosts, cluster)
    cluster.server.call("DELETE", f"{LEASES}/worker-1")
    assert "worker-1: node Ready" in running.up(timeout=0)
    assert cluster.volumes() == {"loose": "worker-2"} and cluster.pods() == {"db": ["worker-2"]}


def refused(running: Running, now: Topology, words: str) -> None:
    running.hosts.change("worker-0", "kubeproxy", state="stopped")
    with pytest.raises(ValueError if "restore" in words else UpError, match=words):
        running.up(now, steps.STEPS)
    assert running.accepted == 0 and running.hosts.journal() == running.cluster.server.writes == []


def test_a_refused_topology_changes_nothing(running: Running) -> None:
    overlay = replace(SMALL, network=replace(SMALL.network, pod_network="overlay"))
    refused(running, overlay, r"network\.podNetwork")
    assert running.said("warning") == []
    assert running.up() == []


def test_a_host_of_the_labs_that_lacks_a_unit_is_refused(hosts: StubHosts, cluster: LiveCluster) -> None:
    hosts.start(SMALL, "controller-0", units=[])
    hosts.start(SMALL, "worker-0")
    refused(
        Running(hosts, cluster), SMALL, "controller-0 was started for the labs and does not have etcdlite"
    )


def test_the_machine_is_checked_before_a_topology_is_accepted(running: Running) -> None:
    no_network = replace(SMALL, network=replace(SMALL.network, pod_network="none"))
    for host in SMALL.hosts:
        started.remember(running.hosts.state, no_network, host)
    refused(running, no_network, "none needs containerd")


def test_what_an_interrupted_command_has_left_is_removed(running: Running) -> None:
    state = running.hosts.state
    (state.root / losses.RESTORING).mkdir()
    running.hosts.start(SMALL, "former", units=[])
    running.hosts.change("former", shutting_down=True)
    shutil.rmtree(state.host("former") / "var-log")
    (state.root / "hosts/former").rename(state.root.with_name("elsewhere"))
    assert running.up() == []
    assert not (state.root / losses.RESTORING).exists() and running.said("a restore was interrupted")
    assert "former" not in running.hosts.up()


def test_a_changed_egress_reaches_the_hosts_that_are_up(running: Running) -> None:
    (running.hosts.state.run / router.STARTED_FOR).write_text("other settings")
    (resolver := running.file("worker-0", "/etc/resolv.conf")).unlink()
    up = BringUp(Plan(SMALL, running.hosts.state), running.report)
    up._before_the_start(SMALL.hosts, new_admin=False)  # the start itself would fork a real router
    assert resolver.exists() and ROUTER not in running.hosts.up()


def test_a_broken_kubeconfig_of_the_user_is_moved_aside_with_a_warning(state: TemporaryState) -> None:
    state.exported_kubeconfig.write_text("[broken")
    Plan(SMALL, state).make_certificates(report := Lines())
    [warning] = report.lines
    assert warning.startswith("warning: ") and ".broken" in warning and len(report.details) == 1


def test_a_copy_that_may_have_filled_the_disk_goes_before_the_machine_is_checked(
    state: TemporaryState,
) -> None:
    (copy := state.host("worker-1") / "root/mnt/.tied.handover").mkdir(parents=True)
    tied = by_hand("tied", "/mnt/tied", "worker-0")
    journal.write(state, [journal.Move.of(tied, "worker-0", "worker-1", "root/mnt/tied", "root/mnt/tied")])
    no_network = replace(SMALL, network=replace(SMALL.network, pod_network="none"))
    with pytest.raises(UpError, match="none needs containerd"):
        BringUp(Plan(no_network, state), Lines()).run()
    assert not copy.exists() and journal.exists(state)


def test_a_renamed_worker_has_its_folder_before_the_old_topology_is_forgotten(state: TemporaryState) -> None:
    def accept() -> None:
        raise InterruptedError

    applied.Snapshot.of(clusters.write(state.root, DOCUMENT)).record(state.root)
    (state.host("worker-1") / "etc-work").mkdir(parents=True)
    state.images.rmdir()
    hosts = tuple(replace(host, name="new") if host.name == "worker-1" else host for host in SMALL.hosts)
    with pytest.raises(InterruptedError):
        BringUp(Plan(replace(SMALL, hosts=hosts), state), Lines()).run(accept)
    assert [path.name for path in state.root.glob("hosts/*")] == ["new"] and state.images.is_dir()


def test_all_controllers_get_the_add_ons_and_a_router_that_is_down_needs_no_restart(
    state: TemporaryState,
) -> None:
    Folders(SMALL, state).write("mine.yaml", b"kind: List")
    larger = topology.load(clusters.DEFAULT)
    BringUp(Plan(larger, state), Lines())._before_the_start([], new_admin=True)
    assert sorted(Folders(larger, state).copies()["mine.yaml"]) == [f"controller-{each}" for each in "012"]
