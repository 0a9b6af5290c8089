"""Console support for a cluster on remote machines, each monitored by an agent that runs over SSH."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import shlex
import signal
from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any

from componentbase import tasks
from deploy.access import unitstatus
from deploy.access.etcdmember import Member, MemberStatus
from deploy.access.host import HostUnreachable
from deploy.machines import plan
from deploy.machines.remote import Machine
from deploy.machines.ssh import explain, reporting_line, user_of
from deploy.plan.units import ETCDCTL
from deploy.topology import Host, Topology
from hardway.console import agent
from hardway.console.watcher import Show
from hardway.probes.units import HostUnits, with_pauses

RETRY_INTERVAL = 5.0  # seconds to wait before reconnecting to a machine
ASK = (*ETCDCTL, "--command-timeout=2s", "endpoint", "status", "-w", "json")


class MachineHosts:
    """Reads the state of the hosts and etcd members of a cluster on remote machines for the console."""

    def __init__(self, topology: Topology) -> None:
        self._topology = topology
        self._hosts = {host.name: HostUnits(host, Machine(host)) for host in topology.hosts}

    def host(self, host: Host) -> HostUnits:
        """Return the last reported state of a machine's units, which is empty until its first report."""
        return self._hosts[host.name]

    async def members(self, show: Show) -> None:
        """Monitor all machines until cancelled, and pass each etcd status update to `show`."""
        async with asyncio.TaskGroup() as group:
            for host in self._topology.hosts:
                step = partial(self._watch, host, show)
                group.create_task(
                    tasks.forever(f"watch {host.name}", step, RETRY_INTERVAL), name=f"watch {host.name}"
                )

    async def _watch(self, host: Host, show: Show) -> None:
        """Run the agent on one machine over SSH, and record its reports until the connection closes."""
        names = [unit.name for unit in plan.units(self._topology, host)]
        commands = [unitstatus.show_command(names), *([ASK] if host.role == "controller" else [])]
        program = [
            "python3",
            "-c",
            await asyncio.to_thread(Path(agent.__file__).read_text),
            json.dumps(commands),
        ]
        process = await asyncio.create_subprocess_exec(
            *reporting_line(host, shlex.join(program)),
            stdin=asyncio.subprocess.DEVNULL,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.PIPE,
            start_new_session=True,  # so that its children, which also hold the pipes, stop with it
        )
        assert process.stdout is not None and process.stderr is not None
        try:
            while line := await process.stdout.readline():
                self._note(*_parse(host, names, json.loads(line)), show)
            cause = explain(user_of(host), (await process.stderr.read()).decode(errors="replace"))
            await process.wait()
            seen = HostUnits(host, Machine(host), error=HostUnreachable(host.name, cause))
            self._note(seen, Member(host.name, error=cause), show)
        finally:
            if process.returncode is None:
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGTERM)
                await process.communicate()

    def _note(self, seen: HostUnits, member: Member, show: Show) -> None:
        self._hosts[seen.host.name] = seen
        if seen.host.role == "controller":
            show(member)


def _parse(host: Host, names: Sequence[str], reading: Mapping[str, Any]) -> tuple[HostUnits, Member]:
    """Parse one agent report into the host's unit states and, on a controller, its etcd member's status."""
    (_, shown, complaint), *of_etcdctl = reading["results"]
    try:
        seen = HostUnits(host, Machine(host), unitstatus.from_systemd(names, shown, reading["now"]))
    except ValueError as error:
        seen = HostUnits(
            host, Machine(host), error=HostUnreachable(host.name, complaint.strip() or str(error))
        )
    member = Member(host.name)
    for code, output, errors in of_etcdctl:
        if code == 0:
            member = Member(host.name, MemberStatus.from_json(json.loads(output)[0]["Status"]))
        else:
            member = Member(host.name, error=(errors.strip().splitlines() or ["does not respond"])[-1][:160])
    return with_pauses(seen, reading["stopped"]), member
