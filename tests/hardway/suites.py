"""Runs the test suites of the example operators."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

from tests.hardway.conftest import ROOT

PACKAGE = (
    "devservers==0.0.1"  # gives people namespaces and machines to work on; made with kopf and kubernetes
)
KINDS = {"DevServer": "Namespaced", "DevServerUser": "Cluster"}
CRD = """\
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {{name: {plural}.devserver.io}}
spec:
  group: devserver.io
  scope: {scope}
  names: {{plural: {plural}, kind: {kind}}}
  versions:
  - name: v1
    served: true
    storage: true
    schema: {{openAPIV3Schema: {{type: object, x-kubernetes-preserve-unknown-fields: true}}}}
"""
SUITE = """\
from hardway.testing import eventually

OPERATOR = "-m", "devserver.operator"
VERSION = "devserver.io/v1"
LONG = 100  # seconds, for busy machines

def custom(kind, name, **spec):
    return {"apiVersion": VERSION, "kind": kind, "metadata": {"name": name}, "spec": spec}

def test_a_user_gets_a_namespace_and_a_role(hardway, hardway_kopf):
    with hardway_kopf(*OPERATOR):
        hardway.apply(custom("DevServerUser", "ada", username="ada"))
        user = eventually(lambda: hardway.get(VERSION, "DevServerUser", "ada").get("status"), LONG)
        assert user["phase"] == "Ready"
        bindings = f"/apis/rbac.authorization.k8s.io/v1/namespaces/{user['namespace']}/rolebindings"
        (binding,) = hardway.api.get(bindings)["items"]
        assert [subject["name"] for subject in binding["subjects"]] == ["ada", "ada-sa"]
        hardway.api.delete(f"/apis/{VERSION}/devserverusers/ada")
        eventually(lambda: not hardway.list(VERSION, "DevServerUser"), LONG)
    assert hardway.api.get(bindings)["items"] == []
    hardway.api.delete(f"/api/v1/namespaces/{user['namespace']}")

def test_a_server_of_an_unknown_flavor_is_refused(hardway, hardway_kopf):
    def annotations():
        return hardway.get(VERSION, "DevServer", "mine")["metadata"].get("annotations", {})

    with hardway_kopf(*OPERATOR) as operator:
        hardway.apply(custom("DevServer", "mine", flavor="huge"))
        eventually(lambda: "kopf.zalando.org/last-handled-configuration" in annotations(), LONG)
        hardway.api.delete(f"/apis/{VERSION}/namespaces/{hardway.name}/devservers/mine")
        eventually(lambda: not hardway.list(VERSION, "DevServer"), LONG)
    assert "Flavor 'huge' not found" in operator.output
"""


def run_suites(folder: Path, *options: str) -> None:
    """Run the tests of the operator. Both start it in the same process, as pytest does for users."""
    pip = [sys.executable, "-m", "pip", "--disable-pip-version-check", "install", "--quiet", "--no-deps"]
    subprocess.run([*pip, "--target", str(folder / "operator"), PACKAGE], check=True, timeout=100)
    (folder / "crds").mkdir()
    for kind, scope in KINDS.items():
        crd = CRD.format(kind=kind, plural=f"{kind.lower()}s", scope=scope)
        (folder / "crds" / f"{kind}.yaml").write_text(crd)
    (folder / "pytest.ini").write_text("[pytest]\npythonpath = operator\nhardway_install = crds\n")
    (folder / "test_mine.py").write_text(SUITE)
    plugin = ["-p", "hardway.testing.plugin", "-p", "no:cacheprovider", *options]
    ran = subprocess.run(
        [sys.executable, "-m", "pytest", "-q", *plugin],
        cwd=folder,
        env={**os.environ, "PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
        capture_output=True,
        text=True,
        check=False,
        timeout=280,
    )
    assert ran.returncode == 0, ran.stdout + ran.stderr
    assert "2 passed" in ran.stdout
    assert "LeftOver" not in ran.stdout
