"""The interface between the kubelet and a container runtime.

It uses the messages of CRI v1 (`kubelet.cri.pb`), so a runtime behind a socket, the embedded one and the fake
are interchangeable. Every call may raise `RuntimeFailure`, and `NotFound` for an unknown id. `stop_*` and
`remove_*` are idempotent: an object that is already gone is no error.
"""

from __future__ import annotations

import functools
import inspect
import signal
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, NamedTuple, Protocol, runtime_checkable

from componentbase import tracing
from kubelet.base import metrics
from kubelet.cri.pb import api_pb2 as pb

SIGRTMIN, SIGRTMAX = 34, 64


class RuntimeFailure(Exception):
    """A call to the runtime failed. The message is the runtime's."""


class NotFound(RuntimeFailure):
    """The runtime has no such sandbox, container or image."""


class Unavailable(RuntimeFailure):
    """The runtime is unreachable or did not respond in time. The outcome of the call is unknown."""


class Unimplemented(RuntimeFailure):
    """The runtime is too old for this call."""


class TimedOut(Unavailable):
    """The call, or the command that it ran, exceeded its timeout."""


def has_labels(present: Mapping[str, str], wanted: Mapping[str, str] | None) -> bool:
    """True if an object with the labels `present` passes the label filter of a list."""
    return not wanted or all(present.get(key) == value for key, value in wanted.items())


def instrumented[Kind](kind: type[Kind]) -> type[Kind]:
    """A class decorator that converts OSError and RuntimeError of all public methods into `RuntimeFailure`.

    Such errors occur if disk space, threads or processes run out. It also counts, times and traces the calls.
    """
    for name, method in list(vars(kind).items()):
        # The plain methods call those that end in `_in_full`, and a call must count once.
        if not name.startswith("_") and not name.endswith("_in_full") and inspect.iscoroutinefunction(method):
            setattr(kind, name, _instrumented(method))
    return kind


def _instrumented(method: Callable[..., Awaitable[Any]]) -> Callable[..., Awaitable[Any]]:
    operation = method.__name__.replace("sandboxes", "sandbox").replace("sandbox", "podsandbox")  # as in CRI
    span_name = operation.title().replace("_", "").replace("Podsandbox", "PodSandbox")

    @functools.wraps(method)
    async def call(*args: Any, **named: Any) -> Any:
        metrics.RUNTIME_CALLS.labels(operation).inc()
        try:
            with metrics.RUNTIME_SECONDS.labels(operation).time(), tracing.span(span_name) as span:
                span.runs(method)
                return await method(*args, **named)
        except Exception as error:
            metrics.RUNTIME_ERRORS.labels(operation).inc()
            if isinstance(error, (OSError, RuntimeError)):  # RuntimeError: a thread cannot be started
                raise RuntimeFailure(f"{method.__name__}: {error}") from error
            raise

    return call


@dataclass(frozen=True, slots=True)
class ExecResult:
    """The output and exit code of a command in a container."""

    stdout: bytes
    stderr: bytes
    exit_code: int


class FirstProcess(NamedTuple):
    """The first process of a running container, and its stop signal, which is None if it is unknown."""

    pid: int
    stop_signal: int | None


def stop_signal(settings: Mapping[str, Any]) -> int:
    """The signal that stops the containers of an image with these settings (image-spec, StopSignal)."""
    name = str(settings.get("StopSignal") or "TERM").upper().removeprefix("SIG")
    numbers = {known.removeprefix("SIG"): int(number) for known, number in signal.Signals.__members__.items()}
    numbers |= {str(number): number for number in range(1, SIGRTMAX + 1)}
    numbers |= {"RTMIN": SIGRTMIN, "RTMAX": SIGRTMAX}
    for offset in range(SIGRTMAX - SIGRTMIN + 1):  # images with systemd ask for RTMIN+3
        numbers[f"RTMIN+{offset}"] = SIGRTMIN + offset
        numbers[f"RTMAX-{offset}"] = SIGRTMAX - offset
    return numbers.get(name, int(signal.SIGTERM))


