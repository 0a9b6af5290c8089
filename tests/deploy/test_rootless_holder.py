"""The namespaces of a rootless cluster without hosts, and the kernel checks that run in a child process."""

from __future__ import annotations

import json
import os
import signal
import sys
from pathlib import Path
from typing import Any

import pytest

from deploy.system import namespaces, polling, preflight, proctitle, rootless

pytestmark = pytest.mark.medium

KINDS = ("user", "mnt", "pid", "ipc", "net")


def own_namespaces() -> dict[str, int]:
    return {kind: Path(f"/proc/self/ns/{kind}").stat().st_ino for kind in KINDS}


def describe_cluster() -> dict[str, Any]:
    """Return what a command inside the cluster can see of itself and of the holder."""
    holder = Path("/proc/1")
    return {
        "ids": [os.getuid(), os.getgid(), rootless.user_outside()],
        "folder": str(Path.cwd()),
        "can enter": rootless.wanted(),
        "has socket": rootless.accounts_outside() is not None,
        "run is tmpfs": "/run tmpfs rw,nosuid,nodev,relatime,mode=755" in (holder / "mounts").read_text(),
        "holder": [(holder / "comm").read_text(), str((holder / "cwd").readlink())],
        "streams": [str((holder / f"fd/{number}").readlink()) for number in range(3)],
        "open files": sorted({each.readlink().name for each in (holder / "fd").iterdir()}),
    }


@pytest.fixture
def no_wait_for_reaping(monkeypatch: pytest.MonkeyPatch) -> None:
    """Do not wait until the holder is gone, because the machine's pid 1 may be slow to reap it."""
    monkeypatch.setattr(rootless, "START_TIMEOUT", 0.0)


@pytest.mark.needs("user-namespaces")
@pytest.mark.usefixtures("no_wait_for_reaping")
def test_a_command_runs_as_root_beside_a_holder_that_exits_with_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)

    def action() -> int:
        (tmp_path / "seen").write_text(json.dumps([own_namespaces(), describe_cluster()]))
        return 7

    assert rootless.run(tmp_path / "state", action) == 7
    polling.wait(lambda: not rootless.Handle(tmp_path / "state").holder(), 10, 0.01)
    assert rootless.Handle(tmp_path / "state").holder() == 0
    inside, seen = json.loads((tmp_path / "seen").read_text())
    assert [kind for kind, number in own_namespaces().items() if inside[kind] == number] == ["net"]
    assert seen == {
        "ids": [0, 0, str(os.getuid())],
        "folder": str(tmp_path),
        "can enter": False,
        "has socket": True,
        "run is tmpfs": True,
        "holder": ["hardway-rootles\n", "/"],
        "streams": ["/dev/null"] * 3,
        "open files": ["null", rootless.LOCK],
    }


@pytest.mark.needs("user-namespaces")
@pytest.mark.usefixtures("no_wait_for_reaping")
def test_the_holder_stays_until_its_last_user_leaves(tmp_path: Path) -> None:
    handle = rootless.Handle(tmp_path / "state")
    with handle.using() as first:
        with handle.using() as second:
            assert second == first
        assert handle.holder() == first
        assert os.getsid(first) != os.getsid(0)
    polling.wait(lambda: not handle.holder(), 10, 0.01)
    assert handle.holder() == 0


@pytest.mark.needs("root", "user-namespaces")
@pytest.mark.usefixtures("no_wait_for_reaping")
def test_the_holder_starts_below_a_home_that_it_cannot_read(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """This happens with `sudo make test`: in a user namespace, root has no rights to other users' files."""
    (home := tmp_path / "home").mkdir(mode=0o700)
    (home / "checkout").mkdir()
    os.chown(home, 1000, 1000)
    monkeypatch.chdir(home / "checkout")
    handle = rootless.Handle(tmp_path / "state")
    with handle.using() as holder:
        assert handle.holder() == holder


@pytest.mark.parametrize(
    ("uid", "is_inside", "wanted"), [(1000, False, True), (1000, True, False), (0, False, False)]
)
def test_only_an_ordinary_user_outside_must_enter(
    uid: int, is_inside: bool, wanted: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(os, "geteuid", lambda: uid)
    monkeypatch.delenv(rootless.WHO, raising=False)
    if is_inside:
        monkeypatch.setenv(rootless.WHO, "1000")
    assert rootless.wanted() is wanted


@pytest.mark.parametrize(
    ("needed", "kept"),
    [
        (["run/a/file"], ["run/a"]),
        (["run/file"], ["run/file"]),
        (["run/a/b"], ["run/a/b"]),
        (["run/a/b", "run/a/file"], ["run/a"]),
        (["run/a/missing"], []),
        (["link"], ["run/a"]),
    ],
)
def test_the_cluster_keeps_only_the_needed_parts_of_run(
    needed: list[str], kept: list[str], tmp_path: Path
) -> None:
    (tmp_path / "run/a/b").mkdir(parents=True)
    (tmp_path / "run/a/file").touch()
    (tmp_path / "run/file").touch()
    (tmp_path / "link").symlink_to("run/a/file")
    assert rootless.below(tmp_path / "run", [tmp_path / each for each in needed]) == [
        tmp_path / each for each in kept
    ]


@pytest.mark.parametrize(("error", "text"), [(OSError("no"), "no"), (OSError(), "failed")])
def test_a_check_returns_the_error_of_its_child(error: OSError, text: str) -> None:
    def fail() -> None:
        raise error

    assert (preflight.in_child(fail), preflight.in_child(lambda: None)) == (text, "")


@pytest.mark.needs("root", "ip")
def test_the_network_checks_leave_nothing_and_report_the_first_line_of_an_error() -> None:
    before = own_namespaces()
    assert [preflight.host_namespaces(), preflight.links(), preflight.links()] == ["", "", ""]
    assert preflight.links("link set missing up\n") == 'Cannot find device "missing"'
    assert own_namespaces() == before


def test_a_daemon_runs_under_its_own_name_with_its_arguments(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "toytitle.py").write_text(
        "import pathlib, sys\n"
        "raise SystemExit(f\"{pathlib.Path('/proc/self/comm').read_text().strip()} {sys.argv[1:]}\")\n"
    )
    monkeypatch.syspath_prepend(tmp_path)
    assert preflight.in_child(lambda: proctitle.run("kubelet", "toytitle", ["-v"])) == "kubelet ['-v']"


def test_a_command_enters_no_cgroup_namespace_that_it_is_already_in(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "environ", {"PATH": "/bin", "CONTAINERD_ADDRESS": "/elsewhere"})
    path = f"PATH=/run/hardway/bin:{Path(sys.executable).parent}:/bin"
    flags = ["--mount", "--uts", "--ipc", "--net", "--pid"]
    assert namespaces.inside(os.getpid(), ["ls"]) == [
        "nsenter",
        f"--target={os.getpid()}",
        *flags,
        "--",
        *(
            "/usr/bin/env",
            "-i",
            path,
            "LANG=C.UTF-8",
            "TZ=UTC",
            "KUBECONFIG=/etc/kubernetes/admin.kubeconfig",
        ),
        "ls",
    ]


def test_a_check_that_is_killed_has_not_passed() -> None:
    assert preflight.in_child(lambda: os.kill(os.getpid(), signal.SIGKILL)) == "killed by signal 9"
