"""Collects the state of all bare hosts by running `hardway.barecheck.probe` on each of them."""

from __future__ import annotations

import json
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from deploy import topology
from deploy.bare import access, layout
from deploy.plan.state import State
from hardway.barecheck.facts import Facts, Host
from pki.clock import utc_now

TIMEOUT = 120


def _probe(state: State, host: topology.Host) -> Host:
    command = [
        *access.python("hardway.barecheck.probe"),
        host.name,
        host.address,
        f"{layout.DOWNLOADS}/client",
    ]
    try:
        done = access.BareHost(state, host.name).run(command, timeout=TIMEOUT)
    except subprocess.TimeoutExpired:
        raise OSError(f"{host.name} has not responded within {TIMEOUT} s") from None
    if done.returncode:
        raise OSError(f"cannot inspect {host.name}: {_cause(done.returncode, done.stderr)}")
    return Host(**json.loads(done.stdout))


def _cause(code: int, stderr: str) -> str:
    """Describe why the probe failed. An exit code of 128 + N means that it was killed by signal N."""
    for number in signal.Signals:
        if code in (-number, 128 + number):
            return f"the probe was killed by {number.name}"
    return "".join(stderr.splitlines()[-1:]) or f"the probe exited with code {code}"


def collect(state: State) -> Facts:
    """Probe all bare hosts in parallel and return their state.

    Raises HostDown, or OSError if a probe fails.
    """
    with ThreadPoolExecutor(len(layout.HOSTS)) as pool:
        return Facts({host.name: host for host in pool.map(partial(_probe, state), layout.HOSTS)}, utc_now())
