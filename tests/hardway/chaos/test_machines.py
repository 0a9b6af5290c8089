"""`hardway chaos` on scripted machines. `tests/machines/test_chaos.py` uses real systemd and ssh."""

from __future__ import annotations

import fcntl
import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from deploy import topology
from deploy.access.unitstatus import SYSTEMD_PROPERTIES
from deploy.plan.state import State
from hardway.chaos import machines as on_machines
from hardway.chaos.cluster import Cluster
from hardway.console.chaosfaults import ChaosFaults, Refused
from tests.deploy.machines import DOCUMENT, Machines
from tests.support.polling import poll

pytestmark = pytest.mark.medium

PROPERTIES = "".join(f"{name}=0\\n" for name in SYSTEMD_PROPERTIES)
# Both programs write the changes that they are asked for into the file `log`. No process has the PID.
SYSTEMCTL = f"""#!/bin/sh
case "$1 $2" in
    "show --property=MainPID") echo 2147483647 ;;
    show*) shift 2; for unit; do
        [ -e "$unit.stopped" ] && state=dead || state=running
        printf '{PROPERTIES}MainPID=2147483647\\nSubState=%s\\n\\n' $state
    done ;;
    reset-failed*) ;;
    stop*) [ -e "$2.stopped" ] || echo "$*" >> log; touch "$2.stopped" ;;
    start*) echo "$*" >> log; rm -f "$2.stopped" ;;
    *) for unit; do :; done; [ -e "$unit.stopped" ] || echo "$*" >> log ;;
esac
"""
NFT = """#!/bin/sh
case $1 in
    -f) tee -a log | sed -n '1s/ {//p' > tables ;;
    list) cat tables ;;
    *) echo "$*" >> log; : > tables ;;
esac
"""
UNITS = ("containerd", "kubelet", "kubeproxy", "podnetwork")
KILL, STOP, CONT = (f"kill --kill-who=main --signal={number}" for number in (9, 19, 18))


