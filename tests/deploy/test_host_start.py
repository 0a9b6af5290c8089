"""Real hosts start on a private machine. The tests look at what their units find there."""

from __future__ import annotations

import contextlib
import gc
import os
import resource
import select
import shutil
import signal
import socket
import subprocess
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from componentbase import installed, linux, mountinfo
from deploy.access.control import Control
from deploy.gateway.plan import router_host
from deploy.hosts import network, programs, start, started, storage
from deploy.hosts.start import HostError, HostPlan
from deploy.images import python
from deploy.plan.state import State
from deploy.plan.units import ROUTER_NETNS, Unit
from deploy.system import namespaces
from deploy.system.cgroups import Hierarchies
from deploy.topology import Host, Share, Topology, UnitOverride
from tests.deploy.bringup.stubhosts import SMALL
from tests.support.polling import poll
from tests.support.privatemachine import PrivateMachine, skipped_sleeps

pytestmark = [
    pytest.mark.slow,
    pytest.mark.needs("root", "ip", "nsenter"),
    pytest.mark.filterwarnings("ignore:.*use of fork:DeprecationWarning"),
]
CONTROLLER, WORKER, _, BALANCER = SMALL.hosts
CLUSTER = replace(SMALL, network=replace(SMALL.network, load_balancers=None))
DAEMON = Unit(name="daemon", program="/bin/sh", arguments=("-c", "env; echo ready; exec sleep 600"))
NAMES = ("controller-0", "worker-0", "balancer", "router")
CGROUPS = Hierarchies(2, (Path("/run/cgroups"),))


class Hosts:
    def __init__(self, state: State) -> None:
        self.state, self.names, self.warnings = state, list[str](), list[str]()

    def start(self, *plans: HostPlan, cluster: Topology = CLUSTER) -> None:
        self.names += [plan.host.name for plan in plans]
        up: list[str] = []
        start.start_hosts(self.state, cluster, plans, CGROUPS, on_up=up.append, warn=self.warnings.append)
        assert up == [plan.host.name for plan in plans]
        for name in up:
            if self.control(name).units():
                self.variables(name)  # a unit that has not begun to run would miss a signal

    def stop(self) -> list[str]:
        with skipped_sleeps(shortest=1):  # nobody may collect a host that has exited
            return start.stop_hosts(self.state, dict.fromkeys(self.names))

    def control(self, name: str) -> Control:
        return Control(name, self.state.socket(name))

    def root(self, name: str) -> Path:
        return Path(f"/proc/{self.control(name).pid()}/root")

    def sh(self, name: str, script: str) -> str:
        command = namespaces.inside(self.control(name).pid(), ["sh", "-ec", script])
        done = subprocess.run(command, capture_output=True, text=True, timeout=60)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def mounts(self, name: str) -> dict[str, str]:
        table = mountinfo.read(Path(f"/proc/{self.control(name).pid()}/mountinfo"))
        return {str(mount.place): mount.kind for mount in table}

    def variables(self, name: str) -> dict[str, str]:
        """The environment of the unit `daemon`."""
        log = self.state.log(name, "daemon")
        poll(lambda: log.exists() and log.read_text().endswith("ready\n"), 30, pause=0.005)
        return dict(line.partition("=")[::2] for line in log.read_text().splitlines())


def plan(host: Host = WORKER, **fields: Any) -> HostPlan:
    return HostPlan(**{"host": host, "units": (DAEMON,), "files": {}, "own_cgroups": False} | fields)


@pytest.fixture
def hosts(machine: PrivateMachine, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Hosts]:
    """The machine has a disk at /srv, which has the user's home. Its cgroups are plain folders."""
    machine.empty("/srv")
    machine.write("/srv/home/.docker/config.json", "the user's login")
    machine.write("/srv/project/file", "first")
    for plugin in installed.CNI_PLUGINS:
        machine.install(f"/srv/cni/{plugin}")
    for name in ("crun", "etcdctl"):
        machine.write(f"/srv/bin/{name}", '#!/bin/sh\necho "$0" $ETCDCTL_CACERT\n', 0o755)
    for name, value in {
        "HOME": "/srv/home",
        "CNI_PATH": "/srv/cni",
        "https_proxy": "p",
        "TOKEN": "t",
    }.items():
        monkeypatch.setenv(name, value)
    monkeypatch.setenv("PATH", "/srv/bin", prepend=":")
    (state := State("lab", tmp_path / "state")).make()
    state.run.mkdir(parents=True)
    for group in ("", "hardway", state.cgroup[1:], *(state.host_cgroup(name)[1:] for name in NAMES)):
        machine.write(CGROUPS.roots[0] / group / "cgroup.controllers", "memory\n")
    network.open_router(state.router_netns, CLUSTER.network)
    yield (made := Hosts(state))
    made.stop()


