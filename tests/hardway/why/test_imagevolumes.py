"""`why` finds data that goes into a VOLUME of the image, from the mounts that the node shows."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from deploy.hosts import inspection
from deploy.hosts.inspection import OK
from hardway.probes import survey
from hardway.probes.facts import ImageVolume
from hardway.probes.observation import Observation
from hardway.why import hosts
from hardway.why.chain import Explanation
from kubeclient import resources as r
from tests.hardway.probes.objects import FAR, TOPOLOGY, changed
from tests.hardway.probes.observations import WORLD, let_hosts_respond
from tests.hardway.why.cluster import made

POD = {"apiVersion": "v1", "kind": "Pod", **FAR}
CLAIM = made(r.PERSISTENTVOLUMECLAIMS, "db")


def test_the_inspection_reads_the_image_volumes_of_both_runtimes(tmp_path: Path) -> None:
    mounts = {
        "/var-lib/containerd/io.containerd.grpc.v1.cri/containers/a1/volumes/f0": r"/my\040data",
        "/var-lib/kubelet/embedded/containers/b2/volume-0": "/empty",
        "/var-lib/kubelet/pods/1/containers/c/f0": "/dev/termination-log",
        "/var-lib/kubelet/pods/1/volumes/kubernetes.io~empty-dir/v": "/cache",
    }
    lines = (f"9 8 254:0 {root} {place} rw - ext4 /dev/vda rw\n" for root, place in mounts.items())
    (tmp_path / "mountinfo").write_text("".join(lines))
    for folder in ("my data/base", "empty", "cache"):
        (tmp_path / "root" / folder).mkdir(parents=True)
    found = inspection.image_volumes([tmp_path / "exited", tmp_path])
    assert found == [("a1", "/my data", True), ("b2", "/empty", False)]


@pytest.mark.parametrize("subject", [POD, CLAIM], ids=["pod", "claim"])
@pytest.mark.parametrize(
    ("mounted", "volume", "state", "says"),
    [
        ("/srv/", ImageVolume("a1", "/srv/x", True), "unknown", "and mount the volume at /srv/x."),
        ("/srv", ImageVolume("a1", "/srv/x", False), "healthy", "no files yet"),
        ("/srv", ImageVolume("a1", "/data", True), "unknown", "mounts nothing"),
        ("/srv", ImageVolume("a1", "/tmp", True), "healthy", ""),
        ("/srv", ImageVolume("a1", "/srv2/x", True), "healthy", ""),
        ("/data/queues", ImageVolume("a1", "/data", True), "healthy", ""),
        ("/srv", ImageVolume("other", "/srv/x", True), "healthy", ""),
    ],
)
def test_data_in_an_image_volume(
    monkeypatch: pytest.MonkeyPatch, subject: Any, mounted: str, volume: ImageVolume, state: str, says: str
) -> None:
    spec = {
        "volumes": [{"name": "v", "persistentVolumeClaim": {"claimName": "db"}}],
        "containers": [{"name": "c", "volumeMounts": [{"name": "v", "mountPath": mounted}]}],
    }
    status = {"containerStatuses": [{"name": "c", "containerID": "containerd://a1"}]}
    let_hosts_respond(
        monkeypatch, replace(WORLD, pods=[changed(FAR, spec=spec, status=status)]), lambda _: OK
    )
    without = survey.observe

    def observe(*arguments: Any, **named: Any) -> Observation:
        seen = without(*arguments[:3], next(iter(arguments[3:]), ()), **named)
        return replace(seen, facts={k: replace(v, image_volumes=[volume]) for k, v in seen.facts.items()})

    monkeypatch.setattr(survey, "observe", observe)
    api = Mock(date=100, text=lambda path: "")
    found = hosts.check(Mock(topology=TOPOLOGY), api, Explanation(subject, [], []), [])
    assert found.state == state
    assert [says in each for each in found.notes] == [True] * bool(says)
