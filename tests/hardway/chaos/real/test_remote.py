"""`hardway chaos` on machines: each fault is held over ssh, and ends with the connection."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.deploy.machines import Machines

LOG = "#!/bin/sh\n{ echo $(basename $0) $*; [ $(basename $0) = nft ] && [ $1 = -f ] && cat; } >> log; true\n"


@pytest.fixture
def machines(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Machines:
    """Their programs write what they are asked to do into the file `log`."""
    made = Machines(tmp_path)
    for host in ("controller-0", "worker-0"):
        for name in ("systemctl", "nft"):
            made.program(made.folder(host) / name, LOG)
    monkeypatch.setenv("PATH", str(made.ssh), prepend=":")
    return made


def log(machines: Machines, host: str) -> list[str]:
    return (machines.folder(host) / "log").read_text().splitlines()


@pytest.mark.parametrize(
    ("words", "began", "ended"),
    [
        (("kill", "worker-0/kubelet"), ["kill --kill-who=main --signal=KILL kubelet"], []),
        (("restart", "worker-0/kubelet"), ["restart kubelet"], []),
        (
            ("kill", "worker-0/kubelet", "--for", "10ms"),
            ["kill --kill-who=main --signal=KILL kubelet", "stop kubelet"],
            ["start kubelet"],
        ),
        (
            ("pause", "worker-0", "--for", "10ms"),
            ["kill --kill-who=main --signal=STOP containerd kubelet kubeproxy podnetwork"],
            ["kill --kill-who=main --signal=CONT containerd kubelet kubeproxy podnetwork"],
        ),
    ],
)
def test_daemons_fail_and_come_back(
    machines: Machines,
    capsys: pytest.CaptureFixture[str],
    words: tuple[str, ...],
    began: list[str],
    ended: list[str],
) -> None:
    assert machines.hardway("chaos", *words) == 0
    assert log(machines, "worker-0") == [f"systemctl {line}" for line in began + ended]
    assert ("undone" if ended else "done") in capsys.readouterr().out


def test_a_machine_without_a_network_keeps_ssh(machines: Machines) -> None:
    words = ("partition", "controller-0", "worker-0", "--for", "10ms")
    assert machines.hardway("chaos", *words, "--direction", "in") == 0
    for host in ("controller-0", "worker-0"):
        first, *rules, last = log(machines, host)
        assert (first, last) == ("nft -f -", "nft delete table inet hardway-chaos")
        text = "\n".join(rules)
        assert (
            'iifname "lo" accept; tcp dport 22 accept; ip saddr { 10.0.0.10, 10.0.0.20 } accept; drop' in text
            and "hook output" not in text
        )


def test_a_fault_that_cannot_begin_is_named(machines: Machines, capsys: pytest.CaptureFixture[str]) -> None:
    machines.program(machines.folder("worker-0") / "systemctl", "#!/bin/sh\necho no such unit >&2; exit 5\n")
    assert machines.hardway("chaos", "pause", "worker-0/kubelet", "--for", "10ms") == 1
    assert "worker-0: " in capsys.readouterr().err


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ((), "chaos: a cluster on remote machines supports only the faults kill, pause, restart, partition"),
        (("disk-full", "controller-0"), "chaos disk-full: a cluster on remote machines supports only"),
        (("pause", "worker-0", "--detach"), "--detach: a fault on a remote machine ends with the command"),
        (("partition", "worker-0", "--from", "workers"), "--from: not supported on remote machines"),
        (
            ("kill", "worker-0/etcdlite"),
            "worker-0/etcdlite: must be worker-0 or one of its units: containerd",
        ),
        (("pause", "worker-0", "--for", "2h"), "--for: a fault on a remote machine can last at most 3600 s"),
        (("kill", "leader"), "no host 'leader'"),
    ],
)
def test_what_needs_a_local_cluster_is_refused_by_name(
    machines: Machines, capsys: pytest.CaptureFixture[str], words: tuple[str, ...], message: str
) -> None:
    assert machines.hardway("chaos", *words) == 1
    assert message in capsys.readouterr().err
    assert not (machines.folder("worker-0") / "log").exists()
