"""`hardway-kind` changes the kubeconfig that kind would change, in the same way, and never loses it."""

import errno
import os
from pathlib import Path

import pytest

from componentbase import linux
from deploy.system import invoker, statedir
from hardway.kind import commands, main
from pki import exported
from tests.hardway.kind.recorded import INSIDE, OUTSIDE, recording
from tests.support import privatemachine

WORK = "contexts: [{name: work, context: {cluster: work}}]\ncurrent-context: work  # mine\n"
STALE = """\
clusters: [{name: kind-kind, cluster: {server: "https://edited:1", insecure-skip-tls-verify: true}}]
contexts: [{name: kind-kind, context: {cluster: kind-kind, namespace: gone}}]
current-context: kind-kind
"""


@pytest.fixture(autouse=True)
def ran(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> list[tuple[str, ...]]:
    found: list[tuple[str, ...]] = []
    monkeypatch.setattr(commands, "_hardway", recording(found))
    monkeypatch.setattr(statedir, "_folders", lambda code: [tmp_path / "states"])
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("KUBECONFIG", "config")
    for name in ("KIND_CLUSTER_NAME", "SUDO_UID"):
        monkeypatch.delenv(name, raising=False)
    return found


def kind(line: str) -> int:
    return main.main(line.split())


def write(name: str, text: str = WORK) -> Path:
    (file := Path(name)).parent.mkdir(parents=True, exist_ok=True)
    file.write_text(text)
    return file


def entries(file: str | Path, which: str = "context") -> dict[str, exported.Document]:
    return exported.entries(exported.read(Path(file)), which)


@pytest.mark.parametrize(
    ("variable", "option", "written"),
    [
        ("", "", ".kube/config"),
        ("new/a:new/b:", "", "new/b"),
        ("new/a:.:work:stale", "", "work"),
        ("work", "--kubeconfig new/a:b", "new/a:b"),
    ],
)
def test_one_file_gets_the_entries_and_the_current_context(
    variable: str, option: str, written: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    before = {write("work"): WORK, write("stale", STALE): STALE}
    monkeypatch.setenv("KUBECONFIG", variable)
    assert kind(f"create cluster {option}") == 0
    assert exported.read(file := Path(written))["current-context"] == "kind-kind"
    assert all("kind-kind" in entries(file, each) for each in exported.KINDS)
    assert all(each.read_text() == text for each, text in before.items() if each != file)
    assert file in before or file.stat().st_mode & 0o777 == 0o600


def test_entries_are_replaced_by_name() -> None:
    file = write("config", STALE)
    for line, server in [
        ("create cluster", OUTSIDE),
        ("export kubeconfig --internal", INSIDE),
        ("export kubeconfig", OUTSIDE),
    ]:
        assert kind(line) == 0
        assert entries(file, "cluster") == {"kind-kind": {"server": server}}
        assert entries(file) == {"kind-kind": {"cluster": "kind-kind", "user": "kind-kind"}}


def test_entries_are_removed_by_name_from_all_files_even_without_a_cluster(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    work, stale = write("work"), [write(name, STALE) for name in "ab"]
    monkeypatch.setenv("KUBECONFIG", "a:work:new/missing:b")
    assert kind("delete cluster") == 0
    assert [exported.read(each) for each in stale] == [
        {"clusters": [], "contexts": [], "current-context": ""}
    ] * 2
    assert work.read_text() == WORK and not Path("new").exists()


def test_a_broken_file_fails_the_deletion_only_after_the_cluster_is_gone(ran: list[tuple[str, ...]]) -> None:
    assert kind("create cluster") == 0
    file = write("config", "[")
    assert kind("delete cluster") == 1 and ran[-1][0] == "clean" and file.read_text() == "["


@pytest.mark.parametrize("exists", [True, False], ids=["it exists", "it was removed"])
@pytest.mark.parametrize(("variable", "code"), [("LAB", 1), ("LAB:new", 1), ("link", 1), ("work:LAB", 0)])
def test_the_file_of_another_cluster_is_never_changed(
    variable: str,
    code: int,
    exists: bool,
    ran: list[tuple[str, ...]],
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    lab = Path("states/lab/pki/admin.kubeconfig")
    write("work")
    Path("link").symlink_to(lab)
    if exists:
        write(str(lab))
    elif variable == "LAB:new":
        code = 0  # kubectl skips the missing file
    monkeypatch.setenv("KUBECONFIG", variable.replace("LAB", str(lab)))
    assert kind("create cluster") == code
    assert ("belongs to another cluster" in capsys.readouterr().err) == (not ran) == bool(code)
    assert lab.read_text() == WORK if exists else not lab.parent.exists()


@pytest.mark.parametrize("variable", ["broken", "folder", "broken/config", "/dev/null"])
def test_a_file_that_cannot_take_the_context_fails_before_anything_starts(
    variable: str,
    ran: list[tuple[str, ...]],
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    write("broken", "[")
    Path("folder").mkdir()
    monkeypatch.setenv("KUBECONFIG", variable)
    assert kind("create cluster") == 1 and not ran and not Path("states").exists()
    assert variable.removesuffix("/config") in capsys.readouterr().err


def test_the_file_keeps_its_mode_and_its_links() -> None:
    (file := write("real")).chmod(0o640)
    Path("config").symlink_to(file)
    Path("second").hardlink_to(file)
    for line, names in [("create cluster", ["work", "kind-kind"]), ("delete cluster", ["work"])]:
        assert kind(line) == 0 and list(entries("second")) == names
        assert file.stat().st_mode & 0o777 == 0o640 and not file.read_text().endswith("\n\n")
    assert sorted(each.name for each in Path().iterdir()) == ["config", "real", "second", "states"]


@pytest.mark.needs("root")
@pytest.mark.parametrize(("size", "code"), [("64k", 0), ("4k", 1)], ids=["with room", "on a full disk"])
def test_a_bind_mounted_file_is_changed_completely_or_not_at_all(
    size: str, code: int, tmp_path: Path, ran: list[tuple[str, ...]]
) -> None:
    (tmp_path / "disk").mkdir()
    with privatemachine.entered(tmp_path) as machine:
        os.chdir(tmp_path)
        machine.empty(tmp_path / "disk", options=f"size={size}")
        linux.bind(file := write("disk/config"), write("config", ""))
        assert kind("create cluster") == code
        assert (file.read_text(), ran[-1][0]) == (WORK, "clean") if code else "kind-kind" in entries(file)
        assert list(Path().glob("config*")) == [Path("config")]


@pytest.mark.parametrize("recovers", [True, False])
def test_a_write_that_fails_halfway_loses_nothing(recovers: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    file, failed = write("config"), []

    def pwrite(descriptor: int, data: bytes, offset: int, real=os.pwrite) -> int:
        if b"kind-kind" in data or (failed and not recovers):
            failed.append(real(descriptor, b"[" * 20, offset))
            raise OSError(errno.EIO, "Input/output error")
        return real(descriptor, data, offset)

    monkeypatch.setattr(os, "pwrite", pwrite)
    assert kind("create cluster") == 1
    assert (file if recovers else Path("config.before-hardway")).read_text() == WORK


@pytest.mark.needs("root")
def test_under_sudo_make_the_context_goes_where_roots_kubectl_looks(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    user = invoker.Account(4321, 4321, "user", tmp_path / "user")
    monkeypatch.setattr(invoker, "sudoer", lambda: user)
    monkeypatch.delenv("KUBECONFIG")
    assert kind("create cluster") == 0
    assert "kind-kind" in entries(".kube/config") and not Path("user").exists()
