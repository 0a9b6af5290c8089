"""The labs keep away from the cluster of `up`, and a terminal finds the cluster of the labs."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from deploy.bringup import recovery
from deploy.hosts import files
from deploy.plan import folder
from deploy.plan.state import State
from deploy.plan.units import units_for
from deploy.system import statedir
from deploy.topology import TOPOLOGIES, load
from hardway.cli import app
from hardway.labs import given, ownstate, shell
from pki import layout

TOPOLOGY = load(TOPOLOGIES / "lab.yaml")
HOST = TOPOLOGY.host("controller-0")


@pytest.fixture
def states(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The folder for state folders. Its name needs quotes in a shell."""
    place = tmp_path / "it's mine"
    monkeypatch.setattr(statedir, "state", lambda name: place / name)
    monkeypatch.delenv("HARDWAY_STATE", raising=False)
    monkeypatch.delenv("HARDWAY_TOPOLOGY", raising=False)
    return place


def by_up(root: Path) -> Path:
    folder.claim(root)
    files.prepare(root / "hosts" / HOST.name, {}, units_for(TOPOLOGY, HOST, cgroup_root="/"))
    return root


def by_the_first_release(root: Path) -> Path:
    folder.claim(root)
    (root / "hosts" / HOST.name / "var-lib/etcd/member").mkdir(parents=True)
    return root


def by_hand(root: Path) -> Path:
    host = by_the_first_release(root) / "hosts" / HOST.name
    (host / given.FOLDER.lstrip("/")).mkdir(parents=True)
    (host / "systemd").mkdir()
    (host / "systemd/etcdlite.service").write_text("[Service]\n")
    return root


def contents(root: Path) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in root.rglob("*") if path.is_file()}


@pytest.mark.needs("root", "containerd")
@pytest.mark.parametrize("words", ["hosts", "folder", "03", "join", "check 05", "run 02", "run chaos"])
def test_a_cluster_of_up_is_refused_and_stays(
    states: Path, capsys: pytest.CaptureFixture[str], words: str
) -> None:
    root = by_up(states / "lab")
    layout.generate(root, TOPOLOGY.cluster_names())
    before = contents(root)
    assert app.main(["lab", *words.split()]) == 1
    assert ownstate.ENTER in capsys.readouterr().err
    assert contents(root) == before


def test_who_has_made_a_cluster(states: Path) -> None:
    assert ownstate.is_foreign(by_the_first_release(states / "old"))
    assert not ownstate.is_foreign(states / "absent")
    ownstate.refuse_change(by_hand(states / "labs"))


def test_a_cluster_that_up_has_completed_is_still_the_readers(states: Path) -> None:
    root = by_up(by_hand(states / "labs"))
    ownstate.refuse_foreign(root)
    with pytest.raises(ValueError, match="only `hardway up` starts it now"):
        ownstate.refuse_change(root)


def test_a_restored_service_of_the_user_makes_no_cluster_of_the_labs(states: Path) -> None:
    root = by_hand(states / "restored")
    recovery.expect_after_restore(State("lab", root), [])
    assert not ownstate.is_of_the_labs(root)


def test_a_cluster_is_half_built_until_it_has_its_last_daemon(states: Path) -> None:
    root = by_hand(states / "labs")
    assert ownstate.is_half_built(root)
    (root / "hosts" / HOST.name / "systemd/addonmanager.service").touch()
    assert not ownstate.is_half_built(root)
    (states / "failed early/hosts" / HOST.name).mkdir(parents=True)
    assert not ownstate.is_half_built(states / "failed early")
    assert not ownstate.is_half_built(by_up(by_hand(states / "completed")))


@pytest.mark.needs("root", "containerd")
@pytest.mark.parametrize("words", ["up --workers 5", "up --tracing", "worker add"])
def test_a_half_built_cluster_keeps_its_topology(
    states: Path, capsys: pytest.CaptureFixture[str], words: str
) -> None:
    before = contents(by_hand(states / "lab"))
    assert app.main(words.split()) == 1
    assert "unfinished lab cluster" in capsys.readouterr().err
    assert contents(states / "lab") == before


