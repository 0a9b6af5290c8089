"""`hardway bare up` checks the machine, prepares what all hosts share, and waits for hosts that run."""

from __future__ import annotations

import shutil
import socket
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from deploy.access.unitstatus import SYSTEMD_PROPERTIES
from deploy.bare import layout, selftest, up
from deploy.bare.access import BareHost
from deploy.bringup.start import UpError
from deploy.plan import folder
from deploy.plan.state import State
from deploy.system import packages
from tests.bare.scriptedhosts import ScriptedHosts, booted
from tests.deploy import healthymachine
from tests.support.privatemachine import PrivateMachine

pytestmark = [
    pytest.mark.medium,
    pytest.mark.needs("root", "busybox", "ip"),
    pytest.mark.filterwarnings("ignore:.*use of fork:DeprecationWarning"),
]


@pytest.fixture
def hosts(machine: PrivateMachine) -> Iterator[ScriptedHosts]:
    """All five hosts run without egress, and the machine has all packages."""
    subprocess.run(["ip", "address", "add", layout.REGISTRY.address, "dev", "lo"], check=True)
    state = State("bare", healthymachine.STATE)
    with healthymachine.equipped(machine), booted(machine, state) as made:
        machine.install("dpkg-query", "echo installed")
        machine.write(state.run / "egress", "none")
        machine.write("/proc/self/mountinfo", "1 0 8:1 / / rw - ext4 /dev/sda1 rw\n")
        state.router_netns.symlink_to(f"/proc/{made.supervisor.pid}/ns/net")
        with socket.create_server((layout.REGISTRY.address, 443)):
            yield made


def run(hosts: ScriptedHosts, *programs: Path) -> list[str]:
    said: list[str] = []
    up.run(hosts.state, programs, said.append, before_boot=lambda: said.append("boot"))
    return said


def test_the_hosts_get_keys_and_programs_and_those_that_run_stay(
    hosts: ScriptedHosts, machine: PrivateMachine
) -> None:
    shutil.rmtree("/proc/sys/net/bridge")
    hosts.respond("sh -c try*", "echo kubectl it is a link")
    said = run(hosts, machine.write("/run/mine/etcd", "mine").parent)
    assert said[:2] == ["programs in /srv/downloads: your etcd; else ours", "boot"]
    assert [line[:58] for line in said[2:]] == ["warning: kubectl does not run on the hosts (it is a link)."]
    shared = hosts.state.root / layout.SHARED
    assert layout.has_bare_hosts(hosts.state.root) and folder.is_state(hosts.state.root)
    assert (shared / "downloads/controller/etcd").read_text() == "mine"
    assert (shared / "keys/ssh.pub").read_text().endswith(" agent@jumpbox\n")
    assert (shared / "keys" / layout.TRUSTED).read_text().startswith((shared / "keys/ca.pem").read_text())
    assert (shared / "keys/registry.pem").exists() and (shared / "keys" / layout.PROXY_DROP_IN).exists()
    assert hosts.hosts_that_ran("list-jobs") == ["jumpbox", "node-0", "node-1", "server"]
    assert hosts.supervisor.poll() is None and "modprobe br_netfilter" in machine.commands()


