"""What the fixture `hardway` does around a test: its report, its clean-up, and its operators."""

from __future__ import annotations

import contextlib
import json
import os
import sys
import warnings
from pathlib import Path
from typing import Any

import pytest

from hardway.testing import Died, Namespace, Unmatched, eventually, leftovers, report, waiting
from hardway.testing.controlplane import access
from tests.hardway.caller import Caller, config_map
from tests.hardway.crd import CRD

pytestmark = [pytest.mark.medium, pytest.mark.fork_group("fixture-hardway")]
HOLD = {"finalizers": ["example.com/hold"]}
ROLES = "/apis/rbac.authorization.k8s.io/v1/clusterroles"


def held(name: str, kind: str = "ConfigMap", version: str = "v1", **fields: Any) -> dict[str, Any]:
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name, **HOLD}, **fields}


def add_event(hardway: Namespace, name: str, **fields: Any) -> None:
    about = {"kind": "Pod", "name": name, "namespace": hardway.name}
    event = {"metadata": {"name": name}, "involvedObject": about, "type": "Normal", "reason": "Seen"}
    hardway.api.create(f"/api/v1/namespaces/{hardway.name}/events", event | fields)


def test_a_report_has_the_objects_the_events_and_what_each_client_did(hardway: Namespace) -> None:
    crd = CRD.replace("idget", "eport")
    status = {"conditions": [{"type": "Ready", "status": "False"}, "odd"], "phase": "Late"}
    custom = {"apiVersion": "example.com/v1", "kind": "Weport"}
    hardway.apply(
        [crd, custom | {"metadata": {"name": "w"}, "status": status}, custom | {"metadata": {"name": "x"}}]
    )
    hardway.apply([held("a"), held("b"), config_map("kube-root-ca.crt")])
    hardway.create(
        {
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {"name": "p"},
            "spec": {"containers": [{"name": "c", "image": "c"}]},
        }
    )
    hardway.delete(held("a"))
    add_event(hardway, "a", lastTimestamp="2020-01-02T00:00:00Z", count=2, message="late")
    add_event(hardway, "b", lastTimestamp="2020-01-01T00:00:00Z", count=1, message="early")
    with contextlib.ExitStack() as stack, hardway.operator("sh -c 'seq 3; exec sleep 60'") as operator:
        caller = Caller(hardway.client(), stack)
        caller.faults.answer(500, "create", name="refused")
        assert [caller.create(name).status for name in ("made", "refused", "made")] == [201, 500, 409]
        eventually(lambda: "3" in operator.log)
        text = report.text(hardway)
    objects, _, rest = text.partition("\nevents:\n")
    assert objects.splitlines() == [
        "objects:",
        "  ConfigMap a: Data 0: deleted, but held by the finalizer example.com/hold",
        "  ConfigMap b: Data 0",
        "  ConfigMap made: Data 0",
        "  Pod p: Ready 0/1, Status Pending, Restarts 0",
        '  Weport w: Ready False, status {"phase": "Late"}',
        "  Weport x",
    ]
    assert rest.startswith(
        "  Normal Seen Pod b: early\n  Normal Seen Pod a: late (2 times)\nlatest requests:"
    )
    assert rest.partition("log of the operator `sh -c 'seq 3; exec sleep 60'`:\n")[2].splitlines() == [
        *("  1", "  2", "  3"),
        *("faults of client 2:", "  answer 500 on create refused: matched 1 times"),
        *("writes and faults of client 2:", "  201 create configmaps made"),
        "  500 create configmaps refused: Internal error occurred: this error was injected by the test"
        "  <- answer",
    ]
    assert "open watches" not in text and "more)" not in text
    assert leftovers.release(hardway.api, hardway.name) == [
        "ConfigMap a was deleted, but held by the finalizer example.com/hold"
    ]
    left = {each["metadata"]["name"]: each["metadata"] for each in hardway.list("v1", "ConfigMap")}
    assert "a" not in left and left["b"]["finalizers"] == HOLD["finalizers"]
    hardway.patch(held("b"), {"metadata": {"finalizers": None}})


@pytest.mark.parametrize(("count", "first"), [(30, "  0"), (31, "  (1 more)")])
def test_a_part_of_a_report_has_thirty_lines(count: int, first: str) -> None:
    lines = list(report._part("title", [str(number) for number in range(count)]))
    assert (lines[1], len(lines)) == (first, count + 1)


