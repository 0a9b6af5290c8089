"""Clusters with other sizes and names: their topologies, their state directories, the user's kubeconfig."""

from __future__ import annotations

import os
import stat
from ipaddress import IPv4Network
from pathlib import Path
from typing import Any

import pytest
import yaml

from apimachinery import yamldoc
from deploy.access import kubeconfig
from deploy.bringup import applied, clusters, doctor
from deploy.bringup.start import Start, UpError
from deploy.gateway import claim
from deploy.plan import sizes
from deploy.plan.state import State
from deploy.topology import TOPOLOGIES, TopologyError, load, parse
from hardway.cli.app import main
from hardway.labs import text
from hardway.labs.command import prepare
from pki import exported
from pki.kubeconfig import build
from tests.support.ports import free_port

TOPOLOGY = yaml.safe_load((TOPOLOGIES / "lab.yaml").read_text())


def names(document: dict[str, Any], role: str) -> list[str]:
    return [host.name for host in parse(document).by_role(role)]


@pytest.mark.parametrize(("controllers", "workers"), [(1, 1), (1, 3), (5, 2), (9, 40), (3, 200)])
def test_sizes(controllers: int, workers: int) -> None:
    made = sizes.sized(TOPOLOGY, controllers, workers)
    assert names(made, "controller") == [f"controller-{number}" for number in range(controllers)]
    assert names(made, "worker") == [f"worker-{number}" for number in range(workers)]
    assert names(made, "balancer") == ["balancer"]
    assert sizes.sized(made, 3, 3) == TOPOLOGY


@pytest.mark.parametrize("controllers", [0, -1, 10])
def test_sizes_that_cannot_be(controllers: int) -> None:
    with pytest.raises(TopologyError, match="--controllers: must be between 1 and 9"):
        sizes.sized(TOPOLOGY, controllers, None)


def test_names_have_addresses_of_their_own() -> None:
    assert sizes.named(TOPOLOGY, "lab") == TOPOLOGY
    one, two = (parse(sizes.named(TOPOLOGY, name)) for name in ("one", "two"))
    assert one.name == "one" and one.outside != two.outside
    assert one.network.load_balancers is not None and one.network.load_balancers.is_loopback
    assert one.network.load_balancers != two.network.load_balancers
    assert one.outside[0] in one.cluster_names().extra_ips


def test_a_copied_topology_has_load_balancers_of_its_own() -> None:
    pools = [parse({**TOPOLOGY, "name": name}).network.load_balancers for name in ("lab", "one", "two")]
    assert str(pools[0]) == "127.240.1.0/27" and len(set(pools)) == 3
    assert pools[1] == parse(sizes.named(TOPOLOGY, "one")).network.load_balancers


