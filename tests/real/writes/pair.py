"""Both servers side by side. Each write goes to both, and each difference is recorded with its history."""

from __future__ import annotations

import contextlib
import json
import subprocess
from collections import Counter
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

from apimachinery.objects import Object
from componentbase import linux
from tests.real import servers
from tests.real.writes import compare, edits
from tests.real.writes.server import TABLE, Response, Server, Write

# They refuse an object because of other objects, so its own rules would never be reached.
_PLUGINS = (
    "--disable-admission-plugins="
    "LimitRanger,PersistentVolumeClaimResize,Priority,ResourceQuota,RuntimeClass,ServiceAccount"
)
_NEWER_PLUGINS = ",PodResizeValidator"  # an older server does not know it
# These are off in 1.34, and we have most of them in every emulated version.
_GATES = (
    *("DRAConsumableCapacity", "DRADeviceBindingConditions", "DRADeviceTaints"),
    *("DRAPartitionableDevices", "MutableCSINodeAllocatableCount"),
)


class Finding(NamedTuple):
    kind: str
    difference: compare.Difference
    history: tuple[str, ...]  # the object, the writes that were accepted, and the request that differed

    def __str__(self) -> str:
        where, real, ours = self.difference
        return "\n    ".join([f"{self.kind} {where}", f"real: {real}", f"ours: {ours}", *self.history])


class Pair:
    def __init__(self, real: Server, ours: Server) -> None:
        self.real = real
        self.ours = ours
        self.findings: list[Finding] = []
        self.counts: Counter[str] = Counter()
        self.in_step = False  # True while both servers have the object, and it is the same
        self._kind = ""
        self._history: list[str] = []

    def create(self, obj: Object, write: Write | None = None, *, causes: bool = False) -> Response:
        """Begin anew with this object, after the edits of `write`. Returns the real server's response."""
        write = write or Write("create")
        self._kind, self._history = obj["kind"], [json.dumps(obj)]
        self.in_step = True
        edited = edits.apply(obj, write.edits)
        response = self._ask(
            str(write), lambda server: server.create(edited, protobuf=write.protobuf), causes
        )
        self.in_step &= response.ok
        return response

    def change(self, write: Write, *, causes: bool = False) -> Response:
        return self._ask(str(write), lambda server: server.change(write), causes)

    def read_table(self) -> None:
        self._ask("table", lambda server: server.read(TABLE), False)

    def delete(self) -> None:
        self._ask("delete", Server.delete, False)

    def _ask(self, description: str, request: Callable[[Server], Response], causes: bool) -> Response:
        real, ours = request(self.real), request(self.ours)
        self.counts["accepted" if real.ok else "refused"] += 1
        for difference in compare.differences(real, ours, causes=causes):
            self.findings.append(Finding(self._kind, difference, (*self._history, description)))
            if (real.ok or ours.ok) and not difference.where.startswith(("warning", "column")):
                self.in_step = False
        if real.ok:
            self._history.append(description)
        return real


@contextlib.contextmanager
def both_servers(folder: Path) -> Iterator[Pair]:
    gates = "--feature-gates=" + ",".join(f"{gate}=true" for gate in _GATES)
    plugins = _PLUGINS + _NEWER_PLUGINS
    emulated = f"--emulated-version=1.{servers.minor()}"
    with _without_network(), contextlib.ExitStack() as stack:
        real_plugins = _PLUGINS if servers.is_older() else plugins
        real = Server(stack.enter_context(servers.real(folder / "real", real_plugins, gates)))
        stack.callback(real.close)
        ours = Server(stack.enter_context(servers.ours(folder / "ours", plugins, gates, emulated)))
        stack.callback(ours.close)
        for server in (real, ours):
            server.request("POST", "/api/v1/namespaces", {"metadata": {"name": "default"}})
        yield Pair(real, ours)


@contextlib.contextmanager
def _without_network() -> Iterator[None]:
    """Give this thread and its children only loopback. Generated objects name hosts and addresses."""
    with Path("/proc/thread-self/ns/net").open() as original:
        linux.unshare(linux.CLONE_NEWNET)
        try:
            subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
            yield
        finally:
            linux.setns(original.fileno())
