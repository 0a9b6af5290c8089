"""Bare hosts in a simulated outside world. Its second name server says that its registry is Docker Hub."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

import pytest

from deploy.plan.state import State
from tests.bare.hosts import Hosts
from tests.e2e.registry import PASSWORD, USER
from tests.support.internet import HUB, WEB
from tests.support.world import DNS, LINK_LOCAL, MACHINE, World, world

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.minutes(2),
    pytest.mark.needs("root", "slirp4netns"),
    pytest.mark.timeout(600),
]

CONTAINERD = "systemd-run --service-type=notify /srv/downloads/worker/containerd"
FETCH = "/srv/downloads/worker/ctr content fetch"


@pytest.fixture(scope="module")
def there(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    with world(tmp_path_factory.mktemp("world")) as made:
        yield made


def on_its_machine(there: World, outside: str) -> Hosts:
    """Without the variables of the real machine, such as its proxy and its authorities."""
    hosts = Hosts(State("bare-test", there.folder / "state"))
    variables = ("PATH=/usr/sbin:/usr/bin", "HOME=/root", f"HARDWAY_OUTSIDE={outside}")
    return replace(hosts, program=(*there.machine, "env", "-i", *variables, *hosts.program))


@pytest.fixture(scope="module")
def hosts(there: World) -> Iterator[Hosts]:
    made, before = on_its_machine(there, ""), there.network_of_the_machine()
    try:
        made.must("up")
        made.sh("node-0", f"eventually getent hosts www.example.org; {CONTAINERD}")
        yield made
    finally:
        made.must("clean")
    assert there.network_of_the_machine() == before


def status_of(hosts: Hosts, url: str) -> str:
    return hosts.sh("node-0", f"curl -s -m 60 -o /dev/null -w '%{{http_code}}' {url} || true")


def test_a_host_reaches_what_the_machine_reaches_but_for_the_guards(hosts: Hosts) -> None:
    assert hosts.sh("node-0", "curl -fsS www.example.org") == f"hello {MACHINE}\n"
    hosts.sh("node-0", f"{FETCH} --user {USER}:{PASSWORD} registry.example.org/web:1")
    assert status_of(hosts, LINK_LOCAL) == "000"


def test_substitutes_are_only_for_a_registry_that_is_not_reached(hosts: Hosts, there: World) -> None:
    busybox = f"https://{HUB}/v2/library/busybox/manifests/latest"
    assert status_of(hosts, busybox) == "200"
    there.ask_at("198.51.100.54")
    try:
        assert status_of(hosts, busybox) == "401"
        hosts.sh("node-1", f"{CONTAINERD}; {FETCH} --user {USER}:{PASSWORD} docker.io/library/web:1")
        assert status_of(hosts, f"https://{HUB}/v2/hardway/unknown/manifests/1") == "404"
        assert status_of(hosts, "https://registry.k8s.io/v2/pause/manifests/3.10") == "200"
    finally:
        there.ask_at(DNS)


def test_the_setting_closes_egress_of_running_hosts(hosts: Hosts, there: World) -> None:
    assert status_of(hosts, WEB) == "200"
    on_its_machine(there, "none").must("up")
    assert status_of(hosts, WEB) == "000"
    assert hosts.sh("node-0", "getent hosts www.example.org || true") == ""