def test_the_second_cluster_with_the_same_load_balancers_is_warned(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(claim, "API_PORT", free_port())
    addresses = IPv4Network("127.240.1.0/27")
    wanted = parse({**TOPOLOGY, "network": {**TOPOLOGY["network"], "loadBalancers": str(addresses)}})
    with claim.claim(addresses):
        found = doctor.load_balancers(wanted)
        assert not found.ok and not found.fatal and "belong to another running cluster" in found.text
    assert doctor.load_balancers(wanted).ok


def test_a_worker_comes_and_goes() -> None:
    more = sizes.with_host(TOPOLOGY, "worker")
    assert names(more, "worker") == ["worker-0", "worker-1", "worker-2", "worker-3"]
    less = sizes.without_worker(more, "worker-1")
    assert names(sizes.with_host(less, "worker"), "worker")[-1] == "worker-1"
    assert names(sizes.with_host(TOPOLOGY, "worker", "big"), "worker")[-1] == "big"
    assert sizes.without_worker(more, "worker-3") == TOPOLOGY


@pytest.mark.parametrize(
    ("document", "name", "said"),
    [
        (TOPOLOGY, "worker-9", "no worker 'worker-9' .there are worker-0, worker-1, worker-2"),
        (TOPOLOGY, "balancer", "no worker 'balancer'"),
        (sizes.sized(TOPOLOGY, 1, 1), "worker-0", "worker-0 is the last worker"),
    ],
)
def test_who_cannot_go(document: dict[str, Any], name: str, said: str) -> None:
    with pytest.raises(TopologyError, match=said):
        sizes.without_worker(document, name)


def saved(*flags: Any) -> Path:
    """The topology file after an `up` that has accepted its flags."""
    found = clusters.settle_up(*flags)
    return found.save() if isinstance(found, clusters.Draft) else found


def test_a_size_is_kept_with_the_state(tmp_path: Path) -> None:
    root = tmp_path / "state"
    assert saved(None, None, root, None, None) == clusters.DEFAULT
    assert not root.exists()
    kept = saved(None, None, root, 1, 2)
    assert kept == clusters.find(None, None, root) == saved(None, None, root, None, None)
    assert len(names(clusters.read(kept), "worker")) == 2
    (root / "hosts").mkdir()
    saved(None, None, root, None, 3)
    assert len(names(clusters.read(kept), "worker")) == 3
    with pytest.raises(TopologyError, match="--controllers: the cluster has 1 etcd members"):
        saved(None, None, root, 3, None)
    with pytest.raises(TopologyError, match="`hardway worker remove worker-1`, which drains it"):
        saved(None, None, root, None, 1)


@pytest.mark.needs("root")
def test_the_size_stays_while_another_command_changes_the_cluster(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    kept = saved(None, None, tmp_path, 1, 2)
    with State("lab", tmp_path).lock():
        assert main(["--state", str(tmp_path), "up", "--controllers=3"]) == 1
    assert "is being changed by process" in capsys.readouterr().err
    assert len(names(clusters.read(kept), "controller")) == 1


@pytest.mark.needs("root", "ipv6")
@pytest.mark.parametrize(
    "words", ["up --ip-family=dual", "up --tracing", "up --workers=3", "up --controllers=3", "worker add"]
)
def test_a_refused_up_saves_nothing(
    words: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def refuse(*_: object) -> None:
        raise UpError("not on this machine")

    monkeypatch.setattr(Start, "preflight", refuse)
    saved(None, None, tmp_path, 1, 2)
    before = {file: file.read_bytes() for file in tmp_path.iterdir()}
    assert main(["--state", str(tmp_path), *words.split()]) == 1
    assert "not on this machine" in capsys.readouterr().err
    assert {file: file.read_bytes() for file in tmp_path.iterdir()} == before


def test_a_draft_does_not_overwrite_a_later_change(tmp_path: Path) -> None:
    draft = clusters.settle_up(None, None, tmp_path, 1, 1)
    saved(None, None, tmp_path, 1, 2)
    assert isinstance(draft, clusters.Draft)
    with pytest.raises(TopologyError, match="was changed by another process"):
        draft.save()


@pytest.mark.needs("ipv6")
def test_ipv6_can_be_taken_back_until_it_is_applied(tmp_path: Path) -> None:
    def ask_for(family: str) -> Path:
        return saved(None, None, tmp_path, None, None, None, family)

    applied.Snapshot.of(ask_for("ipv4")).record(tmp_path)
    (tmp_path / "hosts").mkdir()
    ask_for("dual")
    assert load(ask_for("ipv4")).network.ipv6 is None
    applied.Snapshot.of(ask_for("dual")).record(tmp_path)
    with pytest.raises(TopologyError, match="IPv6 cannot be disabled"):
        ask_for("ipv4")


def test_a_state_directory_is_one_clusters(tmp_path: Path) -> None:
    saved(None, "one", tmp_path, None, None)
    (tmp_path / "hosts").mkdir()
    said = "contains the state of cluster 'one', not 'two'"
    with pytest.raises(TopologyError, match=said):
        saved(None, "two", tmp_path, None, None)
    with pytest.raises(TopologyError, match=said):
        clusters.find(None, "two", tmp_path)


def test_a_topology_of_ones_own_is_not_changed(tmp_path: Path) -> None:
    own = tmp_path / "own.yaml"
    own.write_text(yaml.safe_dump(TOPOLOGY))
    with pytest.raises(TopologyError, match="sets the hosts"):
        saved(own, None, tmp_path, 1, None)
    with pytest.raises(TopologyError, match="lists the cluster's hosts"):
        clusters.changeable(own, tmp_path)
    with pytest.raises(TopologyError, match="sets the cluster's name"):
        clusters.find(own, "two", tmp_path)


@pytest.mark.parametrize(
    ("flags", "words"),
    [
        ((None, 1), "--controllers and --workers cannot be used"),
        ((None, None, False), "--tracing: set the field"),
        ((None, None, None, "ipv4"), "--ip-family: set the field"),
    ],
)
def test_no_flag_changes_a_topology_of_ones_own(tmp_path: Path, flags: tuple[Any, ...], words: str) -> None:
    own = tmp_path / "own.yaml"
    assert saved(own, None, tmp_path, None, None) == own
    with pytest.raises(TopologyError, match=words):
        saved(own, None, tmp_path, *flags)


def test_a_flag_changes_only_its_own_field(tmp_path: Path) -> None:
    kept = saved(None, None, tmp_path, 3, 2, True)
    assert clusters.settle_up(None, None, tmp_path, None, None) == kept and load(kept).tracing
    assert clusters.changeable(kept, tmp_path) == clusters.read(kept)
    assert len(load(saved(None, "other", tmp_path, 1, 1)).hosts) == 3, "no host has started yet"
    assert not load(saved(None, None, tmp_path, None, None, False)).tracing and load(kept).name == "other"


@pytest.mark.needs("ipv6")
def test_a_cluster_with_ipv6_may_keep_it_and_drop_it_before_its_start(tmp_path: Path) -> None:
    saved(None, None, tmp_path, None, None, None, "dual")
    assert load(saved(None, None, tmp_path, None, None, None, "ipv4")).network.ipv6 is None
    saved(None, None, tmp_path, None, None, None, "dual")
    (tmp_path / "hosts").mkdir()
    assert load(saved(None, None, tmp_path, None, None, None, "dual")).network.ipv6


def test_nothing_is_saved_into_a_foreign_folder_or_from_a_wrong_document(tmp_path: Path) -> None:
    with pytest.raises(TopologyError):
        clusters.write(tmp_path, clusters.read(clusters.DEFAULT) | {"typo": 1})
    assert list(tmp_path.iterdir()) == []
    (tmp_path / "hosts/inventory").mkdir(parents=True)
    for attempt in (
        lambda: clusters.settle_up(None, "one", tmp_path, None, None),
        lambda: clusters.write(tmp_path, clusters.read(clusters.DEFAULT)),
    ):
        with pytest.raises(ValueError, match="is not the state folder of a cluster"):
            attempt()
    assert [path.name for path in tmp_path.iterdir()] == ["hosts"]


def test_a_name_without_a_cluster(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["--state", str(tmp_path / "state"), "--name", "two", "status"]) == 1
    up = f"hardway --name two --state {tmp_path / 'state'} up"
    assert f"no cluster 'two' here; run `{up}` to create it" in capsys.readouterr().err


def admin(name: str) -> dict[str, Any]:
    return {
        "clusters": [{"name": name, "cluster": {"server": f"https://{name}"}}],
        "users": [{"name": "admin", "user": {"client-key-data": name}}],
        "contexts": [{"name": "admin", "context": {"cluster": name, "user": "admin"}}],
        "current-context": "admin",
    }


def cluster_in(root: Path, key: bytes = b"lab") -> State:
    state = State("lab", root)
    exported.write(state.kubeconfig, build("lab", "https://lab", b"ca", b"certificate", key))
    return state


def test_a_context_is_added_and_removed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    own = tmp_path / "config"
    cluster, other = cluster_in(tmp_path / "one"), cluster_in(tmp_path / "two", b"namesake")
    theirs = {**admin("work"), "preferences": {"colors": True}}
    own.write_text(yaml.safe_dump(theirs))
    monkeypatch.setenv("KUBECONFIG", f"{cluster.exported_kubeconfig}:{own}")
    for _ in range(2):
        assert kubeconfig.merge(cluster) == (own, "hardway-lab")
    merged = yaml.safe_load(own.read_text())
    assert [entry["name"] for entry in merged["contexts"]] == ["admin", "hardway-lab"]
    assert merged["current-context"] == "admin" and merged["preferences"] == {"colors": True}
    assert merged["users"][1]["user"] == exported.read(cluster.kubeconfig)["users"][0]["user"]
    assert stat.S_IMODE(own.stat().st_mode) == 0o600
    kubeconfig.forget(other)
    assert yaml.safe_load(own.read_text()) == merged, "another cluster of that name"
    kubeconfig.forget(cluster)
    assert {key: value for key, value in yaml.safe_load(own.read_text()).items() if key in theirs} == theirs


def test_the_first_context_is_the_current_one(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("KUBECONFIG", raising=False)
    monkeypatch.setenv("HOME", str(tmp_path))
    cluster = cluster_in(tmp_path)
    file, name = kubeconfig.merge(cluster)
    assert file == tmp_path / ".kube" / "config"
    assert yaml.safe_load(file.read_text())["current-context"] == name


def test_several_kubeconfigs_count_as_one(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    cluster, first, second = cluster_in(tmp_path / "state"), tmp_path / "first", tmp_path / "second"
    first.touch()
    second.write_text(untouched := "# mine\n" + yaml.safe_dump(admin("work")))
    monkeypatch.setenv("KUBECONFIG", f"{tmp_path / 'missing'}:{first}:{second}")
    assert kubeconfig.merge(cluster)[0] == first
    assert "current-context" not in exported.read(first)

    monkeypatch.setenv("KUBECONFIG", f"{second}:{first}")
    assert kubeconfig.merge(cluster)[0] == first, "an entry is renewed where it is"
    kubeconfig.forget(cluster)
    assert "hardway-lab" not in first.read_text()
    assert second.read_text() == untouched
    assert sorted(each.name for each in tmp_path.iterdir()) == ["first", "second", "state"]


@pytest.mark.usefixtures("clock")
def test_a_locked_kubeconfig_is_left_alone(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "config"))
    (tmp_path / "config.lock").touch()
    with pytest.raises(OSError, match=r"If none runs, remove .*config\.lock"):
        kubeconfig.merge(cluster_in(tmp_path))
    assert [each.name for each in tmp_path.glob("config*")] == ["config.lock"]


def test_a_special_file_is_neither_read_nor_replaced(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    cluster, pipe = cluster_in(tmp_path), tmp_path / "pipe"
    os.mkfifo(pipe)
    monkeypatch.setenv("KUBECONFIG", str(pipe))
    with pytest.raises(OSError, match="Not a regular file"):
        kubeconfig.merge(cluster)
    kubeconfig.forget(cluster)
    assert list(kubeconfig.advice(cluster)) == []
    assert pipe.is_fifo()


def test_a_kept_topology_may_be_spelt_like_any_other(tmp_path: Path) -> None:
    hosts = "[{name: n, role: Controller, address: 10.9.0.2}, {name: b, role: balancer, address: 10.9.0.3}]"
    (tmp_path / clusters.KEPT).write_text(f"name: y\nhosts: {hosts}")
    grown = sizes.with_host(clusters.read(clusters.find(None, "y", tmp_path)), "controller")
    assert grown["hosts"][1] == {"name": "controller-0", "role": "controller", "address": "10.9.0.10"}


def test_the_labs_refuse_another_number_of_controllers(tmp_path: Path) -> None:
    small = parse(sizes.sized(clusters.read(clusters.DEFAULT), 1, 1))
    with pytest.raises(ValueError, match="for 3 controllers; this cluster has 1"):
        prepare(small, State("lab", tmp_path), text.load()[8])


def test_a_resized_topology_keeps_the_spelling_of_flags(tmp_path: Path) -> None:
    flags = "units: {apiserver: {flags: {emulated-version: 1.30, modes: [0644, 1e3]}}}\n"
    file = clusters.write(tmp_path, sizes.sized(clusters.read(clusters.DEFAULT), 1, 1))
    file.write_text(file.read_text().replace("units: {}\n", "") + flags)
    grown = load(saved(None, None, tmp_path, None, 2))
    assert grown.units["apiserver"].flags == {"emulated-version": "1.30", "modes": "0644,1e3"}


@pytest.mark.parametrize(
    "edit", ["units:\n  kubelet:\n    flags:\n      v:\n", "runtime: auto\nruntime: embedded\n"]
)
def test_a_topology_that_a_release_kept_opens_as_it_did_there(tmp_path: Path, edit: str) -> None:
    file = clusters.write(tmp_path, sizes.sized(clusters.read(clusters.DEFAULT), 1, 1))
    head, _, rest = file.read_text().replace("units: {}\n", "").partition("\n")
    file.write_text(f"{head}\n{rest}{edit}")
    with pytest.raises(TopologyError, match=r"topology.yaml:\d+: "):
        load(file)
    file.write_text(f"# Written by `hardway`; all commands for this cluster read it.\n{rest}{edit}")
    as_released = parse(yaml.safe_load(file.read_text()))
    assert parse(clusters.read(clusters.find(None, None, tmp_path))) == as_released
    assert (load(file).units, load(file).runtime) == (as_released.units, as_released.runtime)
    file.write_text(f"{file.read_text()}colour: red\n")
    with pytest.raises(TopologyError, match=r"topology.yaml:\d+: "):
        load(file)


def test_a_refused_restore_leaves_the_topology_alone(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    file = clusters.write(tmp_path, sizes.sized(clusters.read(clusters.DEFAULT), 1, 2))
    before = file.read_text()
    (tmp_path / "pki").mkdir()
    assert main(["--state", str(tmp_path), "restore", "lab.tar", "--workers=3"]) == 1
    assert "lab.tar" in capsys.readouterr().err and file.read_text() == before


@pytest.mark.parametrize("word", ["y", "n", "012345678901", "1e3", "0o17", "on", "2026-01-01"])
def test_text_in_the_users_kubeconfig_stays_text_for_kubectl(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, word: str
) -> None:
    own, cluster = tmp_path / "config", cluster_in(tmp_path)
    own.write_text(f'users: [{{name: "{word}", user: {{exec: {{args: ["{word}"]}}}}}}]')
    monkeypatch.setenv("KUBECONFIG", str(own))
    kubeconfig.merge(cluster)
    assert yamldoc.load(own.read_bytes())["users"][0] == {"name": word, "user": {"exec": {"args": [word]}}}


def test_a_context_with_old_certificates_is_named(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def said(*words: str) -> str:
        assert main(["--state", str(tmp_path / "state"), *words]) == 0
        return capsys.readouterr().out

    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "config"))
    clusters.write(tmp_path / "state", sizes.sized(clusters.read(clusters.DEFAULT), 1, 1))
    assert "--merge" not in said("pki", "generate")
    said("kubeconfig", "--merge")
    assert "--merge" not in said("pki", "generate")
    (tmp_path / "state/pki/admin.pem").unlink()
    assert "hardway-lab" in (advice := said("pki", "generate")) and "/state kubeconfig --merge`" in advice
    said("kubeconfig", "--merge")
    assert "--merge" not in said("pki", "generate")


def test_tracing_stays_as_the_last_up_has_set_it(tmp_path: Path) -> None:
    def is_traced(switch: bool | None) -> bool:
        return load(saved(None, None, tmp_path, None, None, switch)).tracing

    assert [is_traced(switch) for switch in (None, True, None, False)] == [False, True, True, False]
