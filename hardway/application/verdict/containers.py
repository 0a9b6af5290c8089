"""Checks container probes, and reports container behaviour that a simulation cannot test."""

from __future__ import annotations

import math
from collections.abc import Iterator
from typing import cast

from apimachinery import objects as o
from apimachinery.api import Container
from apimachinery.objects import Object
from hardway.application.verdict import advice
from hardway.application.verdict.findings import Cause, Judgement
from hardway.chaos.catalogue import MAINTENANCE
from hardway.chaos.checks.observed import PROXY_DELAY, PodHistory
from hardway.chaos.objects import pods, timing
from hardway.chaos.running.maintenance import workloads
from kubelet.pods.behaviour import serving_container


def judge(judgement: Judgement) -> None:
    for history in judgement.observed.newest.pods:
        for container in pods.lasting_containers(history.pod):
            _judge_probe_ports(judgement, history, container)
            if judgement.run.simulated:
                _judge_start(judgement, history, container)
        if judgement.run.simulated and not MAINTENANCE.keys().isdisjoint(judgement.run.scenario.faults):
            _judge_order_of_stops(judgement, history)


def _probe_ports(container: Object) -> Iterator[tuple[str, int | str]]:
    for probe in pods.PROBES:
        for handler in ("httpGet", "tcpSocket", "grpc"):
            if port := o.dig(container, probe, handler, "port"):
                yield probe, port


def _judge_probe_ports(judgement: Judgement, history: PodHistory, container: Object) -> None:
    names = {port.get("name") for port in pods.items(container, "ports")}
    for probe, port in _probe_ports(container):
        what = f"The `{probe}` of container {container['name']}"
        if isinstance(port, str) and port not in names:
            text = f"{what} cannot run, since the container has no port called {port}."
            field = f"{pods.field_of(history.pod, container)}.{probe}"
            cause = Cause(
                "probe-port", history.workload, text, "Use the name of one of the container's ports.", field
            )
            judgement.add(cause, "The workload's pods have a probe whose port the kubelet cannot resolve.")
        elif judgement.run.simulated and isinstance(port, int):
            known = pods.declared_ports(history.pod) | set(_target_ports(judgement, history))
            if known and port not in known:
                text = (
                    f"{what} uses port {port}, which no container declares. Correct the port, or declare it."
                )
                judgement.cannot_judge("undeclared-port", history.workload, text)


def _judge_start(judgement: Judgement, history: PodHistory, container: Object) -> None:
    objects = judgement.observed.objects
    limit = timing.longest_start(container)
    name = container["name"]
    if not timing.is_stated(timing.START, history.pod, container, objects):
        if limit < math.inf:
            text = (
                f"Container {name} of {history.workload} starts within {limit:g} s. "
                "If it takes longer, a probe can kill it."
            )
            judgement.assumptions.append(text)
        return
    needed = workloads.behaviour_of(history.pod, cast("Container", container), objects).start_seconds
    statuses = [
        *pods.items(history.pod, "status", "containerStatuses"),
        *pods.items(history.pod, "status", "initContainerStatuses"),
    ]
    if needed > limit and any(each["name"] == name and each["restartCount"] for each in statuses):
        text = f"Container {name} needs {needed:g} s to start, but a probe can kill it after {limit:g} s."
        change = (
            "Give the container a `startupProbe` whose `periodSeconds` times `failureThreshold` is "
            "well above its start time."
        )
        cause = Cause(
            "probe-kills-start", history.workload, text, change, pods.field_of(history.pod, container)
        )
        judgement.add(cause, "The kubelet restarted the container before it began serving.")


def _target_ports(judgement: Judgement, history: PodHistory) -> Iterator[int | str]:
    for service in history.services:
        ports = pods.items(judgement.observed.newest.objects.get(service, {}), "spec", "ports")
        yield from (port["targetPort"] for port in ports)


def _judge_order_of_stops(judgement: Judgement, history: PodHistory) -> None:
    """Report containers that stop while the pod's server is still serving.

    All containers get SIGTERM together, but the server may depend on another container, such as a database
    proxy.
    """
    pod = history.pod

    def goes_on(container: Container) -> bool:
        behaviour = workloads.behaviour_of(pod, container, judgement.observed.objects)
        return workloads.hook_seconds(container, "preStop") + behaviour.stop_seconds >= PROXY_DELAY

    servers = [serving_container(pod, port) for port in _target_ports(judgement, history)]
    if not any(map(goes_on, servers)):
        return
    for container in pod["spec"]["containers"]:
        if container not in servers and not goes_on(container):
            text = (
                f"Container {container['name']} gets SIGTERM while its pod is still serving requests. "
                "If requests depend on this container, "
                "make it an init container with `restartPolicy: Always`, "
                f"or give it {advice.SLEEP}."
            )
            judgement.cannot_judge("sidecar-stops-first", history.workload, text)
