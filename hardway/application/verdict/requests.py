"""Turns the lost requests of each Service port into findings. `losses.py` finds their causes."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import replace
from typing import NamedTuple

from hardway.application import reasons
from hardway.application.inputs.config import Outage
from hardway.application.verdict import advice, secrets
from hardway.application.verdict.findings import Cause, Judgement
from hardway.application.verdict.losses import Losses
from hardway.chaos.catalogue import RELEASES
from hardway.chaos.checks.gaps import Interval
from hardway.chaos.checks.observed import NEVER, OUTAGE_GAP, Period, Requests, join_outages
from hardway.chaos.objects import helm, pods
from hardway.chaos.running.maintenance import workloads
from hardway.why.chain import count

# For a cause that depends on an assumption, the run has only observed where the requests went, not that they
# failed.
SEEN_GOING = {
    "no-prestop": "after the container's SIGTERM",
    "short-prestop": "after the container's SIGTERM",
    "no-readiness-probe": "just after the container's start",
    "job-in-service": "to the Job's pod",
}
# The advice for these causes would be wrong for pods that share one disk.
SYMPTOMS_OF_SHARING = {"one-node", "one-zone", "evicted-together", "recreate", "max-unavailable"}
NOTABLE_LAG = 1.0  # seconds


class _Loss(NamedTuple):
    at: float
    during: str  # the fault during which the request was lost


def judge(judgement: Judgement) -> None:
    for port in judgement.observed.requests:
        losses = Losses(judgement.run, port)
        _judge_losses(judgement, port, losses)
        _judge_endless_outage(judgement, port, losses)
        _judge_bridged_starts(judgement, port, losses)
        _judge_jobs(judgement, port)
    _note_lag(judgement)


def _notable_lags(judgement: Judgement) -> list[Period]:
    """Return the long periods in which the run sent no requests because its own event loop lagged."""
    lags = judgement.observed.loop_lags
    return [lag for lag in lags if lag.seconds >= NOTABLE_LAG and lag.end > judgement.run.start]


def _note_lag(judgement: Judgement) -> None:
    """Add a note about the longest event loop lag, because it may have hidden an outage."""
    if lags := _notable_lags(judgement):
        longest = max(lag.seconds for lag in lags)
        text = f"The machine was so busy that the run sent no request for {longest:.1f} s."
        judgement.note(None, f"{text} It may have missed all or part of an outage.")


def _sorted_by_cause(port: Requests, losses: Losses) -> tuple[dict[Cause | None, list[_Loss]], list[_Loss]]:
    """Return a port's lost requests grouped by cause, and separately the losses that were unavoidable."""
    by_cause: dict[Cause | None, list[_Loss]] = defaultdict(list)
    unavoidable: list[_Loss] = []
    for at in sorted(port.lost):
        strike = losses.worker_fault(at)
        # A worker failure does not excuse requests that a concurrent rollout or drain loses.
        if strike and not (losses.is_in_maintenance(at) and losses.cause(at)):
            cause = losses.cause_in_worker_fault(strike)
            group = by_cause[cause] if cause else unavoidable
        else:
            strike = losses.last_strike(at)
            group = by_cause[losses.cause(at)]
        group.append(_Loss(at, f"`{strike}`" if strike else "the time before the first fault"))
    return by_cause, unavoidable


def _judge_losses(judgement: Judgement, port: Requests, losses: Losses) -> None:
    by_cause, unavoidable = _sorted_by_cause(port, losses)
    unexplained = by_cause.pop(None, [])
    allowance = _allowance(judgement, port)
    if unavoidable:
        text = (
            "No manifest can prevent that: a failed worker's pods keep receiving requests until "
            "Kubernetes detects the failure."
        )
        judgement.note(port.ref, f"The Service {_lost(port, unavoidable)} {text}")
    allowed: list[_Loss] = []
    for cause, group in by_cause.items():
        assert cause is not None
        if allowance and allowance.allows(cause.reason):
            judgement.allowed[cause, allowance].append(_seen(port, cause, group))
            allowed += group
        elif doubt := _why_uncertain(judgement, losses, cause, group):
            text = f"{port.ref} {_lost(port, group)} {doubt}"
            judgement.cannot_judge("secret-changed", cause.about, text, "restart")
        else:
            sharing = judgement.known_cause(cause.about, "shared-volume")
            root_cause = sharing if sharing and cause.reason in SYMPTOMS_OF_SHARING else cause
            judgement.add(root_cause, _seen(port, cause, group))
    if not unexplained:
        return
    times = [loss.at for loss in unexplained]
    reason, hint = losses.hint(Interval(min(times), max(times) + OUTAGE_GAP))
    if allowance and (
        not allowance.findings or allowance.allows(reason) or _is_within_allowed(port, unexplained, allowed)
    ):
        judgement.note(port.ref, f"The Service {_lost(port, unexplained)} That is within its allowed outage.")
    else:
        judgement.cannot_judge(reason, port.ref, f"The Service {_lost(port, unexplained)} {hint}")