def test_a_worker_has_the_paths_programs_and_network_of_a_node(hosts: Hosts, machine: PrivateMachine) -> None:
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (limits[1] - 1, limits[1]))
    os.chown(hosts.state.run, 61001, -1)
    machine.write(hosts.state.socket("worker-0"), "of a host that has crashed")
    with socket.socket() as given, socket.socket() as other:
        hosts.start(plan(sockets={"FD": given}, files={"/etc/given": (b"text", 0o600)}))
        pid, inodes = (
            hosts.control("worker-0").pid(),
            [os.fstat(each.fileno()).st_ino for each in (given, other)],
        )
    resource.setrlimit(resource.RLIMIT_NOFILE, limits)
    variables, process = hosts.variables("worker-0"), Path(f"/proc/{pid}")
    assert not variables.keys() & {"TOKEN", "https_proxy"} and (process / "cwd").readlink() == Path("/")
    assert variables["PATH"].startswith(f"{programs.FOR_UNITS}:")
    opened = {file.name: str(file.readlink()) for file in process.glob("fd/*")}
    assert [opened[number] for number in "012"] == ["/dev/null", *["/var/log/supervisor.log"] * 2]
    assert [f"socket:[{inode}]" in opened.values() for inode in inodes] == [True, False]
    assert sum(path.endswith(("supervisor.log", "null")) for path in opened.values()) == 3
    assert resource.prlimit(pid, resource.RLIMIT_NOFILE)[0] == min(limits[1], 1 << 20)
    assert (process / "comm").read_text() == "hardway-init\n" and os.getsid(pid) != os.getsid(0)
    about = hosts.state.socket("worker-0").stat()
    assert (about.st_uid, about.st_mode & 0o777) == (61001, 0o600)
    assert (hosts.state.run / f"{WORKER.name}{started.SUFFIX}").exists()
    assert "host worker-0 is up" in hosts.state.log("worker-0", "supervisor").read_text()
    group = CGROUPS.roots[0] / hosts.state.host_cgroup("worker-0")[1:]
    assert (group / "system/cgroup.procs").exists() and (group / "cgroup.subtree_control").exists()
    assert (group.parent / "cgroup.subtree_control").read_text() == "+memory"
    script = """
        uname -n; cat /etc/given /proc/sys/net/ipv4/ip_forward; ls /sys/class/net/eth0/mtu
        ls -d /etc/kubernetes/manifests /opt/cni/bin/bridge /run/lock /run/kernel-settings /lib/modules >&2
        ls /usr/local/bin/crictl /usr/local/bin/systemctl >&2; ls /run/hardway/sbin /run/hardway/bin
        test ! -e /run/machine -a ! -e /etc/systemd/system/daemon.service.d; /run/hardway/sbin/crun
        ip -oneline route show default"""
    assert hosts.sh("worker-0", script).split() == [
        *("worker-0", "text1", "/sys/class/net/eth0/mtu"),
        *("/run/hardway/bin:", "crictl", "crun", "iscsiadm", "journalctl", "systemctl"),
        *("/run/hardway/sbin:", "crun", "iscsiadm", "/srv/bin/crun"),
        *("default", "via", "10.240.0.1", "dev", "eth0"),
    ]
    mounts = hosts.mounts("worker-0")
    assert [mounts[place] for place in ("/tmp", "/run", "/dev/shm", "/sys")] == [*["tmpfs"] * 3, "sysfs"]
    assert ROUTER_NETNS not in mounts and str(storage.MACHINE_NETWORK) not in mounts
    assert hosts.stop() == ["worker-0"] and hosts.stop() == [] and hosts.warnings == []
    assert hosts.state.log("worker-0", "supervisor").read_text().endswith("stopped\n")