@pytest.fixture
def machines(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Machines]:
    """The test holds the watchdog's lock, so that none starts."""
    made = Machines(tmp_path)
    for host in ("controller-0", "worker-0"):
        made.program(made.folder(host) / "systemctl", SYSTEMCTL)
        made.program(made.folder(host) / "nft", NFT)
        (made.folder(host) / "log").touch()
    monkeypatch.setenv("PATH", str(made.ssh), prepend=":")
    (made.state / "chaos").mkdir(parents=True)
    with (made.state / "chaos/keeper.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield made
    assert not [*made.state.glob("chaos/active/*"), *made.state.glob("chaos/guards/*")]


def log(machines: Machines, host: str) -> list[str]:
    return [line.strip() for line in (machines.folder(host) / "log").read_text().splitlines()]


@pytest.mark.parametrize(
    ("line", "changes", "last_word"),
    [
        ("kill worker-0/kubelet", [f"{KILL} kubelet", "stop kubelet", "start kubelet"], "done"),
        ("restart worker-0/podnetwork", ["stop podnetwork", "start podnetwork"], "done"),
        ("kill worker-0/kubelet --for 10ms", [f"{KILL} kubelet", "stop kubelet", "start kubelet"], "undone"),
        (
            "pause worker-0 --for 10ms",
            [f"{word} {unit}" for word in (STOP, CONT) for unit in UNITS],
            "undone",
        ),
    ],
)
def test_daemons_fail_and_come_back(
    machines: Machines, capsys: pytest.CaptureFixture[str], line: str, changes: list[str], last_word: str
) -> None:
    assert machines.hardway("chaos", *line.split()) == 0
    assert log(machines, "worker-0") == changes
    assert capsys.readouterr().out.split()[-1] == last_word


@pytest.mark.parametrize(
    ("options", "dropped"),
    [
        ((), "ip saddr != { 10.0.0.10, 10.0.0.20 } drop"),
        (("--from", "balancer"), "ip saddr { 10.0.0.30 } drop"),
    ],
)
def test_a_partitioned_machine_keeps_ssh(machines: Machines, options: tuple[str, ...], dropped: str) -> None:
    words = ("partition", "controller-0", "worker-0", "--for", "10ms", "--direction", "in")
    assert machines.hardway("chaos", *words, *options) == 0
    for host in ("controller-0", "worker-0"):
        first, *rules, last = log(machines, host)
        assert last == f"delete {first.removesuffix(' {')}"
        assert rules[rules.index(dropped) - 1] == "tcp dport 22 accept"
        assert not any("daddr" in rule for rule in rules)


def test_a_detached_fault_is_listed_blocks_others_and_is_undone(
    machines: Machines, capsys: pytest.CaptureFixture[str]
) -> None:
    assert machines.hardway("chaos", "kill", "worker-0/kubelet", "--for", "10m", "--detach") == 0
    assert machines.hardway("chaos", "pause", "worker-0") == 1
    assert "has already changed the process of worker-0/kubelet" in capsys.readouterr().err
    assert machines.hardway("chaos", "active") == 0
    assert "kill worker-0/kubelet (for another " in capsys.readouterr().out
    assert machines.hardway("chaos", "undo") == 0
    assert log(machines, "worker-0") == [f"{KILL} kubelet", "stop kubelet", "start kubelet"]


def test_a_machine_undoes_an_expired_fault_without_the_watchdog(
    machines: Machines, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(on_machines, "GRACE", 1.0)
    assert machines.hardway("chaos", "partition", "worker-0", "--for", "3s", "--detach") == 0
    poll(lambda: log(machines, "worker-0")[-1].startswith("delete table inet chaos_"))
    assert machines.hardway("chaos", "active") == 0


def test_a_fault_that_cannot_begin_is_named(machines: Machines, capsys: pytest.CaptureFixture[str]) -> None:
    failing = SYSTEMCTL.replace("reset-failed*)", "kill*) [ $3 = --signal=18 ] || exit 5 ;;\nreset-failed*)")
    machines.program(machines.folder("worker-0") / "systemctl", failing)
    assert machines.hardway("chaos", "pause", "worker-0/kubelet", "--for", "10ms") == 1
    assert "worker-0: exit code 5" in capsys.readouterr().err


def test_no_machine_is_changed_if_one_is_unreachable(
    machines: Machines, capsys: pytest.CaptureFixture[str]
) -> None:
    machines.folder("worker-1").rename(machines.ssh / "gone")
    assert machines.hardway("chaos", "kill", "workers/kubelet") == 1
    assert "worker-1: it is not reachable" in capsys.readouterr().err
    assert log(machines, "worker-0") == []


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("", "a cluster on machines cannot run scenarios, only the faults kill, pause, restart, partition"),
        ("disk-full leader", "disk-full: a cluster on machines supports only the faults kill, pause"),
        ("kill worker-0/etcdlite", "kill: worker-0 does not run etcdlite"),
        ("pause worker-0 --for 2h", "pause: a fault on a machine can last at most 3600 s"),
        ("kill worker-9", "'worker-9' is neither a host"),
    ],
)
def test_what_machines_cannot_have_is_refused_by_name(
    machines: Machines, capsys: pytest.CaptureFixture[str], line: str, message: str
) -> None:
    assert machines.hardway("chaos", *line.split()) == 1
    assert message in capsys.readouterr().err
    assert log(machines, "worker-0") == log(machines, "controller-0") == []


def test_the_list_and_the_console_offer_the_same_faults(
    machines: Machines, capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    assert machines.hardway("chaos", "list", "-o", "json") == 0
    listed = json.loads(capsys.readouterr().out)
    console = ChaosFaults(
        Cluster(topology.parse(DOCUMENT), State("far", machines.state), tmp_path / "far.yaml")
    )
    kinds = {kind["name"]: kind for kind in console.kinds()}
    assert [each["name"] for each in listed["faults"]] == list(kinds) == list(on_machines.UNDO)
    assert listed["scenarios"] == [] and "controller-0/etcdlite" in kinds["kill"]["targets"]
    console.inject("kill", "controller-0/etcdlite", 0, {})
    machines.folder("worker-0").rename(machines.ssh / "gone")
    for fault, target, cause in (
        ("clock", "controller-0/etcdlite", "clock: a cluster on machines supports only"),
        ("kill", "controller-0/; reboot", "does not run ; reboot"),
        ("kill", "worker-0/kubelet", "worker-0: it is not reachable"),
    ):
        with pytest.raises(Refused, match=cause):
            console.inject(fault, target, 1, {})
    assert log(machines, "controller-0") == [f"{KILL} etcdlite", "stop etcdlite", "start etcdlite"]
