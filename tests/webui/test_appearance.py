"""Every view can be read in both themes, and fits a phone."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from hardway.testing import Namespace
from tests.hardway.console import contrast
from tests.webui.driving import Page
from tests.webui.objects import pod, workload

pytestmark = [pytest.mark.slow, pytest.mark.needs("chromedriver"), pytest.mark.timeout(300)]


def views(page: Page, namespace: Namespace) -> Iterator[str]:
    """Show one view after the other, and yield its route."""
    namespace.apply([workload(pull="not found"), pod("web", logs="hello\n", exec='{"sh": "hello"}')])
    page.open()
    for route, text in {
        f"#/?ns={namespace.name}": "cannot be pulled",
        "#/list/nodes": "node-2",
        "#/object/nodes//node-0": "Allocatable",
        f"#/object/deployments.apps/{namespace.name}/shop": "Edit Deployment",
        f"#/object/deployments.apps/{namespace.name}/shop?tab=yaml": "apiVersion",
        f"#/object/pods/{namespace.name}/web?tab=logs": "hello",
        f"#/object/pods/{namespace.name}/web?tab=terminal": "has exited",
        "#/new": "busybox",
    }.items():
        page.go(route)
        page.shows(text)
        yield route


def test_all_text_can_be_read_in_light_and_dark(page: Page, namespace: Namespace) -> None:
    for route in views(page, namespace):
        assert contrast.problems(page.browser) == [], route


def test_the_page_fits_a_phone(page: Page, namespace: Namespace) -> None:
    with page.browser.phone(360):
        for route in views(page, namespace):
            assert page.browser.overflow() <= 0, route
        assert page.browser.run("return arguments[0].clientWidth", page.find("#namespace")) > 140


def test_the_menu_breaks_no_word_of_a_kind(page: Page) -> None:
    broken = """
        const words = [...document.querySelectorAll('#menu a')].flatMap((link) => [...link.childNodes]);
        return words.filter((word) => {
            const range = document.createRange();
            range.selectNodeContents(word);
            return range.getClientRects().length > 1;
        }).map((word) => word.textContent)"""
    page.open()
    page.shows("ValidatingAdmissionPolicyBinding", within="#menu")
    assert page.browser.run(broken) == []
