"""The commands that change machines: what each sends to which machine, in which order, and what it prints."""

from __future__ import annotations

import gzip
import hashlib
import json
import os
import shlex
import shutil
import tarfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from deploy import topology
from deploy.access import kubeconfig
from deploy.bringup import applied
from deploy.machines import facts, tokens
from deploy.plan import folder
from deploy.plan.state import State
from pki import exported, layout
from tests.deploy.archives import tar
from tests.deploy.backup.objects import by_hand
from tests.deploy.machines import DOCUMENT, HOSTS, SUBNET, Machines
from tests.deploy.workers import node
from tests.support import memoryapi

pytestmark = pytest.mark.medium
LOOPBACK, NODES = "127.9.6.", "/api/v1/nodes"
NAMES = {address.rpartition(".")[2]: name for name, address in HOSTS.items()}
# It records each command instead of running it. Files in a machine's folder decide the responses.
SSH = """#!/bin/sh
for word; do login=$command; command=$word; done
cd "$(dirname "$0")/${login#*@}" 2> /dev/null || { echo "No route to host" >&2; exit 255; }
trap '[ $? = 0 ] || echo hardway: the command has failed >&2' EXIT
case $command in *"stop kubelet"*) echo '{"pods": []}';; esac
cat > /dev/null
echo "${login##*.} $command" >> ../journal
case $command in
*" facts") cat facts 2> /dev/null || echo {};;
*" status") cat status 2> /dev/null || echo [];;
*" undo "*) echo "it is back"; [ ! -e broken ];;
*boot_id*) grep -c "systemctl reboot" ../journal || true;;
*"tar -C"*) cat logs; exit "$(cat code)";;
esac
"""


class Recorded(Machines):
    def sent(self, *verbs: str) -> list[str]:
        """The lines "HOST VERB" for the commands that have one of these words."""
        journal = self.ssh / "journal"
        commands = [line.split() for line in journal.read_text().splitlines()] if journal.exists() else []
        return [f"{NAMES[words[0]]} {verb}" for words in commands for verb in verbs if verb in words]

    def hosts(self) -> list[str]:
        found = applied.load(self.state)
        assert found is not None
        return [host.name for host in found.hosts]


@pytest.fixture(scope="module")
def keys(tmp_path_factory: pytest.TempPathFactory) -> Path:
    root = tmp_path_factory.mktemp("keys")
    layout.generate(
        root, topology.parse(json.loads(json.dumps(DOCUMENT).replace(SUBNET, LOOPBACK))).cluster_names()
    )
    return root / "pki"


@pytest.fixture
def machines(tmp_path: Path, keys: Path, monkeypatch: pytest.MonkeyPatch) -> Recorded:
    made = Recorded(tmp_path, LOOPBACK)
    made.program(made.ssh / "ssh", SSH)
    monkeypatch.setenv("PATH", f"{made.ssh}:{os.environ['PATH']}")
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "config"))
    folder.claim(made.state, machines=True)
    shutil.copytree(keys, made.state / "pki")
    applied.Snapshot.of(tmp_path / "far.yaml").record(made.state)
    return made


@pytest.fixture
def server() -> Iterator[memoryapi.Server]:
    with memoryapi.serving() as running:
        yield running


def add_node(server: memoryapi.Server, name: str, address: str) -> None:
    made = node(name)
    del made["metadata"]["resourceVersion"]
    made["status"] |= {"addresses": [{"type": "InternalIP", "address": address}]}
    server.create(NODES, made)


def steps(text: str) -> list[str]:
    """The lines of a report, without their seconds."""
    return [line.partition(" s  ")[2] or line for line in text.splitlines()]


# -- down and clean ----------------------------------------------------------------------------------------


def test_down_stops_workers_first_and_controllers_last(
    machines: Recorded, capsys: pytest.CaptureFixture[str]
) -> None:
    assert machines.hardway("down") == 0
    roles = [line.split()[0].partition("-")[0] for line in machines.sent("stop", "remove")]
    assert roles == ["worker"] * 2 + ["balancer"] + ["controller"] * 3
    assert (capsys.readouterr().out, machines.sent("remove")) == ("stopped 6 hosts\n", [])
    assert machines.hosts() == list(HOSTS)


