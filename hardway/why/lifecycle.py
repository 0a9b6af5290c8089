"""Explains why a container does not start, keeps exiting, is not ready, or does not finish."""

from __future__ import annotations

import re
from dataclasses import replace

from apimachinery import interruptions, quantity
from apimachinery import objects as o
from apimachinery.objects import Object
from hardway.why import components as by
from hardway.why import (
    containers,
    images,
    logs,
    permissions,
    pitfalls,
    probing,
    references,
    startup,
    variables,
)
from hardway.why.chain import Chain, Log, Step, listed
from hardway.why.clusterstate import ClusterState, said, seen_at
from hardway.why.containers import Container
from kubeclient.resources import SERVICES

BEGINNING = {"ContainerCreating", "PodInitializing"}
STOPPED = (0, 137, 143)  # the usual exit codes of a container that the kubelet stops
SIGNALS = {
    132: "ran an illegal instruction (SIGILL)",
    134: "aborted (SIGABRT)",
    137: "was killed (SIGKILL)",
    139: "crashed (SIGSEGV)",
    143: "was asked to exit (SIGTERM)",
}
CODES = {
    0: "The pod restarts a container that exits, so its main process must stay in the foreground. "
    "For work that finishes, use a Job.",
    126: "A shell returns this code for a file that it cannot execute.",
    127: "A shell returns this code for a command that it cannot find.",
    132: "The program may be built for a newer processor than the node's.",
    137: "No event shows who killed it, and the runtime does not report a lack of memory.",
    139: "The program accessed invalid memory. This is a bug in the program or in one of its libraries.",
}
# The runtime of a rootless cluster uses this message to explain why a program lacks permissions.
SINGLE_USER = "users are not told apart"
HEAP = re.compile(r"(?:-Xmx|--max.old.space.size=)(\d+)([gGmM])?\b")  # of Java and of Node.js
STABLE = 600.0  # seconds of uptime after which the kubelet resets a container's crash back-off
MARGIN = 10.0  # seconds by which the current run must outlast the crashed run to count as recovered
WAIT_TIMEOUT = 30.0  # seconds to wait before reporting a container that should have finished
# Matches the commands that init containers commonly use to wait for a Service in their own namespace.
AWAITED = re.compile(
    r"(?:\bnc (?:-\w+ (?:\d+ )?)*|\bnslookup |https?://| -h )([a-z][a-z0-9-]*)(?=[\s:;/\"']|$)"
)


def cannot_start(container: Container) -> bool:
    """Return True if an error, such as a failed pull, has kept the container from ever running."""
    reason = o.dig(container.status, "state", "waiting", "reason")
    return bool(reason) and reason not in BEGINNING and not o.dig(container.status, "lastState", "terminated")


def broken(cluster: ClusterState, container: Container) -> Chain:
    """Return the cause if the container cannot start or has exited unexpectedly."""
    state, last = container.status.get("state") or {}, o.dig(container.status, "lastState", "terminated")
    if last and last.get("reason") == interruptions.REASON:
        last = None  # Hardway has stopped it, so that exit says nothing about the program
    if terminated := state.get("terminated"):
        if container.is_sidecar and o.status(container.pod).get("phase") == "Failed":
            return []  # the kubelet stopped the sidecar because the other containers had exited
        is_done = terminated["exitCode"] == 0 and container.may_exit
        return [] if is_done else _terminated(cluster, container, terminated, previous=False)
    if (running := state.get("running")) is not None:
        if not last or not _may_exit_again(cluster, running, last):
            return []
        # A single crash is common when an application starts, for example while its database is still
        # starting.
        chain = _terminated(cluster, container, last, previous=True)
        is_killed = chain[0].by == by.PROBES or last.get("reason") == "OOMKilled"
        return chain if container.status["restartCount"] > 1 or is_killed else []
    reason, words = o.dig(state, "waiting", "reason"), o.dig(state, "waiting", "message") or ""
    if last and reason in ("CrashLoopBackOff", *BEGINNING):
        return _terminated(cluster, container, last, previous=True)
    if reason in images.REASONS:
        return [images.unavailable(cluster, container, state["waiting"])]
    if reason == "PostStartHookError":
        return [_failed_hook(container, words, Log(container.name, True))]
    if reason and reason not in BEGINNING:
        return [startup.not_started(cluster, container, reason, words)]
    return startup.hanging_hook(cluster, container, WAIT_TIMEOUT)


def _may_exit_again(cluster: ClusterState, running: Object, last: Object) -> bool:
    lasted = o.parse_time(last.get("finishedAt")) - o.parse_time(last.get("startedAt"))
    return lasted < STABLE and cluster.since(running.get("startedAt")) < lasted + MARGIN