def test_other_hosts_have_only_the_programs_and_handles_of_their_role(
    hosts: Hosts, machine: PrivateMachine
) -> None:
    machine.write(hosts.state.host("controller-0") / "var-lib/etcd/file")
    router = plan(router_host(CLUSTER), own_network=False, shows={"/run/shown": Path("/srv/project")})
    hosts.start(plan(CONTROLLER, initiator=True), plan(BALANCER, units=()), router)
    assert hosts.sh("controller-0", "etcdctl; stat -c %a /var/lib/etcd").split()[1:] == [
        "/etc/etcd/ca.pem",
        "700",
    ]
    assert hosts.sh("controller-0", "command -v etcdutl")
    lent = hosts.root("controller-0") / storage.MACHINE_NETWORK.relative_to("/")
    assert lent.samefile("/proc/self/ns/net")
    assert [ROUTER_NETNS in hosts.mounts(name) for name in hosts.names] == [True, False, True]
    assert hosts.sh("balancer", "ls /run/hardway/bin").split() == ["journalctl", "systemctl"]
    for path in ("etc/kubernetes/manifests", "run/kernel-settings", "usr/local/bin/journalctl"):
        assert not (hosts.root("balancer") / path).exists()
    assert "/opt/cni/bin" not in hosts.mounts("balancer")
    assert (
        "https_proxy" not in hosts.variables("router")
        and hosts.sh("router", "cat /run/shown/file") == "first"
    )
    assert Path(f"/proc/{hosts.control('router').pid()}/ns/net").samefile("/proc/self/ns/net")
    files = [(hosts.state.host(name) / "systemd/daemon.service").exists() for name in hosts.names]
    assert files == [True, False, False]


def test_a_host_keeps_its_writes_and_follows_the_machine(hosts: Hosts, machine: PrivateMachine) -> None:
    machine.write("/srv/project/usb/hidden")
    linux.mount("none", "/srv", flags=linux.MS_SHARED)
    machine.empty("/srv/project/usb", options="mode=750,uid=61001")
    hosts.start(plan(needs=(Path("/srv/project"),)))
    root = hosts.root("worker-0")
    write = "mkdir home/.docker; echo own | tee project/new home/.docker/own /opt/cni/bin/bridge /dev/shm/own"
    hosts.sh("worker-0", f"cd /srv; {write}")
    assert not Path("/srv/project/new").exists()
    assert (
        hosts.sh("worker-0", "ls /srv/home/.docker; stat -c '%a %u' /srv/project/usb") == "own\n750 61001\n"
    )
    assert Path("/srv/cni/bridge").read_text() != "own\n" and not Path("/dev/shm/own").exists()
    assert not (root / "srv/project/later").exists()
    machine.write("/srv/project/later", "later")
    hosts.control("worker-0").refresh()
    assert (root / "srv/project/later").read_text() == "later"
    linux.unmount("/srv/project/usb")
    poll(lambda: "/srv/project/usb" not in hosts.mounts("worker-0"), 10, pause=0.01)
    assert "/srv/project" in hosts.mounts("worker-0")
    wrapper = hosts.state.host("worker-0") / "root/usr/local/bin/ipvsadm"
    hosts.stop()
    hosts.state.log("worker-0", "daemon").unlink()
    machine.write(wrapper, programs.WRAPPER.decode() + "exec /moved")
    machine.write(wrapper.with_name("crictl"), "the user's own")
    hosts.start(plan())
    assert hosts.sh("worker-0", "cat /srv/project/new /usr/local/bin/crictl") == "own\nthe user's own"
    assert not wrapper.exists() or "/moved" not in wrapper.read_text()


