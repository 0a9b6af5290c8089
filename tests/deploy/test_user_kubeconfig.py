"""`kubeconfig --merge` adds a context to the user's files, and `clean` removes only what is the cluster's."""

from __future__ import annotations

from pathlib import Path

import pytest

from deploy.access import kubeconfig
from deploy.plan.state import State
from pki import exported
from pki.kubeconfig import build, dump

NAME = exported.prefixed("lab")
WORK = {
    "clusters": [{"name": "work", "cluster": {"server": "https://work"}}],
    "contexts": [{"name": "work", "context": {"cluster": "work"}}],
    "current-context": "work",
}


def give_keys(state: State, key: bytes = b"key", server: str = "https://lab") -> None:
    for file in (state.kubeconfig, state.exported_kubeconfig):
        file.write_bytes(dump(build("lab", server, b"ca", b"certificate" + key, key)))


@pytest.fixture
def state(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> State:
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.delenv("KUBECONFIG", raising=False)
    (made := State("lab", tmp_path / "state")).kubeconfig.parent.mkdir(parents=True)
    give_keys(made)
    return made


@pytest.fixture
def files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, state: State) -> list[Path]:
    """The user's $KUBECONFIG names three files that do not exist yet."""
    paths = [tmp_path / name for name in ("first", "admin.kubeconfig", "last")]
    monkeypatch.setenv("KUBECONFIG", ":".join(map(str, paths)) + ":")
    return paths


def contexts(file: Path) -> list[str]:
    return list(exported.entries(exported.read(file), "context"))


