"""Loading, empty, forbidden, failed and outdated look different, and the page recovers by itself."""

from __future__ import annotations

import json

import pytest

from hardway.testing import Namespace
from tests.hardway.console.webdriver import ENTER
from tests.webui.driving import Page, relay
from tests.webui.gate import Gate
from tests.webui.objects import as_user, kubectl, made, pod, running_pods, service, workload

pytestmark = [pytest.mark.slow, pytest.mark.needs("chromedriver", "kubectl"), pytest.mark.timeout(300)]


@pytest.mark.ci
def test_the_page_starts_while_the_api_is_down_and_follows_it_through_an_outage(
    page: Page, namespace: Namespace, gate: Gate
) -> None:
    namespace.apply(made("Secret", "first"))
    with gate.down():
        page.open(f"#/list/secrets?ns={namespace.name}")
        page.shows("Could not load", "does not respond", within="#view .failed")
    page.lists("tbody a", ["first"])
    with gate.down():
        page.shows("Outdated", within="#view .outdated")
        page.shows("The API server does not respond", within="#outage")
        namespace.apply(made("Secret", "second"))
        assert page.browser.all(".stale tbody a") == ["first"]
    page.lists("tbody a", ["first", "second"])
    page.lists(".notice", [])


def test_an_api_that_hangs_is_noticed(page: Page, namespace: Namespace, gate: Gate) -> None:
    namespace.apply(made("ConfigMap", "c"))
    page.open(f"#/list/secrets?ns={namespace.name}")
    page.shows("There are no secrets in the namespace", within=".empty")
    with gate.hanging():
        page.go(f"#/object/configmaps/{namespace.name}/c")
        page.shows("Loading the ConfigMap c", within=".loading")
    page.shows("There are no recent events.")
    with gate.hanging():
        page.shows("no response within 8 seconds", within="#view .outdated")
    page.lists(".outdated", [])


@pytest.mark.ci
def test_a_user_with_few_rights_starts_in_the_own_namespace_and_sees_what_is_forbidden(
    page: Page, namespace: Namespace
) -> None:
    namespace.apply([pod("web", logs="secret"), made("ConfigMap", "c", data={"a": "first"})])
    running_pods(namespace)
    with as_user(page, namespace, "get,list,watch pods", "get configmaps") as limited:
        limited.open()
        limited.shows("The only pod is ready", "Not checked, because you are not allowed", "nodes")
        assert limited.value("#namespace") == namespace.name
        limited.go(f"#/object/pods/{namespace.name}/web")
        limited.shows("You are not allowed to see the events.", within="[aria-label=Events] .forbidden")
        limited.click(".tabs a", "Logs")
        limited.shows("You are not allowed to see the log", "pods/log", within=".forbidden")
        limited.click(".tabs a", "Terminal")
        limited.shows("You are not allowed to open a terminal", "pods/exec")
        limited.go(f"#/object/configmaps/{namespace.name}/c")
        limited.shows("first")
        namespace.patch("v1", "ConfigMap", "c", {"data": {"a": "second"}})
        limited.shows("second")


def test_a_token_that_is_not_valid_is_named(page: Page, namespace: Namespace) -> None:
    namespace.kubeconfig.write_text(json.dumps(namespace.config("expired")))
    with relay(namespace.kubeconfig) as address:
        Page(page.browser, address).open()
        page.shows("Unauthorized", "may have expired", within=".failed")
        assert "not allowed" not in page.text()


def test_the_namespace_box_says_what_the_page_asks_for(
    page: Page, namespace: Namespace, twin: Namespace
) -> None:
    namespace.apply(made("Secret", "mine", metadata={"labels": {"box": "test"}}))
    twin.apply(made("Secret", "theirs", metadata={"labels": {"box": "test"}}))

    def check(box: str, names: set[str]) -> None:
        page.click("#menu a", "Secret")
        page.until(f"{names}", lambda: set(page.browser.all("tbody a")) & {"mine", "theirs"} == names)
        assert page.value("#namespace") == box

    with relay(namespace.kubeconfig, "-n", twin.name) as address:
        Page(page.browser, address).open()
        check(twin.name, {"theirs"})
    with relay(namespace.kubeconfig) as address:
        Page(page.browser, address).open()
        check(namespace.name, {"mine"})
        for box, names in ((twin.name, {"theirs"}), ("", {"mine", "theirs"})):
            page.fill("#namespace", box)
            page.press(ENTER)
            check(box, names)
            page.click("h1 a")
            page.shows("Needs attention")
            page.browser.call("POST", "/refresh", {})
            check(box, names)


def test_the_owners_of_an_object_follow_its_changes(page: Page, namespace: Namespace) -> None:
    owner = namespace.create(made("Secret", "keeper"))
    owned = namespace.create(made("ConfigMap", "c"))
    page.open(f"#/object/configmaps/{namespace.name}/c")
    page.shows("There are no recent events.")
    reference = {"apiVersion": "v1", "kind": "Secret", "name": "keeper", "uid": owner["metadata"]["uid"]}
    namespace.patch(owned, {"metadata": {"ownerReferences": [reference]}})
    page.shows("keeper", within=".tree")
    kubectl(namespace, "delete", "secret/keeper", "--cascade=orphan")
    page.lacks("keeper")


@pytest.mark.ci
def test_all_parts_of_an_object_follow_its_changes(page: Page, namespace: Namespace) -> None:
    namespace.apply([workload(), service("shop", app="shpo")])
    [first] = running_pods(namespace)
    page.open(f"#/object/services/{namespace.name}/shop")
    page.shows("No pod in this namespace has the labels app=shpo", "The Service has no endpoints.")
    kubectl(namespace, "set", "selector", "service/shop", "app=shop")
    kubectl(namespace, "label", "service/shop", "tier=front")
    page.shows(first["metadata"]["name"], within="[aria-label=Pods]")
    page.shows("The API shows no fault", first["status"]["podIP"])
    page.lacks("shpo")
    page.shows("tier=front", within="#about")
    about = page.text("#about")
    page.until("the age advances", lambda: page.text("#about") != about)
    page.go(f"#/object/deployments.apps/{namespace.name}/shop")
    page.shows(first["metadata"]["name"], within=".tree")
    assert page.browser.all("[aria-label=Pods] th") == ["Pod", "State"]
    kubectl(namespace, "scale", "deployment/shop", "--replicas=2")
    page.shows(*(each["metadata"]["name"] for each in running_pods(namespace, 2)), within=".tree")
    kubectl(namespace, "delete", "deployment/shop")
    page.shows("Deployment shop has been deleted.")
    assert page.browser.all("#view button, .facts") == []


@pytest.mark.parametrize("expressions", [[{"key": "a"}], [None], "text"], ids=str)
def test_an_object_with_a_malformed_selector_has_its_page(
    page: Page, namespace: Namespace, expressions: object
) -> None:
    spec = {"template": {"a": 1}, "selector": {"matchExpressions": expressions}}
    namespace.create(made("Planet", "odd", "example.com/v1", spec=spec))
    page.visit(f"#/object/planets.example.com/{namespace.name}/odd")
    page.shows("matchExpressions", within="[aria-label=Details]")
    assert page.browser.all(".tabs a") == ["State", "YAML"]
