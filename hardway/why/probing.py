"""Interprets the failure messages of a container's probes, and gives advice for them."""

from __future__ import annotations

import re

from apimachinery import objects as o
from apimachinery.objects import Object
from hardway.why import messages
from hardway.why.chain import listed
from hardway.why.clusterstate import ClusterState, said
from hardway.why.containers import Container

# fmt: off
ADVICE = (
    ("statuscode: 404", "The program does not serve the probe's `path`."),
    ("statuscode: 40[13]",
     "The program denies the probe. Use a `path` without authentication, or `httpHeaders`."),
    ("statuscode: 400", "The program rejects the request. It may expect HTTPS, or another `Host` header."),
    (r"statuscode: 5\d\d", "The program itself reports a failure. Check its log for the cause."),
    ("HTTP response to HTTPS|tls: WRONG_VERSION", "The program serves plain HTTP. Remove `scheme: HTTPS`."),
    ('port ".*" not found|strconv.Atoi',
     "The probe names a port that the container's `ports` do not declare."),
    (r'exec: "[^"]* [^"]*": ',
     "Give each word of the probe's `command` its own item, or use `[sh, -c, ...]`."),
    messages.BASH_SYNTAX,
    ("executable file not found|exec: .*no such file|sh: .*not found",
     "The image lacks the program that the probe runs."),
)
# fmt: on
TIMEOUT = re.compile("deadline exceeded|timed out|timeout")


def failure(cluster: ClusterState, container: Container, probe: str) -> str:
    """Return the kubelet's latest failure message for the `liveness`, `readiness` or `startup` probe."""
    return said(
        [each for each in container.events(cluster, "Unhealthy") if said([each]).lower().startswith(probe)]
    )


def allowance(container: Container, probe: str) -> int:
    """Return how long a probe may keep failing after the container starts, in seconds, before it gives up."""
    spec = container.spec.get(f"{probe}Probe") or {}
    return int(
        spec.get("initialDelaySeconds", 0) + spec.get("periodSeconds", 10) * spec.get("failureThreshold", 3)
    )


def advice_for(container: Container, probe: str, message: str) -> str:
    spec = container.spec.get(f"{probe}Probe") or {}
    command = o.dig(spec, "exec", "command")
    if command or "connection refused" not in message:
        advice = messages.advice_for(ADVICE, message)
        if not advice and TIMEOUT.search(message):
            seconds = spec.get("timeoutSeconds", 1)
            advice = f"The program does not respond within the probe's `timeoutSeconds`, which is {seconds}."
        return (
            advice
            or (
                f"The probe runs `{' '.join(command)}`. {_slow_start(container, probe)}" if command else ""
            ).strip()
        )
    action: Object = next((spec[kind] for kind in ("httpGet", "tcpSocket", "grpc") if kind in spec), {})
    if action.get("host") in ("localhost", "127.0.0.1") and not o.spec(container.pod).get("hostNetwork"):
        return "The kubelet probes from the node, so this `host` is the node itself. Remove `host`."
    declared = [each["containerPort"] for each in container.spec.get("ports") or ()]
    if declared and isinstance(action.get("port"), int) and action["port"] not in declared:
        return (
            f"The probe uses port {action['port']}, but the container declares {listed(map(str, declared))}."
        )
    advice = "Nothing listens there. The program may use another port, or listen only on 127.0.0.1."
    return f"{advice} {_slow_start(container, probe)}".strip()


def _slow_start(container: Container, probe: str) -> str:
    if probe == "readiness" or (probe == "liveness" and "startupProbe" in container.spec):
        return ""
    fix = "add a `startupProbe`" if probe == "liveness" else "raise `failureThreshold`"
    seconds = allowance(container, probe)
    return f"The probe allows about {seconds} s for startup. If the program needs longer, {fix}."
