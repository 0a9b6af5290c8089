"""One limit on hosts applies to every new cluster, and `doctor` wants more for a larger one."""

import re
from pathlib import Path

import pytest
import yaml

from apimachinery.userfiles import nodes
from deploy import topology
from deploy.bringup import applied, diagnostics, doctor
from deploy.bringup.plan import Plan
from deploy.bringup.start import Start
from deploy.machines.up import Up
from deploy.plan import sizes
from deploy.plan.state import State
from deploy.topology import TopologyError
from tests.deploy.bringup.stubhosts import Lines


def document(controllers: int, workers: int) -> sizes.Document:
    roles = ["balancer", *["controller"] * controllers, *["worker"] * workers]
    hosts = [
        {"name": f"h{at}", "role": role, "address": f"10.240.{at // 250 + 1}.{at % 250 + 1}"}
        for at, role in enumerate(roles)
    ]
    return {"name": "large", "network": {"router": "10.240.0.1/16"}, "hosts": hosts}


@pytest.mark.parametrize(
    ("controllers", "workers", "words"), [(1, 201, "200 workers.* 201"), (10, 1, "9 controllers.* 10")]
)
def test_a_file_has_the_limit_of_the_options(
    tmp_path: Path, controllers: int, workers: int, words: str
) -> None:
    large, state = topology.parse(document(controllers, workers)), State("large", tmp_path)
    for command in (
        lambda: doctor.report(large, state, ""),
        lambda: Start(Plan(large, state), Lines()).preflight(large.hosts),
        Up(large, state, Lines()).examine,
    ):
        with pytest.raises(TopologyError, match=f"at most {words}"):
            command()


def test_an_existing_larger_cluster_opens_but_cannot_grow(tmp_path: Path) -> None:
    (file := tmp_path / "large.yaml").write_text(yaml.safe_dump(document(11, 250)))
    applied.Snapshot.of(file).record(tmp_path)
    existing = applied.load(tmp_path)
    sizes.refuse_too_many(topology.load(file), existing)
    sizes.refuse_too_many(topology.parse(document(9, 200)), None)
    with pytest.raises(TopologyError, match="at most 200 workers"):
        sizes.refuse_too_many(topology.parse(document(11, 251)), existing)


def test_workers_with_any_name_count_when_one_is_added() -> None:
    with pytest.raises(TopologyError, match="at most 200 workers"):
        sizes.with_host(document(1, 200), "worker")


@pytest.mark.parametrize(
    ("controllers", "workers", "mib"), [(1, 1, 2048), (3, 3, 2048), (9, 3, 3848), (1, 150, 27908)]
)
def test_the_memory_grows_with_the_hosts(controllers: int, workers: int, mib: int) -> None:
    assert f" {mib} MiB wanted" in str(doctor._memory(topology.parse(document(controllers, workers))))


@pytest.mark.parametrize(("count", "is_enough"), [(3, True), (20, False)])
def test_the_disk_space_grows_with_the_nodes(count: int, is_enough: bool) -> None:
    assert diagnostics.disk(Path("/state"), diagnostics.FreeSpace(3 << 30, None), count).ok is is_enough


def test_the_advised_inotify_limit_is_sufficient(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(doctor, "INOTIFY_FILE", limit := tmp_path / "limit")
    monkeypatch.setattr(doctor, "inotify_used", lambda: 20)
    limit.write_text("128")
    large = topology.parse(document(1, 200))
    limit.write_text(re.findall(r"\d+$", doctor._inotify(large).fix)[0])
    assert doctor._inotify(large).ok


def test_reading_stops_at_too_many_values(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(nodes, "MAX_VALUES", 1000)
    (file := tmp_path / "large.yaml").write_text(f"name: a\nother: [{'1, ' * 5000}]\nnot: YAML: at all")
    with pytest.raises(TopologyError, match=r"large\.yaml:2: the file has more than 1,000 keys and values"):
        topology.load(file)