@dataclass(frozen=True, slots=True)
class Filesystems:
    """The directories of images and of the writable layers of containers; "" if the runtime reports none."""

    images: str = ""
    containers: str = ""


@dataclass(frozen=True, slots=True)
class Handler:
    """The features of one runtime handler (RuntimeHandlerFeatures in CRI)."""

    user_namespaces: bool = False
    recursive_read_only: bool = False


@dataclass(frozen=True, slots=True)
class Features:
    """The optional features of a runtime."""

    handlers: Mapping[str, Handler] = field(default_factory=dict)
    """The handlers by name; "" is the one for pods without a RuntimeClass."""
    supplemental_groups_policy: bool = False
    security_modules: bool = True
    """True if the runtime applies AppArmor and SELinux profiles on machines that have them."""
    default_seccomp: bool = True
    """True if the runtime has a default seccomp profile (type RuntimeDefault)."""
    cdi: bool = False
    """True if the runtime resolves the names of CDI devices."""
    systemd_cgroups: bool = False
    """True if the runtime uses the cgroup driver systemd."""


@runtime_checkable
class EventSource(Protocol):
    """A runtime that may be able to announce its changes."""

    async def announce(self, heard: Callable[[], None]) -> None:
        """Call `heard` at the start and after each change, until the connection closes.

        Raises `Unimplemented` if the runtime has no such events.
        """
        ...


class Runtime(Protocol):
    """A container runtime with its images."""

    async def version(self) -> pb.VersionResponse: ...

    async def features(self) -> Features: ...

    async def status(self) -> pb.RuntimeStatus: ...

    async def set_pod_cidr(self, ranges: str) -> None: ...

    async def list_sandboxes(self, labels: Mapping[str, str] | None = None) -> list[pb.PodSandbox]:
        """List the sandboxes that have all these labels."""

    async def list_containers(self, labels: Mapping[str, str] | None = None) -> list[pb.Container]:
        """List the containers that have all these labels."""

    async def sandbox_status(
        self, sandbox_id: str, *, verbose: bool = False
    ) -> pb.PodSandboxStatusResponse: ...

    async def container_status(self, container_id: str) -> pb.ContainerStatus: ...

    async def run_sandbox(self, config: pb.PodSandboxConfig, handler: str = "") -> str: ...

    async def stop_sandbox(self, sandbox_id: str) -> None: ...

    async def remove_sandbox(self, sandbox_id: str) -> None: ...

    async def create_container(
        self, sandbox_id: str, config: pb.ContainerConfig, sandbox_config: pb.PodSandboxConfig
    ) -> str: ...

    async def start_container(self, container_id: str) -> None: ...

    async def stop_container(self, container_id: str, grace: float) -> None: ...

    async def remove_container(self, container_id: str) -> None: ...

    async def update_container(self, container_id: str, resources: pb.LinuxContainerResources) -> None: ...

    async def exec_sync(self, container_id: str, command: list[str], timeout: float) -> ExecResult: ...

    async def exec_url(self, request: pb.ExecRequest) -> str: ...

    async def attach_url(self, request: pb.AttachRequest) -> str: ...

    async def reopen_log(self, container_id: str) -> None: ...

    async def container_stats(self) -> list[pb.ContainerStats]: ...

    async def list_images(self) -> list[pb.Image]: ...

    async def filesystems(self) -> Filesystems: ...

    async def image_status(self, reference: str) -> pb.Image | None: ...

    async def image_labels(self, reference: str) -> Mapping[str, str]:
        """The labels in an image's configuration. Empty if the runtime does not report them."""

    async def pull_image(
        self, reference: str, auth: pb.AuthConfig | None, sandbox: pb.PodSandboxConfig
    ) -> str: ...

    async def remove_image(self, reference: str) -> None: ...

    async def close(self) -> None: ...
