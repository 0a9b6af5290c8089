"""What `hardway lab` does or refuses before it starts any host."""

from __future__ import annotations

import argparse
import socket
from dataclasses import replace
from pathlib import Path

import pytest

from deploy import topology
from deploy.bringup import applied, clusters
from deploy.bringup.start import UpError
from deploy.hosts import started
from deploy.plan.state import State
from hardway.labs import command, text

LAB = topology.load(clusters.DEFAULT)


@pytest.fixture
def state(tmp_path: Path, run_folder: Path) -> State:
    return State("lab", tmp_path / "labs")


def run(state: State, line: str, cluster: topology.Topology = LAB) -> int:
    action, *numbers = line.split()
    return command.run(cluster, state, clusters.DEFAULT, argparse.Namespace(action=action, numbers=numbers))


@pytest.mark.parametrize("line", ["hosts", "08"])
def test_the_cluster_that_has_the_address_is_named_with_the_command_that_stops_it(
    state: State, tmp_path: Path, line: str
) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        ours = replace(LAB, outside=taken.getsockname())
        for name, cluster in (("aside", LAB), ("other", ours)):
            (other := State(name, tmp_path / name)).make()
            applied.Snapshot.of(clusters.DEFAULT).record(other.root)
            other.run.mkdir(parents=True)
            started.remember(other, cluster, cluster.hosts[0])
        with pytest.raises(ValueError, match=f"`hardway --state {tmp_path}/other down` stops it"):
            run(state, line, ours)
    assert not state.root.exists()


@pytest.mark.parametrize("line", ["check", "check 01 02"])
def test_a_check_takes_exactly_one_lab(state: State, line: str) -> None:
    with pytest.raises(UpError, match="specify exactly one lab"):
        run(state, line)


def test_a_lab_that_changes_the_code_has_no_check(state: State) -> None:
    lab = next(each for each in text.load() if each.changes_code)
    with pytest.raises(UpError, match="to check it, see its Verify section"):
        run(state, f"check {lab.name}")


def test_the_folder_for_keys_is_made_and_printed(state: State, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(state, "folder") == 0 and capsys.readouterr().out == f"{state.root}/pki\n"
    assert (state.root / "pki").stat().st_mode & 0o777 == 0o700 and state.images.is_dir()


def test_a_lab_without_hosts_or_a_copy_only_names_its_page(capsys: pytest.CaptureFixture[str]) -> None:
    lab = next(each for each in text.load() if not each.needs_hosts and not each.changes_code)
    assert command.lab_without_hosts(lab.name) == lab and command.prepare_without_hosts(lab) == 0
    assert capsys.readouterr().out == f"Ready for lab {lab.label}: {lab.path}\n"
    assert [command.lab_without_hosts(word) for word in ("08", "hosts")] == [None, None]