def test_a_host_sees_the_files_that_the_topology_names_and_nothing_next_to_them(
    hosts: Hosts, machine: PrivateMachine
) -> None:
    machine.write("/srv/build/real", "#!/bin/sh\necho first\n", 0o755)
    Path("/srv/build/kubelet").symlink_to("real")
    machine.write("/srv/build/private")
    machine.write("/srv/project/config.yaml", "clusters: [{certificate-authority: ca.pem, name: file}]")
    machine.write("/srv/project/ca.pem", "authority\n")
    flags = {"kubeconfig": "/srv/project/config.yaml", "config": "/srv/project/later", "cgroup-root": "/srv"}
    cluster = replace(CLUSTER, units={"kubelet": UnitOverride("/srv/build/kubelet", flags)})
    hosts.start(plan(), plan(BALANCER), cluster=cluster)
    look = "cd /srv; build/kubelet; cat project/ca.pem; ls build project | xargs"
    assert hosts.sh("worker-0", look) == "first\nauthority\nbuild: kubelet real project: ca.pem config.yaml\n"
    assert hosts.sh("worker-0", "(echo own > /srv/project/ca.pem) 2>&1 | grep -c Read-only") == "1\n"
    assert hosts.sh("balancer", "ls -A /srv /srv/bin /srv/home | xargs") == (
        "/srv: bin cni home /srv/bin: crun etcdctl /srv/home:\n"
    )
    machine.write("/srv/build/new", "#!/bin/sh\necho second\n", 0o755).rename("/srv/build/real")
    machine.write("/srv/project/later")
    Path("/srv/project/config.yaml").unlink()
    hosts.control("worker-0").refresh()
    assert hosts.sh("worker-0", look) == "second\nauthority\nbuild: kubelet real project: ca.pem later\n"
    assert not [mount for mount in mountinfo.read() if mount.place.is_relative_to("/srv/build")]


def test_a_host_sees_the_folder_of_admission_manifests(hosts: Hosts, machine: PrivateMachine) -> None:
    machine.write("/srv/project/config.yaml", "plugins: [configuration: {staticManifestsDir: /srv/build}]")
    machine.write("/srv/build/policy.yaml", "policy")
    cluster = replace(CLUSTER, units={"kubelet": UnitOverride("", {"config": "/srv/project/config.yaml"})})
    hosts.start(plan(), cluster=cluster)
    assert hosts.sh("worker-0", "cat /srv/build/policy.yaml") == "policy"


@pytest.mark.parametrize("call", ["/srv/real/bin/program", '"$(dirname "$0")/../real/bin/program"'])
def test_a_named_script_can_run_a_program_that_has_its_own_libraries(
    hosts: Hosts, machine: PrivateMachine, monkeypatch: pytest.MonkeyPatch, call: str
) -> None:
    machine.write("/srv/real/notes", "private", 0o755)
    machine.write("/srv/project/kubelet", f"#!/bin/sh\n# See /srv/real/notes.\nexec {call} ran\n", 0o755)
    library = machine.write("/srv/real/lib/libown.so")
    shutil.copy("/bin/echo", machine.write("/srv/real/bin/program"))
    monkeypatch.setattr(python, "libraries", lambda programs: [library] * (programs[0].name == "program"))
    hosts.start(plan(), cluster=replace(CLUSTER, units={"kubelet": UnitOverride("/srv/project/kubelet")}))
    seen = hosts.sh("worker-0", "/srv/project/kubelet; cd /srv/real; find . -type f | sort")
    assert seen.split() == ["ran", "./bin/program", "./lib/libown.so"]


def test_the_router_follows_a_resolver_file_that_is_a_link_and_appears_later(
    hosts: Hosts, machine: PrivateMachine
) -> None:
    machine.writable("/etc")
    (link := Path("/etc/resolv.conf")).unlink(missing_ok=True)
    link.symlink_to("../run/resolve/stub")
    hosts.start(plan(router_host(CLUSTER), own_network=False, needs=(link,)))
    for text in ("first", "second"):
        machine.write("/run/resolve/stub", text)
        hosts.control("router").refresh()
        assert hosts.sh("router", f"cat {link}") == text


def test_a_host_prefers_its_own_file_to_the_one_that_the_topology_names(
    hosts: Hosts, machine: PrivateMachine
) -> None:
    machine.write(hosts.state.host("worker-0") / "root/srv/project/file", "own")
    hosts.start(plan(needs=(Path("/srv/project/file"),)))
    assert hosts.sh("worker-0", "cat /srv/project/file") == "own"


def test_a_host_keeps_the_files_that_it_wrote_when_it_saw_the_whole_machine(
    hosts: Hosts, machine: PrivateMachine
) -> None:
    base = hosts.state.host("worker-0")
    written = ("root/srv/project/rows", "root/usr/bin/tool", "root/usr/games/score", "etc/ssl/certs/own.pem")
    for file in (*written, "copies/srv/home/.docker/upper/config.json"):
        machine.write(base / file, "kept ")
    (base / "copies/srv/home/.docker/work").mkdir()
    hosts.start(plan())
    files = [f"/{file.removeprefix('root/')}" for file in (*written, "srv/home/.docker/config.json")]
    assert hosts.sh("worker-0", f"cat {' '.join(files)}; ls /srv/project") == "kept " * 5 + "rows\n"


