"""Each command of the parser, while the cluster is busy, with a signal at each step, and on a full disk.

A new command is covered without an entry here, unless it has required operands or takes no lock.
Signals and a full disk take many runs of a command, so they get a sample of the commands.
"""

from __future__ import annotations

import argparse
import shlex
import shutil
import signal
from collections.abc import Iterator
from contextlib import AbstractContextManager
from dataclasses import dataclass
from pathlib import Path

import pytest

from deploy import hostkinds, topology
from deploy.bare import layout as bare
from deploy.bringup import applied, clusters
from deploy.plan import folder
from deploy.plan.state import State
from hardway.chaos.catalogue import CLUSTER, FAULTS, HOST, HOSTS, Entry
from hardway.chaos.machines import READY
from hardway.cli import app, commandline, table
from pki import layout
from tests.apiserver import harness
from tests.deploy import archives
from tests.deploy.backup.oldcluster import Old, ShellHost, old
from tests.deploy.machines import Machines
from tests.hardway.cli import mishaps
from tests.hardway.cli.mishaps import Disk, Outcome
from tests.support import privatemachine
from tests.support.seeds import sample

__all__ = ["old"]
pytestmark = [
    pytest.mark.slow,
    pytest.mark.minutes(2),
    pytest.mark.needs("root"),
    pytest.mark.filterwarnings("ignore:.*use of fork:DeprecationWarning"),
]
PARSER = app.parser()
UNIT = "controller-2 scheduler"


def _target(fault: Entry) -> str:
    if fault.target == CLUSTER or fault.only == "balancer":
        return ""
    return "worker-0" if fault.target in (HOST, HOSTS) else "controller-0/etcdlite"


# The operands of each command that needs some, or that does more with them. Outputs go to the current folder.
OPERANDS = {
    **dict.fromkeys(("why", "story"), "pod/web"),
    **dict.fromkeys(("stop", "start", "kill", "restart", "debug"), UNIT),
    **dict.fromkeys(("shell", "reboot", "undo", "worker remove"), "worker-1"),
    **{f"chaos {name}": f"{_target(entry)} --for 1s" for name, entry in FAULTS.items()},
    "kubeconfig": "--merge",
    "open": "web --url",
    "load": "{inputs}/image.tar",
    "lab": "hosts",
    "addons add": "{inputs}/web.yaml",
    "addons remove": "mine",
    "backup": "backup.tar",
    "restore": "{inputs}/backup.tar --replace",
    "trace": "web svc/db",
    "export-logs": "logs",
    "exec": "worker-0 -- true",
    "bare exec": "node-0 -- true",
    "drill start": "pod-stays-pending",
    "etcd snapshot restore": "{inputs}/snapshot",
    "etcd snapshot status": "{inputs}/snapshot",
    "etcd dump-wal": "{inputs}",
    "etcd dump-db": "{inputs}",
    "completion": "bash",
}
NOT_RUN = {
    **dict.fromkeys(("console", "etcd snapshot serve"), "it serves until it is interrupted"),
    "chaos search": "it simulates clusters for minutes",
    "install-packages": "it changes the machine, and no cluster",
}
# These must work while another command changes the cluster. Every other one must be refused, unless it reads.
CONCURRENT = ("shell", "exec", "stop", "start", "kill", "debug", "smoke", "export-logs", "token", "chaos")
CONCURRENT += ("drill check", "bare shell", "bare exec", "bare check")
BUSY = "is being changed by process"
SSH = f"""#!/bin/sh
case "$*" in *" -W "*) exit 255;; *"{READY}"*) echo "{READY}"; exit;; esac
cat > /dev/null
case "$*" in
*" facts") echo {{}};;
*" status") echo [];;
*base64*) head -c 10240 /dev/zero | base64;;
*" true") ;;
*) echo "$*" >> "$HOME/changes";;
esac 2> /dev/null
exit 0
"""
MANIFEST = "{apiVersion: v1, kind: ConfigMap, metadata: {name: web}}"


def _needs_subcommand(parser: argparse.ArgumentParser) -> bool:
    return any(each.nargs == argparse.PARSER and each.required for each in commandline.actions(parser))


def _cases() -> Iterator[tuple[str, str]]:
    """Each command with each kind of cluster that it supports."""
    for parser in commandline.tree(PARSER):
        name = parser.prog.removeprefix("hardway").strip()
        if name and name not in NOT_RUN and not _needs_subcommand(parser):
            command = table.COMMANDS[name.split()[0]]
            kinds = [kind for kind in ("local", "machines", "bare") if getattr(command, kind)]
            yield from ((kind, name) for kind in kinds or ["bare" if command.name == "bare" else "local"])


EACH_COMMAND = pytest.mark.parametrize("world", list(_cases()), ids=" ".join, indirect=True)
SOME_COMMANDS = pytest.mark.parametrize("world", sample(_cases(), 16), ids=" ".join, indirect=True)


