"""Waits for a newly started daemon to become healthy."""

from __future__ import annotations

import ssl
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from componentbase import wellknown
from deploy.access import probes
from deploy.access.goals import Goal, last_lines, pursue
from deploy.plan.units import METRICS_PORT
from hardway.probes import tracebacks
from hardway.probes.placement import Instance

if TYPE_CHECKING:  # `status` and `why` import this module, but do not need a Plan
    from deploy.bringup.plan import Plan

TIMEOUT = 120.0
WITHOUT_CHECK = 2.0  # seconds that a unit without a health check must survive


class NotWorking(ValueError):
    """Raised when a daemon has started but is not healthy. The message includes the end of its log."""


class Check(NamedTuple):
    """The location of a daemon's health endpoint."""

    port: int
    path: str
    has_tls: bool = True
    address: str = "127.0.0.1"


CHECKS: Mapping[str, Check] = {
    "etcdlite": Check(wellknown.ETCD_METRICS_PORT, "/health", has_tls=False),
    "apiserver": Check(wellknown.API_PORT, "/readyz"),
    "controllers": Check(wellknown.CONTROLLER_MANAGER_PORT, "/healthz"),
    "scheduler": Check(wellknown.SCHEDULER_PORT, "/healthz"),
    "cloudcontroller": Check(wellknown.CLOUD_CONTROLLER_PORT, "/healthz"),
    "metricsserver": Check(METRICS_PORT, "/livez"),
    "kubelet": Check(wellknown.KUBELET_HEALTH_PORT, "/healthz", has_tls=False),
    "kubeproxy": Check(wellknown.PROXY_HEALTH_PORT, "/livez", has_tls=False),
    "networkpolicy": Check(wellknown.POLICY_METRICS_PORT, "/healthz", has_tls=False),
}


def wait_for(what: str, probe: Callable[[], str | None], log: Path | None = None) -> None:
    """Call `probe` until it stops reporting a problem. Raises NotWorking on timeout."""
    if missed := pursue([Goal(what, probe)], timeout=TIMEOUT, on_reached=lambda goal: None):
        end_of_log = last_lines(log) if log else ""
        raise NotWorking(f"{what}, after {TIMEOUT:.0f} s: {missed[0].problem}{end_of_log}")


def check_of(name: str, argv: Sequence[str]) -> Check:
    """Return a daemon's health endpoint, taking port and address overrides from its flags."""
    check = CHECKS[name]
    flags = dict(word.split("=", 1) for word in argv if "=" in word)
    # The kubeproxy unit may be running only the policy agent.
    if agent_port := flags.get("--policy-metrics-port"):
        return CHECKS["networkpolicy"]._replace(port=int(agent_port))
    port = int(flags.get("--secure-port") or flags.get("--healthz-port") or check.port)
    address = flags.get("--bind-address", check.address) if check.has_tls else check.address
    return check._replace(port=port, address=address)


def unverified_context() -> ssl.SSLContext:
    """Return a TLS client context that does not verify the server's certificate.

    Most daemons use self-signed certificates, which the kubelet's probes do not verify either.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context


def health_problem(plan: Plan, instance: Instance, argv: Sequence[str]) -> str | None:
    """Query a daemon's health endpoint, and return the problem, or None if it is healthy.

    Raises HostDown if its host is not running.
    """
    check = check_of(instance.name, argv)
    network = f"/proc/{plan.control(instance.host).pid()}/ns/net"
    if check.port == 0:  # the endpoint is switched off
        return None
    if not check.has_tls:
        return probes.http_problem(network, check.address, check.port, check.path)
    context = unverified_context()
    if instance.name == "apiserver":  # it may refuse anonymous requests
        context.load_cert_chain(plan.inventory.path("admin.pem"), plan.inventory.path("admin-key.pem"))
    return probes.http_problem(network, check.address, check.port, check.path, context)


def wait_for_unit(plan: Plan, instance: Instance, argv: Sequence[str]) -> None:
    """Wait until a unit is healthy.

    Raises NotWorking if it exits, hangs or does not become healthy in time, and HostDown if its host is not
    running.
    """
    log = plan.state.log(instance.host.name, instance.name)

    def problem() -> str | None:
        unit = plan.control(instance.host).units()[instance.name]
        seconds = unit.seconds or 0.0
        if unit.failures or unit.failed:  # do not wait for new code to be restarted
            raise NotWorking(f"{instance} has exited ({unit.last_exit}){last_lines(log)}")
        if stall := tracebacks.lasting_stall(log, time.time() - seconds):
            raise NotWorking("\n    ".join([f"{instance} hangs:", *stall.lines()]))
        if instance.name in CHECKS:
            return health_problem(plan, instance, argv)
        return None if seconds >= WITHOUT_CHECK else f"it is {unit.state}"

    wait_for(str(instance), problem, log)
