"""`make down` leaves the machine as it was, and keeps the cluster's state."""

from __future__ import annotations

import dataclasses
import sys
from pathlib import Path

from deploy import topology
from tests.deploy.archives import oci
from tests.e2e.lab import OUTSIDE, Lab, run
from tests.e2e.machine import Machine


def test_down_leaves_nothing_and_up_finds_everything(
    lab: Lab, machine_before: Machine, tmp_path: Path
) -> None:
    lab.kubectl("create", "configmap", "kept", "--from-literal=a=b")
    stored = f"docker://{topology.load(lab.topology).local_registry_name}/kept:1"
    run(["skopeo", "copy", "--dest-tls-verify=false", f"oci-archive:{oci(tmp_path / 'kept.tar')}", stored])
    lab.hardway("down")
    # The unit tests that `make test` runs meanwhile have processes of their own.
    run(["flock", str(Path(sys.prefix) / ".beside"), "true"], timeout=600)
    after = Machine.look()
    for field in dataclasses.fields(Machine):
        if field.name == "listeners":
            continue  # other programs of the machine may listen meanwhile
        before, now = getattr(machine_before, field.name), getattr(after, field.name)
        if isinstance(now, frozenset):
            assert not now - before, f"{field.name}: left behind"
        else:
            assert now == before, field.name
    assert OUTSIDE not in after.listeners
    lab.hardway("up")
    assert lab.get("configmap", "kept")["data"] == {"a": "b"}
    assert "layers" in run(["skopeo", "inspect", "--raw", "--tls-verify=false", stored])
    lab.hardway("down")