@dataclass(frozen=True)
class World:
    """A cluster of one kind, and one command for it."""

    disk: Disk
    hosts: dict[str, ShellHost]
    name: str
    words: list[str]

    def run(self, number: int = 0, at: int = -1) -> Outcome:
        outcome = mishaps.run(self.disk, self.hosts, self.words, number, at)
        assert "Traceback" not in outcome.text and outcome.code != mishaps.BROKEN, outcome.text
        return outcome

    def lock(self) -> AbstractContextManager[object]:
        found = applied.load(self.disk.state) or topology.load(clusters.DEFAULT)
        return hostkinds.lock(found, State(found.name, self.disk.state))

    @property
    def needs_lock(self) -> bool:
        arguments = commandline.parse(PARSER, self.words)
        command = table.COMMANDS[arguments.verb]
        has_cluster = command.local or command.machines or command.name == "bare"
        is_concurrent = command.name in CONCURRENT or self.name in CONCURRENT
        return bool(has_cluster) and not command.only_reads(arguments) and not is_concurrent


@pytest.fixture(scope="module")
def inputs(old: Old, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A folder with the commands' input files, and with a state folder for each kind of cluster."""
    app.load_all()  # once, and not in each child
    harness.store_after_first_start()
    root = tmp_path_factory.mktemp("inputs")
    shutil.copy(old.file, root / "backup.tar")
    shutil.copy(old.snapshot, root / "snapshot")
    archives.oci(root / "image.tar", "docker.io/library/site:1", text=b"site")
    (root / "web.yaml").write_text(MANIFEST)
    shutil.copytree(old.state.root, root / "local", symlinks=True)
    applied.Snapshot.of(clusters.DEFAULT).record(root / "local")
    (root / "local/chaos").mkdir()
    (root / "local/chaos/keeper.lock").touch()  # `down` then has a watchdog to stop
    (root / "local/hosts/worker-0/var-log").mkdir()
    (root / "local/hosts/worker-0/var-log/kubelet.log").write_text("a line\n" * 5000)
    Machines(root, "127.9.6.")
    State("far", root / "machines").make()
    folder.claim(root / "machines", machines=True)
    layout.generate(root / "machines", topology.load(root / "far.yaml").cluster_names())
    applied.Snapshot.of(root / "far.yaml").record(root / "machines")
    State("bare", root / "bare").make()
    (root / "bare" / bare.SHARED).mkdir()
    (root / "bare" / bare.SHARED / "format").write_text(bare.FORMAT)
    return root


@pytest.fixture
def world(request: pytest.FixtureRequest, old: Old, inputs: Path, tmp_path: Path) -> Iterator[World]:
    kind, name = request.param
    with privatemachine.entered(tmp_path) as machine:
        machine.write(machine.bin / "ssh", SSH, 0o755)
        disk = Disk(tmp_path / "disk", inputs / kind)
        disk.reset()
        hosts = old.hosts(tmp_path / "hosts") if kind == "local" else {}
        if hosts:
            hosts["router"] = ShellHost("router", tmp_path / "hosts/router")
        for host in hosts.values():
            host.state_folder = disk.state / "hosts" / host.host
        line = f"{name} {OPERANDS.get(name, '').format(inputs=inputs)}"
        yield World(disk, hosts, name, ["--state", str(disk.state), *shlex.split(line)])


@EACH_COMMAND
def test_a_busy_cluster_refuses_a_change_before_any_side_effect(world: World) -> None:
    with world.lock():
        before = world.disk.files()
        outcome = world.run()
        assert (BUSY in outcome.text) == world.needs_lock, outcome.text
        if world.needs_lock:
            assert (outcome.code, world.disk.files()) == (1, before)


@pytest.fixture(scope="module")
def fault_steps() -> set[str]:
    """The steps of faults that have had a signal. All faults share most of theirs."""
    return set()


@SOME_COMMANDS
def test_a_signal_at_any_step_leaves_nothing_unfinished(world: World, fault_steps: set[str]) -> None:
    usual = world.run()
    complete = world.disk.outputs()
    assert usual.code < 128 and list(world.disk.leftovers()) == [], usual.text
    tried = fault_steps if world.name.removeprefix("chaos ") in FAULTS else set()
    for at, step in enumerate(usual.steps):
        if step in tried:
            continue
        tried.add(step)
        world.disk.reset()
        outcome = world.run(signal.SIGHUP if at % 4 == 3 else signal.SIGTERM, at)
        assert outcome.code in (130, usual.code), (step, outcome.text)
        assert (list(world.disk.leftovers()), world.disk.outputs() - complete) == ([], set()), step
        assert list(Path("/run").glob("hardway/*.lock")) == []
        if complete or world.name == "restore":
            world.disk.reset()
            world.run(signal.SIGKILL, at)
            left = world.disk.files_to_clean_up().difference(*complete)
            if step.startswith(
                "os.rename"
            ):  # a complete file of the state folder has a hidden name until then
                left -= set(world.disk.state.rglob(".*.tmp"))
            assert left == set(), step


@SOME_COMMANDS
def test_a_full_disk_is_named_and_leaves_nothing_unfinished(world: World) -> None:
    usual = world.run()
    complete = world.disk.outputs()
    for free in (4096 * pages for pages in (0, 1, 2, 4, 8, 16, 32, 64, 128, 256)):
        world.disk.reset()
        world.disk.fill(free)
        outcome = world.run()
        assert "Errno 28" not in outcome.text
        assert (list(world.disk.leftovers()), world.disk.outputs() - complete) == ([], set()), free
        if outcome.code == usual.code:
            break
        assert "disk" in outcome.text and "is full" in outcome.text, (free, outcome.text)
