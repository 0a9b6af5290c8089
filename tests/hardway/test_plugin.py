"""The pytest plugin, installed from a package, in a project whose modules have the same names as ours."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

pytestmark = pytest.mark.timeout(300)
SUITE = """\
import os
import controllers
import deploy
from kubernetes import client

def test_our_own_packages_are_found():
    assert controllers.MINE and deploy.MINE

def test_each_test_has_a_namespace(hardway, hardway_kubernetes):
    assert os.environ["KUBECONFIG"] == str(hardway.kubeconfig)
    body = {"metadata": {"name": "a"}}
    client.CoreV1Api(hardway_kubernetes).create_namespaced_config_map(hardway.name, body)

def test_nothing_is_left_of_the_test_before(hardway, hardway_lightkube, hardway_kr8s):
    everywhere = hardway.api.get("/api/v1/configmaps")["items"]
    assert [each for each in everywhere if each["metadata"]["namespace"].startswith("test-")] == []

def test_custom_resources_are_installed(hardway):
    hardway.apply({"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "w"}})
"""


@pytest.mark.parametrize("workers", [(), ("-n", "2")], ids=["one process", "two workers"])
@pytest.mark.slow
def test_a_suite_of_a_new_user(python: Path, tmp_path: Path, workers: tuple[str, ...]) -> None:
    for name in ("controllers", "deploy"):
        (tmp_path / name).mkdir()
        (tmp_path / name / "__init__.py").write_text("MINE = True\n")
    (tmp_path / "crds").mkdir()
    from tests.hardway.crd import CRD

    (tmp_path / "crds" / "widgets.yaml").write_text(CRD)
    (tmp_path / "pytest.ini").write_text("[pytest]\npythonpath = .\nhardway_install = crds\n")
    (tmp_path / "test_mine.py").write_text(SUITE)
    ran = subprocess.run(
        [str(python), "-m", "pytest", "-q", "-p", "no:cacheprovider", *workers],
        cwd=tmp_path,
        capture_output=True,
        text=True,
        check=False,
        timeout=280,
    )
    assert ran.returncode == 0, ran.stdout + ran.stderr
    assert "4 passed" in ran.stdout