def _allowance(judgement: Judgement, port: Requests) -> Outage | None:
    """Return the port's `outages` entry if its outages stayed within the limit, or else None.

    Exceeding the limit is reported as a finding.
    """
    allowance = judgement.config.outage_of(port.ref, judgement.run.scenario.name)
    if allowance is None or port.unserved_at != NEVER:  # the outage lasted until the rollback
        return None
    if port.lost and port.longest_outage >= allowance.seconds:
        text = f"The configuration allows an outage of {allowance.seconds:g} s."
        change = "Make the pods stop and start faster, or raise `upTo`."
        seen = f"The Service's port {port.label} lost requests for {port.longest_outage:.1f} s."
        judgement.add(Cause("outage-too-long", port.ref, text, change), seen)
        return None
    _judge_hidden_outage(judgement, port, allowance)
    return allowance


def _judge_hidden_outage(judgement: Judgement, port: Requests, allowance: Outage) -> None:
    """Report a port as not judged if it may have exceeded its outage limit while no requests were sent."""
    lags = _notable_lags(judgement)
    if not lags:
        return
    longest = max(each.seconds for each in join_outages([*port.outages(), *lags]))
    if longest >= allowance.seconds:
        text = (
            "The machine was so busy that the run sent no request for a while. "
            f"An outage of port {port.label} may have lasted {longest:.1f} s, "
            f"but `upTo` allows {allowance.seconds:g} s. Try again when the machine is less busy."
        )
        judgement.cannot_judge("", port.ref, text)


def _is_within_allowed(port: Requests, unexplained: Sequence[_Loss], allowed: Sequence[_Loss]) -> bool:
    """Return True if every unexplained loss is part of an outage that has an allowed cause."""
    outages = [each for each in port.outages() if any(each.start <= loss.at <= each.end for loss in allowed)]
    return all(any(each.start <= loss.at <= each.end for each in outages) for loss in unexplained)


def _why_uncertain(judgement: Judgement, losses: Losses, cause: Cause, group: Sequence[_Loss]) -> str:
    """Explain why a real upgrade might not have this outage, or return "" if there is no such doubt."""
    if cause.reason not in reasons.PLANNED_OUTAGES or judgement.acceptance(cause):
        return ""
    strikes = (losses.last_strike(loss.at) for loss in group)
    if not all(strike and strike.fault in RELEASES for strike in strikes):
        return ""
    secret = secrets.behind_restart(judgement.observed, cause.about)
    if secret is None:
        return ""
    return (
        f"However, the old and new pods differ only in annotations, such as a checksum of {secret}. "
        "If that Secret keeps its values, they may not restart at all."
    )


def _judge_endless_outage(judgement: Judgement, port: Requests, losses: Losses) -> None:
    if port.unserved_at == NEVER:
        return
    last_loss = max(at for at in port.lost if at <= port.unserved_at)
    if losses.worker_fault(last_loss):  # the new version may not be to blame
        return
    text = "The Service's pods are ready, but requests to them fail."
    change = "Check the Service's `targetPort`, and that the new version listens on that port."
    cause = losses.cause(last_loss) or Cause("upgrade-stuck", port.ref, text, change, "spec.ports")
    judgement.add(
        cause,
        f"Port {port.label} of {port.ref} never recovered. This cannot be accepted in the `--config` file.",
    )
    judgement.endless.add(cause)


def _faults(group: Sequence[_Loss]) -> str:
    return ", ".join(dict.fromkeys(loss.during for loss in group))


def _lost(port: Requests, group: Sequence[_Loss]) -> str:
    text = f"lost {count(len(group), 'request')} to port {port.label} in {_faults(group)}."
    longest = replace(port, lost=[loss.at for loss in group]).longest_outage
    if longest < 1:
        return text
    if len(group) == len(port.lost):
        return f"{text} The longest outage lasted {longest:.0f} s."
    return f"{text} This cause alone made it fail for up to {longest:.1f} s at a time."


def _seen(port: Requests, cause: Cause, group: Sequence[_Loss]) -> str:
    if cause.assumed and cause.reason in SEEN_GOING:
        requests = f"{count(len(group), 'request')} for port {port.label}"
        return f"{port.ref} sent {requests} {SEEN_GOING[cause.reason]}, in {_faults(group)}."
    return f"{port.ref} {_lost(port, group)}"


def _judge_bridged_starts(judgement: Judgement, port: Requests, losses: Losses) -> None:
    """Report a Service that avoided an outage only because a terminating pod served until the next was ready.

    That works only as long as the new pod starts quickly.
    """
    if port.lost or port.is_removed:
        return
    for history in losses.last_ready():
        text = f"For a while {port.ref} had no ready pod, and only a terminating pod served requests."
        if assumed := advice.assumed_start(judgement.run, history.workload):
            judgement.cannot_judge(
                "start-time", history.workload, f"{text} This result depends on an assumption: {assumed}"
            )
        else:
            judgement.note(history.workload, f"{text} If a pod takes longer to start, requests will be lost.")


def _judge_jobs(judgement: Judgement, port: Requests) -> None:
    """Report Jobs whose pods the Service selects, since their next run would receive some of its requests."""
    for history in judgement.observed.job_pods:
        events = helm.events(judgement.observed.objects.get(history.workload, {}))
        if events and events <= {"pre-install", "post-install"}:  # an install hook never runs again
            continue
        is_endpoint = workloads.selects(port.service, history.pod) and pods.port_number(
            history.pod, port.target_port
        )
        is_probed = any("readinessProbe" in each for each in history.pod["spec"]["containers"])
        if is_endpoint and history.ready and not is_probed:
            judgement.add(
                advice.job_in_service(history.workload),
                f"The Job's pod was ready, and {port.ref} selects it.",
            )
