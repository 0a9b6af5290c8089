"""`hardway bare` as the user types it, on hosts that only record their commands."""

from __future__ import annotations

import socket
import subprocess
from collections.abc import Iterator

import pytest

from deploy.bare import cluster, layout
from deploy.bare.cluster import Cluster
from deploy.bringup.start import UpError
from deploy.plan import folder
from deploy.plan.state import State
from hardway.cli import app, bare, commandline, lookup, table
from pki import kubeconfig
from tests.bare.scriptedhosts import ScriptedHosts, booted
from tests.deploy import healthymachine
from tests.support.privatemachine import PrivateMachine

pytestmark = [
    pytest.mark.medium,
    pytest.mark.needs("root", "busybox", "ip"),
    pytest.mark.filterwarnings("ignore:.*use of fork:DeprecationWarning"),
]
PARSER, STATE = app.parser(), State("bare", healthymachine.STATE)


def typed(line: str, *before: str) -> int:
    return bare.run(commandline.parse(PARSER, [*before, "bare", *line.split(), f"--state={STATE.root}"]))


@pytest.fixture
def hosts(machine: PrivateMachine) -> Iterator[ScriptedHosts]:
    subprocess.run(["ip", "address", "add", layout.REGISTRY.address, "dev", "lo"], check=True)
    with healthymachine.equipped(machine), booted(machine, STATE) as made:
        machine.install("dpkg-query", "echo installed")
        for program in ("tar", "kubeadm", "kubectl"):
            machine.install(program)
        machine.write(STATE.run / "egress", "none")
        machine.write("/proc/self/mountinfo", "1 0 8:1 / / rw - ext4 /dev/sda1 rw\n")
        STATE.router_netns.symlink_to(f"/proc/{made.supervisor.pid}/ns/net")
        with socket.create_server((layout.REGISTRY.address, 443)):
            yield made


def test_up_copies_files_and_builds_no_cluster_unasked(
    hosts: ScriptedHosts, machine: PrivateMachine, capsys: pytest.CaptureFixture[str]
) -> None:
    assert typed(f"up --copy {machine.write('/run/notes')}") == 0
    assert hosts.hosts_that_ran("tar --extract") == ["jumpbox"] and hosts.steps("kubeadm init") == []
    printed = capsys.readouterr().out
    assert layout.SERVER.address in printed and cluster.recorded(STATE) is None
    assert [word for word in ("KUBECONFIG", "warning", "after `exit`") if word in printed] == []
    with pytest.raises(ValueError, match="reset: only works on a cluster that was built by"):
        typed("reset")
    arguments = commandline.parse(PARSER, [f"--state={STATE.root}", "status"])
    assert lookup.locate(table.COMMANDS["status"], arguments)[0].is_bare
    for verb, message in (("kubeconfig", "have no cluster yet"), ("up", "contains bare hosts")):
        with pytest.raises(ValueError, match=message):
            lookup.locate(table.COMMANDS[verb], arguments)


def test_a_cluster_is_built_once_and_keeps_its_options(
    hosts: ScriptedHosts, machine: PrivateMachine, capsys: pytest.CaptureFixture[str]
) -> None:
    admin = kubeconfig.dump(kubeconfig.build("any", "https://server:6443", b"ca", b"certificate", b"key"))
    STATE.make()
    (STATE.root / layout.SHARED).mkdir()
    (STATE.root / layout.SHARED / "format").touch()
    machine.write(STATE.host("server") / "own/etc/kubernetes/admin.conf", admin.decode())
    assert typed("up --kubeadm --control-planes 2 --kubernetes-version 1.35") == 0
    assert cluster.recorded(STATE) == Cluster("v1.35.0", 2, is_built=True)
    printed, waits = capsys.readouterr().out, hosts.steps("limit=")
    assert len(waits) == 1 and f"limit={cluster.WAIT_AFTER_BUILD}" in waits[0]
    for text in ("the cluster is ready", "has add-ons", f"export KUBECONFIG={STATE.exported_kubeconfig}"):
        assert text in printed
    assert typed("up --kubeadm") == 0
    assert (len(hosts.steps("kubeadm init")), hosts.steps("limit=")) == (1, waits)
    with pytest.raises(ValueError, match="already have a cluster with other settings"):
        typed("up --kubeadm --control-planes 3")


def test_hosts_keep_their_version_and_do_not_change_it_while_they_run(hosts: ScriptedHosts) -> None:
    STATE.make()
    (STATE.root / "hosts").mkdir(exist_ok=True)
    (shared := STATE.root / layout.SHARED).mkdir()
    (shared / "format").touch()
    (STATE.root / folder.VERSION).unlink(missing_ok=True)  # as 0.10.0 has left them
    assert typed("up") == 0
    assert (shared / "keys" / layout.VERSION_DROP_IN).read_text().endswith("_VERSION=v1.36.0\n")
    assert (shared / "downloads/kubeadm/version").read_text() == "v1.36.0\n"
    with pytest.raises(ValueError, match=r"to change it to v1\.37\.0, run `hardway .*bare down`"):
        typed("up --kubernetes-version 1.37")


def test_a_new_cluster_that_does_not_become_ready_is_an_error(hosts: ScriptedHosts) -> None:
    hosts.respond("limit=*", "exit 1")
    with pytest.raises(UpError, match="the wait for the cluster failed"):
        typed("up --kubeadm")


def test_a_mistake_is_refused_before_anything_is_made(machine: PrivateMachine) -> None:
    STATE.root.parent.mkdir()
    machine.hide_programs()
    for line, before, message in (
        ("up --control-planes 2", (), "needs --kubeadm"),
        ("up --copy /run/nothing", (), "does not exist"),
        ("up --copy /run", (), "contains the hosts' own state folder"),
        ("up --name Big", (), "lower-case"),
        ("up", ("--topology=mine.yaml",), "bare hosts are always"),
    ):
        with pytest.raises(ValueError, match=message):
            typed(line, *before)
        assert not STATE.root.exists()
    STATE.make()
    (STATE.root / "pki").mkdir()
    with pytest.raises(ValueError, match="contains a cluster, not bare hosts"):
        typed("clean")


def test_down_keeps_the_files_and_clean_removes_them(
    machine: PrivateMachine, capsys: pytest.CaptureFixture[str]
) -> None:
    with healthymachine.equipped(machine):
        machine.write("/proc/self/mountinfo")
        STATE.make()
        record = machine.write(STATE.root / layout.SHARED / "format", layout.FORMAT)
        assert typed("down") == 0 and record.exists()
        assert capsys.readouterr().out == "the bare hosts were already down\n"
        assert typed("clean") == 0 and not STATE.root.exists()
