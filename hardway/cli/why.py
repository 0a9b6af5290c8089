"""`hardway why` finds the cause of an object's problem, and `hardway story` shows the object's history."""

from __future__ import annotations

import argparse
import contextlib
from dataclasses import replace
from functools import partial
from typing import NamedTuple

from apimachinery import objects as o
from apimachinery.objects import Object
from componentbase.tracing.objects import last_write
from deploy.access.api import Unreachable
from deploy.access.host import HOST_ERRORS
from deploy.addons import leftout
from deploy.advice import KIND_CLOUD_PROVIDER, selected
from deploy.images import digests
from deploy.inventory import unshared
from deploy.systemd import OUR_NAMES
from hardway.cli import output, status
from hardway.cli.context import Context
from hardway.cli.namespaces import KINDS
from hardway.observe import waterfall
from hardway.observe.traces import TRACE_ID, Traces
from hardway.probes import tracebacks
from hardway.why import components, referrals, rules, scheduling
from hardway.why import story as stories
from hardway.why.chain import Explanation, Step
from hardway.why.hosts import check as check_on_hosts
from hardway.why.terminal import LOG_LINES, Reader, render, render_story

# Maps each kind to the optional cluster components that its objects depend on.
DEPENDS = {
    "Node": (leftout.NETWORK,),
    "Pod": (leftout.NETWORK, leftout.PROXY, leftout.DNS),
    "Service": (leftout.PROXY, leftout.DNS),
    "PersistentVolumeClaim": (leftout.STORAGE,),
    "HorizontalPodAutoscaler": (leftout.METRICS,),
    **dict.fromkeys(("Ingress", "Gateway", "HTTPRoute", "GRPCRoute"), (leftout.INGRESS, leftout.BALANCERS)),
}


def options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "object", nargs="+", metavar="KIND/NAME", help="KIND/NAME, KIND NAME, or [namespace/]pod"
    )
    parser.add_argument("-n", "--namespace", help="the object's namespace (default: default)")
    output.options(parser)


def why_options(parser: argparse.ArgumentParser) -> None:
    options(parser)
    parser.add_argument(
        "--all-paths",
        action="store_true",
        help="for an Ingress or a route: send a GET request for each of its paths, and not only for /",
    )


class Diagnosis(NamedTuple):
    """An object's explanation, and the logs that support it. `is_short` is true for `[namespace/]pod`."""

    obj: Object
    is_short: bool
    explanation: Explanation
    logs: dict[str, list[str]]


def diagnose(
    context: Context, words: list[str], namespace: str | None, *, all_paths: bool = False
) -> Diagnosis:
    """Explain the object that `words` name. Raises Unreachable, APIError or ValueError."""
    with status.explained_api(context) as api:
        reader = Reader(
            api,
            is_offline=not context.topology.network.is_open,
            api_server_log=lambda: _api_server_log(context),
            folder_to_share=partial(unshared.folder_to_share, context.topology, context.state),
            substitute_versions=digests.versions_of(context.state),
        )
        obj, is_short = reader.find(words, namespace)
        logs: dict[str, list[str]] = {}

        def explain(each: Object) -> Explanation:
            found, examined = reader.ask(lambda cluster: (rules.explain(cluster, each), cluster.examined))
            logs.update(_logs(context, reader, found.chain[-1]) if found.chain else {})
            return check_on_hosts(status.inspector(context), api, found, list(examined), all_paths=all_paths)

        def explain_named(name: str, its_namespace: str) -> Explanation | None:
            try:
                other, _ = reader.find(name.split("/"), its_namespace)
            except ValueError:  # it has just been deleted
                return None
            return explain(other)

        explanation = referrals.follow(explain(obj), explain_named)
    if bugs := _tracebacks(context, explanation):
        logs |= bugs
        explanation = _advise_traceback(explanation)
    explanation = replace(explanation, notes=[*explanation.notes, *_left_out(context, explanation)])
    if any(step.passing or step.silent for step in explanation.chain[-1:]):  # something is late, not wrong
        explanation = replace(explanation, notes=[*explanation.notes, *status.machine_notes(context)])
    return Diagnosis(obj, is_short, explanation, logs)


def why(context: Context) -> int:
    arguments = context.arguments
    try:
        obj, is_short, explanation, logs = diagnose(
            context, arguments.object, arguments.namespace, all_paths=arguments.all_paths
        )
    except Unreachable as error:
        return _without_api(context, error)
    refused = [
        step.obj for step in explanation.chain if step.by.daemon == components.SCHEDULER and step.words
    ]
    pods = [obj] if is_short else [each for each in refused if each["kind"] == "Pod"]
    table = ""
    with contextlib.suppress(scheduling.Unknown):
        table = _decision(context, o.key(pods[0])) if pods else ""
    parts = [table, render(explanation, logs)] if is_short else [render(explanation, logs), table]
    data = {**explanation.data(), "logs": logs, "scheduling": table or None}
    output.show(arguments, "\n\n".join(filter(None, parts)), data)
    return 0


def _without_api(context: Context, error: Unreachable) -> int:
    """Print the scheduler's last decision about a pod when the API server is unreachable.

    Raises Unreachable if the operand is not `[namespace/]pod` or no scheduler remembers the pod.
    """
    arguments = context.arguments
    if len(arguments.object) > 1 or arguments.namespace or arguments.output != "text":
        raise error
    try:
        print(_decision(context, arguments.object[0]))
    except scheduling.Unknown as unknown:
        kind, slash, _ = arguments.object[0].lower().partition("/")
        if slash and kind in KINDS:
            raise error from None
        raise Unreachable(f"{error}\nIf this is a pod, the schedulers say:\n{unknown}") from None
    return 0


