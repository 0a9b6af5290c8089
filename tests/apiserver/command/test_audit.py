"""The flags for the audit log and the audit webhook."""

from __future__ import annotations

import asyncio
import datetime
import time
from collections.abc import Callable
from pathlib import Path

import orjson
import pytest

from apimachinery.objects import Object
from tests.apiserver.command.server import ApiServer
from tests.apiserver.harness import CONFIG_MAPS, config_map
from tests.support.wholedaemon.api import gaps

pytestmark = pytest.mark.medium
RULES = [{"level": "Request", "verbs": ["create"], "users": ["admin"], "omitStages": ["RequestReceived"]}]
Events = Callable[[], list[Object]]


@pytest.fixture(autouse=True)
def _only_creations(server: ApiServer) -> None:
    policy = {"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "rules": RULES}
    server.flags.append(f"--audit-policy-file={server.files.write('policy.yaml', policy)}")


def to_log(server: ApiServer) -> Events:
    file = server.files.folder / "audit/audit.log"
    server.flags += [f"--audit-log-path={file}", "--audit-log-version=audit.k8s.io/v1"]
    return lambda: list(map(orjson.loads, file.read_bytes().splitlines()))


def to_webhook(server: ApiServer) -> Events:
    file = server.files.kubeconfig("audit", "http://audit.test")
    server.flags += [f"--audit-webhook-config-file={file}", "--audit-webhook-version=audit.k8s.io/v1"]
    return lambda: [event for _, _, body in server.webhooks.calls for event in body["items"]]


def arrivals(server: ApiServer, events: Events, sizes: list[int], *flags: str) -> dict[int, int]:
    """Create ConfigMaps of these sizes at once. Returns how many events arrive in each later second."""
    found: dict[int, int] = {}

    async def scenario() -> None:
        await server.ready()
        for number, size in enumerate(sizes):
            await server.ok("POST", CONFIG_MAPS, config_map(f"map-{number}", text="x" * size))
            await asyncio.sleep(0.01)
        await asyncio.sleep(0.5)
        for second in range(20):
            if new := len(events()) - sum(found.values()):
                found[second] = new
            await asyncio.sleep(1)

    server.run(scenario, *flags)
    return found


QUEUES = {
    to_log: (
        "--audit-log-mode=batch --audit-log-batch-max-size=2 --audit-log-batch-max-wait=7s",
        "--audit-log-batch-buffer-size=3",
        "--audit-log-batch-throttle-qps=0.5 --audit-log-batch-throttle-burst=2",
        "--audit-log-batch-throttle-enable",
        "--audit-log-truncate-enabled=true --audit-log-truncate-max-event-size=3000 "
        "--audit-log-truncate-max-batch-size=3000",
    ),
    to_webhook: (
        "--audit-webhook-mode=batch --audit-webhook-batch-max-size=2 --audit-webhook-batch-max-wait=7s",
        "--audit-webhook-batch-buffer-size=3",
        "--audit-webhook-batch-throttle-qps=0.5 --audit-webhook-batch-throttle-burst=2",
        "--audit-webhook-batch-throttle-enable",
        "--audit-webhook-truncate-enabled=true --audit-webhook-truncate-max-event-size=3000 "
        "--audit-webhook-truncate-max-batch-size=3000",
    ),
}
"""For each backend: batches of 2 that wait for 7 s, a short queue, a rate, its switch, and limits of size."""


@pytest.mark.parametrize("backend", QUEUES)
@pytest.mark.parametrize(
    ("throttles", "expected"), [("false", {0: 8, 7: 1}), ("true", {0: 4, 2: 2, 4: 2, 11: 1})]
)
def test_batches_and_their_rate(
    backend: Callable[[ApiServer], Events], throttles: str, expected: dict[int, int], server: ApiServer
) -> None:
    batches, _, rate, switch, _ = QUEUES[backend]
    flags = f"{batches} {rate} {switch}={throttles}".split()
    assert arrivals(server, backend(server), [1] * 9, *flags) == expected


@pytest.mark.parametrize("backend", QUEUES)
def test_a_full_queue_drops_events(backend: Callable[[ApiServer], Events], server: ApiServer) -> None:
    batches, buffer, rate, switch, _ = QUEUES[backend]
    found = arrivals(server, backend(server), [1] * 9, *f"{batches} {buffer} {rate} {switch}".split())
    assert sum(found.values()) == 4 + 3


@pytest.mark.parametrize("backend", QUEUES)
def test_large_events_are_truncated_and_split(
    backend: Callable[[ApiServer], Events], server: ApiServer
) -> None:
    batches, *_, limits = QUEUES[backend]
    events = backend(server)
    assert arrivals(server, events, [5000, 1, 1500, 1500], *f"{batches} {limits}".split()) == {0: 3, 7: 1}
    assert ["requestObject" in each for each in events()] == [False, True, True, True]


def test_a_blocking_webhook_delays_the_request_but_does_not_fail_it(server: ApiServer) -> None:
    server.webhooks.is_down = True
    to_webhook(server)

    async def scenario() -> None:
        await server.ready()
        await server.ok("POST", CONFIG_MAPS, config_map("a"))
        await asyncio.sleep(3)

    server.run(scenario, "--audit-webhook-mode=blocking", "--audit-webhook-initial-backoff=2s")
    calls = server.webhooks.calls
    assert calls[0][0] < 1 and 2 <= gaps(at for at, _, _ in calls)[0] < 3
    assert {host for _, host, _ in calls} == {"audit.test"}


def rotated(folder: Path, days: float) -> Path:
    moment = datetime.datetime.fromtimestamp(time.time() - days * 86400, datetime.UTC)
    file = folder / f"audit-{moment:%Y-%m-%dT%H-%M-%S}.000.log"
    file.write_text("old")
    return file


@pytest.mark.parametrize(
    ("flag", "kept"),
    [
        ("--audit-log-maxbackup=2", [".log"] * 2),
        ("--audit-log-maxage=5", [".log"] * 3),
        ("--audit-log-compress=true", [".gz"] * 4),
    ],
)
def test_a_full_log_is_rotated(flag: str, kept: list[str], server: ApiServer) -> None:
    to_log(server)
    file = server.files.write("audit/audit.log", "x" * (1 << 20))
    for days in (1, 2, 10):
        rotated(file.parent, days)

    async def scenario() -> None:
        await server.ready()
        await server.ok("POST", CONFIG_MAPS, config_map("a"))

    server.run(scenario, "--audit-log-maxsize=1", "--audit-log-format=legacy", flag)
    assert [each.suffix for each in file.parent.glob("audit-*")] == kept
    assert " AUDIT: id=" in file.read_text()
