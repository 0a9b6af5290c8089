"""What one DRA driver has reported about the health of its devices (KEP-4680). Pure.

A report expires, so a driver that hangs does not keep its devices healthy. Reports are not stored: after a
restart of the kubelet, the health is unknown until the driver reports again.

Upstream: cm/dra/healthinfo.go.
"""

from collections.abc import Iterable
from typing import NamedTuple

from kubelet.pb import drahealth_pb2 as pb

DEFAULT_TIMEOUT = 30.0  # seconds for which a report counts, unless it says otherwise
MAX_DEVICES = 16_384
_MAX_MESSAGE = 1024  # bytes that the API stores
_NAMES = {pb.HEALTHY: "Healthy", pb.UNHEALTHY: "Unhealthy"}


class Health(NamedTuple):
    state: str
    message: str = ""


UNKNOWN = Health("Unknown")


class Reports:
    """The latest report for each device, by its pool and name. Times are monotonic."""

    def __init__(self) -> None:
        self._latest: dict[tuple[str, str], tuple[Health, float]] = {}  # each with its expiry

    def get(self, pool: str, device: str) -> Health | None:
        report = self._latest.get((pool, device))
        return None if report is None else report[0]

    def update(self, devices: Iterable[pb.DeviceHealth], now: float) -> bool:
        """Take in reports. Devices that are left out keep theirs. Returns True if some health has changed."""
        has_changed = False
        for each in devices:
            key = (each.device.pool_name, each.device.device_name)
            if key not in self._latest and len(self._latest) >= MAX_DEVICES:
                continue
            health = Health(_NAMES.get(each.health, UNKNOWN.state), _shortened(each.message))
            has_changed |= self.get(*key) != health
            seconds = each.health_check_timeout_seconds
            self._latest[key] = (health, now + (seconds if seconds > 0 else DEFAULT_TIMEOUT))
        return has_changed

    def expire(self, now: float) -> bool:
        """Forget the reports that are too old. Returns True if there were any."""
        count = len(self._latest)
        self._latest = {key: report for key, report in self._latest.items() if report[1] > now}
        return len(self._latest) < count


def _shortened(message: str) -> str:
    encoded = message.encode()
    if len(encoded) <= _MAX_MESSAGE:
        return message
    return encoded[: _MAX_MESSAGE - 3].decode(errors="ignore") + "..."