def test_down_leaves_the_machine_of_another_cluster_and_a_lost_one_that_the_file_drops(
    machines: Recorded, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (machines.folder("balancer") / "facts").write_text('{"ca": "another"}')
    shutil.rmtree(machines.folder("worker-1"))
    hosts = [host for host in DOCUMENT["hosts"] if host["name"] != "worker-1"]
    (tmp_path / "far.yaml").write_text(json.dumps(DOCUMENT | {"hosts": hosts}).replace(SUBNET, LOOPBACK))
    assert machines.hardway("down") == 0
    lost, other, total = capsys.readouterr().out.splitlines()
    assert lost.startswith("worker-1: ") and "unreachable" in lost
    assert other.startswith("balancer: ") and other.endswith(facts.IN_ANOTHER_CLUSTER)
    assert total == "stopped 4 hosts"
    assert sorted(machines.sent("stop")) == [f"controller-{each} stop" for each in "012"] + ["worker-0 stop"]


def test_down_fails_for_a_lost_machine_that_the_file_still_lists(
    machines: Recorded, capsys: pytest.CaptureFixture[str]
) -> None:
    shutil.rmtree(machines.folder("worker-1"))
    assert machines.hardway("down") == 1
    assert capsys.readouterr() == ("", "hardway: worker-1: it is not reachable\n")


@pytest.mark.parametrize("verb", ["down", "clean"])
def test_the_pods_are_stopped_gracefully(machines: Recorded, verb: str) -> None:
    (machines.folder("worker-1") / "facts").write_text(json.dumps({"active": ["containerd"]}))
    assert machines.hardway(verb) == 0
    assert machines.sent("kubelet", "stop", "remove")[0] == "worker-1 kubelet"
    assert machines.sent("kubelet") == ["worker-1 kubelet"]


def test_clean_frees_the_machines_and_removes_the_state_and_the_context(
    machines: Recorded, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    kubeconfig.merge(State("far", machines.state))
    assert machines.hardway("clean") == 0
    assert sorted(machines.sent("stop", "remove")) == sorted(f"{name} remove" for name in HOSTS)
    assert capsys.readouterr().out.splitlines() == ["stopped 6 hosts", f"removed {machines.state}"]
    assert (
        not machines.state.exists() and exported.entries(exported.read(tmp_path / "config"), "context") == {}
    )


def test_a_broken_kubeconfig_of_the_user_does_not_stop_clean(
    machines: Recorded, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "config").write_text("[")
    assert machines.hardway("clean") == 0 and not machines.state.exists()
    assert capsys.readouterr().err.startswith("warning: ") and (tmp_path / "config").read_text() == "["


# -- reboot, undo and token --------------------------------------------------------------------------------


@pytest.mark.parametrize("lacking", ["", "is not healthy"])
def test_reboot_succeeds_only_if_all_units_work_again(
    machines: Recorded, capsys: pytest.CaptureFixture[str], lacking: str
) -> None:
    (machines.folder("balancer") / "status").write_text(json.dumps([{"name": "haproxy", "lacking": lacking}]))
    assert machines.hardway("reboot", "balancer", "--timeout", "0.001") == (1 if lacking else 0)
    missed = ["", f"NOT REACHED  balancer: everything works: haproxy {lacking}"]
    last = missed if lacking else ["balancer: everything works"]
    assert steps(capsys.readouterr().out) == ["balancer: has started again", *last]
    assert machines.sent("reboot") == ["balancer reboot"]


@pytest.mark.parametrize("code", [0, 1])
def test_undo_has_the_lines_and_the_exit_code_of_the_machine(
    machines: Recorded, capsys: pytest.CaptureFixture[str], code: int
) -> None:
    if code:
        (machines.folder("worker-0") / "broken").touch()
    assert machines.hardway("undo", "worker-0") == code
    assert (machines.sent("undo"), steps(capsys.readouterr().out)) == (
        ["worker-0 undo"],
        ["worker-0: it is back"],
    )


@pytest.mark.parametrize("ttl", ["1s", "2h"])
def test_the_join_command_has_the_new_token_and_the_hash_of_the_ca(
    machines: Recorded, server: memoryapi.Server, capsys: pytest.CaptureFixture[str], ttl: str
) -> None:
    assert machines.hardway("token", "create", "--ttl", ttl) == 0
    out, err = capsys.readouterr()
    *_, token, digest = shlex.split(out)
    assert list(server.named(tokens.SECRETS)) == [f"bootstrap-token-{token.partition('.')[0]}"]
    assert digest == hashlib.sha256((machines.state / "pki/ca.pem").read_bytes()).hexdigest()
    assert ttl in err, "the explanation must not be a part of the command"


def test_a_token_that_would_never_work_is_refused(
    machines: Recorded, capsys: pytest.CaptureFixture[str]
) -> None:
    assert machines.hardway("token", "create", "--ttl", "0s") == 1
    assert capsys.readouterr().err.startswith("hardway: --ttl: ")


# -- worker ------------------------------------------------------------------------------------------------


def test_a_removed_worker_leaves_the_api_and_the_topology_and_its_data_is_named(
    machines: Recorded, server: memoryapi.Server, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    for number in "01":
        add_node(server, f"worker-{number}", f"{LOOPBACK}2{number}")
        volume = by_hand(f"v{number}", f"/mnt/{number}", f"worker-{number}")
        volume["spec"] |= {"accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1Mi"}}
        server.create("/api/v1/persistentvolumes", volume)
    assert machines.hardway("worker", "remove", "worker-1") == 0
    assert machines.sent("true", "remove") == ["worker-1 true", "worker-1 remove"]
    assert list(server.named(NODES)) == ["worker-0"] and "worker-1" not in machines.hosts()
    *lines, last = steps(capsys.readouterr().out)
    assert [line for line in lines if line.startswith("warning")] == [
        "warning: claim default/of-v1: its data stays in /mnt/1 on worker-1"
    ]
    assert last == f"worker-1 has stopped; remove it from {tmp_path / 'far.yaml'} too"


def test_a_worker_that_has_joined_by_itself_is_in_no_file(
    machines: Recorded, server: memoryapi.Server, capsys: pytest.CaptureFixture[str]
) -> None:
    add_node(server, "late", f"{LOOPBACK}21")
    assert machines.hardway("worker", "remove", "late") == 0
    assert steps(capsys.readouterr().out)[-1] == "late has stopped"
    assert (server.named(NODES), machines.hosts()) == ({}, list(HOSTS))


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ("worker add", "add the machine to the topology"),
        ("worker remove controller-0", "controller-0 is not a worker"),
        ("worker remove worker-1", "worker-1: it is not reachable"),
        ("restore --replace backup.tar", "--replace is not supported"),
    ],
)
def test_a_refused_change_reaches_no_machine(
    machines: Recorded, capsys: pytest.CaptureFixture[str], line: str, words: str
) -> None:
    shutil.rmtree(machines.folder("worker-1"))
    assert machines.hardway(*line.split()) == 1
    assert words in capsys.readouterr().err
    assert not (machines.ssh / "journal").exists() and machines.hosts() == list(HOSTS)


