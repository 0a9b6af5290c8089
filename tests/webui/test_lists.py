"""The lists in a browser: their rows, filter, order and selection."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

import pytest

from hardway.testing import Cluster, Namespace
from tests.hardway.console.webdriver import ENTER
from tests.webui.driving import DOWN, SLOW_CPU, Page
from tests.webui.objects import PLANETS, kubectl, made

pytestmark = [pytest.mark.slow, pytest.mark.needs("chromedriver", "kubectl"), pytest.mark.timeout(300)]
LABELS = {
    "a": {"grp": "g3", "tier": "a"},
    "b": {"grp": "g3", "tier": "b"},
    "c": {"grp": "g4", "size": "7"},
    "zebra": {},
}
SELECTORS = [
    "grp=g3",
    "grp!=g3",
    "grp==g3",
    "grp=g3,tier=a",
    "grp = g3, tier != a",
    "grp in (g3, g4),!tier",
    "tier notin (a)",
    "!grp",
    "grp",
    "size>5",
]


@pytest.mark.ci
def test_the_filter_accepts_the_selectors_of_kubectl_and_words(page: Page, namespace: Namespace) -> None:
    namespace.apply([made("Secret", name, metadata={"labels": labels}) for name, labels in LABELS.items()])
    page.open(f"#/list/secrets?ns={namespace.name}")
    expected = {
        each: kubectl(
            namespace, "get", "secrets", "-l", each, "-o", "jsonpath={.items[*].metadata.name}"
        ).split()
        for each in SELECTORS
    }
    for text, names in (expected | {"ZEB": ["zebra"], "grp!=g3 -zebra": ["c"]}).items():
        page.fill("#filter", text)
        page.until(
            "the filter in the address",
            lambda t=text: page.browser.run("return new URLSearchParams(location.hash).get('q')") == t,
        )  # type: ignore[misc]
        page.lists("tbody a", names)
    page.fill("#filter", "grp in (")
    page.shows("The label selector is not valid.")


def test_objects_without_a_uid_or_a_watch_each_have_a_row(page: Page, namespace: Namespace) -> None:
    names = kubectl(namespace, "get", "componentstatuses", "-o", "jsonpath={.items[*].metadata.name}").split()
    assert len(names) > 1
    page.open("#/list/componentstatuses")
    page.lists("tbody a", sorted(names))
    page.click("tbody a")
    page.shows("Healthy", within="[aria-label=Details]")
    assert page.browser.all(".failed, .outdated") == []


def test_a_list_stays_where_it_is_and_deletes_only_what_was_selected(
    page: Page, namespace: Namespace
) -> None:
    namespace.apply([made("Secret", f"s{number:02}") for number in range(80)])
    page.open(f"#/list/secrets?ns={namespace.name}")
    for name in ("s01", "s02", "s03"):
        page.click(f"[aria-label='Select {name}']")
    scroll = (
        "const list = document.querySelector('.tall'); list.scrollTop += arguments[0]; return list.scrollTop"
    )
    position = page.browser.run(scroll, 600)
    namespace.delete("v1", "Secret", "s70")
    page.shows("79 objects")
    assert page.browser.run(scroll, 0) == position > 0
    namespace.delete("v1", "Secret", "s03")
    namespace.create(made("Secret", "s03"))
    page.click(".bar button", "Delete 2")
    page.click("dialog [type=submit]")
    page.shows("2 objects are deleted", within="#said")
    assert [each["metadata"]["name"] for each in namespace.list("v1", "Secret")[:3]] == ["s00", "s03", "s04"]


@pytest.mark.parametrize("kind", ["events", "events.events.k8s.io"])
def test_events_are_sorted_by_time_and_their_age_advances(
    page: Page, namespace: Namespace, kind: str
) -> None:
    about = {"kind": "Pod", "namespace": namespace.name, "name": "web"}
    for name, minutes in (("a", 20), ("b", 0), ("c", 5)):
        seen = (datetime.now(UTC) - timedelta(minutes=minutes)).strftime("%Y-%m-%dT%H:%M:%SZ")
        namespace.create(made("Event", name, involvedObject=about, reason=name.upper(), lastTimestamp=seen))
    page.open(f"#/list/{kind}?ns={namespace.name}")
    page.lists("tbody a", ["B", "C", "A"])
    first, *others = page.browser.all("tbody td:nth-child(2)")
    assert others == ["5m", "20m"]
    page.until("the age advances", lambda: page.text("tbody td:nth-child(2)") != first)


def test_large_integers_keep_their_digits_and_their_order(page: Page, namespace: Namespace) -> None:
    for name, mass in (("a", 9007199254740993), ("b", 9007199254740992), ("c", 10)):
        namespace.create(made("Planet", name, "example.com/v1", spec={"mass": mass}))
    page.open(f"#/list/planets.example.com?ns={namespace.name}")
    page.click("th button", "Mass")
    page.lists("tbody td:last-child", ["10", "9007199254740992", "9007199254740993"])
    page.click("tbody a", "a")
    page.shows("9007199254740993", within="[aria-label=Details]")


def test_the_keyboard_alone_finds_and_opens_an_object(page: Page, namespace: Namespace) -> None:
    namespace.apply([made("ConfigMap", name, data={"name": f"value of {name}"}) for name in ("x1", "x2")])
    page.open(f"#/?ns={namespace.name}")
    page.shows("Needs attention")
    page.press(f"gcm{ENTER}")
    page.shows("3 objects")
    page.press("/x")
    page.lists("tbody a", ["x1", "x2"])
    page.press(DOWN * 2 + ENTER)
    page.shows("value of x2")


@pytest.mark.parametrize("slowness", [pytest.param(1, marks=pytest.mark.ci), SLOW_CPU])
def test_the_filter_keeps_every_typed_character(page: Page, namespace: Namespace, slowness: int) -> None:
    namespace.apply([made("Secret", f"cm-{number}") for number in range(1200, 1260)])
    page.open(f"#/list/secrets?ns={namespace.name}")
    page.shows("60 objects")
    text = "cm-1234 -a-b-c-d"
    page.click("#filter")
    with page.browser.slowed(slowness):
        page.press(text, pauses=range(190, 260))  # so that keys arrive while the list is being filtered
    assert page.value("#filter") == text
    page.lists("tbody a", ["cm-1234"])
    page.click("#menu a", "Secret")
    page.shows("cm-1259")
    assert page.value("#filter") == ""


def test_the_namespace_box_keeps_what_is_typed_while_the_page_loads(page: Page, namespace: Namespace) -> None:
    page.open()
    page.shows("Needs attention")
    page.fill("#namespace", "kube-")
    arrive = """return import("./core/route.js").then(async ({ settings }) => {
        settings.value = { namespace: "late" };
        await new Promise((resolve) => setTimeout(resolve, 200));
    })"""
    page.browser.run(arrive)
    page.press("system")
    assert page.value("#namespace") == "kube-system"


def test_going_back_keeps_the_order_and_the_length(page: Page, namespace: Namespace) -> None:
    for number in range(302):
        namespace.create(made("Secret", f"s{number:03}"))
    page.open(f"#/list/secrets?ns={namespace.name}")
    for _ in range(2):
        page.click("th button", "Name")
    page.click("button", "Show more")
    page.click("tbody a", "s301")
    page.shows("Details")
    page.back()
    page.lists("tbody a", [f"s{number:03}" for number in reversed(range(302))])


def test_a_new_kind_is_found_and_has_the_columns_of_its_definition(
    page: Page, cluster: Cluster, namespace: Namespace
) -> None:
    columns = (
        "{name: Age, type: integer, jsonPath: .spec.age}, {name: Seen, type: date, jsonPath: .spec.seen}"
    )
    page.open(f"#/?ns={namespace.name}")
    page.shows("Needs attention")
    comets = PLANETS.replace("planet", "comet").replace("Planet", "Comet")
    cluster.install(comets.replace("{name: Mass, type: integer, jsonPath: .spec.mass}", columns))
    for name, age, hours in (("a", 70, 72), ("b", 8, 9), ("c", 500, 20)):
        seen = (datetime.now(UTC) - timedelta(hours=hours, minutes=1)).strftime("%Y-%m-%dT%H:%M:%SZ")
        namespace.create(made("Comet", name, "example.com/v1", spec={"age": age, "seen": seen}))
    page.fill("#go", f"comet{ENTER}")
    page.lists("tbody td:nth-child(3)", ["70", "8", "500"])
    page.click("th button", "Seen")
    page.lists("tbody td:last-child", ["9h", "20h", "3d"])
