"""Set-up brings a program only if the machine's is older, and a failure leaves the machine's in use."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

from componentbase import installed
from componentbase.version import MINORS
from deploy.system import newer, packages, pinned
from tests.support.ports import free_port


def write_program(file: Path, script: str) -> None:
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(f"#!/bin/sh\n{script}\n")
    file.chmod(0o755)


def write_kubectl(folder: Path, script: str) -> None:
    write_program(folder / "kubectl", script)


def as_if_fetched(script: str) -> None:
    write_kubectl(pinned.folder_of(pinned.CLIENT) / "root/bin", script)


@pytest.fixture
def machine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, no_shared_downloads: None) -> Path:
    """The folder with the machine's programs. The channel refuses connections."""
    monkeypatch.setattr(sys, "executable", str(tmp_path / "environment/python"))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setenv("PATH", str(tmp_path / "machine"))
    monkeypatch.setenv("HARDWAY_CONDA_CHANNEL", f"http://127.0.0.1:{free_port()}")
    monkeypatch.setenv("NO_PROXY", "127.0.0.1")
    return tmp_path / "machine"


@pytest.mark.parametrize(
    ("script", "used"),
    [
        ("", "v1.34.3"),
        ("exit 1", "v1.34.3"),
        ("""echo 'version.Info{Major:"1", Minor:"20", GitVersion:"v1.20.2"}'""", "v1.34.3"),
        ("echo v1.34.0", "v1.34.0"),
        ("echo v1.36.1", "v1.36.1"),
    ],
)
def test_only_an_older_program_is_passed_over(machine: Path, script: str, used: str) -> None:
    as_if_fetched("echo v1.34.3")
    if script:
        write_kubectl(machine, script)
    assert newer.bring(newer.KUBECTL, print) == ""
    assert packages.says("kubectl").strip() == used


@pytest.mark.parametrize(("newest", "used"), [("echo v1.36.4", "v1.36.4"), ("exit 1", "v1.34.3")])
def test_the_newest_kubectl_is_preferred_if_it_works(machine: Path, newest: str, used: str) -> None:
    as_if_fetched("echo v1.34.3")
    write_kubectl(pinned.folder_of(pinned.NEWEST_CLIENT) / "root/usr/bin", newest)
    for _ in range(2):
        assert [newer.bring(each, print) for each in (newer.KUBECTL, newer.NEWEST_KUBECTL)] == ["", ""]
        assert packages.says("kubectl").strip() == used
    assert newer.NEWEST_KUBECTL.version[1] >= MINORS[-1] - 1, "look for a package within the supported skew"


def test_ours_is_withdrawn_when_the_machine_gets_a_newer_one(machine: Path) -> None:
    as_if_fetched("echo v1.34.3")
    newer.bring(newer.KUBECTL, print)
    write_kubectl(machine, "echo v1.36.1")
    assert newer.bring(newer.KUBECTL, pytest.fail) == ""
    assert packages.which("kubectl") == str(machine / "kubectl")


def test_a_second_checkout_gets_programs_of_its_own(
    machine: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    first = tmp_path / "first/.venv/bin"
    write_kubectl(first, "echo v1.36.1")
    (first / "runc").symlink_to("kubectl")
    (first.parent / "pyvenv.cfg").touch()
    (first / installed.RECORD).write_text("kubectl\nrunc\n")
    monkeypatch.setenv("PATH", f"{first}:{machine}")
    as_if_fetched("echo v1.34.3")
    assert newer.bring(newer.KUBECTL, print) == ""
    assert packages.says("kubectl").strip() == "v1.34.3"
    assert str(first / "runc") not in (packages.which("runc"), str(installed.runc()))

    (tmp_path / "link").symlink_to(first)
    monkeypatch.setattr(sys, "executable", str(tmp_path / "link/python"))
    assert not installed.is_another_installation(first), "the first checkout keeps them, by any path"


@pytest.mark.needs("x86-64")
@pytest.mark.parametrize(("ours", "cause"), [("", "Connection refused"), ("echo GLIBC >&2; exit 1", "GLIBC")])
def test_a_failure_is_one_line_and_the_machines_program_stays(machine: Path, ours: str, cause: str) -> None:
    write_kubectl(machine, "echo v1.20.2")
    if ours:
        as_if_fetched(ours)
    (line,) = newer.bring(newer.KUBECTL, print).splitlines()
    assert line.startswith("cannot fetch kubectl 1.34") and cause in line
    assert packages.which("kubectl") == str(machine / "kubectl")


@pytest.mark.parametrize(
    ("server", "client", "used"),
    [
        ("3.4.23", "3.4.23", "3.4.23"),
        ("3.5.30", "3.5.30", "3.5.30"),
        ("3.6.9", "3.6.9", "3.5.16"),
        ("3.5.30", "3.7.0", "3.5.16"),
    ],
)
def test_the_tests_get_etcd_3_5_in_place_of_a_later_one(
    machine: Path, server: str, client: str, used: str
) -> None:
    fetched = pinned.folder_of(pinned.ETCD) / "root/usr/bin"
    for name, version in (("etcd", server), ("etcdctl", client)):
        write_program(machine / name, f"echo {name} version: {version}")
        write_program(fetched / name, f"echo {name} version: 3.5.16")
    assert newer.bring_etcd_for_tests(print) == ""
    assert [packages.says(name).split()[-1] for name in ("etcd", "etcdctl")] == [used, used]
    assert newer.bring_etcd_for_tests(pytest.fail) == ""