# -- export-logs and bundle --------------------------------------------------------------------------------


def test_the_logs_of_a_machine_are_kept_unless_tar_has_failed_or_written_nothing(
    machines: Recorded, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    results = [("logs", 0), ("grown", 1), ("half", 2), ("", 0), ("logs", 0), ("logs", 0)]
    for name, (logs, code) in zip(HOSTS, results, strict=True):
        (machines.folder(name) / "logs").write_bytes(gzip.compress(tar({logs: b""})) if logs else b"")
        (machines.folder(name) / "code").write_text(str(code))
    assert machines.hardway("export-logs", str(target := tmp_path / "logs")) == 0
    archives = [f"{name}.tar.gz" for name in ("balancer", "controller-0", "controller-1", "worker-1")]
    others = ["status.txt", "topology.yaml", "versions.json"]
    assert sorted(path.name for path in target.iterdir() if path.stat().st_size) == sorted(archives + others)
    assert len(list(target.glob("*.gz"))) == len(archives)
    out, err = capsys.readouterr()
    assert (out, [line.split(": ")[1] for line in err.splitlines()]) == (
        f"{target}\n",
        ["controller-2", "worker-0"],
    )


def test_a_bundle_replaces_an_older_one_and_only_its_owner_can_read_it(
    machines: Recorded, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    applied.forget(machines.state)
    (archive := tmp_path / "far-balancer.tar").write_text("mine")
    assert machines.hardway("bundle", "balancer", "--to", str(tmp_path)) == 1
    assert archive.read_text() == "mine" and "is not an archive of" in capsys.readouterr().err
    archive.write_text("")
    assert machines.hardway("bundle", "balancer", "--to", str(tmp_path)) == 0
    archive.chmod(0o644)
    assert machines.hardway("bundle", "balancer", "--to", str(tmp_path)) == 0
    with tarfile.open(archive) as tar:
        assert "far-balancer/install.py" in tar.getnames()
    assert (list(tmp_path.glob("*.tar")), archive.stat().st_mode & 0o777) == ([archive], 0o600)
    assert str(archive) in capsys.readouterr().out.splitlines() and machines.hosts() == list(HOSTS)
