"""The behaviour of simulated pods (`kubelet.simulated.model`), read from annotations.

`simulate.hardway.dev/ready: "false"` on a pod applies to all its containers, and on a namespace to all its
pods. `web.simulate.hardway.dev/ready` applies to the container `web` only.
"""

from __future__ import annotations

import contextlib
import json
import math
import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from apimachinery import objects as o
from apimachinery.api import Container, Pod
from apimachinery.podresources import is_sidecar

DOMAIN = "simulate.hardway.dev"
ANY = "*"
OOM_KILLED = "OOMKilled"
NEVER = math.inf
Annotations = Mapping[str, str]
_NUMBER = r"[0-9]{1,9}(?:\.[0-9]+)?"
_SLEEP = re.compile(rf"(?<![\w-])sleep\s+({_NUMBER})([smh]?)\b")
_SECONDS_OF_UNIT = {"": 1, "s": 1, "m": 60, "h": 3600}


@dataclass(frozen=True, slots=True)
class Exit:
    """The exit of a container. The runtime finds a reason if there is none."""

    code: int
    reason: str = ""


@dataclass(frozen=True, slots=True)
class Result:
    """The output and exit code of a command."""

    stdout: str = ""
    stderr: str = ""
    code: int = 0


@dataclass(frozen=True, slots=True)
class Behaviour:
    """The behaviour of one container."""

    run: bool = True
    """False: the pod waits in ContainerCreating."""
    pull: str = ""
    """The error of every attempt to pull the image."""
    ready: bool | None = None
    """None: the readiness probe decides."""
    live: bool = True
    """False: the liveness probe fails."""
    start_seconds: float = 0.0
    """For so long after its start, the container serves nothing and fails all probes."""
    stop_seconds: float = 0.0
    """The time from SIGTERM to the exit."""
    run_seconds: float | None = None
    """The time from the start to `exit`."""
    times: int | None = None
    """`exit` and `live` hold only for so many runs of the container."""
    is_init: bool = False
    """The container must exit before the next one starts. A sidecar need not."""
    exit: Exit | None = None
    """The container exits in this way each time that it runs."""
    evict: str = ""
    """The node evicts the pod with this message."""
    logs: str = ""
    exec: Mapping[str, Result] = field(default_factory=dict)
    """The results of commands. `*` stands for any text."""

    def in_run(self, restarts: int) -> Behaviour:
        """The behaviour after so many restarts."""
        if self.times is None or restarts < self.times:
            return self
        return replace(self, live=True, exit=Exit(0) if self.is_init else None)

    def result(self, command: list[str]) -> Result:
        """The result of a command. One that nobody has described fails as if the program did not exist."""
        text = " ".join(command)
        if text in self.exec:
            return self.exec[text]
        for pattern, result in self.exec.items():
            if ANY in pattern and _matches(pattern, text):
                return result
        return Result(
            stderr=f"no result is simulated for the command {text!r}: see {DOMAIN}/exec\n", code=127
        )


def _matches(pattern: str, text: str) -> bool:
    first, *middle, last = pattern.split(ANY)
    if len(text) < len(first) + len(last) or not (text.startswith(first) and text.endswith(last)):
        return False
    position, end = len(first), len(text) - len(last)
    for part in middle:
        found = text.find(part, position, end)
        if found < 0:
            return False
        position = found + len(part)
    return True


def _switch(text: str) -> bool:
    if text not in ("true", "false"):
        raise ValueError("is neither true nor false")
    return text == "true"


def _seconds(text: str) -> float:
    if not re.fullmatch(_NUMBER, text):
        raise ValueError("is no number of seconds")
    return float(text)


def _seconds_or_never(text: str) -> float:
    return NEVER if text == "never" else _seconds(text)


def _count(text: str) -> int:
    if not re.fullmatch("[0-9]{1,9}", text):
        raise ValueError("is no whole number")
    return int(text)


def _exit(text: str) -> Exit:
    if text == OOM_KILLED:
        return Exit(137, OOM_KILLED)
    if not text.isdecimal() or int(text) > 255:
        raise ValueError(f"is neither an exit code nor {OOM_KILLED}")
    return Exit(int(text))


