"""The kubelet's credentials for the apiserver: obtaining, watching and replacing them.

With a bootstrap kubeconfig the kubelet requests a client certificate itself. Without one, an administrator
provides the kubeconfig and must replace it in time. After the certificate has expired, the apiserver returns
401, the Lease is not renewed, and the node's conditions become Unknown. Pods keep running.

With `rotateCertificates` the kubelet renews its certificate in both cases. It never overwrites the
administrator's kubeconfig: one for the renewed certificate stands beside that certificate.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Coroutine
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from cryptography import x509

from apimachinery import objects as o
from componentbase.clock import Clock
from componentbase.tasks import until_one_returns
from kubeclient.reload import replaced
from kubeclient.rest import RestClient
from kubeclient.transport import Target, target_of
from kubelet.base.supervisor import supervise
from kubelet.config.certificates import CertificateRefused, CertificateStore, obtain, renew, write_kubeconfig
from pki.kubeconfig import KubeconfigError, load

log = logging.getLogger(__name__)

LONGEST_SLEEP = 60.0  # the longest sleep in seconds, because the wall clock can be changed
Meanwhile = Callable[[Target], Coroutine[Any, Any, None]]
"""Work that runs until cancelled. It gets the API server, without credentials."""


async def _idle(_: Target) -> None:
    await asyncio.Event().wait()


@dataclass(frozen=True, slots=True)
class Credentials:
    """The paths of the credentials. `bootstrap` is empty if an administrator provides the kubeconfig."""

    kubeconfig: Path
    bootstrap: str
    store: CertificateStore
    rotate: bool = False

    @property
    def in_use(self) -> Path:
        """The kubeconfig to connect with."""
        return self._derived if self._derived.exists() else self.kubeconfig

    @property
    def _derived(self) -> Path:
        return self.store.directory / "kubelet-client.kubeconfig"

    def _can_bootstrap(self) -> bool:
        """kubeadm always names a bootstrap kubeconfig, but deletes it once the node has joined."""
        return bool(self.bootstrap) and (Path(self.bootstrap).exists() or not self.kubeconfig.exists())

    async def had(self, node: str, clock: Clock, meanwhile: Meanwhile = _idle) -> None:
        """Make sure that there is a valid client certificate and a kubeconfig that uses it.

        Requests none without a bootstrap kubeconfig. `meanwhile` runs while a request is pending.
        Raises `CertificateRefused` in a group, and OSError.
        """
        if self._derived.exists():
            self._derived.unlink()
        if not self._can_bootstrap():
            if self.rotate and self.store.certificate(clock.now()) is not None:
                await asyncio.to_thread(write_kubeconfig, self.kubeconfig, self._derived, self.store)
            return
        if self.store.certificate(clock.now()) is None:
            end = expiry_of(self.kubeconfig)
            if end is not None and clock.now() < end:
                return  # the existing credentials are still valid
            log.info("no valid client certificate: requesting one with the bootstrap kubeconfig")
            async with RestClient.from_kubeconfig(self.bootstrap, user_agent="kubelet-bootstrap") as client:
                await until_one_returns(
                    obtain(client, self.store, node, clock), meanwhile(self._anonymous_target())
                )
            if self.store.certificate(clock.now()) is None:
                raise CertificateRefused("the certificate that was issued is not valid now")
        await asyncio.to_thread(write_kubeconfig, Path(self.bootstrap), self.kubeconfig, self.store)

    def _anonymous_target(self) -> Target:
        """The bootstrap credentials are meant for the one request, and do not identify this node."""
        return target_of(load(self.bootstrap).anonymous())

    async def spent(self, node: str, clock: Clock) -> None:
        """Wait until the kubelet must reconnect with other credentials.

        This is the case when the certificate was renewed, when it has expired and can be requested again, or
        when someone replaced the kubeconfig.
        """
        ways = [replaced(self.kubeconfig, clock), self._expired(clock)]
        if self.rotate:
            ways.append(supervise("certificate renewal", lambda: self._renewed(node, clock), clock))
        await until_one_returns(*ways)

    async def _renewed(self, node: str, clock: Clock) -> None:
        async with RestClient.from_kubeconfig(self.in_use, user_agent="kubelet") as client:
            await renew(client, self.store, node, clock)

    async def _expired(self, clock: Clock) -> None:
        """Wait until the certificate has expired. Return only if the kubelet can request a new one itself."""
        while (end := expiry_of(self.in_use)) is None or clock.now() < end:
            left = LONGEST_SLEEP if end is None else end - clock.now()
            await clock.sleep(min(left, LONGEST_SLEEP))
        expired = o.format_time(end)
        log.error("the client certificate of %s has expired", self.in_use, extra={"expired": expired})
        if not self._can_bootstrap():
            log.error("the apiserver rejects it: replace the kubeconfig, and it is reloaded")
            await asyncio.Event().wait()


def expiry_of(kubeconfig: Path) -> float | None:
    """The expiry of the kubeconfig's client certificate in epoch seconds. Blocking.

    Infinity if it uses other credentials; None if the kubeconfig is missing or invalid.
    """
    try:
        pem = load(kubeconfig).cert_pem
        if pem is None:
            return float("inf")
        return min(x.not_valid_after_utc.timestamp() for x in x509.load_pem_x509_certificates(pem))
    except KubeconfigError, OSError, ValueError:
        return None