def _decision(context: Context, pod: str) -> str:
    if not context.admin_kubeconfig.exists():  # as in lab 00
        raise scheduling.Unknown("nothing, because this cluster has no client certificate for querying them")
    controllers = [context.access(host) for host in context.topology.by_role("controller")]
    return scheduling.ask(controllers, context.admin_kubeconfig, pod)


def _logs(context: Context, reader: Reader, cause: Step) -> dict[str, list[str]]:
    """Return the last log lines of the container or daemon involved in the root cause, keyed by heading."""
    logs = {f"container {cause.log.container}": reader.last_lines(cause)} if cause.log else {}
    for host in context.topology.hosts if cause.silent else ():
        if host.name == o.name(cause.obj) if cause.obj["kind"] == "Node" else host.role == "controller":
            with contextlib.suppress(OSError, ValueError, *HOST_ERRORS):
                access = context.access(host)
                lines = access.log_tail(access.unit_name(cause.silent), LOG_LINES)
                logs[f"{cause.silent} on {host.name}"] = lines
    return {title: lines for title, lines in logs.items() if lines}


def _api_server_log(context: Context) -> list[tuple[float, str]]:
    """Return the time and message of the API servers' most recent log records."""
    records = []
    for host in context.topology.by_role("controller"):
        with contextlib.suppress(OSError, ValueError, *HOST_ERRORS):
            access = context.access(host)
            records += tracebacks.parse(
                access.log_tail(access.unit_name(components.API), tracebacks.TAIL_LINES)
            )
    return [(each.time, each.message) for each in records]


def _tracebacks(context: Context, explanation: Explanation) -> dict[str, list[str]]:
    """Return each daemon's last traceback that is relevant to the explanation, keyed by heading.

    A traceback is relevant if it mentions an object in the chain of causes, or shows that a daemon in that
    chain has stalled.
    """
    objects = [explanation.obj, *(step.obj for step in explanation.chain)]
    names = {o.key(obj) for obj in objects}
    daemons = {OUR_NAMES.get(step.by.daemon, step.by.daemon) for step in explanation.chain}
    found = {}
    for instance, records in tracebacks.of_cluster(context.topology, context.state, chooser=context.chooser):
        for record in records:
            if record.mentions(names) or (record.is_stall and instance.name in daemons):
                found[f"a traceback of {instance}"] = record.lines()
    return found


def _advise_traceback(explanation: Explanation) -> Explanation:
    """Point the explanation's advice to the daemon's traceback, if it had no specific advice.

    The diagnosis rules see only API objects, so they can often do no more than refer to a log.
    """
    if not explanation.chain:
        return explanation
    *effects, cause = explanation.chain
    if not cause.passing and "journalctl" not in cause.advice:
        return explanation
    cause = replace(cause, advice="A daemon has raised an exception. Its traceback is below.", passing=False)
    return replace(explanation, chain=[*effects, cause])


def _left_out(context: Context, explanation: Explanation) -> list[str]:
    """Return a note for each component that the explained objects depend on but the cluster does not have."""
    objects = [explanation.obj, *(step.obj for step in explanation.chain)]
    parts = [part for obj in objects for part in DEPENDS.get(obj["kind"], ())]
    parts += [leftout.BALANCERS for step in explanation.chain if step.by == components.BALANCERS]
    if not parts:
        return []
    with (
        contextlib.closing(status.inspector(context).api()) as api,
        contextlib.suppress(Unreachable),
    ):
        found = leftout.find(context.topology, context.state, api, tuple(parts))
        missing = [each for each in found if not each.replaced]
        notes = [f"The cluster has no {each.title} (`{each.cause}`), so {each.effect}." for each in missing]
        is_advised = any(KIND_CLOUD_PROVIDER in step.advice for step in explanation.chain)
        lacks_provider = any(each.key in (leftout.BALANCERS, leftout.INGRESS) for each in missing)
        if lacks_provider and not is_advised and selected().made_by == "kind":
            notes.append(KIND_CLOUD_PROVIDER)
        return notes
    return []


def story_options(parser: argparse.ArgumentParser) -> None:
    options(parser)
    parser.add_argument(
        "--spans", action="store_true", help="with tracing: show all spans, not only the steps"
    )


def story(context: Context) -> int:
    with status.explained_api(context) as api:
        reader = Reader(api)
        obj, _ = reader.find(context.arguments.object, context.arguments.namespace)
        moments, notes = reader.ask(lambda cluster: (stories.tell(cluster, obj), cluster.notes))
    text = render_story(moments, notes)
    if context.topology.tracing and context.arguments.output == "text":
        text += "\n\n" + _last_trace(context, obj)
    elif context.arguments.spans:
        raise ValueError("--spans: needs text output, and a cluster that was started with `up --tracing`")
    output.show(context.arguments, text, [each.data() for each in moments])
    return 0


def _last_trace(context: Context, obj: o.Object) -> str:
    """Render the trace of the object's last traced write as a waterfall chart, or say why there is none."""
    traceparent, _ = last_write(obj)
    trace_id = TRACE_ID.search(traceparent)
    if trace_id is None:
        return "No traced write has changed this object."
    traces = Traces(context.topology, context.state, output.warn)
    if not traces.are_collected:
        return f"Trace {trace_id[0]} was sent to {context.topology.tracing_endpoint}."
    spans = traces.spans_of(trace_id[0])
    if not spans:
        return f"Trace {trace_id[0]} has no spans. They take a second to arrive, and old ones are removed."
    laid_out = waterfall.lay_out(spans)
    return waterfall.render(laid_out) if context.arguments.spans else waterfall.render_steps(laid_out)