def _results(text: str) -> dict[str, Result]:
    try:
        given = dict(json.loads(text))
    except TypeError, ValueError:
        raise ValueError("is no JSON object of commands and their results") from None
    return {command: _result(command, message) for command, message in given.items()}


def _result(command: str, message: Any) -> Result:
    if isinstance(message, str):
        return Result(stdout=message)
    if isinstance(message, int):
        return Result(code=message)
    if not isinstance(message, dict) or any(
        not isinstance(message[key], SHAPE.get(key, ())) for key in message
    ):
        raise ValueError(f"has no output, exit code or object of stdout, stderr and code for {command!r}")
    return Result(**message)


SHAPE: dict[str, type] = {"stdout": str, "stderr": str, "code": int}
PARSERS: dict[str, Callable[[str], Any]] = {
    "run": _switch,
    "pull": str,
    "ready": _switch,
    "live": _switch,
    "exit": _exit,
    "times": _count,
    "start-seconds": _seconds_or_never,
    "run-seconds": _seconds,
    "stop-seconds": _seconds_or_never,
    "evict": str,
    "logs": str,
    "exec": _results,
}


WHOLE = ("run", "pull", "evict")
"""These concern all containers of a pod."""


def directions(annotations: Annotations) -> dict[str, str]:
    """The annotations that define the behaviour of simulated pods."""
    return {name: text for name, text in annotations.items() if name.partition("/")[0].endswith(DOMAIN)}


def faults(annotations: Annotations) -> Iterator[str]:
    """One message for each annotation that cannot be followed."""
    for name, text in directions(annotations).items():
        prefix, _, word = name.partition("/")
        parse = PARSERS.get(word)
        if parse is None:
            yield f"annotation {name}: the part after the slash must be one of {', '.join(PARSERS)}"
            continue
        if word in WHOLE and prefix != DOMAIN:
            yield f"annotation {name}: {word} concerns a whole pod, so write {DOMAIN}/{word}"
            continue
        try:
            parse(text)
        except ValueError as error:
            yield f"annotation {name}: {text[:60]!r} {error}"


def behaviour(container: str, *sources: Annotations) -> Behaviour:
    """The behaviour of a container. Later sources take priority. Annotations with faults are left out."""
    found: dict[str, Any] = {}
    for source in sources:
        # The annotation of one container takes priority over that of all.
        for wanted in (DOMAIN, f"{container}.{DOMAIN}"):
            for name, text in source.items():
                prefix, _, word = name.partition("/")
                if prefix != wanted or word not in PARSERS or (word in WHOLE and prefix != DOMAIN):
                    continue
                with contextlib.suppress(ValueError):
                    found[word.replace("-", "_")] = PARSERS[word](text)
    return Behaviour(**found)


def of_container(pod: Pod, name: str, *defaults: Annotations) -> Behaviour:
    """The behaviour of a pod's container. One that must end, and has no other exit code, succeeds."""
    found = behaviour(name, *defaults, o.annotations_of(pod))
    init_containers = pod["spec"].get("initContainers") or ()
    is_init = any(each["name"] == name and not is_sidecar(each) for each in init_containers)
    if is_init or found.run_seconds is not None:
        return replace(found, is_init=is_init, exit=found.exit or Exit(0))
    return found


def serving_container(pod: Pod, target_port: int | str) -> Container:
    """The container that declares a port, or else the first one."""
    sidecars = filter(is_sidecar, pod["spec"].get("initContainers") or ())
    for container in (*pod["spec"]["containers"], *sidecars):
        for port in container.get("ports") or ():
            if target_port in (port.get("name"), port["containerPort"]):
                return container
    return pod["spec"]["containers"][0]


def hook_seconds(handler: Mapping[str, Any]) -> float:
    """The time that a hook takes: that of its action `sleep`, or of each `sleep N` in its command."""
    if "sleep" in handler:
        return float(handler["sleep"].get("seconds", 0))
    command = " ".join(o.dig(handler, "exec", "command") or ())
    return sum(float(number) * _SECONDS_OF_UNIT[unit] for number, unit in _SLEEP.findall(command))
