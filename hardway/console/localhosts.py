"""Watches the hosts of a local cluster: supervisors through their sockets, etcd through the observer."""

from __future__ import annotations

import asyncio
import contextlib
import os
import sys
from dataclasses import dataclass

import orjson

from componentbase import wellknown
from deploy.access.control import Control, HostDown, Refused
from deploy.addons import leftout
from deploy.plan.state import State
from deploy.topology import Topology
from hardway.console.watcher import Reading, Show

OBSERVER_LINE = 1 << 16


@dataclass(frozen=True)
class LocalHosts:
    """A Watcher for a running cluster."""

    topology: Topology
    state: State

    def host(self, name: str) -> Reading:
        """The response of a supervisor."""
        try:
            reading = Control(name, self.state.socket(name)).call("status")
        except (HostDown, Refused, OSError) as error:
            return {"error": str(error)}
        metrics = reading["units"].get(leftout.METRICS_UNIT)
        is_stopped = metrics is not None and metrics["state"] != "running"
        if is_stopped and leftout.METRICS in leftout.causes(self.topology, self.state):
            del reading["units"][leftout.METRICS_UNIT]  # the user wants it so, and it is no failure
        return reading

    async def members(self, show: Show) -> None:
        """Run the observer until it exits. Raises RuntimeError."""
        endpoints = {
            f"https://{host.address}:{wellknown.ETCD_PORT}": host.name
            for host in self.topology.by_role("controller")
        }
        command = [
            *(sys.executable, "-m", "hardway.console.observer"),
            *("--network", os.fspath(self.state.router_netns)),
            *("--certificates", os.fspath(self.state.root / "pki"), *endpoints),
        ]
        process = await asyncio.create_subprocess_exec(
            *command,
            stdin=asyncio.subprocess.PIPE,
            stdout=asyncio.subprocess.PIPE,
            limit=OBSERVER_LINE,
        )
        try:
            assert process.stdout is not None
            while line := await process.stdout.readline():
                readings = orjson.loads(line)
                show({name: readings[endpoint] for endpoint, name in endpoints.items()})
        finally:
            if process.stdin is not None:
                process.stdin.close()
            with contextlib.suppress(ProcessLookupError):
                process.terminate()
            await process.wait()
        raise RuntimeError(f"the observer exited with {process.returncode}")
