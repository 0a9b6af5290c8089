"""Manager processes of a test, and waiting for what they do."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path
from typing import Any

import pytest

from apimachinery import errors
from tests.apiserver import devserver
from tests.support import commandlines
from tests.support.launcher import Daemon

SHORT_LEASE = (
    "--leader-elect-lease-duration=4s",
    "--leader-elect-renew-deadline=3s",
    "--leader-elect-retry-period=1s",
)


class Manager(Daemon):
    """`python -m MODULE` with a short lease."""

    def __init__(self, module: str, flags: Sequence[str], log: Path) -> None:
        super().__init__([*commandlines.ours(module), *flags, *SHORT_LEASE], log)

    def supervise(self) -> None:
        """Start it again if it has lost its lease, which is short for a busy machine."""
        if self.has_exited and "LeaseLost" in self.log.read_text()[-1000:]:
            self.start()


def controller_manager(server: devserver.Running, log: Path) -> Manager:
    """The whole controller manager, with its own certificate and RBAC."""
    pki = server.inventory.directory
    flags = [
        f"--kubeconfig={pki / 'controller-manager.kubeconfig'}",
        "--use-service-account-credentials",
        "--allocate-node-cidrs",
        "--cluster-cidr=10.200.0.0/16",
        f"--root-ca-file={pki / 'ca.pem'}",
        "--secure-port=0",
        "--node-monitor-period=1s",
        "--node-monitor-grace-period=8s",
    ]
    return Manager("controllers", flags, log)


async def until(true: Callable[[], Awaitable[Any]], manager: Manager, seconds: float = 60) -> None:
    """Wait for a condition. What is not found yet may still come."""
    for _ in range(int(seconds / 0.2)):
        manager.supervise()
        try:
            if await true():
                return
        except errors.StatusError as error:
            if not errors.is_not_found(error):
                raise
        await asyncio.sleep(0.2)
    pytest.fail("not reached; the manager says:\n" + manager.log_tail())
