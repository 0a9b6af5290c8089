"""The console in a browser: its content, and killing the leader from the page."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest
import yaml

from tests.e2e.cluster import Cluster
from tests.hardway.console import contrast
from tests.hardway.console.webdriver import ENTER, TAB, Browser, chromium
from tests.webui.driving import Page

pytestmark = [pytest.mark.needs("chromedriver"), pytest.mark.own_cluster]
LEADER, OFFERED = '[data-role="leader"]', "#target option:enabled"
HOST, MEMBER = "controller-1", "controller-1/etcdlite"
FROM_AN_OUTDATED_TAB = """
    const request = { method: "POST", body: arguments[0] };
    return import("./server.js").then(({ ask }) => ask("faults", request)).catch((error) => error.message)"""


@pytest.fixture(scope="module")
def address(cluster: Cluster) -> Iterator[str]:
    with cluster.console() as address:
        yield address


@pytest.fixture(scope="module")
def page(address: str) -> Iterator[Browser]:
    with chromium() as browser:
        browser.open(address)
        browser.until("a leader on the page", lambda: browser.text(f"{LEADER} strong"))
        yield browser
        # A refused order is logged by the browser too; anything else is a fault of the page.
        assert [each for each in browser.complaints() if "/faults" not in each] == []


def test_the_page_shows_the_cluster(cluster: Cluster, page: Browser) -> None:
    for host in ("controller-0", "worker-2", "balancer"):
        assert page.text(f'[data-host="{host}"] strong') == host
    page.until("three nodes, ready", lambda: len(page.all('[data-node][data-tone="good"]')) == 3)
    names = cluster.get("pods", "-n", "kube-system")["items"]
    for name in (pod["metadata"]["name"] for pod in names):
        page.until(f"pod {name}", lambda name=name: name in page.text("#nodes"))  # type: ignore[misc]
    page.until("the API is ready", lambda: page.text("#connection") == "API ready")


def test_a_new_pod_and_its_events_appear_without_reloading(cluster: Cluster, page: Browser) -> None:
    cluster.kubectl("run", "seen", "--image=busybox:1.35", "--restart=Never", "--", "sleep", "300")
    try:
        page.until("the pod", lambda: "seen" in page.text("#nodes"))
        page.until("its event", lambda: "pod/seen" in page.text("#events"))
    finally:
        cluster.kubectl("delete", "pod", "seen", "--now")
    page.until("the pod is gone", lambda: "seen" not in page.text("#nodes"))


def test_the_leader_is_killed_from_the_page_and_the_election_is_seen(page: Browser) -> None:
    before = page.text(f"{LEADER} strong")
    page.click(f"{LEADER} button")
    after = page.until("another leader", lambda: _another(page, before))
    page.until("the member is kept down", lambda: page.text('[data-role="unreachable"] strong') == before)
    page.click("#active button")
    page.until("two followers again", lambda: len(page.all('[data-role="follower"]')) == 2)
    page.until("both in the leader's lane", lambda: all(name in _lane(page) for name in (before, after)))
    page.until("it is announced", lambda: page.text("#announcer").startswith(after))


def _lane(page: Browser) -> str:
    titles = "return [...document.querySelectorAll('[data-lane=leader] .span')].map((each) => each.title)"
    return "; ".join(page.run(titles))


def _another(page: Browser, before: str) -> str:
    found = page.text(f"{LEADER} strong")
    return found if found != before else ""


def test_a_fault_by_keyboard_and_its_undoing(page: Browser) -> None:
    page.choose("#fault", "pause")
    page.choose("#target", "worker-0/kubelet")
    page.run("document.getElementById('fault').focus()")
    page.press(TAB * 3)
    assert page.run("return document.activeElement.textContent") == "Break"
    page.press(ENTER)
    page.until("the fault is in force", lambda: "pause worker-0/kubelet" in page.text("#active"))
    drawn = "return document.getElementById('timeline').textContent"
    page.until("it is drawn", lambda: "pause worker-0/kubelet" in page.run(drawn))
    page.until("the daemon is paused", lambda: "kubelet: paused" in page.text('[data-host="worker-0"]'))
    page.click("#active button")
    page.until("it is undone", lambda: page.text("#active") == "")


def inject(page: Browser, fault: str, target: str) -> None:
    """Inject a fault from the form, for longer than a test takes."""
    page.choose("#fault", fault)
    page.choose("#target", target)
    Page(page, "").fill("#duration", "600")
    page.click("#break button")
    page.until(
        "only this fault", lambda: [re.split("[ ,]", each)[:2] for each in faults(page)] == [[fault, target]]
    )
    page.until("the end of the action", lambda: not page.all("[aria-busy=true]"))


def faults(page: Browser) -> list[str]:
    return page.all("#active span")


def wait_until_healthy(page: Browser) -> None:
    page.until("no fault is left", lambda: not faults(page))
    page.until("all daemons work", lambda: not page.all('#hosts [data-tone="bad"]'))
    page.until("two followers", lambda: len(page.all('[data-role="follower"]')) == 2)


@pytest.mark.parametrize(
    ("first", "target", "second", "blocked"),
    [
        ("corrupt-wal", MEMBER, "corrupt-wal", MEMBER),
        ("small-disk", MEMBER, "power-off", HOST),
        ("disk-slow", MEMBER, "disk-fail", MEMBER),
        ("pause", "worker-0", "pause", "worker-0/kubelet"),
        ("delay", "worker-0", "delay", "worker-0"),
    ],
)
def test_a_fault_blocks_those_that_overlap_with_it_and_leaves_nothing(
    cluster: Cluster, page: Browser, first: str, target: str, second: str, blocked: str
) -> None:
    inject(page, first, target)
    page.choose("#fault", second)
    page.until("the target is no longer offered", lambda: blocked not in page.all(OFFERED))
    refusal = page.run(FROM_AN_OUTDATED_TAB, {"fault": second, "target": blocked, "seconds": 10})
    assert f"the active fault `{first} {target}` has already changed" in refusal
    page.click("#active button")
    wait_until_healthy(page)
    page.until("the target is offered again", lambda: blocked in page.all(OFFERED))
    assert "table ip mangle" not in cluster.on_host("worker-0", "nft", "list", "tables")


@pytest.mark.parametrize(
    ("fault", "target", "repair"), [("kill", MEMBER, f"start {HOST} etcdlite"), ("power-off", HOST, "up")]
)
def test_a_fault_that_the_user_repairs_is_no_longer_listed(
    cluster: Cluster, page: Browser, fault: str, target: str, repair: str
) -> None:
    inject(page, fault, target)
    cluster.hardway(*repair.split(), timeout=300)
    wait_until_healthy(page)


def test_a_worker_that_is_added_later_can_be_powered_off_and_on(cluster: Cluster, page: Browser) -> None:
    document = yaml.safe_load(cluster.topology.read_text())
    document["hosts"].append({"name": "late", "role": "worker", "address": "10.240.0.29"})
    cluster.topology.write_text(yaml.safe_dump(document))
    cluster.hardway("up", timeout=300)
    host = '[data-host="late"]'
    page.until("its daemons", lambda: "kubelet: running" in page.text(host))
    for fault, state in (("power-off", "off"), ("power-on", "worker")):
        page.choose("#fault", fault)
        page.choose("#target", "late")
        page.click("#break button")
        page.until(f"{host} is {state}", lambda state=state: page.text(f"{host} .state").startswith(state))  # type: ignore[misc]
        page.until("it is no longer offered", lambda: "late" not in page.all(OFFERED))
        page.until("the end of the action", lambda: not page.all("[aria-busy=true]"))
    wait_until_healthy(page)


def test_a_refusal_is_shown(page: Browser) -> None:
    page.choose("#fault", "delay")
    page.click("#break [name=ms]")
    page.press("soon")
    page.click("#break button")
    page.until(
        "the refusal", lambda: "soon' is not a number" in page.text('[aria-label="Break it"] .problem')
    )


def test_light_and_dark(page: Browser) -> None:
    colour = "return getComputedStyle(document.body).backgroundColor"
    first = page.run(colour)
    page.click("#theme")
    assert page.run(colour) != first
    page.click("#theme")
    assert page.run(colour) == first
    assert contrast.problems(page) == []


def test_under_the_name_of_a_web_site_nothing_is_shown(address: str) -> None:
    assert httpx.get(address, trust_env=False).status_code == 200
    assert httpx.get(address, headers={"Host": "site.example"}, trust_env=False).status_code == 421


def test_console_and_page_lead_to_each_other(address: str) -> None:
    objects = httpx.get(f"{address}objects", trust_env=False, follow_redirects=True)
    assert "<title>Hardway objects" in objects.text
    assert httpx.get(objects.url.join("console"), trust_env=False).headers["location"] == address


def test_the_pictures_in_the_docs_are_there() -> None:
    """`make pictures` takes them."""
    docs = Path(__file__).parents[2] / "docs"
    for name in re.findall(r"!\[[^]]*\]\(([^)]+)\)", (docs / "console.md").read_text()):
        assert (docs / name).stat().st_size > 10_000
