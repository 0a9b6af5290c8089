"""The lists in a browser: their rows, filter, order and selection."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

import pytest

from hardway.testing import Namespace
from tests.hardway.console.webdriver import ENTER
from tests.webui.driving import DOWN, Page
from tests.webui.objects import kubectl, made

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
