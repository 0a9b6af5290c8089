"""Where requests go, and which of them count as lost."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from typing import Any

import pytest

from componentbase import virtualtime
from hardway.application.run.traffic import STEADY, STEADY_TIMEOUT, Request, Traffic
from hardway.chaos.checks.observed import Period, Requests, Via
from tests.hardway.application.cases import Case, rows

BOTH = ("worker-0", "worker-1")


class Sender:
    """Sends one request a second. A request from one of the `failing` workers is lost."""

    def __init__(self, *failing: str) -> None:
        self.failing = failing
        self.sent: list[Request] = []

    def interval(self, ports: int) -> float:
        return 1.0

    def send(self, request: Request, to: Requests, done: Callable[[bool], None]) -> None:
        self.sent.append(request)
        done(request.worker not in self.failing)


def addressed(fault: str = "rollout", *targets: str) -> Case:
    case = Case(fault).set("service.clusterIP", "10.96.0.1").set("port.sent", 0)
    return case.set("strike.targets", targets).set("strike.ended", 0.0)


async def send_for(seconds: float, traffic: Traffic, *meanwhile: Callable[[], object]) -> None:
    """Send requests for this time, and for the same time again after each change."""
    async with asyncio.TaskGroup() as group:
        sending = group.create_task(traffic.run())
        await asyncio.sleep(seconds - 0.5)
        for change in meanwhile:
            change()
            await asyncio.sleep(seconds)
        sending.cancel()


@rows(
    {
        "workers take turns": (addressed(), (), "0101", 4, 0),
        "a loss counts": (addressed(), BOTH[:1], "0101", 4, 2),
        "a failed worker sends nothing": (addressed("power-off", "worker-0"), (), "1111", 4, 0),
        "a drained worker still sends": (addressed("drain", "worker-0"), (), "0101", 4, 0),
        "a fault that has ended": (
            addressed("power-off", "worker-0").set("strike.ended", 1.0),
            BOTH[:1],
            "0101",
            4,
            2,
        ),
        "a failed controller is no client": (
            addressed("power-off", "worker-0", "controller-0"),
            (),
            "1111",
            4,
            0,
        ),
        "the loss of all workers is an outage": (addressed("power-off", *BOTH), BOTH, "0101", 4, 4),
        "a removed port": (addressed().set("port.is_removed", True), (), "", 0, 0),
    }
)
def test_the_workers_that_send_and_the_requests_that_count(case: Any) -> None:
    case, failing, order, sent, lost = case
    sender = Sender(*failing)
    virtualtime.run(send_for(4, Traffic(sender, case.run)))
    assert sender.sent == [Request(f"worker-{number}", "10.96.0.1", 80) for number in order]
    assert (case.port.sent, len(case.port.lost)) == (sent, lost)


def test_a_recovering_worker_counts_again_only_after_a_served_request() -> None:
    case, sender = addressed("power-off", "worker-0"), Sender("worker-0")
    changes = (
        lambda: case.set("strike.ended", 1.0),
        lambda: setattr(sender, "failing", ()),
        lambda: setattr(sender, "failing", BOTH[:1]),
    )
    virtualtime.run(send_for(2, Traffic(sender, case.run), *changes))
    assert (len(sender.sent), case.port.sent, len(case.port.lost)) == (8, 7, 1)


def destinations(via: Via, unready_for: float, **options: Any) -> tuple[set[Any], int]:
    """Send 20 requests. Of two pods, the first has been unready for some time."""
    case, sender = addressed(), Sender()
    case.service.update(type="LoadBalancer", externalTrafficPolicy="Local")
    case.set("service.ports.0.nodePort", 30000).set("port.via", via).set("new.services", {})
    case.old.pod["status"] = {"podIP": "10.0.0.2", "hostIP": "10.1.0.2"}
    case.pods[1].pod["status"]["hostIP"] = "10.1.0.1"
    case.old.services[case.service_ref].ports = options.get("ports", {"": 8080})

    async def main() -> None:
        traffic = Traffic(sender, case.run)
        for _ in range(20):
            now = time.monotonic()
            case.old.services[case.service_ref].ready = [Period(now - 99, now - unready_for)]
            case.pods[1].services[case.service_ref].ready = [Period(now - options.get("other_ready_for", 99))]
            await send_for(1, traffic)

    virtualtime.run(main())
    return {each[1:] for each in sender.sent}, len(case.port.lost)


OLD_POD, OTHER_POD, OLD_NODE, OTHER_NODE = (
    ("10.0.0.2", 8080),
    ("10.0.0.1", 8080),
    ("10.1.0.2", 30000),
    ("10.1.0.1", 30000),
)


@pytest.mark.parametrize(
    ("via", "unready_for", "options", "expected"),
    [
        (Via.DNS, 0.9, {}, {OLD_POD, OTHER_POD}),
        (Via.DNS, 1.1, {}, {OTHER_POD}),
        (Via.DNS, 0.9, {"ports": {}}, {OTHER_POD}),
        (Via.DNS, 1.1, {"other_ready_for": 0.9}, set()),
        (Via.LOAD_BALANCER, 9.9, {}, {OLD_NODE, OTHER_NODE}),
        (Via.LOAD_BALANCER, 10.1, {}, {OTHER_NODE}),
        (Via.LOAD_BALANCER, 9.9, {"other_ready_for": 4.9}, {OLD_NODE}),
        (Via.CLUSTER_IP, 0, {}, {("10.96.0.1", 80)}),
    ],
)
def test_dns_and_a_load_balancer_follow_the_ready_pods_with_a_delay(
    via: Via, unready_for: float, options: Any, expected: Any
) -> None:
    assert destinations(via, unready_for, **options) == (expected, 0 if expected else 20)


@pytest.mark.parametrize(
    ("lost_until", "waited", "failing"),
    [(None, STEADY, 0), (10, 10 + STEADY, 0), (999, STEADY_TIMEOUT + 7.5, 1)],
)
def test_a_port_is_steady_after_some_seconds_without_a_loss(
    lost_until: float | None, waited: float, failing: int
) -> None:
    case = Case().set("old.pod.metadata.annotations", {"simulate.hardway.dev/start-seconds": "5"})

    async def main() -> tuple[float, int]:
        began = time.monotonic()
        case.port.lost += [began + lost_until] if lost_until else []
        ports = await Traffic(Sender(), case.run).wait_until_steady()
        return time.monotonic() - began, len(ports)

    assert virtualtime.run(main()) == (pytest.approx(waited, abs=0.51), failing)


def test_uncounted_requests_leave_the_earlier_counts() -> None:
    case = Case("drain", 17).set("service.clusterIP", "10.96.0.1")
    traffic = Traffic(Sender(*BOTH), case.run)
    with traffic.uncounted():
        virtualtime.run(send_for(2, traffic))
        assert case.port.sent == 102
    assert (case.port.sent, case.port.lost) == (100, [17])
