"""Commands refuse running hosts that another version of Hardway started, but still stop them."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from componentbase.version import VERSION
from deploy.hosts import started
from hardway.cli import app, bare, commandline, dispatch, table
from tests.deploy.bringup.stubhosts import SMALL, TemporaryState

PARSER = app.parser()
HANDLED = 42


@pytest.fixture
def state(tmp_path: Path, short_path: Path) -> TemporaryState:
    return TemporaryState("lab", tmp_path / "state", short_path)


@pytest.fixture
def host(state: TemporaryState) -> Iterator[socket.socket]:
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(state.socket("worker-0")))
        listener.listen()
        yield listener


@pytest.mark.parametrize("recorded", [None, "0.0.1", "99.0.0"])
def test_only_running_hosts_of_another_version_are_refused(
    state: TemporaryState, host: socket.socket, recorded: str | None
) -> None:
    if recorded:
        (state.run / started.STARTED_BY).write_text(recorded)
    with pytest.raises(ValueError, match="run `hardway down` and `hardway up`"):
        started.refuse_other_version(state)
    host.close()  # a crash leaves the socket's file and the records
    started.refuse_other_version(state)


@pytest.mark.usefixtures("host")
def test_hosts_of_this_version_are_accepted(state: TemporaryState) -> None:
    started.remember(state, SMALL, SMALL.hosts[0])
    assert (state.run / started.STARTED_BY).read_text() == VERSION
    started.refuse_other_version(state)


@pytest.mark.usefixtures("host")
@pytest.mark.parametrize(
    ("line", "code"),
    [
        ("up", 1),
        ("status", 1),
        ("restart kubelet", 1),
        *((each, HANDLED) for each in ("down", "clean", "logs")),
    ],
)
def test_a_cluster_of_another_version_can_be_stopped(
    state: TemporaryState,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    line: str,
    code: int,
) -> None:
    monkeypatch.setattr(dispatch, "locate", lambda *_: (SMALL, state))
    monkeypatch.setattr(dispatch, "is_outdated", lambda _: False)
    monkeypatch.setattr(dispatch, "_take_version", lambda _: None)
    monkeypatch.setattr(dispatch.rootless, "wanted", lambda: False)
    monkeypatch.setattr(dispatch.settlement, "settle", lambda topology, _: (topology, (), ""))
    arguments = commandline.parse(PARSER, line.split())
    command = replace(table.COMMANDS[arguments.verb], local=lambda _: HANDLED)
    assert dispatch.run(command, arguments, lambda: 0) == code
    assert ("run `hardway down` and `hardway up`" in capsys.readouterr().err) == (code == 1)


@pytest.mark.usefixtures("host")
@pytest.mark.parametrize("action", ["up", "check", "down", "clean"])
def test_bare_hosts_of_another_version_can_be_stopped(
    state: TemporaryState, monkeypatch: pytest.MonkeyPatch, action: str
) -> None:
    monkeypatch.setattr(bare, "State", lambda *_: state)
    monkeypatch.setattr(bare.privileges, "ask_sudo", lambda _: None)
    monkeypatch.setitem(bare.ACTIONS, action, bare.ACTIONS[action]._replace(change=lambda *_: HANDLED))
    arguments = commandline.parse(PARSER, ["bare", action])
    if action in ("down", "clean"):
        assert bare.run(arguments) == HANDLED
    else:
        with pytest.raises(ValueError, match=r"run `hardway --state \S+ bare down` and `hardway .* bare up`"):
            bare.run(arguments)
