"""Validation of probes and lifecycle hooks."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Literal

from apimachinery import field
from apimachinery.errors import Cause
from apimachinery.kinds import checks, common
from apimachinery.kinds.pod.context import Context, Spec

ProbeName = Literal["livenessProbe", "readinessProbe", "startupProbe"]
PROBES: tuple[ProbeName, ...] = ("livenessProbe", "readinessProbe", "startupProbe")
_PROBE_HANDLERS = ("exec", "httpGet", "tcpSocket", "grpc")
_HOOK_HANDLERS = ("exec", "httpGet", "tcpSocket", "sleep")
_COUNTS = ("initialDelaySeconds", "timeoutSeconds", "periodSeconds", "successThreshold", "failureThreshold")

WINDOWS_SIGNALS = ("SIGKILL", "SIGTERM")
LINUX_SIGNALS = tuple(
    sorted(
        (
            *("SIGABRT", "SIGALRM", "SIGBUS", "SIGCHLD", "SIGCLD", "SIGCONT", "SIGFPE", "SIGHUP", "SIGILL"),
            *("SIGINT", "SIGIO", "SIGIOT", "SIGKILL", "SIGPIPE", "SIGPOLL", "SIGPROF", "SIGPWR", "SIGQUIT"),
            *("SIGSEGV", "SIGSTKFLT", "SIGSTOP", "SIGSYS", "SIGTERM", "SIGTRAP", "SIGTSTP", "SIGTTIN"),
            *("SIGTTOU", "SIGURG", "SIGUSR1", "SIGUSR2", "SIGVTALRM", "SIGWINCH", "SIGXCPU", "SIGXFSZ"),
            *("SIGRTMIN", "SIGRTMAX"),
            *(f"SIGRTMIN+{step}" for step in range(1, 16)),
            *(f"SIGRTMAX-{step}" for step in range(1, 15)),
        )
    )
)


def validate_probes(container: Spec, path: str) -> Iterator[Cause]:
    for name in PROBES:
        probe = container.get(name)
        if probe is None:
            continue
        here = f"{path}.{name}"
        yield from _handler(probe, here, _PROBE_HANDLERS)
        for count in _COUNTS:
            yield from common.non_negative(f"{here}.{count}", probe.get(count))
        grace = probe.get("terminationGracePeriodSeconds")
        if grace is not None and grace <= 0:
            yield field.invalid(f"{here}.terminationGracePeriodSeconds", grace, "must be greater than 0")
        if name == "readinessProbe":
            if grace is not None:
                detail = "must not be set for readinessProbes"
                yield field.invalid(f"{here}.terminationGracePeriodSeconds", grace, detail)
        elif probe.get("successThreshold", 1) != 1:
            yield field.invalid(f"{here}.successThreshold", probe["successThreshold"], "must be 1")


def validate_lifecycle(lifecycle: Spec, path: str, context: Context) -> Iterator[Cause]:
    for name in ("postStart", "preStop"):
        if (hook := lifecycle.get(name)) is not None:
            yield from _handler(hook, f"{path}.{name}", _HOOK_HANDLERS, context.grace)
    signal = lifecycle.get("stopSignal")
    if signal is None:
        return
    if context.os is None:
        detail = "may not be set for containers with empty `spec.os.name`"
        yield field.forbidden(f"{path}.stopSignal", detail)
        return
    signals = {"linux": LINUX_SIGNALS, "windows": WINDOWS_SIGNALS}.get(context.os)
    if signals and signal not in signals:
        yield field.not_supported(f"{path}.stopSignal", signal, signals)


def _handler(handler: Spec, path: str, kinds: tuple[str, ...], grace: int | None = None) -> Iterator[Cause]:
    given = [name for name in kinds if handler.get(name) is not None]
    if not given:
        yield field.required(path, "must specify a handler type")
        return
    yield from _action(given[0], handler[given[0]], f"{path}.{given[0]}", grace)
    for name in given[1:]:
        yield field.forbidden(f"{path}.{name}", "may not specify more than 1 handler type")


def _action(name: str, action: Spec, path: str, grace: int | None) -> Iterator[Cause]:
    if name == "exec" and not action.get("command"):
        yield field.required(f"{path}.command")
    if name == "httpGet" and not action.get("path"):
        yield field.required(f"{path}.path")
    if name in ("httpGet", "tcpSocket", "grpc"):
        yield from checks.port_or_name(f"{path}.port", action.get("port", 0))
    if name == "httpGet":
        scheme = action.get("scheme", "")
        if scheme not in ("HTTP", "HTTPS"):
            yield field.not_supported(f"{path}.scheme", scheme, ("HTTP", "HTTPS"))
        for header in action.get("httpHeaders") or ():
            yield from checks.each(f"{path}.httpHeaders", header.get("name", ""), checks.header_name)
    if name == "sleep" and grace is not None and not 0 <= action.get("seconds", 0) <= grace:
        detail = f"must be non-negative and less than terminationGracePeriodSeconds ({grace})"
        yield field.invalid(path, action.get("seconds", 0), detail)
