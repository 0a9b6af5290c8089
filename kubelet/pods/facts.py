"""What only the kubelet knows about a pod: the input of its status, besides spec and runtime. Pure.

The runtime knows that a container runs. It does not know whether its probe succeeds, or why another one was
never created. The worker collects these facts into one value, so that computing a status needs no I/O.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from kubelet.base import defaults
from kubelet.pods.lifecycle import Admission, Failure, WorkerState
from kubelet.pods.resize import NOTHING, Actuated, ResizeProgress


@dataclass(frozen=True, slots=True)
class Waiting:
    """Why a container is not running, such as ErrImagePull. `kubectl get pods` shows the reason."""

    reason: str
    message: str = ""


@dataclass(frozen=True, slots=True)
class Facts:
    """The facts about one pod at the time `now` (epoch seconds)."""

    now: float
    host_ips: tuple[str, ...]
    state: WorkerState = WorkerState.SYNCING
    admission: Admission = Admission.ADMITTED
    failure: Failure | None = None
    waiting: Mapping[str, Waiting] = field(default_factory=dict)
    """Why the last start failed or is delayed, by container name (upstream: ReasonCache)."""
    ready: Mapping[str, bool] = field(default_factory=dict)
    """The results of readiness probes, by container id."""
    started: Mapping[str, bool] = field(default_factory=dict)
    """The results of startup probes, by container id."""
    actuated: Actuated = NOTHING
    """The resources that the pod has at present. During a resize they differ from the spec."""
    resize: ResizeProgress = field(default_factory=ResizeProgress)
    runtime_name: str = defaults.RUNTIME_NAME
    recursive_read_only: bool = False
    """True if the runtime can make a mount read-only with all that is mounted below it."""