def _terminated(cluster: ClusterState, container: Container, run: Object, *, previous: bool) -> Chain:
    log, code = Log(container.name, previous), run["exitCode"]
    if run.get("reason") == "OOMKilled":
        return [_out_of_memory(cluster, container, log)]
    if run.get("reason") in ("StartError", "ContainerCannotRun"):
        return [startup.not_started(cluster, container, run["reason"], run.get("message", ""))]
    # The kubelet rate-limits a pod's events, so the latest kill in a long restart loop may not have an event.
    since = 0.0 if code in STOPPED else o.parse_time(run.get("startedAt"))
    kills = [
        each for each in container.events(cluster, "Killing", "FailedPostStartHook") if seen_at(each) >= since
    ]
    for kill in kills:
        if "PostStartHook" in said([kill]):
            hook = _failed_hook(container, "FailedPostStartHook", log)
            # The hook also fails if the main program exits before the hook finishes.
            return [hook] if code in STOPPED else [hook, *_exited(cluster, container, run, log)]
        if match := re.search("failed (liveness|startup) probe", said([kill])):
            title = f"Container {container.name} is being restarted because its {match[1]} probe fails"
            return _probe_failure(cluster, container, match[1], title, log)
    return _exited(cluster, container, run, log)


def _out_of_memory(cluster: ClusterState, container: Container, log: Log) -> Step:
    field = f"{container.field}.resources.limits"
    limit = o.dig(container.spec, "resources", "limits", "memory") or o.dig(
        container.pod, "spec", "resources", "limits", "memory"
    )
    if not limit:
        title = f"Container {container.name} was killed because its node ran out of memory"
        advice = "Set its memory request to what it needs, so that the scheduler leaves room for it."
        return Step(
            container.pod, title, by.RESTARTS, "OOMKilled; it has no memory limit.", advice, field, log
        )
    advice = "Raise the container's memory limit, or reduce its memory use."
    defaults = o.annotations_of(container.pod).get("kubernetes.io/limit-ranger", "")
    if re.search(rf"memory limit for (init )?container {re.escape(container.name)}(;|$)", defaults):
        advice += " The limit is the default of the namespace's LimitRange."
    if any(
        o.dig(each, "emptyDir", "medium") == "Memory" for each in o.spec(container.pod).get("volumes") or ()
    ):
        advice += " Files in an emptyDir with `medium: Memory` count too."
    options = " ".join([*container.command, *filter(None, variables.values(cluster, container).values())])
    if (heap := HEAP.search(options)) and not quantity.parse(
        f"{heap[1]}{(heap[2] or 'm').upper()}i"
    ) < quantity.parse(limit):
        advice += f" `{heap[0]}` lets the heap alone reach the limit."
    title = f"Container {container.name} used more memory than its limit allows"
    return Step(container.pod, title, by.RESTARTS, f"OOMKilled; the limit is {limit}.", advice, field, log)


def _failed_hook(container: Container, words: str, log: Log) -> Step:
    command = o.dig(container.spec, "lifecycle", "postStart", "exec", "command")
    words += f"; the hook runs `{' '.join(command)}`." if command else ""
    title = f"Container {container.name} was killed because its postStart hook failed"
    advice = "Fix or remove the hook. It starts at the same time as the program, which may not be ready yet."
    return Step(
        container.pod, title, by.STARTING, words, advice, f"{container.field}.lifecycle.postStart", log
    )


def _exited(cluster: ClusterState, container: Container, run: Object, log: Log) -> Chain:
    code, message = run["exitCode"], run.get("message", "")
    title = f"Container {container.name} {SIGNALS.get(code, f'exited with code {code}')}"
    if run.get("reason") in ("Unknown", "ContainerStatusUnknown"):
        title = f"Container {container.name} was lost by its runtime, for example because the node restarted"
        return [Step(container.pod, title, by.RESTARTS, message)]
    mistake = next(pitfalls.mistakes(cluster, container), "")
    advice = " ".join(filter(None, [mistake, CODES.get(code)])) or "Check the container's last log lines."
    step = Step(container.pod, title, by.RESTARTS, message, advice, f"{container.field}.command", log)
    if code == 0 and len(o.spec(container.pod)["containers"]) > 1:
        step = replace(step, advice=f"{advice} For work that prepares the pod, use an init container.")
    if SINGLE_USER in message:
        return [step]
    lines = cluster.log(container.pod, log)
    if lines and code and not message and not logs.errors(lines):
        step = replace(step, words=f"Its log ends with: {lines[-1].strip()}")
    elif not lines and not message and cluster.reach.has_logs:
        runs = f"`{' '.join(container.command)}`" if container.command else "the image's default command"
        step = replace(step, words=f"It runs {runs}, and has logged nothing.")
    return _with_log(cluster, container, step, log)


def _with_log(cluster: ClusterState, container: Container, step: Step, log: Log) -> Chain:
    """Add the error from the container's log to a step. Advice for that error replaces the step's advice."""
    lines = cluster.log(container.pod, log)
    if refused := permissions.refused(cluster, container.pod, log, lines):
        return [step, *refused]
    line, advice = logs.diagnose(cluster, container, lines)
    if not line:
        return [step]
    words = step.words if line in step.words else f"{step.words.strip()}\nIts log says: {line}".lstrip()
    return [replace(step, words=words, advice=advice or step.advice)]


