"""Each flag of the scheduler reaches the code that uses it. See `tests/support/wiring.py`."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest

from kubeclient import transport
from scheduler import app
from scheduler.loop import SchedulingLoop
from tests.support import wiring, wiringrows
from tests.support.wiring import (
    Place,
    Start,
    logged,
    passed_to,
    running,
    tasks_named,
)

pytestmark = pytest.mark.medium


def with_election(place: Place) -> Start:
    rows = [
        *wiringrows.manager_rows(place),
        *wiringrows.tracing_rows(place),
        *passed_to(transport.load_ca, {f"--master={place.server}": "master"}),
        tasks_named("secure-port events informers"),
        *running(SchedulingLoop, {"--leader-elect=true": (lambda call: call.fence is not None, True)}),
        *passed_to(SchedulingLoop, {"--kube-api-qps=501": "client._bucket._rate"}),
    ]
    return Start(rows, stubs=[wiringrows.NO_TRACING], needs_request=True)


def from_a_file(place: Place) -> Start:
    config = {
        "apiVersion": "kubescheduler.config.k8s.io/v1",
        "kind": "KubeSchedulerConfiguration",
        "clientConnection": {"kubeconfig": str(place.kubeconfig())},
        "profiles": [{"schedulerName": "mine"}],
    }
    file = place.file("scheduler.yaml", config)
    rows = [
        *passed_to(SchedulingLoop, {f"--config={file}": (lambda call: list(call.profiles), ["mine"])}),
        *running(SchedulingLoop, {"--leader-elect=false": ("fence", None)}),
        logged("--kube-api-qps=5", "--kube-api-qps has no effect"),
    ]
    return Start(rows, ["--secure-port=0"])


STARTS = (with_election, from_a_file)


@pytest.mark.parametrize("start", STARTS)
def test_flags_reach_the_code_that_uses_them(start: Callable[[Place], Start], short_path: Path) -> None:
    place = Place(short_path)
    wiring.check(app.main, app.declare_flags(), place, start(place))


def test_every_flag_has_a_row(tmp_path: Path) -> None:
    place = Place(tmp_path)
    assert not wiring.unchecked(
        app.declare_flags(), [start(place) for start in STARTS], wiringrows.ONLY_LEASES
    )
