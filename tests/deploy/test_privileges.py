"""A cluster that was started with sudo belongs to the user who typed it, and to no other account."""

from __future__ import annotations

import argparse
import contextlib
import os
import shutil
import sys
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from componentbase import linux
from deploy.access import kubeconfig
from deploy.bringup import privileges
from deploy.images import sources
from deploy.images.errors import LoadError
from deploy.plan.folder import MARK
from deploy.plan.state import State
from deploy.system import invoker, preflight, rootless
from hardway.cli import dispatch
from hardway.cli.app import main
from hardway.cli.command import Command
from pki.kubeconfig import build, dump
from tests.deploy import archives, rootlesslock
from tests.deploy.bringup.stubhosts import TemporaryState

pytestmark = [pytest.mark.medium, pytest.mark.needs("root")]

USER, STRANGER = 61001, 61002
SECRETS = ("pki/admin.kubeconfig", "hosts/worker-0/var-log/kubelet.log")


@pytest.fixture
def home(monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """The home of the user behind sudo. Other accounts cannot enter pytest's folders, or a private TMPDIR."""
    with tempfile.TemporaryDirectory(dir="/var/tmp") as name:
        os.chown(name, USER, USER)
        Path(name).chmod(0o755)
        monkeypatch.setenv("SUDO_UID", str(USER))
        monkeypatch.setattr(invoker, "account", lambda uid: invoker.Account(uid, uid, str(uid), Path(name)))
        yield Path(name)
    # After a change of its effective user, a process and its forks can no longer be inspected in /proc.
    linux.control(linux.PR_SET_DUMPABLE, 1)


@pytest.fixture
def state(home: Path) -> State:
    """The files that `up` leaves, before they are shared."""
    made = State("lab", home / ".local/state/hardway/lab")
    privileges.settle(made.root, "up", reads=False)
    made.make()
    for name in SECRETS:
        (made.root / name).parent.mkdir(parents=True)
        (made.root / name).touch(0o600)
    (made.root / "pki").chmod(0o700)
    return made


def error_as(uid: int, action: Callable[[], object]) -> str:
    def attempt() -> None:
        invoker.become(invoker.account(uid))
        action()

    return preflight.in_child(attempt)


@pytest.mark.parametrize("name", SECRETS)
def test_the_user_reads_keys_and_logs_and_a_stranger_does_not(state: State, name: str) -> None:
    privileges.share(state, starts=True)
    assert error_as(USER, (state.root / name).read_bytes) == ""
    assert "Permission denied" in error_as(STRANGER, (state.root / name).read_bytes)
    assert [each.stat().st_uid for each in state.root.parents[:3]] == [USER] * 3


def test_the_cluster_of_another_is_not_taken_by_a_command_with_sudo(
    state: State, monkeypatch: pytest.MonkeyPatch
) -> None:
    privileges.share(state, starts=False)
    assert state.root.stat().st_uid == 0
    privileges.share(state, starts=True)
    monkeypatch.setenv("SUDO_UID", str(STRANGER))
    (state.root / "pki/renewed.pem").touch()
    privileges.share(state, starts=True)
    assert (state.root / "pki/renewed.pem").stat().st_uid == state.root.stat().st_uid == USER


def test_owning_the_folder_gives_no_keys(state: State) -> None:
    os.chown(state.root, STRANGER, STRANGER)
    privileges.share(state, starts=True)
    assert "Permission denied" in error_as(STRANGER, (state.root / SECRETS[0]).read_bytes)


def test_what_a_link_leads_to_is_not_given_away(state: State, home: Path) -> None:
    (home / "other").mkdir()
    (home / "other/file").touch()
    (state.root / "chaos").symlink_to(home / "other")
    privileges.share(state, starts=True)
    assert (home / "other/file").stat().st_uid == 0


@pytest.mark.parametrize(
    ("uid", "reads", "said"),
    [(USER, True, ""), (USER, False, "`verb` needs root"), (STRANGER, True, "run `verb` with sudo")],
)
def test_a_command_that_needs_root_says_so(
    state: State, monkeypatch: pytest.MonkeyPatch, uid: int, reads: bool, said: str
) -> None:
    privileges.share(state, starts=True)
    monkeypatch.setenv("PATH", "/absent")
    error = error_as(uid, lambda: privileges.settle(state.root, "verb", reads=reads))
    assert said in error and bool(said) is bool(error)


def test_a_context_is_merged_into_the_kubeconfig_of_the_user(
    state: State, home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("KUBECONFIG", raising=False)
    state.kubeconfig.write_bytes(dump(build("lab", "https://lab", b"ca", b"certificate", b"key")))
    assert kubeconfig.merge(state)[0] == home / ".kube/config"
    assert [(home / name).stat().st_uid for name in (".kube", ".kube/config")] == [USER, USER]
    assert os.geteuid() == 0


def test_folders_of_root_are_given_back_unless_they_are_closed(home: Path) -> None:
    for name in ("package/__pycache__", "closed/__pycache__", "other"):
        (home / name).mkdir(parents=True)
        (home / name / "file").touch()
    (home / "closed").chmod(0o700)
    invoker.give_back(home, invoker.account(USER), "__pycache__")
    given = sorted(str(each.relative_to(home)) for each in home.rglob("*") if each.stat().st_uid == USER)
    assert given == ["package/__pycache__", "package/__pycache__/file"]


def test_an_image_comes_from_the_store_of_the_user_behind_sudo(
    home: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """podman has an image store for each account, and so has Docker without root."""
    archive = archives.oci(home / "web.tar", "localhost/web:1")
    (home / "podman").write_text(
        f'#!/bin/sh\n[ "$5" = "of-$(/usr/bin/id -u)" ] && exec /bin/cat "$HOME/{archive.name}"\n'
        "echo unknown >&2; exit 1\n"
    )
    (home / "podman").chmod(0o755)
    monkeypatch.setenv("PATH", str(home))
    monkeypatch.setenv("HOME", str(tmp_path))
    with sources.opened(f"of-{USER}", tmp_path, lambda _: None) as files:
        assert files.has("index.json")
    shutil.copy(archive, tmp_path)
    with sources.opened("of-0", tmp_path, lambda _: None) as files:
        assert files.has("index.json")
    refusal = pytest.raises(LoadError, match=f"podman as {USER}: unknown\n  podman: unknown")
    with refusal, sources.opened("absent", tmp_path, lambda _: None):
        pass


def test_the_umask_of_the_caller_closes_no_file_of_the_cluster(tmp_path: Path) -> None:
    """Hosts and their daemons inherit it. With 077, a container that is not root cannot read /etc/hosts."""
    before = os.umask(0o077)
    try:
        assert main(["--state", str(tmp_path), "load", str(archives.oci(tmp_path.parent / "a", "a:1"))]) == 0
    finally:
        assert os.umask(before) == 0o077
    assert [path.stat().st_mode & 0o777 for path in (tmp_path, tmp_path / "images")] == [0o700, 0o755]


def owners(*paths: Path) -> list[int]:
    return [path.lstat().st_uid for path in paths]


def test_the_user_gets_the_sockets_and_root_keeps_the_hosts(state: State, home: Path) -> None:
    state = TemporaryState("lab", state.root, home / "run")
    os.chown(hosts := state.root / "hosts", USER, USER)  # it has run without root before
    privileges.share(state, starts=True)
    state.run.mkdir()
    state.socket("worker-0").touch()
    privileges.share(state, starts=False)
    assert not privileges.runs_as_root(state.root)
    assert owners(state.run, state.socket("worker-0"), state.root / MARK, state.images) == [USER] * 3 + [0]
    privileges.share(state, starts=True)
    assert privileges.runs_as_root(state.root) and owners(hosts) == [0]


def test_only_the_state_of_a_cluster_is_shared(home: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (state := State("lab", home / "lab")).root.mkdir()
    privileges.share(state, starts=True)
    state.make()
    with monkeypatch.context() as patch:
        patch.setenv(rootless.WHO, "0")
        privileges.share(state, starts=True)
        privileges.settle(home / "rootless/lab", "up", reads=False)
    monkeypatch.delenv("SUDO_UID")
    privileges.share(state, starts=True)
    privileges.settle(home / "of-root/lab", "up", reads=False)
    monkeypatch.setenv("SUDO_UID", str(USER))
    privileges.settle(home / "only-read/lab", "status", reads=True)
    assert owners(state.root) == [0] and list(home.iterdir()) == [state.root]
    privileges.share(state, starts=False)  # as after `load`, before any host has started
    assert owners(state.root) == [USER]


def test_keys_of_root_in_the_folder_of_the_user_go_to_that_user(state: State) -> None:
    os.chown(state.root, USER, USER)
    privileges.share(state, starts=True)
    assert owners(state.root / "pki") == [USER]


def test_a_user_needs_no_sudo_for_a_cluster_of_their_own(home: Path) -> None:
    assert error_as(USER, lambda: privileges.settle(home / "new", "up", reads=False)) == ""


@pytest.mark.parametrize(
    ("variables", "options"),
    [
        ({}, []),
        ({"HARDWAY_STATE": "", "https_proxy": "", "TOKEN": ""}, ["--preserve-env=HARDWAY_STATE,https_proxy"]),
    ],
)
def test_sudo_gets_the_command_and_only_our_variables(
    tmp_path: Path, variables: dict[str, str], options: list[str]
) -> None:
    def ask() -> None:
        os.environ.clear()
        os.environ.update(variables, PATH=str(tmp_path))
        privileges.ask_sudo("`up` needs root")

    (tmp_path / "sudo").write_text(f'#!/bin/sh\nprintf "%s\\n" "$@" > {tmp_path}/words\n')
    (tmp_path / "sudo").chmod(0o755)
    preflight.in_child(ask)
    assert (tmp_path / "words").read_text().splitlines()[: len(options) + 3] == [
        *options,
        "--",
        sys.executable,
        sys.orig_argv[1],
    ]


@pytest.mark.parametrize(
    ("owner", "runs", "becomes"),
    [(STRANGER, True, True), (STRANGER, False, False), (0, True, False)],
    ids=["it runs", "it is down", "its lock is root's"],
)
def test_root_becomes_the_user_who_runs_a_cluster_without_root(
    home: Path, monkeypatch: pytest.MonkeyPatch, owner: int, runs: bool, becomes: bool
) -> None:
    calls: list[tuple[str, object]] = []
    for name in ("setgroups", "setgid", "setuid"):
        monkeypatch.setattr(os, name, lambda value, name=name: calls.append((name, value)))
    for name in ("USER", "LOGNAME", "HOME"):
        monkeypatch.setenv(name, "root")
    (home / rootless.LOCK).touch()
    os.chown(home / rootless.LOCK, owner, owner)
    with rootlesslock.held(home) if runs else contextlib.nullcontext():
        privileges.settle(home, "status", reads=True)
    assert calls == [("setgroups", [owner]), ("setgid", owner), ("setuid", owner)] * becomes
    assert os.environ["USER"] == (str(owner) if becomes else "root")


@pytest.mark.parametrize("is_virtual", [False, True], ids=["the system's Python", "a virtual environment"])
def test_after_a_command_with_sudo_the_user_owns_what_root_has_compiled(
    home: Path, monkeypatch: pytest.MonkeyPatch, is_virtual: bool
) -> None:
    made = [home / name for name in ("package/__pycache__", "package/of-root", "python/new")]
    for path in made:
        path.mkdir(parents=True)
        os.chown(path.parent, USER, USER)
    (home / "package/__init__.py").touch()
    monkeypatch.setattr(privileges, "ROOT", home)
    monkeypatch.setattr(sys, "prefix", str(home / "python"))
    monkeypatch.setattr(sys, "base_prefix", "/usr" if is_virtual else sys.prefix)
    assert dispatch.run(Command("verb", "", alone=lambda _: 0), argparse.Namespace(), lambda: 1) == 0
    assert owners(*made) == [USER, 0, USER if is_virtual else 0]


@pytest.mark.parametrize("has_sudo", [False, True])
def test_the_user_learns_why_sudo_is_needed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], has_sudo: bool
) -> None:
    (tmp_path / "sudo").touch(0o755 if has_sudo else 0o644)
    monkeypatch.setattr(
        os, "environ", {"PATH": str(tmp_path), "HARDWAY_STATE": "", "NO_PROXY": "", "TOKEN": ""}
    )
    monkeypatch.setattr(os, "execv", lambda _, words: sys.exit(" ".join(words[1:3])))
    expected = "^--preserve-env=HARDWAY_STATE,NO_PROXY --$" if has_sudo else "^the reason: "
    with pytest.raises(SystemExit if has_sudo else privileges.Denied, match=expected):
        privileges.ask_sudo("the reason")
    assert capsys.readouterr().err.startswith("hardway: the reason: ") is has_sudo
    monkeypatch.delenv("HARDWAY_STATE")
    monkeypatch.delenv("NO_PROXY")
    with pytest.raises(SystemExit if has_sudo else privileges.Denied, match="^-- " if has_sudo else expected):
        privileges.ask_sudo("the reason")
    monkeypatch.undo()
