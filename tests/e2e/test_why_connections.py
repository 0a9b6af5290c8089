"""`why` and `trace` on applications whose faults the API does not show."""

from __future__ import annotations

import re
from collections.abc import Iterator

import pytest

from tests.e2e import groups
from tests.e2e.cluster import Cluster, eventually
from tests.e2e.space import Space, space
from tests.e2e.stuckapps import ROWS, client, pod, service, shared
from tests.support.seeds import sample

pytestmark = [groups.NETWORK, pytest.mark.minutes(2)]


@pytest.fixture(scope="module")
def here(cluster: Cluster) -> Iterator[Space]:
    with space(cluster, "stuck") as made:
        made.apply(*shared(), pod("asker"), client("host-asker", "http://web", hostNetwork=True))
        made.wait("condition=Ready", "pods", "--all")
        yield made


@pytest.mark.parametrize("name", sample(ROWS, 8))
def test_why_names_the_cause(here: Space, name: str) -> None:
    row = ROWS[name]
    here.apply(*row.manifests)

    def is_named() -> bool:
        said = here.cluster.hardway("why", *row.about.split(), "-n", here.name)
        print(said)
        return bool(re.search(row.cause, said.splitlines()[0]) and re.search(row.more, said))

    eventually(f"the cause of {name}", is_named, 120, 2)
    here.kubectl("delete", "--wait=false", "-f", "-", stdin="\n".join(row.manifests))


@pytest.mark.parametrize(
    ("source", "target", "code", "words"),
    [
        ("asker", "http://web", 0, "the response to GET /: 200"),
        ("asker", "web.stuck:80", 0, "web.stuck.svc.cluster.local at"),
        ("asker", "https://web:80", 1, "speaks plain HTTP"),
        ("asker", "web:8080", 1, "has no port 8080"),
        ("asker", "kubernetes", 1, "kubernetes.default"),
        ("host-asker", "svc/web", 1, "hostNetwork"),
    ],
)
def test_trace_resolves_the_name_in_the_pod(
    here: Space, source: str, target: str, code: int, words: str
) -> None:
    assert words in here.cluster.hardway("trace", "-n", here.name, source, target, code=code)


def test_why_does_not_use_up_a_server_that_accepts_one_connection(here: Space) -> None:
    here.apply(pod("once", "nc -l -p 8080", restartPolicy="Never"), service("once"))
    here.wait("condition=Ready", "pod/once")
    eventually(
        "the port is tested",
        lambda: "TCP to its cluster IP" in here.cluster.hardway("why", "svc/once", "-n", here.name),
    )
    assert "No fault found" in here.cluster.hardway("why", "svc/once", "-n", here.name)
