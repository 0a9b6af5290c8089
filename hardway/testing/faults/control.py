"""Starts the fault proxy process and sends it commands. It imports no third-party packages."""

from __future__ import annotations

import contextlib
import dataclasses
import http.client
import json
import subprocess
import tempfile
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from hardway import importpath
from hardway.testing import waiting
from hardway.testing.faults.rules import Fault
from hardway.testing.http import TIMEOUT, ApiError

REPORT_SECONDS = 0.2  # how long to wait for the proxy process to exit after a connection breaks


class Unmatched(AssertionError):
    """Raised when a fault never matched a request, so the test did not exercise the failure it meant to."""


class Proxy:
    """Runs the fault proxy as a subprocess, which stops on `close` or when this process exits.

    Raises Died if the proxy fails to start.
    """

    def __init__(self) -> None:
        self._log = tempfile.NamedTemporaryFile(prefix="hardway-faults-")  # noqa: SIM115 - until `close`
        self._process = subprocess.Popen(
            importpath.command("hardway.testing.faults.server"),
            env=importpath.environment(),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=self._log,
            text=True,
            start_new_session=True,
        )
        assert self._process.stdout is not None
        self.url = self._process.stdout.readline().strip()
        if not self.url:
            with contextlib.closing(self):
                self._process.wait()
                self.check()
        waiting.guards.append(self.check)

    def check(self) -> None:
        if (status := self._process.poll()) is not None:
            raise waiting.Died(waiting.death("the fault proxy", status, Path(self._log.name)))

    def call(self, method: str, url: str, body: bytes | None = None) -> dict[str, Any]:
        """Send a request to the proxy's control API, and return the JSON response.

        Raises ApiError for an error response, Died if the proxy has exited, and OSError for other connection
        errors.
        """
        parts = urlsplit(url)
        try:
            with contextlib.closing(http.client.HTTPConnection(parts.netloc, timeout=TIMEOUT)) as connection:
                connection.request(method, f"{parts.path}?{parts.query}", body)
                response = connection.getresponse()
                content: dict[str, Any] = json.load(response)
        except OSError:
            with contextlib.suppress(subprocess.TimeoutExpired):
                self._process.wait(REPORT_SECONDS)
            self.check()
            raise
        if response.status >= 400:
            raise ApiError(response.status, content)
        return content

    def close(self) -> None:
        if self.check in waiting.guards:
            waiting.guards.remove(self.check)
        with self._log, self._process:
            self._process.kill()


@dataclass(frozen=True, slots=True)
class SetFault:
    """A handle for an active fault. As a context manager, it removes the fault when the block ends."""

    faults: Faults
    number: int

    @property
    def matched(self) -> int:
        """Return how many times the fault has been injected."""
        return self.faults.counts()[self.number][1]

    def wait(self, seconds: float = waiting.SECONDS) -> None:
        """Wait until the fault has been injected at least once. Raises TimeoutError after `seconds`."""
        waiting.eventually(lambda: self.matched, seconds)

    def lift(self) -> None:
        self.faults.lift(self.number)

    def __enter__(self) -> SetFault:
        return self

    def __exit__(self, *details: object) -> None:
        self.lift()


class Faults:
    """Injects faults into one client's API requests.

    Each method that sets a fault also accepts `name`, `skip` and `times`, and raises ValueError for invalid
    arguments.
    """

    def __init__(self, proxy: Proxy, client: str, restarts: bool) -> None:
        self._restarts = restarts
        self._proxy, self._url = proxy, f"{client}/faults"

    def answer(self, status: int, verb: str = "", resource: str = "", **which: Any) -> SetFault:
        """Answer a matching request with the error `status`, without forwarding it to the API server."""
        return self.add(Fault("answer", verb, resource, status=status, **which))

    def lose(self, verb: str = "write", resource: str = "", **which: Any) -> SetFault:
        """Let a request succeed, and close the connection without a response."""
        return self.add(Fault("lose", verb, resource, **which))

    def delay(self, seconds: float, verb: str = "", resource: str = "", **which: Any) -> SetFault:
        """Delay a matching request by `seconds` before forwarding it to the API server."""
        return self.add(Fault("delay", verb, resource, seconds=seconds, **which))

    def hold(
        self, resource: str = "", seconds: float | None = None, after: str = "", **which: Any
    ) -> SetFault:
        """Delay the delivery of watch events, starting now or at the next request with the verb `after`."""
        return self.add(Fault("hold", after, resource, seconds=seconds, **which))

    def end_watch(self, resource: str = "", **which: Any) -> SetFault:
        """Close an open watch on the resource, or the next watch if none is open."""
        return self.add(Fault("end", "", resource, **which))

    def expire_watch(self, resource: str = "", **which: Any) -> SetFault:
        """End an open watch on the resource with a 410 Gone error, or the next watch if none is open."""
        return self.add(Fault("expire", "", resource, **which))

    def restart_api(
        self, seconds: float | None = None, verb: str = "", resource: str = "", **which: Any
    ) -> SetFault:
        """Simulate an API server restart.

        The proxy drops all connections, refuses new ones for a while, and expires the watches.
        """
        return self.add(Fault("restart", verb, resource, seconds=seconds, **which))

    def crash(self, verb: str = "write", resource: str = "", **which: Any) -> SetFault:
        """Let a request succeed, kill the operator before it receives the response, and restart it."""
        return self.add(Fault("crash", verb, resource, **which))

    def add(self, fault: Fault) -> SetFault:
        if fault.do == "crash" and not self._restarts:
            raise ValueError("only an operator that runs as a process can crash: use hardway.operator")
        made = self._proxy.call("POST", self._url, json.dumps(dataclasses.asdict(fault)).encode())
        return SetFault(self, made["number"])

    def lift(self, number: int | None = None) -> None:
        """Remove all faults, or only the fault `number`. Delayed requests and events then continue."""
        self._proxy.call("DELETE", self._url if number is None else f"{self._url}/{number}")

    def counts(self) -> list[tuple[Fault, int]]:
        """Return each fault with the number of times that it was injected."""
        listed = self._proxy.call("GET", self._url)["faults"]
        counts = [each.pop("matched") for each in listed]
        return [*zip(map(Fault.read, listed), counts, strict=True)]

    def verify(self) -> None:
        """Raise Unmatched if any fault was never injected."""
        if unmatched := [str(fault) for fault, matched in self.counts() if not matched]:
            raise Unmatched(f"a fault never matched: {'; '.join(unmatched)}")
