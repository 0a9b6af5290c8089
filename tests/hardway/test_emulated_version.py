"""The daemons of the test API as an older release, and what stays true of Hardway itself."""

from __future__ import annotations

import contextlib
import json
import subprocess
import sys

import pytest

from componentbase import version
from hardway.testing import eventually, start

DEPLOYMENT = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {hostnameOverride: new, containers: [{name: c, image: i}]}
"""


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_the_test_api_runs_as_1_34() -> None:
    with contextlib.closing(start("nodes", nodes=1, version="1.34.2")) as cluster:
        namespace = cluster.namespace()
        namespace.apply(DEPLOYMENT)
        eventually(lambda: namespace.get("apps/v1", "Deployment", "web")["status"].get("readyReplicas"))
        assert "terminatingReplicas" not in namespace.get("apps/v1", "Deployment", "web")["status"]
        (pod,) = namespace.list("v1", "Pod")
        assert "hostnameOverride" not in pod["spec"]
        (node,) = namespace.list("v1", "Node")
        assert node["status"]["nodeInfo"]["kubeletVersion"] == "v1.34.2+hardway"
        assert "declaredFeatures" not in node["status"]
        served = cluster.fixture_api.get("/version")
        assert (served["minor"], served["emulationMinor"]) == ("34", "34")


@pytest.mark.parametrize(
    "text", ["1.33", f"1.{version.MINORS[-1] + 1}.0", "v1.35.01", "1.35.0; true", "latest"]
)
def test_other_versions_are_refused(text: str) -> None:
    with pytest.raises(ValueError, match=rf"not a version between 1\.34 and 1\.{version.MINORS[-1]}"):
        start(version=text)


def test_hardway_version_names_the_sources(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(version.VARIABLE, "1.34")
    printed = subprocess.check_output([sys.executable, "-m", "hardway", "version", "-o", "json"])
    assert json.loads(printed)["kubernetes"] == version.SOURCE_VERSION
