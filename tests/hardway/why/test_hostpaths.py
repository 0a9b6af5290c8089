"""`why` names the `shares` entry for a hostPath that exists only on the machine."""

from __future__ import annotations

import sys
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import cast

import pytest

from apimachinery.objects import Object
from deploy.access.api import Api
from deploy.inventory import places, unshared
from deploy.plan.state import State
from deploy.topology import TOPOLOGIES, Share, Topology, load
from hardway.why import rules
from hardway.why.terminal import Reader
from kubeclient import resources as r
from tests.hardway.why.cluster import FakeApi, conditions, container, event, made, pod

pytestmark = pytest.mark.medium

LAB = load(TOPOLOGIES / "lab.yaml")
READY = conditions(Ready="True") | container(ready=True, restartCount=0, state={"running": {}})
CREATING = {"phase": "Pending"} | container(
    restartCount=0, state={"waiting": {"reason": "ContainerCreating"}}
)


@pytest.fixture
def site(tmp_path: Path) -> Path:
    (folder := tmp_path / "my site").mkdir()
    (folder / "index.html").write_text("hello")
    return folder


def explained(site: Path, subject: Object, *others: Object, topology: Topology = LAB) -> list[str]:
    """The advice and the notes that mention `shares`."""
    look = partial(unshared.folder_to_share, topology, State("lab", site.with_name("state")))
    reader = Reader(cast(Api, FakeApi([subject, *others])), folder_to_share=look)
    found = reader.ask(lambda cluster: rules.explain(cluster, subject))
    return [text for text in (*(step.advice for step in found.chain), *found.notes) if "shares" in text]


def mounting(path: Path | str, status: Object = READY) -> Object:
    return pod(status, nodeName="worker-0", volumes=[{"name": "v", "hostPath": {"path": str(path)}}])


@pytest.mark.parametrize("end", ["", "/", "/index.html"])
@pytest.mark.parametrize("has_failed", [False, True])
def test_the_entry_is_named_once(site: Path, end: str, has_failed: bool) -> None:
    subject = mounting(f"{site}{end}", CREATING if has_failed else READY)
    failure = event(subject, "FailedMount", f"hostPath type check failed: {site}{end} is not a file")
    [text] = explained(site, subject, *[failure] * has_failed)
    assert f'`shares: [{{folder: "{site}"}}]`' in text


def test_the_path_of_a_persistent_volume_counts_too(site: Path) -> None:
    volumes = [{"name": "v", "persistentVolumeClaim": {"claimName": "web"}}]
    claim = made(r.PERSISTENTVOLUMECLAIMS, spec={"volumeName": "web"}, status={"phase": "Bound"})
    volume = made(r.PERSISTENTVOLUMES, spec={"local": {"path": str(site)}})
    assert explained(site, pod(READY, nodeName="worker-0", volumes=volumes), claim, volume)


@pytest.mark.parametrize(
    "path", ["/", "/proc", "/var/log", "/etc/passwd", "/usr/bin", "/dev/null", "/absent", sys.executable]
)
def test_a_path_that_means_the_nodes_own_files_needs_no_share(site: Path, path: str) -> None:
    assert explained(site, mounting(path)) == []


def test_a_share_helps_only_the_hosts_that_have_it(site: Path) -> None:
    for host, count in (("worker-0", 0), ("worker-1", 1)):
        shared = replace(LAB, shares=(Share(site, str(site), hosts=(host,)),))
        assert len(explained(site, mounting(site), topology=shared)) == count


def test_a_node_with_its_own_files_there_needs_no_share(site: Path) -> None:
    (own := site.with_name("state") / "hosts/worker-0" / places.folder_of(str(site))).mkdir(parents=True)
    assert explained(site, mounting(site))
    (own / "rows").touch()
    assert explained(site, mounting(site)) == []