def test_a_full_disk_and_missing_egress_get_warnings(
    hosts: ScriptedHosts, machine: PrivateMachine, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("HARDWAY_OUTSIDE")
    machine.uninstall("slirp4netns")
    healthymachine.resize(machine, "size=300m")
    with (healthymachine.STATE.parent / "large").open("wb") as file:
        subprocess.run(["/usr/bin/fallocate", "-l", "260M", file.name], check=True)
    assert [line[:42] for line in run(hosts)] == [
        "no egress, since package slirp4netns is no",
        "warning: only 13 % of the disk is free. A ",
        "programs in /srv/downloads: ours",
        "boot",
    ]


@pytest.mark.parametrize(
    ("response", "failures", "waits"), [("exit 1", 3, False), ("echo 1 ssh.service", 2, True)]
)
def test_a_host_that_does_not_boot_is_named_with_its_log(
    hosts: ScriptedHosts, machine: PrivateMachine, response: str, failures: int, waits: bool
) -> None:
    hosts.state.make()
    machine.write(hosts.state.log("node-0", "boot"), "cannot boot\n")
    hosts.respond("node-0: systemctl list-jobs*", response)
    hosts.fail_boots(failures)
    with pytest.raises(UpError, match=r"node-0 failed to boot.*\n +cannot boot"):
        run(hosts)
    assert (time.monotonic() > 60 + up.BOOT_TIMEOUT) is waits  # on the virtual clock


def test_an_unfit_machine_is_refused_before_anything_is_written(
    hosts: ScriptedHosts, machine: PrivateMachine
) -> None:
    machine.uninstall("runc")
    with pytest.raises(UpError, match=r"cannot run bare hosts yet:\nFAIL  packages [^\n]*\n[^\n]*$"):
        run(hosts)
    assert not hosts.state.root.exists()


def test_a_missing_package_is_an_error_and_a_missing_tool_a_warning(
    hosts: ScriptedHosts, machine: PrivateMachine
) -> None:
    machine.writable("/usr/bin", "/usr/lib", "/usr/share")
    machine.install("dpkg-query", "exit 1")
    for proof in packages.FOR_BARE_HOSTS.values():
        machine.write(proof)
    Path("/usr/bin/killall").unlink(missing_ok=True)
    assert any(line.startswith("the hosts do not have the package psmisc") for line in run(hosts))
    Path("/usr/bin/envsubst").unlink()
    with pytest.raises(UpError, match="bare hosts need the package gettext-base"):
        run(hosts)


def test_a_failed_service_is_named_with_its_last_line(hosts: ScriptedHosts, machine: PrivateMachine) -> None:
    def unit(result: str) -> str:
        fields = dict.fromkeys(SYSTEMD_PROPERTIES, "0") | {"SubState": "dead", "Result": result}
        return "".join(f"{name}={value}\n" for name, value in fields.items())

    shown = machine.write("/run/shown", "\n".join(map(unit, ("success", "exit-code", "signal"))))
    hosts.respond("systemctl show*", f"cat {shown}")
    hosts.respond("UNIT=ssh.service", "echo no host key")
    assert list(selftest.failed_services(BareHost(hosts.state, "server"))) == [
        "warning: ssh has failed on server: no host key",
        "warning: systemd-journald has failed on server: signal 0",
    ]


def test_hosts_without_cgroup_controllers_get_a_warning(
    hosts: ScriptedHosts, machine: PrivateMachine
) -> None:
    host = BareHost(hosts.state, "jumpbox")
    machine.write("/proc/self/mounts", "cgroup /sys/fs/cgroup/cpu cgroup rw,cpu 0 0\n")
    assert "this machine has cgroup v1" in next(selftest.missing_controllers(host))
    Path("/sys/fs/cgroup/cgroup.controllers").unlink()
    assert list(selftest.missing_controllers(host)) == []


def test_a_copy_adds_files_and_replaces_none(hosts: ScriptedHosts, machine: PrivateMachine) -> None:
    machine.install("tar", 'exec tar "$@"')
    hosts.respond("tar *", 'cd /run/home && exec "$@"')
    for path, text in {"source/guide/new": "new", "source/guide/old": "new", "home/guide/old": "old"}.items():
        machine.write(f"/run/{path}", text)
    host = BareHost(hosts.state, "jumpbox")
    up.copy_in(host, Path("/run/source/guide"))
    assert [Path("/run/home/guide", name).read_text() for name in ("new", "old")] == ["new", "old"]
    for response, source in (("cat > /dev/null", "absent"), ("cat > /dev/null; exit 2", "guide")):
        hosts.respond("tar *", response)
        with pytest.raises(UpError, match="was not copied completely"):
            up.copy_in(host, Path("/run/source", source))