def _probe_failure(cluster: ClusterState, container: Container, probe: str, title: str, log: Log) -> Chain:
    words = probing.failure(cluster, container, probe)
    advice = probing.advice_for(container, probe, words) if words else ""
    step = Step(container.pod, title, by.PROBES, words, advice, f"{container.field}.{probe}Probe", log)
    *effects, cause = _with_log(cluster, container, step, log)
    # A running program may log errors that have nothing to do with the probe.
    return [*effects, cause] if effects or not advice else [replace(cause, advice=advice)]


def unready(cluster: ClusterState, container: Container) -> Chain:
    """Return the cause if the container is running but not ready, or is an unfinished init container."""
    if not container.is_running or (container.status.get("ready") and not container.must_exit):
        return []
    log, age = (
        Log(container.name, False),
        cluster.since(container.status["state"]["running"].get("startedAt")),
    )
    if container.must_exit:
        return _waiting_init(cluster, container, log, age)
    probe = (
        "startup" if "startupProbe" in container.spec and not container.status.get("started") else "readiness"
    )
    title = f"Container {container.name} is running, but is not ready"
    if probing.failure(cluster, container, probe):
        return _probe_failure(cluster, container, probe, title, log)
    delay = o.dig(container.spec, f"{probe}Probe", "initialDelaySeconds") or 0
    words = f"Its {probe} probe starts after {delay} s (`initialDelaySeconds`)." if age < delay else ""
    passing = (
        f"{probe}Probe" not in container.spec or age < probing.allowance(container, probe) + WAIT_TIMEOUT
    )
    return [Step(container.pod, title, by.PROBES, words, "", f"{container.field}.{probe}Probe", log, passing)]


def _waiting_init(cluster: ClusterState, container: Container, log: Log, age: float) -> Chain:
    title = f"Init container {container.name} has not exited after {age:.0f} s"
    advice = (
        "The other containers wait for it. Its log may show what it is waiting for. "
        "If it is meant to keep running, give it `restartPolicy: Always`."
    )
    step = Step(
        container.pod, title, by.RESTARTS, "", advice, f"{container.field}.command", log, age < WAIT_TIMEOUT
    )
    if step.passing:
        return [step]
    chain = _with_log(cluster, container, step, log)
    if chain != [step]:
        return chain
    step = replace(step, words=f"It runs `{' '.join(container.command)}`." if container.command else "")
    return [step, *_awaited_service(cluster, container, log)]


def _awaited_service(cluster: ClusterState, container: Container, log: Log) -> Chain:
    """Return the cause if an init container's command refers to a Service that is missing or unhealthy."""
    namespace = o.namespace(container.pod)
    for name in AWAITED.findall(" ".join(container.command)):
        if (
            name != "localhost"
            and cluster.lacks(SERVICES, namespace, name)
            and "hostAliases" not in o.spec(container.pod)
        ):
            title = f"Init container {container.name} is waiting for the Service {name}, which does not exist"
            advice = (
                f"Create it, or correct the name. {references.lookalike(cluster, SERVICES, namespace, name)}"
            )
            return [
                Step(container.pod, title, by.DNS, "", advice.rstrip(), f"{container.field}.command", log)
            ]
        service = cluster.get(SERVICES, namespace, name)
        if service and (cause := cluster.why(service)):
            return cause
    return []


def finished(cluster: ClusterState, pod: Object) -> Chain:
    """Return the cause if one container has finished while another keeps the pod running."""
    main = [each for each in containers.in_pod(pod) if not each.field.startswith("init")]
    container = next((each for each in main if o.dig(each.status, "state", "terminated")), None)
    if container is None or o.status(pod).get("phase") != "Running":
        return []
    title, log = f"Container {container.name} has exited, so the pod is not ready", Log(container.name, False)
    if not all(each.may_exit for each in main) and not container.spec.get("restartPolicyRules"):
        advice = "A pod is ready only while all its containers are running. Make it an init container."
        return [Step(pod, title, by.RESTARTS, "", advice, container.field, log)]
    running, ended = (
        [each for each in main if each.is_running],
        container.status["state"]["terminated"].get("finishedAt"),
    )
    if (
        not running
        or not ended
        or cluster.since(ended) < WAIT_TIMEOUT
        or container.spec.get("restartPolicyRules")
    ):
        return [Step(pod, title, by.RESTARTS, "", "", container.field, log, passing=True)]
    names = listed(each.name for each in running)
    title = (
        f"Container {container.name} finished {cluster.since(ended):.0f} s ago, but {names} is still running"
    )
    advice = (
        f"A pod completes only when all its containers have exited. If {names} is a sidecar that never "
        "exits, move it to `initContainers` and give it `restartPolicy: Always`."
    )
    return [Step(pod, title, by.RESTARTS, "", advice, running[0].field, Log(running[0].name, False))]
