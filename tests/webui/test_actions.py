"""The dialogs of the actions in a browser: their progress, and what a hasty user does with them."""

from __future__ import annotations

import pytest

from hardway.testing import Namespace
from tests.hardway.console.webdriver import ENTER
from tests.webui.driving import ESCAPE, Page
from tests.webui.gate import Gate
from tests.webui.objects import as_user, kubectl, made, pod, pod_spec, running_pods, workload

pytestmark = [pytest.mark.slow, pytest.mark.needs("chromedriver", "kubectl"), pytest.mark.timeout(300)]


def new_node(namespace: Namespace) -> tuple[str, dict[str, object]]:
    """Return the name of a new node, and the fields that schedule a pod to it."""
    [node] = namespace.add_nodes(labels={"for": namespace.name}, taints="test:NoSchedule")
    placement = {
        "nodeSelector": {"for": namespace.name},
        "tolerations": [{"key": "test", "operator": "Exists"}],
    }
    return node["metadata"]["name"], {**placement}


@pytest.mark.ci
def test_a_drain_tries_again_and_waits_until_the_pods_are_gone(page: Page, namespace: Namespace) -> None:
    node, placement = new_node(namespace)
    namespace.apply(workload(spec={"replicas": 2}, of_pod=placement, stop_seconds="2"))
    running_pods(namespace, 2)
    kubectl(namespace, "create", "pdb", "shop", "--selector=app=shop", "--min-available=1")
    namespace.wait_for(
        "policy/v1", "PodDisruptionBudget", "shop", lambda found: found["status"]["disruptionsAllowed"]
    )
    page.open(f"#/object/nodes//{node}")
    page.act("Drain")
    page.shows("disruption budget", "Trying again", within="#progress")
    page.find("dialog button", "Stop draining")
    new_node(namespace)  # the replacement of the first pod can run there
    page.shows("is drained: 2 pods evicted", within="#said")
    assert node not in [each["spec"].get("nodeName") for each in namespace.list("v1", "Pod")]


def test_a_drain_deletes_no_pod_without_a_controller_that_the_user_has_not_seen(
    page: Page, namespace: Namespace, gate: Gate
) -> None:
    node, placement = new_node(namespace)
    namespace.create(pod("first", placement))
    page.open(f"#/object/nodes//{node}")
    page.click("#actions button", "Drain")
    page.click("dialog [name='--force']")
    with gate.hanging():
        namespace.create(pod("second", {"nodeName": node}))
        page.click("dialog [type=submit]")
    page.shows("second has no controller", within="dialog .problem")
    page.find("dialog [name='--force']:not(:checked)")
    assert len(running_pods(namespace, 2)) == 2


def test_revisions_with_the_same_image_can_be_told_apart(page: Page, namespace: Namespace) -> None:
    namespace.apply(workload(spec={"replicas": 0}))
    for colour in ("red", "green", "blue"):
        kubectl(namespace, "set", "env", "deployment/shop", f"COLOUR={colour}")
        kubectl(namespace, "rollout", "status", "deployment/shop")
    page.open(f"#/object/deployments.apps/{namespace.name}/shop")
    page.click("#actions button", "Roll back")
    page.shows("Revision 3", '"green"', "Revision 2", '"red"', "env: removed", within="dialog")


def open_cron_job(page: Page, namespace: Namespace) -> None:
    job = {"spec": {"suspend": True, "template": {"spec": pod_spec(restartPolicy="Never")}}}
    namespace.apply(made("CronJob", "rare", "batch/v1", spec={"schedule": "0 0 29 2 *", "jobTemplate": job}))
    page.open(f"#/object/cronjobs.batch/{namespace.name}/rare")


def test_holding_enter_runs_one_job(page: Page, namespace: Namespace) -> None:
    open_cron_job(page, namespace)
    page.act("Run now", "Run")
    page.shows("was created", within="#said")
    for _ in range(6):
        page.repeat("Enter", 13, "\r")
        page.lists("[aria-busy=true]", [])
    assert (page.browser.all("dialog"), len(namespace.list("batch/v1", "Job"))) == ([], 1)


