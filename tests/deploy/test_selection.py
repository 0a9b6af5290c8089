"""Which cluster a command means, after the user has edited, moved or deleted its files."""

from __future__ import annotations

import contextlib
import json
import shutil
from dataclasses import replace
from pathlib import Path

import pytest
import yaml

from deploy import topology
from deploy.bringup import applied, clusters, down, selection
from deploy.bringup.selection import Selection
from deploy.hosts import started
from deploy.plan import folder
from deploy.plan.state import State
from deploy.topology import Topology, TopologyError
from hardway.status import listing
from pki import exported, kubeconfig, layout
from tests.deploy import machines, rootlesslock
from tests.support.keys import write_keys

TEXT = """\
name: small
outside: 127.0.0.1:1
shares: [{folder: site, at: /mnt/site}]
hosts:
  - {name: boss, role: controller, address: 10.9.0.10}
  - {name: n, role: worker, address: 10.9.0.20}
  - {name: front, role: balancer, address: 10.9.0.30}
"""


@pytest.fixture
def file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, run_folder: Path) -> Path:
    """The topology file, in a checkout on a machine without clusters."""
    monkeypatch.setattr("deploy.system.statedir._folders", lambda code: list(tmp_path.glob("*/.state")))
    monkeypatch.delenv("HARDWAY_STATE", raising=False)
    (tmp_path / "checkout/.state").mkdir(parents=True)
    (tmp_path / "checkout/mine.yaml").write_text(TEXT)
    return tmp_path / "checkout/mine.yaml"


def made(file: Path, place: str = ".state/small", *, runs: bool = False) -> State:
    state, loaded = State("small", file.parent / place), topology.load(file)
    state.make()
    applied.Snapshot.of(file).record(state.root)
    if runs:
        state.run.mkdir(parents=True)
        started.remember(state, loaded, loaded.hosts[0])
    return state


def with_keys(file: Path) -> State:
    state, loaded = made(file), topology.load(file)
    write_keys(state.root, loaded.cluster_names())
    for host in loaded.hosts:
        state.host(host.name).mkdir(parents=True)
    return state


def current(name: str | None = None, file: Path | None = None) -> Topology:
    chosen = Selection(name, None, file)
    return chosen.current(chosen.folder())[0]


@pytest.mark.parametrize("text", [TEXT + "typo: 1", TEXT + "\t[", TEXT.replace(":1", ":2"), "", None])
def test_an_edit_has_no_effect_before_up(file: Path, text: str | None) -> None:
    before = topology.load(file)
    made(file)
    file.unlink()
    if text is not None:
        file.write_text(text)
    assert current(file=file) == current("small") == before


def test_a_file_from_windows_is_recorded_with_its_meaning(file: Path) -> None:
    file.write_bytes(TEXT.replace("\n", "\r\n").encode("utf-16"))
    made(file)
    assert current("small") == topology.load(file)


def test_up_finds_the_file_in_a_renamed_checkout(file: Path, tmp_path: Path) -> None:
    made(file)
    moved = file.parent.rename(tmp_path / "renamed")
    assert Selection("small", None, None).wanted_file(moved / ".state/small") == moved / file.name
    assert current("small").shares[0].folder == moved / "site"


def test_a_file_with_another_name_is_another_cluster(file: Path) -> None:
    state, warnings = made(file), list[str]()
    file.write_text(TEXT.replace("small", "other"))
    assert Selection(None, None, file, warnings.append).folder(deletes=True).name == "other"
    assert "`--name small` to select" in warnings[0]
    wanted = Selection("small", None, None).wanted_file(state.root)
    assert wanted and topology.load(wanted).name == "small"


def test_a_name_is_found_in_any_folder_that_list_shows(file: Path) -> None:
    chosen = Selection("small", None, None)
    elsewhere = made(file, "elsewhere", runs=True)
    assert chosen.folder() == elsewhere.root
    with pytest.raises(TopologyError, match="to delete it, pass --state"):
        chosen.folder(deletes=True)
    first = made(file, ".state/first")
    assert [row[0] for row in listing.rows([first.root])] == ["small"]
    assert chosen.folder(deletes=True) == first.root
    made(file, ".state/second")
    with pytest.raises(TopologyError, match="several clusters are called 'small'"):
        chosen.folder()


def test_the_api_of_a_namesake_is_not_used(file: Path) -> None:
    stopped, restored = made(file), made(file, "restored", runs=True)
    selection.refuse_taken_address(topology.load(file), restored)
    with pytest.raises(ConnectionError, match="restored is using its address"):
        selection.refuse_taken_address(topology.load(file), stopped)