def test_a_folder_that_a_host_sees_does_not_reveal_the_state_in_it(hosts: Hosts, tmp_path: Path) -> None:
    (tmp_path / "other").touch()
    hosts.start(plan(needs=(tmp_path,)), cluster=replace(CLUSTER, shares=(Share(tmp_path, "/mnt/all"),)))
    for folder in (tmp_path, "/mnt/all"):
        assert hosts.sh("worker-0", f"cd {folder}; find other state").split() == ["other", "state"]


def test_a_share_is_read_only_unless_the_topology_says_otherwise(
    hosts: Hosts, machine: PrivateMachine
) -> None:
    machine.write("/srv/project/inner/hidden")
    machine.empty("/srv/project/inner")
    Path("/srv/out").mkdir()
    shares = (
        Share(Path("/srv/project"), "/opt/deep/project"),
        Share(Path("/srv/out"), "/usr/local/bin", writable=True, hosts=("worker-0",)),
        Share(Path("/srv/out"), "/opt/other", hosts=("worker-1",)),
    )
    hosts.start(plan(), cluster=replace(CLUSTER, shares=shares))
    attempts = "cd /opt/deep/project; cat file; touch new inner/new 2>&1 | grep -c Read-only"
    assert hosts.sh("worker-0", f"{attempts}; touch /usr/local/bin/mine; test ! -e /opt/other") == "first2\n"
    assert list(Path("/srv/out").iterdir()) == [Path("/srv/out/mine")], "it has none of the node's tools"
    with pytest.raises(ValueError, match="/srv/absent does not exist"):
        hosts.start(plan(BALANCER), cluster=replace(CLUSTER, shares=(Share(Path("/srv/absent"), "/x"),)))


@pytest.mark.filterwarnings("ignore::ResourceWarning")  # `up` exits after this error
def test_a_host_that_cannot_start_says_why(hosts: Hosts) -> None:
    with pytest.raises(HostError, match=r"host worker-0: .*No such file"):
        hosts.start(plan(shows={"/run/shown": Path("/srv/absent")}))
    gc.collect()


def test_a_node_that_cannot_guard_its_pods_loopbacks_gets_a_warning(
    hosts: Hosts, machine: PrivateMachine
) -> None:
    machine.write("/srv/bin/nft", "#!/bin/sh\necho refused >&2; exit 1\n", 0o755)
    hosts.start(plan(), plan(BALANCER), cluster=SMALL)
    assert hosts.warnings == ["warning: pods on worker-0 may reach each other's loopback: refused"]


def test_a_host_that_does_not_exit_is_killed(hosts: Hosts) -> None:
    hosts.start(plan(BALANCER, units=()))
    process = linux.open_process(pid := hosts.control("balancer").pid())
    os.kill(pid, signal.SIGSTOP)
    with skipped_sleeps(shortest=1), contextlib.suppress(HostError):  # it has no time to exit, either
        start.stop_hosts(hosts.state, ["balancer"], grace=0)
    assert select.select([process], [], [], 10)[0]
    os.close(process)


def test_the_iscsi_sessions_of_a_host_end_with_it(machine: PrivateMachine, tmp_path: Path) -> None:
    machine.empty("/sys")
    machine.install("iscsiadm")
    for number, name in enumerate(("kubelet-ours", "kubelet-of-another-host", "default")):
        machine.write(storage.SESSIONS / f"session{number}/ifacename", f"{name}\n")
    for name in ("kubelet-ours", "default"):
        (tmp_path / storage.RECORDS / name).mkdir(parents=True)
    storage.log_out(tmp_path)
    assert machine.commands() == [
        "iscsiadm -m iface -I kubelet-ours -o new",
        "iscsiadm -m session -r 0 --logout",
        "iscsiadm -m iface -I kubelet-ours -o delete",
    ]


def test_a_unit_inherits_the_variables_for_its_name(hosts: Hosts) -> None:
    hosts.start(plan(unit_variables={"daemon": {"https_proxy": "ours"}, "other": {"TOKEN": "t"}}))
    variables = hosts.variables("worker-0")
    assert (variables["https_proxy"], variables["TZ"]) == ("ours", "UTC") and "TOKEN" not in variables