def test_the_functions_alone_leave_the_terminal_its_cluster(capsys: pytest.CaptureFixture[str]) -> None:
    assert app.main(["lab", "env", "--functions"]) == 0
    code = capsys.readouterr().out
    assert "retry()" in code and "HARDWAY_STATE=" not in code and "KUBECONFIG=" not in code


def test_a_new_terminal_is_led_back_to_the_labs(states: Path) -> None:
    assert ownstate.how_to_resume(states / "lab") is None
    by_hand(states / "labs")
    assert "hardway lab hosts" in str(ownstate.how_to_resume(states / "labs"))
    assert ownstate.ENTER in str(ownstate.how_to_resume(states / "lab"))
    with pytest.raises(ValueError, match="your labs are in"):
        ownstate.refuse_foreign(states / "lab")


def typed(script: str, chosen: Path | None = None, path: str = "") -> subprocess.CompletedProcess[str]:
    """Run a script in a terminal that has entered the labs."""
    code, _ = shell.environment(chosen)
    argv = ["bash", "-c", f'{code}\nlab_exec() {{ {path}/exec "$@"; }}\n{script}']
    return subprocess.run(argv, capture_output=True, text=True, timeout=60, check=False)


def test_the_folder_that_a_terminal_gets(states: Path) -> None:
    def state(chosen: Path | None = None) -> Path:
        root, kubeconfig = map(
            Path, typed('echo "$HARDWAY_STATE"; echo "$KUBECONFIG"', chosen).stdout.splitlines()
        )
        assert kubeconfig == root / "pki/admin.kubeconfig"
        return root

    assert state() == states / "labs"
    assert state(states / "other") == states / "other"
    assert state(by_up(states / "first")) == states / "labs"
    by_hand(states / "lab")  # as the labs of earlier releases did
    assert state() == states / "lab"
    by_up(states / "lab")
    assert state() == states / "labs"


@pytest.fixture
def fake(tmp_path: Path) -> str:
    """A folder with a program `exec` whose hosts are folders."""
    program = tmp_path / "exec"
    program.write_text(f'#!/bin/sh\nmkdir -p {tmp_path}/"$1"; cd {tmp_path}/"$1"; shift; exec "$@"\n')
    program.chmod(0o755)
    return str(tmp_path)


def test_on_goes_to_every_host_and_hides_no_failure(states: Path, fake: str) -> None:
    done = typed("on workers 'name=${PWD##*/}; [ $name != worker-1 ]; echo $name'", path=fake)
    assert (done.stdout.split(), done.returncode) == (["worker-0", "worker-2"], 1)
    assert done.stderr == "on: the command failed on worker-1\n"


def test_put_and_send(states: Path, fake: str) -> None:
    assert typed("echo '$a' | put controllers a/b 600", path=fake).returncode == 0
    written = Path(fake, "controller-2/a/b")
    assert (written.read_text(), written.stat().st_mode & 0o777) == ("$a\n", 0o600)
    assert typed("false | put controllers a/b", path=fake).returncode == 1
    assert written.read_text() == "$a\n"
    assert typed(f"cd {fake}; send all c controller-2/a/b", path=fake).returncode == 0
    assert Path(fake, "balancer/c/b").stat().st_mode & 0o777 == 0o600
    missing = typed("send all c nothing", path=fake)
    assert missing.returncode != 0 and "nothing" in missing.stderr


def test_retry_shows_the_last_attempt(states: Path, tmp_path: Path) -> None:
    no_wait = "sleep() { SECONDS=$((SECONDS + 50)); }; lab_crashes() { echo it has exited; }"
    second = f"{no_wait}; retry sh -c 'echo >> {tmp_path}/n; wc -l < {tmp_path}/n | grep 2'"
    assert typed(second).stdout == "2\n"
    never = typed(f"{no_wait}; retry ls /nowhere")
    assert never.returncode == 1 and never.stderr.count("/nowhere") == 1
    assert never.stderr.startswith("it has exited\nls:")