def test_the_context_goes_into_the_home_if_only_exported_files_are_named(
    state: State, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("KUBECONFIG", str(state.exported_kubeconfig))
    assert kubeconfig.merge(state) == (tmp_path / ".kube/config", NAME)
    assert exported.read(tmp_path / ".kube/config")["current-context"] == NAME


def test_a_new_context_goes_into_the_first_file_that_exists_and_stays_where_it_is(
    state: State, files: list[Path]
) -> None:
    exported.write(files[2], WORK)
    exported.write(files[1], {})
    assert kubeconfig.merge(state)[0] == files[1] and not exported.read(files[1]).get("current-context")
    exported.write(files[0], {})
    assert kubeconfig.merge(state)[0] == files[1] and contexts(files[0]) == []
    before = files[2].stat().st_ino
    kubeconfig.forget(state)
    assert [contexts(file) for file in files] == [[], [], ["work"]] and files[2].stat().st_ino == before


def test_the_context_of_another_cluster_with_the_same_name_stays(state: State, files: list[Path]) -> None:
    assert kubeconfig.merge(state)[0] == files[2] and list(kubeconfig.advice(state)) == []
    give_keys(state, b"another")
    [advice] = kubeconfig.advice(state)
    assert advice.startswith(f"The context {NAME} in {files[2]} has outdated credentials")
    give_keys(state, b"another", "https://elsewhere")
    assert list(kubeconfig.advice(state)) == []
    kubeconfig.forget(state)
    state.kubeconfig.unlink()
    kubeconfig.forget(state)
    assert contexts(files[2]) == [NAME]


def test_a_context_whose_user_is_in_another_file_goes_too(state: State, files: list[Path]) -> None:
    kubeconfig.merge(state)
    document = exported.read(files[2])
    exported.write(files[0], {"contexts": document.pop("contexts")})
    exported.write(files[2], document)
    kubeconfig.forget(state)
    assert contexts(files[0]) == []


@pytest.mark.parametrize(("current", "is_told"), [("work", True), ("lab", False), ("", False)])
def test_the_user_is_told_if_the_exported_file_leads_elsewhere(
    state: State, current: str, is_told: bool
) -> None:
    document = exported.with_entry(
        exported.read(state.exported_kubeconfig), "context", "work", {"cluster": "w"}
    )
    exported.write(state.exported_kubeconfig, document | {"current-context": current})
    assert ["use-context lab" in each for each in kubeconfig.advice(state)] == [True] * is_told


@pytest.mark.parametrize(
    ("kind", "entry", "is_kept"),
    [
        ("cluster", {"server": "https://work"}, True),
        ("context", {"cluster": "in another file"}, True),
        ("context", {"cluster": "lab"}, False),
        ("context", {}, False),
    ],
)
@pytest.mark.parametrize("has_keys", [True, False])
def test_clean_keeps_what_the_exported_file_has_for_other_clusters(
    state: State, kind: str, entry: dict[str, str], is_kept: bool, has_keys: bool
) -> None:
    file = state.exported_kubeconfig
    exported.write(file, exported.with_entry(exported.read(file), kind, "work", entry))
    if not has_keys:
        state.kubeconfig.unlink()
    kubeconfig.rescue(state)
    assert (state.root / kubeconfig.RESCUED).exists() is is_kept


def test_clean_keeps_broken_files(state: State) -> None:
    state.exported_kubeconfig.write_text("[broken")
    state.exported_kubeconfig.with_name("admin.kubeconfig.broken").write_text("[older")
    assert kubeconfig.leave_linked_file(state) == ""
    kubeconfig.rescue(state)
    kept = {file.name: file.read_text() for file in state.root.glob("*.kubeconfig*")}
    assert kept == {kubeconfig.RESCUED: "[broken", "admin.kubeconfig.broken": "[older"}


def test_clean_takes_our_entries_out_of_a_linked_file(state: State, tmp_path: Path) -> None:
    link, target = state.exported_kubeconfig, tmp_path / "config"
    document = exported.with_entry(exported.read(link), "context", "work", {"cluster": "work"})
    link.unlink()
    link.symlink_to(target)
    assert kubeconfig.leave_linked_file(state) == "" and not target.exists()
    exported.write(target, document)
    assert kubeconfig.leave_linked_file(state) == "" and contexts(target) == ["work"]
    target.write_text(commented := f"# mine\n{target.read_text()}")
    kubeconfig.leave_linked_file(state)
    kubeconfig.rescue(state)
    assert target.read_text() == commented and not (state.root / kubeconfig.RESCUED).exists()
    target.write_text("[broken")
    assert kubeconfig.leave_linked_file(state).startswith(f"{target} may still contain the cluster's entries")


def test_a_chosen_context_becomes_the_current_one_and_is_removed_with_the_cluster(
    state: State, files: list[Path]
) -> None:
    exported.write(files[0], WORK)
    kubeconfig.merge(state, "kind-lab", use=True)
    assert exported.read(files[0])["current-context"] == "kind-lab"
    kubeconfig.forget(state)
    assert contexts(files[0]) == ["work"] and exported.read(files[0])["current-context"] == ""


def test_the_chosen_context_of_a_restored_copy_stays(state: State, files: list[Path]) -> None:
    file, _ = kubeconfig.merge(state, "copy")
    give_keys(state, server="https://original")
    kubeconfig.forget(state)
    assert contexts(file) == ["copy"]


def test_another_local_cluster_with_the_chosen_name_is_kept(state: State, files: list[Path]) -> None:
    theirs = {
        "cluster": {"server": "https://127.0.0.1:40000", "certificate-authority-data": "b3RoZXI="},
        "user": {"token": "secret"},
        "context": {"cluster": "kind-kind", "user": "kind-kind", "namespace": "shop"},
    }
    exported.write(files[0], {f"{kind}s": [{"name": "kind-kind", kind: theirs[kind]}] for kind in theirs})
    said: list[str] = []
    for _ in range(2):
        kubeconfig.merge(state, "kind-kind", say=said.append)
    kubeconfig.forget(state)
    copy = "kind-kind-replaced-1"
    theirs["context"] |= {"cluster": copy, "user": copy}
    found = {kind: exported.entries(exported.read(files[0]), kind) for kind in theirs}
    assert found == {kind: {copy: content} for kind, content in theirs.items()}
    assert [copy in line for line in said] == [True]


def test_a_chosen_name_never_replaces_a_cluster_on_another_computer(state: State, files: list[Path]) -> None:
    exported.write(
        files[0], WORK | {"clusters": [{"name": "work", "cluster": {"server": "https://work:443"}}]}
    )
    before = files[0].read_bytes()
    with pytest.raises(ValueError, match="already uses the name work"):
        kubeconfig.merge(state, "work", use=True)
    assert files[0].read_bytes() == before


def test_a_chosen_context_can_switch_between_the_clusters_addresses(state: State, files: list[Path]) -> None:
    for server in ("https://inside", "https://lab"):
        kubeconfig.merge(state, "chosen", server=server)
        assert exported.entries(exported.read(files[2]), "cluster")["chosen"]["server"] == server


def test_a_context_with_the_clusters_name_goes_whatever_its_address_is(
    state: State, files: list[Path]
) -> None:
    kubeconfig.merge(state, state.name, server="https://edited")
    kubeconfig.forget(state)
    assert contexts(files[2]) == []


def test_the_users_file_is_changed_in_place_and_becomes_private(state: State, files: list[Path]) -> None:
    exported.write(files[0], WORK)
    files[0].chmod(0o644)
    (second := files[0].with_name("second")).hardlink_to(files[0])
    kubeconfig.merge(state)
    assert contexts(second) == ["work", NAME] and second.stat().st_mode & 0o777 == 0o600
    kubeconfig.forget(state)
    assert contexts(second) == ["work"]
