"""The proxies of a node, one for each IP family, seen as one. Upstream: pkg/proxy/metaproxier."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial

from componentbase.tasks import all_of
from kubeproxy.model import HealthCheck
from kubeproxy.proxy import Proxy


class MetaProxy:
    """It is as healthy, and as up to date, as the worse of its proxies."""

    def __init__(self, proxies: Sequence[Proxy]) -> None:
        self.proxies = proxies
        self.on_synced: list[Callable[[dict[int, HealthCheck]], None]] = []
        self._checks: dict[Proxy, dict[int, HealthCheck]] = {}
        for proxy in proxies:
            proxy.on_synced.append(partial(self._synced, proxy))

    async def run(self) -> None:
        await all_of(proxy.run() for proxy in self.proxies)

    def _synced(self, proxy: Proxy, checks: dict[int, HealthCheck]) -> None:
        """A health-check node port serves both families. A pod with two addresses counts once."""
        self._checks[proxy] = checks
        if len(self._checks) < len(self.proxies):
            return
        merged: dict[int, HealthCheck] = {}
        for of_family in self._checks.values():
            for port, check in of_family.items():
                merged[port] = max(check, merged.get(port, check), key=lambda each: each.local_endpoints)
        for notify in self.on_synced:
            notify(merged)

    @property
    def healthy(self) -> bool:
        return all(proxy.healthy for proxy in self.proxies)

    @property
    def last_synced(self) -> float:
        return min(proxy.last_synced for proxy in self.proxies)

    @property
    def lag(self) -> float:
        return max(proxy.lag for proxy in self.proxies)

    @property
    def drifted(self) -> list[str]:
        return [name for proxy in self.proxies for name in proxy.drifted]

    @property
    def node_eligible(self) -> bool:
        return self.proxies[0].node_eligible
