"""Describes what a user can see of a pod in a few lines, without times and ids. Pure."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Mapping
from typing import Any

from apimachinery.objects import Object
from ociimage import substitutes
from tests.real.parity.tables import Result

KINDS = ("initContainerStatuses", "containerStatuses", "ephemeralContainerStatuses")
VARYING = (
    (r"[0-9a-f]{64}", "ID"),
    (r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", "UID"),
    (r"parity-[0-9a-f]{6}", "NAMESPACE"),
    (r"worker-\d+", "NODE"),
    (r"10\.200\.\d+\.\d+", "POD-IP"),
    (r"10\.240\.\d+\.\d+", "NODE-IP"),
    (r"10\.32\.\d+\.\d+", "SERVICE-IP"),
    (r"kube-api-access-\w{5}", "kube-api-access"),
    (r"(used|capacity): \d+", r"\1: N"),
    (r"rpc error: code = \w+ desc = ", ""),
)
SLOW_CACHE = re.compile("failed to sync .* cache")
"""On a busy machine, either kubelet may report this before it knows whether a Secret or ConfigMap exists."""
UNDER_LOAD = re.compile(f"{SLOW_CACHE.pattern}|timed out|deadline exceeded|errored")
"""Events that either kubelet may have on a busy machine."""


def neutral(text: str) -> str:
    for pattern, word in VARYING:
        text = re.sub(pattern, word, text)
    return text


def containers(pod: Object) -> list[Object]:
    return [each for kind in KINDS for each in pod["status"].get(kind) or ()]


def look(pod: Object) -> Result:
    """The status of a pod."""
    status = pod["status"]
    present = [name for name in ("podIP", "hostIP", "startTime", "observedGeneration") if status.get(name)]
    conditions = sorted(status.get("conditions") or (), key=lambda each: each["type"])
    found = {
        "pod": _words(status, "phase", "qosClass", "reason", "message"),
        "has": " ".join(present),
        "conditions": "; ".join(_words(each, "type", "status", "reason", "message") for each in conditions),
    }
    for each in containers(pod):
        name = each["name"]
        flags = [flag for flag in ("ready", "started", "imageID", "containerID") if each.get(flag)]
        found[name] = f"{_state(each.get('state'))}; {each['restartCount']} restarts; {' '.join(flags)}"
        found[f"{name}.last"] = _state(each.get("lastState"))
        for field in ("resources", "allocatedResources", "volumeMounts"):
            found[f"{name}.{field}"] = json.dumps(each[field], sort_keys=True) if each.get(field) else ""
    return {key: neutral(value) for key, value in found.items() if value}


def _words(part: Mapping[str, Any], *names: str) -> str:
    return " ".join(str(part[name]) for name in names if part.get(name) not in (None, ""))


def _state(state: Mapping[str, Any] | None) -> str:
    return " ".join(
        f"{kind} {_words(about, 'exitCode', 'reason', 'message')}".strip()
        for kind, about in (state or {}).items()
    )


def reasons(events: Iterable[Object]) -> str:
    """The reasons of a pod's events, each with its container. A warning has an exclamation mark.

    The cluster's notice that busybox is a substitute is no behaviour of a kubelet. `test_world.py` checks it.
    """
    found = set()
    for event in events:
        if event["reason"] != substitutes.EVENT and not UNDER_LOAD.search(event.get("message", "")):
            about = event["involvedObject"].get("fieldPath", "").partition("{")[2].rstrip("}")
            found.add(f"{about or 'pod'}{'!' if event['type'] == 'Warning' else ''}:{event['reason']}")
    return " ".join(sorted(found))


def endpoints(slices: Iterable[Object]) -> tuple[str, str]:
    """The conditions that are true of a Service's only endpoint, and its address, name and ports."""
    for each in slices:
        for endpoint in each.get("endpoints") or ():
            true = [name for name, value in sorted(endpoint["conditions"].items()) if value]
            ports = [str(port["port"]) for port in each.get("ports") or ()]
            about = " ".join([*endpoint["addresses"], _words(endpoint, "hostname", "nodeName"), *ports])
            return " ".join(true) or "unready", neutral(about)
    return "none", "no address"


def holds(condition: str, pod: Object | None, events: Iterable[Object]) -> bool:
    """True if a pod has reached what a step waits for."""
    word, _, rest = condition.partition(" ")
    if word == "event":
        return f":{rest} " in f"{reasons(events)} "
    if pod is None:
        return word == "gone"
    status, every = pod["status"], containers(pod)
    conditions = {each["type"]: each for each in status.get("conditions") or ()}
    current = status.get("observedGeneration") == pod["metadata"].get("generation")
    name, _, state = rest.partition(" ")
    tests = {
        "gone": lambda: False,
        "ready": lambda: conditions.get("Ready", {}).get("status") == "True",
        "ended": lambda: (
            status["phase"] in ("Succeeded", "Failed")
            and conditions.get("PodReadyToStartContainers", {}).get("status") != "True"
        ),
        "condition": lambda: state in _words(conditions.get(name, {}), "status", "reason"),
        "container": lambda: (
            any(each["name"] == name for each in every)
            and state in (described := look(pod)[name])
            and not SLOW_CACHE.search(described)
        ),
        "resized": lambda: current and not any(kind.startswith("PodResize") for kind in conditions),
    }
    return bool(tests[word]())