def test_a_removal_frees_an_object_and_the_instances_of_a_definition(hardway: Namespace) -> None:
    (crd,) = hardway.apply(CRD.replace("idget", "eight"))
    hardway.apply([held("w", "Weight", "example.com/v1"), held("a"), config_map("plain")])
    maps = f"/api/v1/namespaces/{hardway.name}/configmaps"
    definition = f"/apis/apiextensions.k8s.io/v1/customresourcedefinitions/{crd['metadata']['name']}"
    for path, freed in ((f"{maps}/a", "ConfigMap a"), (f"{maps}/plain", ""), (f"{maps}/none", "")):
        assert [text.partition(" was ")[0] for text in leftovers.remove(hardway.api, path, 0)] == [freed][
            : bool(freed)
        ]
        assert hardway.api.find(path) is None
    hardway.delete(held("w", "Weight", "example.com/v1"))
    assert [text[:8] for text in leftovers.remove(hardway.api, definition, 0)] == ["Weight w"]
    assert hardway.api.find(definition) is None


def test_what_a_test_has_made_elsewhere_is_swept(hardway: Namespace) -> None:
    other = f"{hardway.name}-other"
    made = hardway.apply(
        [
            {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": other}},
            {
                "apiVersion": "rbac.authorization.k8s.io/v1",
                "kind": "ClusterRole",
                "metadata": {"name": other},
            },
            config_map("a") | {"metadata": {"generateName": "a-", "namespace": "default"}},
            config_map("inside"),
        ]
    )
    eventually(lambda: len(hardway.trace.made_outside(hardway.cert_file)) == 3)
    hardway.cluster.sweep(hardway)
    hardway.cluster.wait_gone()
    elsewhere = f"/api/v1/namespaces/default/configmaps/{made[2]['metadata']['name']}"
    assert [
        hardway.api.find(path) for path in (f"/api/v1/namespaces/{other}", f"{ROLES}/{other}", elsewhere)
    ] == [None] * 3
    assert hardway.get(made[3]) == made[3]


def test_a_deleted_namespace_takes_its_files_clients_and_webhooks_along(hardway: Namespace) -> None:
    hook = {"apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration"}
    other, guards = hardway.cluster.namespace(), len(waiting.guards)
    client, webhook = other.client(), other.webhook(hook)
    operator = other.operator("sleep 60").start()
    [process] = operator.processes
    files = [other.kubeconfig, client.kubeconfig, operator.kubeconfig, operator.log_file, webhook.cert_dir]
    assert all(map(Path.exists, files)) and (other.clients, other.webhooks) == ([client, operator], [webhook])
    own = other.kubeconfig.read_text()
    with other.acting_as(client):
        assert other.kubeconfig.read_text() == client.kubeconfig.read_text()
    assert other.kubeconfig.read_text() == own
    client.faults.lose()
    with pytest.raises(Unmatched):
        other.verify()
    with pytest.raises(TimeoutError, match="no webhook is listening"):
        webhook.wait(0.001)
    other.delete()
    assert not any(map(Path.exists, [*files, Path(f"/proc/{process}")])) and len(waiting.guards) <= guards + 1
    assert (other.clients, other.webhooks, other.placeholders) == ([], [], {})
    hardway.cluster.wait_gone()
    assert hardway.api.find(f"/api/v1/namespaces/{other.name}") is None
    hardway.cluster.delete_namespace(other.name)  # a second time is no error


def test_an_operator_gets_its_settings_and_a_chance_to_stop(
    hardway: Namespace, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "the cluster of the machine")
    monkeypatch.setenv("NO_PROXY", "theirs")
    script = (
        "trap 'echo stopped; exit' TERM; echo $0 $MINE $NO_PROXY $KUBERNETES_SERVICE_HOST; sleep 60 & wait"
    )
    operator = hardway.operator(["sh", "-c", script, "{namespace}"], env={"MINE": "{unknown}"}, cwd=tmp_path)
    line = f"{hardway.name} {{unknown}} 127.0.0.1,theirs\n"
    operator.restart()
    assert (operator.log, operator.processes, operator.status(), operator.starts) == ("", [], None, 0)
    with operator:
        first = operator.start().processes
        eventually(lambda: operator.log == line)
        operator.restart()
        eventually(lambda: operator.log == line * 2)
        assert operator.starts == 2 and operator.processes != first
    assert (operator.log, operator.processes) == (f"{line * 2}stopped\n", [])
    operator.stop()


def test_an_operator_that_has_exited_fails_the_test_unless_that_is_tolerated(hardway: Namespace) -> None:
    with pytest.raises(Died, match="status 3"), hardway.operator("sh -c 'exit 3'") as operator:
        while operator.status() is None:
            os.sched_yield()
        with pytest.raises(Died):
            hardway.verify()
        operator.tolerate_death()
        hardway.verify()
    with pytest.raises(Unmatched), hardway.operator("sleep 60") as operator:
        operator.faults.lose()
    with pytest.raises(KeyError), operator, hardway.client() as client:
        client.faults.lose()
        raise KeyError
    hardway.stop()


def test_what_cannot_work_is_refused_by_name(hardway: Namespace) -> None:
    for attempt, message in (
        (lambda: hardway.operator(""), "is empty"),
        (lambda: hardway.create([]), "takes one object, not 0"),
        (lambda: hardway.create([config_map("a"), config_map("b")]), "takes one object, not 2"),
        (lambda: hardway.client(rbac=config_map("a")), "rbac manifests contain none of"),
        (hardway.add_nodes, "no simulated nodes at level api"),
        (lambda: hardway.cluster.put_forward(-0.5), "only moves forward"),
        (lambda: hardway.cluster.put_forward(float("inf")), "only moves forward"),
    ):
        with pytest.raises(ValueError, match=message):
            attempt()
    assert hardway.list("v1", "ConfigMap") == [] and hardway.client(account="mine").account == "mine"


SUITE = """
import os, urllib.request, urllib.error
from componentbase import tlsutil
from pki import kubeconfig

def get(client, path):
    config = kubeconfig.load(client.kubeconfig)
    tls = tlsutil.client_context(config.ca_pem, config.cert_pem, config.key_pem)
    try:
        urllib.request.urlopen(config.server + path, context=tls).close()
    except urllib.error.HTTPError as error:
        error.close()

def test_is_refused(hardway):
    assert os.environ["KUBECONFIG"] == str(hardway.kubeconfig)
    assert hardway.api.get("/api/v1/namespaces/default/configmaps/installed")
    get(hardway.client(account="nobody"), "/api/v1/nodes")

def test_passes_by_accident(hardway):
    hardway.create({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "left"}})
    hardway.api.create("/api/v1/namespaces/default/configmaps", {"metadata": {"name": "outside"}})
    hardway.client().faults.lose()

def test_fails_without_the_fixture():
    assert False
"""


def run_pytest(folder: Path, monkeypatch: pytest.MonkeyPatch, settings: str, *options: str) -> int:
    """Run a user's suite in this process."""
    name = f"test_{folder.name}"
    (folder / f"{name}.py").write_text(SUITE)
    (folder / "pytest.ini").write_text(f"[pytest]\n{settings}\n")
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    plugins = ["-p", "hardway.testing.plugin", "-p", "no:cacheprovider", "-p", "no:faulthandler"]
    with warnings.catch_warnings():
        warnings.simplefilter("default")
        try:
            return pytest.main([str(folder), "--capture=sys", "--import-mode=importlib", *plugins, *options])
        finally:
            sys.modules.pop(name, None)


def test_the_plugin_reports_failures_refusals_and_roles(
    hardway: Namespace, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "first.json").write_text(json.dumps(config_map("installed")))
    before = hardway.list("v1", "Namespace")
    monkeypatch.setenv("PYTEST_XDIST_TESTRUNUID", hardway.name)  # as a worker, it joins the API that runs
    (shared := access.shared_folder(hardway.name)).symlink_to(hardway.cluster.folder)
    try:
        assert run_pytest(tmp_path, monkeypatch, "hardway_install = first.json", "--hardway-roles") == 1
    finally:
        shared.unlink()
    assert hardway.api.find("/api/v1/namespaces/default/configmaps/outside") is None
    printed = capsys.readouterr().out
    rule = '{apiGroups: [""], resources: ["nodes"], verbs: ["list"]}'
    for text in (
        "2 failed, 1 passed",
        "a fault never matched",
        "objects:\n  ConfigMap left",
        f"ClusterRole: {rule}",
    ):
        assert text in printed
    assert (
        printed.count("Hardway, namespace") == 1
        and f"rules:\n- {rule}" in printed.partition("minimal roles")[2]
    )
    assert len(hardway.list("v1", "Namespace")) <= len(before)
    hardway.api.delete("/api/v1/namespaces/default/configmaps/installed")


@pytest.mark.parametrize(
    ("settings", "option", "message"),
    [
        ("hardway_level = high", "-q", "hardway_level is 'high'"),
        ("hardway_level = high\nhardway_nodes = 1001", "--hardway-level=api", "hardway_nodes: '1001' is not"),
        ("hardway_kubernetes_version = 1.2", "--hardway-only=a", "hardway_kubernetes_version: "),
        ("", "--hardway-kubernetes-version=1.2", "hardway_kubernetes_version: "),
        ("", "--hardway-kubeconfig=/nonexistent", "Hardway cannot provide a Kubernetes API for the tests"),
    ],
)
def test_a_bad_setting_of_the_plugin_is_named(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    settings: str,
    option: str,
    message: str,
) -> None:
    assert run_pytest(tmp_path, monkeypatch, settings, option, "-k", "is_refused", "--tb=line") == 1
    printed = capsys.readouterr().out
    assert message in printed and "minimal roles" not in printed