def test_a_host_leaves_the_applied_topology(file: Path) -> None:
    state = made(file)
    applied.remove_host(state.root, "n")
    assert [host.name for host in current("small").hosts] == ["boss", "front"]
    assert applied.named_file(state.root) == file


def test_a_cluster_of_a_release_is_found_without_its_file(file: Path) -> None:
    state, before = with_keys(file), topology.load(file)
    applied.forget(state.root)
    state.kubeconfig.unlink()
    file.write_text(TEXT + "typo: 1")
    for found in (current("small"), current(file=file)):
        assert (found.name, found.outside, found.hosts) == (before.name, before.outside, before.hosts)
    selection.provide_kubeconfig(topology.load(topology.TOPOLOGIES / "lab.yaml"), state)
    assert not state.kubeconfig.exists(), "the default address is that of another cluster"
    selection.provide_kubeconfig(found, state)
    assert kubeconfig.load(state.kubeconfig).server == "https://127.0.0.1:1"
    with pytest.raises(TopologyError, match="pass that file with --topology"):
        Selection("small", None, None).wanted_file(state.root)
    assert down.clean(state) == f"removed {state.root}"


@pytest.mark.parametrize("is_link", [False, True])
def test_clean_keeps_the_users_other_clusters(file: Path, is_link: bool) -> None:
    state, work = with_keys(file), {"server": "https://127.0.0.1:2"}
    theirs, kept = state.exported_kubeconfig, state.root / "yours.kubeconfig"
    exported.write(theirs, exported.with_entry(exported.read(theirs), "cluster", "work", work))
    if is_link:
        kept = file.with_name("config")
        theirs.symlink_to(shutil.move(theirs, kept))
    down.clean(state)
    assert exported.entries(exported.read(kept), "cluster") == {"work": work}
    assert exported.read(kept)["users"] == [] and not theirs.parent.exists()


@pytest.mark.usefixtures("clock")
def test_clean_leaves_a_linked_file_that_kubectl_has_locked(file: Path) -> None:
    state, target = with_keys(file), file.with_name("config")
    state.exported_kubeconfig.symlink_to(shutil.move(state.exported_kubeconfig, target))
    target.with_suffix(".lock").touch()
    before = target.read_text()
    said = down.clean(state)
    assert target.read_text() == before
    assert f"{target} may still contain the cluster's entries: Another program has locked it" in said


def test_clean_keeps_the_credentials_for_a_cluster_of_another_file(file: Path) -> None:
    state = with_keys(file)
    document = exported.with_entry(exported.read(state.exported_kubeconfig), "user", "jane", {"token": "t"})
    document = exported.with_entry(document, "context", "work", {"cluster": "work", "user": "jane"})
    exported.write(state.exported_kubeconfig, document)
    down.clean(state)
    assert exported.entries(exported.read(state.root / "yours.kubeconfig"), "user") == {
        "jane": {"token": "t"}
    }


def test_the_file_of_a_local_cluster_does_not_lead_to_machines(file: Path) -> None:
    file.write_text(json.dumps({**machines.DOCUMENT, "name": "small"}))
    made(file)
    file.write_text(TEXT)
    assert current("small").on_machines
    with pytest.raises(TopologyError, match="a cluster on machines"):
        current(file=file)


# -- each rule by itself -----------------------------------------------------------------------------------

DEFAULT = topology.load(clusters.DEFAULT)
ON_MACHINES = json.dumps({**machines.DOCUMENT, "name": "small"})


def as_released(file: Path, text: str = TEXT) -> State:
    """A cluster with keys and hosts, but without a record of its topology or a kubeconfig for commands."""
    file.write_text(text)
    state = with_keys(file)
    applied.forget(state.root)
    state.kubeconfig.unlink()
    return state