def test_a_second_click_does_nothing(page: Page, namespace: Namespace, gate: Gate) -> None:
    open_cron_job(page, namespace)
    page.double_click("#actions button", "Run now")
    page.find("dialog")
    assert len(page.browser.all("dialog")) == 1
    with gate.hanging():
        page.click("dialog [type=submit]")
        page.find("dialog [aria-busy=true]")
        page.press(ENTER * 2)
    page.shows("was created", within="#said")
    assert len(namespace.list("batch/v1", "Job")) == 1


def test_a_dialog_closes_on_back_and_on_escape(page: Page, namespace: Namespace) -> None:
    namespace.apply(made("ConfigMap", "c"))
    page.open(f"#/list/configmaps?ns={namespace.name}&q=-root")
    page.click("tbody a", "c")
    page.click("#actions button", "Delete")
    page.find("dialog")
    page.press(ESCAPE)
    page.lists("dialog", [])
    page.press(ENTER)  # the focus is on the button again
    page.find("dialog")
    page.back()
    page.lists("dialog", [])
    page.lists("tbody a", ["c"])


def test_delete_waits_for_finalizers_and_spares_a_newer_object(page: Page, namespace: Namespace) -> None:
    held = namespace.create(made("ConfigMap", "held", metadata={"finalizers": ["example.com/hold"]}))
    namespace.create(made("ConfigMap", "replaced"))
    page.open(f"#/object/configmaps/{namespace.name}/held")
    page.act("Delete")
    page.shows("It has the finalizers example.com/hold", "goes on", within="#progress")
    page.find("dialog button", "Stop waiting")
    namespace.patch(held, {"metadata": {"finalizers": None}})
    page.shows("held is deleted", within="#said")
    page.go(f"#/object/configmaps/{namespace.name}/replaced")
    page.click("#actions button", "Delete")
    namespace.delete("v1", "ConfigMap", "replaced")
    newer = namespace.create(made("ConfigMap", "replaced"))
    page.click("dialog [type=submit]")
    page.shows("Could not delete 1 of 1", within="dialog .problem")
    assert namespace.get(newer)["metadata"]["uid"] == newer["metadata"]["uid"]


def test_a_drain_evicts_the_other_pods_after_one_failure(page: Page, namespace: Namespace) -> None:
    node, placement = new_node(namespace)
    namespace.apply([pod(name, placement) for name in "abc"])
    running_pods(namespace, 3)
    kubectl(namespace, "label", "pod/a", "app=twice")
    for name in ("one", "two"):  # the API refuses to evict a pod that has two budgets
        kubectl(namespace, "create", "pdb", name, "--selector=app=twice", "--min-available=0")
    page.open(f"#/object/nodes//{node}")
    page.click("#actions button", "Drain")
    page.click("dialog [name='--force']")
    page.click("dialog [type=submit]")
    page.shows(f"Could not evict {namespace.name}/a", within="dialog .problem")
    assert [each["metadata"]["name"] for each in namespace.list("v1", "Pod")] == ["a"]


def test_scaling_and_a_terminal_need_only_the_permissions_of_kubectl(
    page: Page, namespace: Namespace
) -> None:
    namespace.apply(workload(exec='{"sh": "hello"}'))
    [found] = running_pods(namespace)
    with as_user(
        page, namespace, "get pods,deployments", "create pods/exec", "patch deployments/scale"
    ) as limited:
        limited.open(f"#/object/pods/{namespace.name}/{found['metadata']['name']}?tab=terminal")
        limited.shows("hello", "The command has exited.")
        limited.go(f"#/object/deployments.apps/{namespace.name}/shop")
        limited.click("#actions button", "Scale")
        assert limited.value("dialog input") == "1"
        limited.press(f"0{ENTER}")
        limited.shows("is set to 0 replicas", within="#said")


@pytest.mark.parametrize(
    ("route", "warning"),
    [
        ("namespaces//default", "Everything in the namespace"),
        ("customresourcedefinitions.apiextensions.k8s.io//planets.example.com", "All objects of this kind"),
    ],
)
def test_delete_says_what_else_goes(page: Page, route: str, warning: str) -> None:
    page.visit(f"#/object/{route}")
    page.click("#actions button", "Delete")
    page.shows(warning, within="dialog")
