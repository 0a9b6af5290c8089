"""Suites as users write them: nothing passes from one test to the next, and none passes by accident."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.hardway.conftest import ROOT
from tests.hardway.crd import CRD

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]


def run_suite(folder: Path, files: dict[str, str], *options: str) -> str:
    for name, text in files.items():
        (folder / name).parent.mkdir(exist_ok=True)
        (folder / name).write_text(text)
    plugins = ["-p", "hardway.testing.plugin", "-p", "xdist.plugin", "-p", "no:cacheprovider"]
    ran = subprocess.run(
        [sys.executable, "-m", "pytest", *plugins, *options],
        cwd=folder,
        env={**os.environ, "PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
        capture_output=True,
        text=True,
        check=False,
        timeout=280,
    )
    return ran.stdout + ran.stderr


HANDLERS = """\
import kopf, calls
{imports}
@kopf.on.startup()
def start_{name}(**_):
    calls.made.append("{name}")
"""
KOPF = """\
import calls, early, kopf, pytest
from hardway.testing import Died, eventually

@pytest.mark.parametrize(("arguments", "expected"), [
    ("one.py", "one shared"), ("one.py", "one shared"), ("two.py", "two"), ("-m pack", "pack shared"),
    ("-m pack", "pack shared"), ("-m early", "early"), ("early.py", "early"), ("", "early"),
])
def test_each_has_its_own(hardway, hardway_kopf, arguments, expected):
    calls.made.clear()

    @kopf.on.startup()
    def inline(**_):
        calls.made.append("inline")

    client = hardway.client()
    with hardway_kopf(*arguments.split(), client=client):
        eventually(lambda: client.activity().watched)
    assert sorted(calls.made) == sorted(["inline", *expected.split()])

def test_a_wrong_name(hardway_kopf):
    with pytest.raises(Died, match="FileNotFoundError.*none.py"), hardway_kopf("none.py"):
        pytest.fail("the block must not begin")

def test_a_failed_start(hardway_kopf):
    with pytest.raises(Died, match="no database"), hardway_kopf("failing.py"):
        eventually(bool)
"""
FAILING = "import kopf\n@kopf.on.startup()\ndef start(**_):\n    raise kopf.PermanentError('no database')\n"


def test_kopf_runs_only_the_handlers_of_its_operator(tmp_path: Path) -> None:
    modules = {"one": "import shared", "two": "", "shared": "", "early": ""}
    files = {f"{name}.py": HANDLERS.format(name=name, imports=more) for name, more in modules.items()}
    files["pack/__init__.py"] = "from . import handlers"
    files["pack/handlers.py"] = HANDLERS.format(name="pack", imports="import shared")
    output = run_suite(tmp_path, {**files, "calls.py": "made = []", "failing.py": FAILING, "test_a.py": KOPF})
    assert " 10 passed" in output, output


OUTSIDE = f"""\
import pytest
from kubernetes import client

RBAC = "rbac.authorization.k8s.io/v1"
HOOK = '''
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {{name: dead}}
webhooks:
- {{name: a.example.com, sideEffects: None, admissionReviewVersions: [v1], clientConfig: {{url: "https://127.0.0.1:1"}},
   rules: [{{apiGroups: ["*"], apiVersions: ["*"], operations: ["*"], resources: ["*"]}}]}}
'''

def test_makes(hardway, hardway_kubernetes):
    hardway.cluster.install({{"apiVersion": RBAC, "kind": "ClusterRole", "metadata": {{"name": "kept"}}}})
    hardway.apply({CRD!r})
    held = {{"name": "left", "namespace": "default", "finalizers": ["example.com/hold"]}}
    hardway.apply({{"apiVersion": "example.com/v1", "kind": "Widget", "metadata": held}})
    api = client.RbacAuthorizationV1Api(hardway_kubernetes)
    api.create_cluster_role({{"metadata": {{"generateName": "left"}}}})
    hardway.create("{{apiVersion: v1, kind: Namespace, metadata: {{name: left}}}}")
    hardway.apply(HOOK)

def test_finds_nothing(hardway):
    hardway.apply("{{apiVersion: v1, kind: ConfigMap, metadata: {{name: a}}}}")
    found = hardway.list(RBAC, "ClusterRole") + hardway.list("v1", "Namespace")
    names = [each["metadata"]["name"] for each in found]
    assert [name for name in names if name[:4] in ("left", "kept")] == ["kept"]
    assert not (hardway.api.find("/apis/example.com/v1/widgets") or {{}}).get("items")
"""


@pytest.mark.parametrize("options", [(), ("-n", "1")], ids=["alone", "shared"])
def test_objects_outside_of_the_namespace_go(tmp_path: Path, options: tuple[str, ...]) -> None:
    output = run_suite(tmp_path, {"test_a.py": OUTSIDE}, *options)
    assert " 2 passed" in output, output
    assert "Widget left was deleted, but held by the finalizer example.com/hold" in output


ACCIDENTS = """\
from hardway.testing import eventually

ROLE = '''
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: reader}
rules: [{apiGroups: [""], resources: [configmaps], verbs: [get, list, watch]}]
'''
LISTS = ["sh", "-c", "kubectl get configmaps; kubectl get nodes; echo done; sleep 600"]

def test_unmatched(hardway):
    hardway.client().faults.answer(500, "update", "secrets")

def test_dead(hardway):
    operator = hardway.operator("sh -c 'echo last words'").start()
    while operator.status() is None:
        pass

def test_refused(hardway):
    with hardway.operator(LISTS, rbac=ROLE, env={"KUBECACHEDIR": "cache"}) as operator:
        eventually(lambda: "done" in operator.log)
"""


@pytest.mark.needs("kubectl")
def test_no_test_passes_by_accident(tmp_path: Path) -> None:
    output = run_suite(tmp_path, {"test_a.py": ACCIDENTS}, "--hardway-roles")
    for text in (
        "2 failed, 1 passed",
        "a fault never matched: answer 500 on update secrets",
        "exited with status 0. The end of its log:\nE     last words",
        'These rules are missing: ClusterRole: {apiGroups: [""], resources: ["nodes"], verbs: ["list"]}',
        'rules:\n- {apiGroups: [""], resources: ["configmaps"], verbs: ["list"]}\n---\n',
    ):
        assert text in output.replace("E           ", "E   "), output
