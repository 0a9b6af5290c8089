"""The page's tests share a browser, and an API server with simulated nodes. Each has its own namespace."""

from __future__ import annotations

import random
from collections.abc import Iterator

import pytest

from hardway.testing import Cluster, Namespace, eventually, start
from tests.hardway.console.webdriver import Browser, chromium
from tests.webui.driving import Page, relay
from tests.webui.gate import Gate
from tests.webui.objects import PLANETS, SECONDS


@pytest.fixture(scope="package")
def cluster() -> Iterator[Cluster]:
    running = start("nodes")
    try:
        # The browser needs much of the machine, so it starts after everything else.
        eventually(lambda: len(running.api.get("/api/v1/nodes")["items"]) == 3, SECONDS)
        running.install(PLANETS)
        yield running
    finally:
        running.close()


@pytest.fixture(scope="package")
def gate(cluster: Cluster) -> Iterator[Gate]:
    with Gate(cluster.url) as made:
        yield made


@pytest.fixture(scope="package")
def address(cluster: Cluster, gate: Gate) -> Iterator[str]:
    """The address of the page for the administrator, whose kubeconfig names no namespace."""
    with relay(gate.kubeconfig(cluster.kubeconfig, cluster.kubeconfig.parent)) as found:
        yield found


@pytest.fixture(scope="package")
def browser(cluster: Cluster) -> Iterator[Browser]:
    with chromium(height=1100) as made:
        yield made


@pytest.fixture
def page(browser: Browser, address: str, request: pytest.FixtureRequest) -> Iterator[Page]:
    made = Page(browser, address, random.Random(request.node.name))
    yield made
    faults = made.faults()
    made.close()
    assert faults == []


@pytest.fixture
def namespace(cluster: Cluster) -> Namespace:
    """A new namespace. It is not deleted, because the next test would have to wait for that."""
    return cluster.namespace()


@pytest.fixture
def twin(cluster: Cluster) -> Namespace:
    """A second namespace, in which kubectl does what the page does in the first."""
    return cluster.namespace()