def test_the_order_of_the_options(file: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    usual, flag = file.parent / ".state", Path("/of/the/flag")
    assert Selection(None, None, None).folder() == usual / "lab"
    assert Selection(None, None, file).folder() == usual / "small"
    with pytest.raises(TopologyError, match="sets the cluster's name"):
        Selection("small", None, file).folder()
    monkeypatch.setenv("HARDWAY_STATE", "/of/the/variable")
    assert Selection(None, None, file).folder() == Path("/of/the/variable")
    assert Selection(None, flag, file).folder() == flag


@pytest.mark.parametrize("name", ["lab", "small"])
def test_a_namesake_is_used_only_if_the_usual_folder_is_absent(file: Path, name: str) -> None:
    file.write_text(TEXT.replace("small", name))
    usual, chosen = file.parent / ".state" / name, Selection(name, None, None)
    other = made(file, ".state/other").root
    assert chosen.folder() == other and Selection(None, None, None).folder() == usual.with_name("lab")
    for option in ({"creates": True}, {"deletes": True}):
        assert chosen.folder(**option) == (usual if name == "lab" else other)
    usual.mkdir()
    assert chosen.folder() == usual


def test_a_new_cluster_does_not_take_over_a_running_namesake(file: Path) -> None:
    made(file, "elsewhere", runs=True)
    (file.parent / ".state/of-the-user/notes").mkdir(parents=True)
    assert Selection("small", None, None).folder(creates=True) == file.parent / ".state/small"
    assert Selection("absent", None, None).folder(deletes=True) == file.parent / ".state/absent"
    (file.parent / ".state/of-the-user" / clusters.KEPT).write_text(TEXT)
    assert Selection("small", None, None).folder() == file.parent / "elsewhere"


def test_a_broken_file_selects_the_cluster_that_it_names_or_has_made(file: Path) -> None:
    file.write_text(TEXT + "\t[")
    assert Selection(None, None, file).folder() == file.parent / ".state/small"
    shutil.copy(clusters.DEFAULT, other := file.with_name("other.yaml"))
    made(other, ".state/other")
    file.write_text("[")
    with pytest.raises(TopologyError):
        Selection(None, None, file).folder()


def test_a_file_whose_cluster_exists_gets_no_warning_and_is_read_once(file: Path) -> None:
    state, warnings = made(file), list[str]()
    chosen = Selection(None, None, file, warnings.append)
    assert chosen.folder() == state.root and warnings == []
    file.unlink()
    assert chosen.load(file).name == "small" and chosen.load(clusters.DEFAULT).name == "lab"
    assert chosen.wanted_file(state.root) == file


def test_the_file_that_up_applies(file: Path, tmp_path: Path) -> None:
    state, warnings = made(file), list[str]()
    chosen = Selection(None, None, None, warnings.append)
    assert chosen.wanted_file(tmp_path / "new") is None
    for method in (Selection("other", None, None).wanted_file, Selection("other", None, None).current):
        with pytest.raises(TopologyError, match="contains the state of cluster 'small', not 'other'"):
            method(state.root)
    file.unlink()
    assert (
        chosen.wanted_file(state.root) == state.root / applied.APPLIED
        and "no longer describes" in warnings[0]
    )
    applied.Snapshot.of(clusters.write(state.root, yaml.safe_load(TEXT))).record(state.root)
    assert chosen.wanted_file(state.root) is None, "the cluster's own file needs no record of its path"


def test_a_released_cluster_with_its_own_file_needs_no_option(file: Path) -> None:
    state, warnings = as_released(file), list[str]()
    chosen = Selection(None, None, None, warnings.append)
    assert (
        chosen.current(state.root)[1].name == folder.RECOVERED and "settings are not known" in warnings.pop()
    )
    with pytest.raises(TopologyError, match="contains the state of cluster 'small', not 'other'"):
        Selection("other", None, None).current(state.root)
    assert Selection(None, None, file).current(state.root)[1] == file
    kept = clusters.write(state.root, yaml.safe_load(TEXT))
    assert (chosen.wanted_file(state.root), chosen.current(state.root)[1], warnings) == (None, kept, [])
    kept.write_text("[")
    assert (
        chosen.current(state.root)[0].name == "small" and "settings from the state folder" in warnings.pop()
    )
    applied.Snapshot.of(file).record(state.root)
    assert not (state.root / folder.RECOVERED).exists()
    applied.Snapshot.of(Path("/dev/null")).record(state.root)  # as a pipe, it cannot be read again
    (state.root / "pki" / layout.INSIDE_KUBECONFIG).unlink()
    with pytest.raises(TopologyError):
        chosen.current(state.root)


@pytest.mark.parametrize(
    ("old", "new", "is_default"), [("", "", True), ("6443", "7443", False), ("worker-2", "w", False)]
)
def test_a_released_cluster_with_the_default_name(file: Path, old: str, new: str, is_default: bool) -> None:
    state, warnings = as_released(file, clusters.DEFAULT.read_text().replace(old, new)), list[str]()
    state = State("lab", state.root)
    for name in (None, "lab"):
        found, source = Selection(name, None, None, warnings.append).current(state.root)
        assert (source == clusters.DEFAULT, warnings) == (is_default, [])
    assert Selection(None, None, None).wanted_file(state.root) is None
    selection.provide_kubeconfig(found, state)
    assert kubeconfig.load(state.kubeconfig).server == topology.load(file).outside_server


def test_a_named_cluster_without_keys_has_the_default_hosts(file: Path) -> None:
    state = State("small", file.parent / ".state/small")
    with pytest.raises(TopologyError, match="no cluster 'small' here"):
        current("small")
    state.make()
    assert (current("small").name, current("small").hosts) == ("small", DEFAULT.hosts)
    with pytest.raises(TopologyError, match="no cluster 'other' here"):
        Selection("other", None, None).current(state.root)
    selection.provide_kubeconfig(current("small"), state)
    applied.remove_host(state.root, "worker-0")
    assert not state.kubeconfig.parent.exists() and applied.load(state.root) is None


def test_the_released_cluster_of_machines_is_not_taken_for_a_local_one(file: Path) -> None:
    state = as_released(file)
    folder.claim(state.root, machines=True)
    with pytest.raises(TopologyError, match="pass that file with --topology"):
        current("small")
    selection.provide_kubeconfig(topology.load(file), state)
    assert not state.kubeconfig.exists()
    file.write_text(ON_MACHINES)
    selection.provide_kubeconfig(topology.load(file), state)
    assert kubeconfig.load(state.kubeconfig).server == topology.load(file).outside_server


@pytest.mark.parametrize("text", [ON_MACHINES, ON_MACHINES + "["])
def test_the_file_of_machines_leads_to_them_also_if_it_is_broken(file: Path, text: str) -> None:
    file.write_text(ON_MACHINES)
    state = made(file)
    file.write_text(text)
    assert Selection(None, None, file).current(state.root)[0].on_machines


def test_running_hosts_know_the_address_of_the_api_best(file: Path) -> None:
    state, loaded = with_keys(file), topology.load(file)
    moved = topology.parse(yaml.safe_load(TEXT.replace(":1", ":2")))
    selection.provide_kubeconfig(moved, state)
    assert kubeconfig.load(state.kubeconfig).server == loaded.outside_server
    state.run.mkdir(parents=True)
    started.remember(state, moved, moved.hosts[0])
    selection.provide_kubeconfig(loaded, state)
    assert kubeconfig.load(state.kubeconfig).server == moved.outside_server
    assert (applied.recover(state.root) or {})["outside"] == "127.0.0.1:2"


def test_a_topology_is_recovered_only_from_the_clusters_own_files(file: Path, tmp_path: Path) -> None:
    state = as_released(file, TEXT + "controlPlane: pods\n")
    state.host(topology.ROUTER).mkdir()
    state.host("front").rename(state.host("the-front"))
    recovered = applied.recover(state.root) or {}
    assert (recovered["controlPlane"], recovered["hosts"][-1]["name"]) == ("pods", "the-front")
    layout.generate(tmp_path / "namesake", topology.load(file).cluster_names())
    shutil.copy(tmp_path / "namesake/pki/admin.kubeconfig", state.exported_kubeconfig)
    assert applied.recover(state.root) is None


def test_an_address_is_taken_only_by_another_running_cluster_there(file: Path) -> None:
    stopped, loaded = made(file), topology.load(file)
    made(file, ".state/also-stopped")
    file.write_text(TEXT.replace(":1", ":2"))
    made(file, "other-address", runs=True)
    selection.refuse_taken_address(loaded, stopped)
    with pytest.raises(ConnectionError):
        selection.refuse_taken_address(topology.load(file), stopped)
    selection.refuse_taken_address(
        replace(topology.parse(json.loads(ON_MACHINES)), outside=("127.0.0.1", 2)), stopped
    )
    stopped.run.mkdir()
    stopped.router_netns.touch()
    selection.refuse_taken_address(topology.load(file), stopped)


@pytest.mark.parametrize("port", [1, 2, None], ids=["the same address", "another address", "no topology"])
def test_a_cluster_without_root_has_its_address_while_its_lock_is_held(file: Path, port: int | None) -> None:
    stopped, loaded = made(file), topology.load(file)
    file.write_text(TEXT.replace(":1", f":{port or 1}"))
    other = made(file, ".state/rootless")
    if port is None:
        applied.forget(other.root)
    refusal = pytest.raises(ConnectionError, match="rootless is using its address")
    with rootlesslock.held(other.root), refusal if port == 1 else contextlib.nullcontext():
        selection.refuse_taken_address(loaded, stopped)


def test_a_topology_of_the_user_gives_the_address_whatever_name_the_keys_have(file: Path) -> None:
    state = as_released(file)
    selection.provide_kubeconfig(replace(topology.load(file), name="renamed"), state)
    assert kubeconfig.load(state.kubeconfig).server == "https://127.0.0.1:1"
