"""Service files on a host: the supervisor loads and starts them, and `systemctl` controls them."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from deploy import systemd
from deploy.access.control import Control, HostDown, Refused
from deploy.plan.units import Unit
from deploy.systemd import systemctl
from deploy.systemd.systemctl import UsageError
from tests.hardway.labs.systemctl import Quiet, run
from tests.support.privatemachine import skipped_sleeps

SERVICE = "[Service]\nEnvironmentFile={env}\nExecStart=/bin/thing --name=${{HOST}}\nRestart=always\n"


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setattr(systemd, "DIRECTORY", str(tmp_path))
    monkeypatch.setattr(systemd, "WANTS", str(tmp_path / "multi-user.target.wants"))
    monkeypatch.setattr(systemctl, "DIRECTORY", str(tmp_path))
    monkeypatch.setattr(systemctl, "WANTS", str(tmp_path / "multi-user.target.wants"))
    (tmp_path / "host.env").write_text("HOST=here\n")
    (tmp_path / "thing.service").write_text(SERVICE.format(env=tmp_path / "host.env"))
    return tmp_path


@pytest.fixture
def host(folder: Path) -> Iterator[Quiet]:
    with socket.socket() as listener:
        yield Quiet([], listener, descriptors={"FD": 7})


def test_a_service_is_loaded_when_it_is_first_started(host: Quiet) -> None:
    assert run(host, "start", "thing") == 0
    (unit,) = host.started
    assert (unit.program, unit.arguments) == ("/bin/thing", ("--name=here",))
    assert unit.environment["FD"] == "7" and unit.inherits == (7,)


def test_a_changed_file_counts_after_daemon_reload_and_restart(host: Quiet, folder: Path) -> None:
    run(host, "start", "thing")
    file = folder / "thing.service"
    file.write_text(file.read_text().replace("--name", "--other"))
    run(host, "restart", "thing")
    assert host.started[-1].arguments == ("--name=here",)
    run(host, "daemon-reload")
    run(host, "restart", "thing")
    assert host.started[-1].arguments == ("--other=here",)


def test_a_bad_file_is_an_error_and_leaves_what_was_loaded(host: Quiet, folder: Path) -> None:
    run(host, "start", "thing")
    (folder / "thing.service").write_text("[Service]\nExecStart=/bin/x\nUser=me\n")
    with pytest.raises(Refused, match="User is not supported"):
        run(host, "daemon-reload")
    assert host.units["thing"].program == "/bin/thing"


def test_a_removed_file_is_forgotten_once_it_does_not_run(host: Quiet, folder: Path) -> None:
    run(host, "start", "thing")
    (folder / "thing.service").unlink()
    run(host, "daemon-reload")
    assert "thing" in host.units
    run(host, "stop", "thing")
    run(host, "daemon-reload")
    assert "thing" not in host.units
    with pytest.raises(Refused, match="no unit 'thing'"):
        run(host, "start", "thing")


def test_enable_is_a_link_that_counts_at_boot(host: Quiet, folder: Path) -> None:
    host.boot()
    assert host.started == []
    assert run(host, "enable", "thing.service") == 0
    assert (folder / "multi-user.target.wants" / "thing.service").is_symlink()
    host.boot()
    assert [unit.name for unit in host.started] == ["thing"]
    run(host, "disable", "--now", "thing")
    assert not (folder / "multi-user.target.wants" / "thing.service").exists()
    assert run(host, "is-active", "thing") == 3


def test_what_a_host_was_given_is_not_replaced_by_a_file(folder: Path) -> None:
    given = Unit(name="thing", program="/bin/given")
    with socket.socket() as listener:
        host = Quiet([given], listener)
        run(host, "enable", "thing")
        host.boot()
        run(host, "daemon-reload")
        assert host.started == [given] and host.units["thing"] is given


def test_one_bad_file_does_not_keep_the_others_down_at_boot(host: Quiet, folder: Path) -> None:
    (folder / "bad.service").write_text("[Service]\nUser=me\n")
    run(host, "enable", "bad", "thing")
    host.boot()
    assert [unit.name for unit in host.started] == ["thing"]


@pytest.mark.parametrize(
    ("argv", "why"),
    [
        (("mask", "thing"), "command mask is not supported"),
        (("start", "--no-block", "thing"), "option --no-block of start"),
        (("start",), "a service name is required"),
        (("start", "../etc/passwd"), "not a valid service name"),
        (("enable", "nowhere"), "does not exist"),
    ],
)
def test_what_is_not_supported_is_refused_by_name(host: Quiet, argv: tuple[str, ...], why: str) -> None:
    with pytest.raises(UsageError, match=why):
        run(host, *argv)


def test_states_in_systemds_words(host: Quiet, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(host, "is-active", "thing") == 3
    run(host, "start", "thing")
    assert run(host, "is-active", "thing") == 0
    assert capsys.readouterr().out.split() == ["inactive", "active"]
    assert run(host, "status", "thing") == 0
    assert run(host, "status", "other") == 3
    assert "Unit other.service could not be found." in capsys.readouterr().out


def test_a_supervisor_that_is_slow_is_asked_again(monkeypatch: pytest.MonkeyPatch) -> None:
    responses: list[dict[str, Any] | None] = [None, None, {"units": {}}]

    def call(self: Control, command: str, **arguments: Any) -> dict[str, Any]:
        response = responses.pop(0)
        if response is None:
            raise HostDown("did not respond")
        return response

    monkeypatch.setattr(Control, "call", call)
    control = systemctl.RetryingControl("h", Path("/nowhere"))
    with skipped_sleeps():
        assert control.call("status") == {"units": {}}
    responses.extend([None, None])
    with pytest.raises(HostDown), skipped_sleeps(systemctl.RESPONSE_TIMEOUT):
        control.call("status")
