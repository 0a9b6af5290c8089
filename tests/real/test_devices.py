"""The real kube-apiserver gives the outcomes that the quick tests expect for slices and claims."""

from __future__ import annotations

import contextlib
from pathlib import Path

import pytest

from tests.apiserver.kinds.devicesteps import STEPS
from tests.real import servers
from tests.real.access.client import Client

pytestmark = [pytest.mark.slow, pytest.mark.needs("kube-apiserver")]
GATES = "--feature-gates=DRADeviceTaints=true,DRAPartitionableDevices=true"  # off in 1.34, on in 1.36


def test_the_outcomes_are_those_of_kube_apiserver(tmp_path: Path) -> None:
    with (
        servers.real(tmp_path / "real", GATES) as server,
        contextlib.closing(Client(server, tmp_path / "unused")) as api,
    ):
        for step in STEPS:
            response, document = api.send(step.method, step.path, step.body)
            step.check(response.status, document)
