"""In a browser, the page finds the causes that `hardway why` finds, and has what `kubectl describe` has."""

from __future__ import annotations

import contextlib
import re

import pytest

from deploy.access.api import Api
from hardway.testing import Cluster, Namespace
from hardway.why import rules
from hardway.why.terminal import Reader
from tests.webui.driving import Page
from tests.webui.objects import IMAGE, made, pod, running_pods, service, workload

pytestmark = [pytest.mark.slow, pytest.mark.needs("chromedriver", "kubectl"), pytest.mark.timeout(300)]
FAULTS = "[aria-label='Table: Faults'] tbody tr"


def forbid_pods(namespace: Namespace) -> None:
    quota = namespace.create(made("ResourceQuota", "none", spec={"hard": {"pods": "0"}}))
    namespace.wait_for(quota, lambda found: found.get("status", {}).get("used"))


@pytest.mark.ci
def test_a_user_finds_out_why_a_pod_does_not_start_and_repairs_it(page: Page, namespace: Namespace) -> None:
    error = f"{'the runtime says much, ' * 9}{IMAGE}: not found"
    namespace.apply([workload(spec={"replicas": 2}, pull=error), service("shop", app="shop")])
    page.open(f"#/?ns={namespace.name}")

    def is_listed_once() -> bool:
        rows = [row for row in page.browser.all(FAULTS) if "cannot be pulled" in row]
        return len(rows) == 1 and "Deployment shop" in rows[0] and rows[0].count("Pod shop-") == 2

    page.until("one row for the Deployment and its pods", is_listed_once)
    assert error not in page.text("[aria-label='Needs attention']")
    page.click(f"{FAULTS} a", "Pod shop-")
    page.shows("image of container web", within=".cause h2")
    page.shows("not found", within=".cause .words")
    page.click(".cause a", "Edit Deployment shop")
    page.until("the cursor on the image", lambda: page.selection() == IMAGE)
    page.press("nginx")
    page.retype("simulate.hardway.dev/pull", "repaired")
    page.submit()
    page.click(".tabs a", "State")
    page.lists("[aria-label=Pods] .chip", ["Running", "Running"])
    page.click("[aria-label=Pods] a", "shop-")
    page.shows("The API shows no fault", "nginx")


def test_the_page_follows_a_service_to_the_cause_that_the_command_finds(
    page: Page, cluster: Cluster, namespace: Namespace
) -> None:
    forbid_pods(namespace)
    namespace.apply([service("odd", data="x"), service("shop", app="shop"), workload()])
    page.open(f"#/?ns={namespace.name}")
    page.shows("no pod matches its selector data=x", "exceeded quota", "This page sees only the API")
    page.click(f"{FAULTS} a", "Service shop")
    page.shows("ResourceQuota none does not allow", within=".cause h2")
    with contextlib.closing(Api.from_kubeconfig(cluster.kubeconfig)) as api:
        reader = Reader(api)
        found, _ = reader.find(["svc", "shop"], namespace.name)
        chain = reader.ask(lambda world: rules.explain(world, found)).chain
    assert [step.obj["kind"] for step in chain] == ["Service", "Deployment", "ReplicaSet", "ReplicaSet"]
    for step, shown in zip(chain, page.browser.all(".cause li"), strict=True):
        assert step.title in shown and f"{step.by.daemon} ({step.by.source})" in shown
    page.go(f"#/object/namespaces//{namespace.name}")
    page.shows("none", "Hard", within="[aria-label=Quotas]")


def test_messages_are_plain_english_with_code_as_code(page: Page, namespace: Namespace) -> None:
    namespace.apply(workload(of_pod={"serviceAccountName": "nobody"}))
    page.open(f"#/object/deployments.apps/{namespace.name}/shop")
    page.shows("The pods' ServiceAccount nobody does not exist", "0 of 1 pods ready", within=".cause")
    assert "serviceAccountName" in page.browser.all(".cause code") and "`" not in page.text(".cause")


def test_pages_have_what_describe_has(page: Page, namespace: Namespace) -> None:
    here = namespace.name
    requests = {"containers": [{"name": "web", "image": IMAGE, "resources": {"requests": {"cpu": "2"}}}]}
    namespace.apply([workload(of_pod=requests), service("shop", app="shop")])
    [found] = running_pods(namespace)
    name, address, node = found["metadata"]["name"], found["status"]["podIP"], found["spec"]["nodeName"]
    page.open(f"#/object/pods/{here}/{name}")
    page.shows(address, node, "tolerations", "terminationMessagePath", "Scheduled", "ReplicaSet")
    for route, texts in {
        f"#/object/services/{here}/shop": ("81/TCP → 81", "app=shop", address),
        f"#/object/nodes//{node}": ("Allocatable", name, "Total", "2000m (25%)"),
        f"#/list/pods?ns={here}&wide=1": ("Nominated Node", address),
    }.items():
        page.go(route)
        page.shows(*texts)


def test_a_secret_is_hidden_until_it_is_revealed_and_text_stays_text(
    page: Page, namespace: Namespace
) -> None:
    notes = {"kubectl.kubernetes.io/last-applied-configuration": "sesame", "note": "<b>kept</b>"}
    namespace.create(
        made("Secret", "s", metadata={"annotations": notes}, data={"word": "c2VzYW1l", "key": "/wD/"})
    )
    page.open(f"#/object/secrets/{namespace.name}/s")
    page.shows("word", "<b>kept</b>")
    assert not {"sesame", "c2VzYW1l"} & set(re.findall(r"\w+", page.text()))
    page.click("[aria-label='Show word']")
    page.click("[aria-label='Show key']")
    page.shows("sesame", "Binary data, 3 bytes")


def test_a_warning_goes_when_its_pod_is_ready_or_deleted(page: Page, namespace: Namespace) -> None:
    gated = namespace.create(pod("web", {"schedulingGates": [{"name": "test"}]}))
    about = {"kind": "Pod", **{field: gated["metadata"][field] for field in ("namespace", "name", "uid")}}
    for probe in ("Readiness", "Liveness"):
        message = f"{probe} probe failed"
        namespace.create(
            made(
                "Event",
                probe.lower(),
                involvedObject=about,
                message=message,
                type="Warning",
                reason="Unhealthy",
            )
        )
    page.open(f"#/?ns={namespace.name}")
    page.shows("Readiness probe failed", "Liveness probe failed")
    namespace.patch(gated, {"spec": {"schedulingGates": None}})
    page.lacks("Readiness probe")
    assert "Liveness probe failed" in page.text()
    namespace.delete(gated)
    page.shows("There are no recent warnings.")


def test_a_wrong_selector_leads_to_the_editor(page: Page, namespace: Namespace) -> None:
    namespace.apply([workload(), service("odd", app="shpo")])
    page.open(f"#/object/services/{namespace.name}/odd")
    page.click(".cause a", "Edit Service odd")
    page.until("the cursor on the selector", lambda: page.selection() == "selector:")
