"""The report for a failed test, and the warnings about objects and watches that a test leaves behind."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.hardway.conftest import ROOT

pytestmark = pytest.mark.timeout(300)
SUITE = """\
import http.client
import pytest
from kubernetes import client, watch
from kubernetes.client import CoreV1Api

HELD = "{apiVersion: v1, kind: ConfigMap, metadata: {name: held, finalizers: [example.com/hold]}}"

def test_fails(hardway_kubernetes, hardway):
    hardway.apply(HELD)
    hardway.api.delete(f"/api/v1/namespaces/{hardway.name}/configmaps/held")
    event = {"metadata": {"name": "e"}, "involvedObject": {"kind": "ConfigMap", "name": "held",
        "namespace": hardway.name}, "type": "Warning", "reason": "Stuck", "message": "nobody lets go"}
    hardway.api.create(f"/api/v1/namespaces/{hardway.name}/events", event)
    for _ in range(3):
        with pytest.raises(client.ApiException):
            CoreV1Api(hardway_kubernetes).read_namespaced_pod("none", hardway.name)
    raise ValueError

def test_leaves_things(hardway):
    hardway.apply(HELD)
    global connection
    connection = http.client.HTTPSConnection(hardway.url[8:], context=hardway.api._tls)
    connection.request("GET", f"/api/v1/namespaces/{hardway.name}/pods?watch=1", headers={"User-Agent": "me"})
    connection.getresponse()

@pytest.mark.filterwarnings("error")
def test_leaves_nothing(hardway, hardway_kubernetes):
    hardway.apply("{apiVersion: v1, kind: ConfigMap, metadata: {name: a}}")
    api = CoreV1Api(hardway_kubernetes)
    for event in watch.Watch().stream(api.list_namespaced_config_map, hardway.name):
        break
"""


@pytest.mark.slow
def test_failures_and_left_overs_are_explained(tmp_path: Path) -> None:
    (tmp_path / "test_mine.py").write_text(SUITE)
    ran = subprocess.run(
        [sys.executable, "-m", "pytest", "-p", "hardway.testing.plugin", "-p", "no:cacheprovider"],
        cwd=tmp_path,
        env={**os.environ, "PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
        capture_output=True,
        text=True,
        check=False,
        timeout=280,
    )
    report, _, warned = ran.stdout.partition("warnings summary")
    for text in (
        "objects:\n  ConfigMap held: Data 0: deleted, but held by the finalizer example.com/hold\n",
        "events:\n  Warning Stuck ConfigMap held: nobody lets go\n",
        '(3 times): pods "none" not found\n',
    ):
        assert text in report, ran.stdout
    assert "open watches" not in report
    assert warned.count("ConfigMap held was deleted, but held by the finalizer example.com/hold") == 2
    assert "/pods by me\n" in warned
    assert "1 failed, 2 passed, 3 warnings" in warned, ran.stdout
