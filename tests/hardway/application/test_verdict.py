"""The verdict on records that are made by hand."""

from __future__ import annotations

from typing import Any

import pytest

from hardway.application.inputs.manifests import Application
from hardway.application.inputs.subject import Subject
from hardway.application.output import page, summary
from hardway.application.verdict.verdict import FAILED, INCONCLUSIVE, PASSED, decide
from hardway.chaos.checks.observed import Remark, ServiceVersion, Stall
from hardway.chaos.checks.record import Run, Simulated, Strike
from hardway.why import components
from hardway.why.chain import Ref, Step
from tests.hardway.application import flaws
from tests.hardway.application.records import WEB, record
from tests.hardway.application.samples import UNSOUND, Sample


def reasons(run: Run) -> list[str]:
    return [finding.cause.reason for finding in decide(run).findings]


@pytest.mark.parametrize(
    ("sample", "fault", "together", "lost_at", "reason"),
    [
        (Sample(pre_stop=0), "rollout", False, 10.2, "no-prestop"),
        (Sample(pre_stop=1), "rollout", False, 11.2, "short-prestop"),
        (Sample(grace=1), "drain", False, 11.2, "short-grace-period"),
        (Sample(has_probe=False, start=3), "rollout", False, 21, "no-readiness-probe"),
        (Sample(replicas=1), "drain", False, 17, "one-replica"),
        (Sample(replicas=1, kind="StatefulSet"), "rollout", False, 17, "one-replica"),
        (Sample(replicas=1, start=90), "power-off", False, 120, "one-replica"),
        (Sample(replicas=1), "power-off", False, 17, "one-replica"),
        (UNSOUND["recreate"], "rollout", True, 17, "recreate"),
        (UNSOUND["max-unavailable"], "rollout", True, 17, "max-unavailable"),
        # A busy kube-proxy learns late of the new pod.
        (UNSOUND["max-unavailable"], "rollout", True, 26, "max-unavailable"),
        (Sample(replicas=1), "drain", False, 26, "one-replica"),
        # A request may be on its way when the first fault begins.
        (Sample(replicas=1), "drain", False, 9.7, "one-replica"),
        (Sample(), "drain", True, 17, "evicted-together"),
        (Sample(), "power-off", True, 17, "one-node"),
    ],
)
def test_only_a_loss_makes_a_finding(
    sample: Sample, fault: str, together: bool, lost_at: float, reason: str
) -> None:
    assert reasons(record(sample, fault, [lost_at], together=together)) == [reason]
    assert decide(record(sample, fault, [], together=together)).result == PASSED


def test_a_loss_at_another_moment_is_not_blamed_on_the_manifest() -> None:
    assert decide(record(Sample(pre_stop=0, replicas=1), "drain", [40])).result == INCONCLUSIVE


def test_a_hook_that_cannot_be_simulated_gives_no_conclusion() -> None:
    run = record(Sample(), "rollout", [10.2])
    run.application.pods[0].pod["spec"]["containers"][0]["lifecycle"] = {
        "preStop": {"exec": {"command": ["/wait"]}}
    }
    verdict = decide(run)
    assert verdict.result == INCONCLUSIVE
    assert verdict.unjudged[0].reason == "stop-time"
    assert "stop-seconds" in verdict.unjudged[0].text


def test_the_loss_of_one_worker_of_two_is_measured_but_no_finding() -> None:
    run = record(Sample(), "power-off", [10, 11, 12.5, 20])
    assert decide(run).result == PASSED
    assert summary.rows(run) == [("shop/web", "80", "100", "4", "2.5 s")]


@pytest.mark.parametrize(
    ("desired", "budgets", "reason"),
    [(2, 1, "budget-allows-nothing"), (1, 1, "no-replacement"), (1, 2, "overlapping-budgets")],
)
def test_a_blocked_drain(desired: int, budgets: int, reason: str) -> None:
    run = record(Sample(), "drain", [])
    budget = Sample(budgets=({"minAvailable": desired},)).objects("shop")[2]
    budget["status"] = {"expectedPods": 2, "desiredHealthy": desired}
    chain = [Step(run.application.objects[WEB], "No node can take its pod", components.FIT)]
    run.application.stalls.append(
        Stall("drain", 29.0, WEB, chain, "worker-0", "refused", (budget,) * budgets)
    )
    run.strikes[0].error = "it does not end"
    assert (reasons(run), decide(run).unjudged) == ([reason], [])


@pytest.mark.parametrize(("silent", "result"), [("", FAILED), ("kube-scheduler", INCONCLUSIVE)])
def test_a_broken_cluster_is_no_finding(silent: str, result: str) -> None:
    run = record(Sample(), "rollout", [])
    step = Step(run.application.objects[WEB], "It waits", components.SCHEDULING, silent=silent)
    run.application.stalls.append(Stall("rollout", 29.0, WEB, [step]))
    assert decide(run).result == result


def test_a_fault_that_failed_does_not_pass() -> None:
    run = record(Sample(), "drain", [])
    run.strikes[0].error = "no other worker takes pods"
    assert decide(run).result == INCONCLUSIVE


def test_a_run_without_a_request_does_not_pass() -> None:
    run = record(Sample(), "rollout", [])
    run.application.requests.clear()
    assert decide(run).result == INCONCLUSIVE


def test_a_failed_worker_does_not_excuse_a_rollout() -> None:
    run = record(Sample(pre_stop=0), "rollout", [10.2])
    run.strikes.insert(0, Strike(0, "partition", ("worker-1",), 2.0, 2.0, 4.0))
    assert reasons(run) == ["no-prestop"]


@pytest.mark.parametrize(("target_port", "result"), [(8080, PASSED), (80, INCONCLUSIVE)])
def test_a_simulation_does_not_vouch_for_an_undeclared_port(target_port: int, result: str) -> None:
    run = record(Sample(), "rollout", [])
    run.application.requests[0].target_port = target_port
    assert decide(run).result == result


def test_names_stay_text() -> None:
    name = "<script>\x1b[2J"
    run = record(Sample(pre_stop=0), "rollout", [10.2])
    run.application.requests[0].service["metadata"]["name"] = name
    run.application.pods[0].pod["metadata"]["name"] = name
    run.application.notes.append(Remark(WEB._replace(name=name), f"`{name}`"))
    html = page.draw(name, [decide(run)], Subject(Application()))
    assert "<script" not in html and "&lt;script&gt;" in html
    assert "\x1b" not in summary.as_text(decide(run), Subject(Application()))


@pytest.mark.parametrize("fault", ["rollout", "drain", "power-off"])
@pytest.mark.parametrize("strategy", [{"type": "Recreate"}, {"rollingUpdate": {"maxUnavailable": 1}}])
def test_a_single_writer_is_never_told_to_run_twice(fault: str, strategy: Any) -> None:
    run = record(Sample(replicas=1, strategy=strategy), fault, [17])
    flaws.add_claim([run.application.objects[WEB]])
    budget = Sample(budgets=({"minAvailable": 1},)).objects("shop")[2]
    budget["status"] = {"expectedPods": 1, "desiredHealthy": 1}
    run.application.stalls.append(Stall("drain", 29.0, WEB, [], "worker-0", "refused", (budget,)))
    assert reasons(run) == ["budget-allows-nothing", "single-writer"]
    advice = " ".join(finding.cause.change for finding in decide(run).findings)
    assert "{object: Service shop/web, upTo: 10s}" in advice
    assert [word for word in ("replicas", "RollingUpdate", "maxSurge") if word in advice] == []


@pytest.mark.parametrize("simulated", [Simulated(), None])
def test_an_assumption_is_not_called_seen(simulated: Simulated | None) -> None:
    run = record(Sample(pre_stop=0), "rollout", [10.2])
    run.simulated = simulated
    (finding,) = decide(run).findings
    assert bool(finding.cause.assumed) == bool(simulated) == ("lost" not in finding.evidence[0])


@pytest.mark.parametrize(("together", "unjudged"), [(False, []), (True, ["quorum"])])
def test_a_lost_majority_does_not_pass(together: bool, unjudged: list[str]) -> None:
    run = record(Sample(kind="StatefulSet", replicas=3), "drain", [], together=together)
    assert [remark.reason for remark in decide(run).unjudged] == unjudged


@pytest.mark.parametrize(
    ("rule", "way", "found"),
    [
        ({"ports": [{"port": "http"}]}, "LoadBalancer", []),
        ({"ports": [{"port": 80}]}, "ClusterIP", ["policy-blocks-port"]),
        ({"from": [{"podSelector": {}}]}, "ClusterIP", []),
        ({"from": [{"podSelector": {}}]}, "Ingress", ["policy-blocks-port"]),
        ({"from": [{"podSelector": {"matchLabels": {"a": "b"}}}]}, "ClusterIP", ["unknown-clients"]),
        ({"from": [{"namespaceSelector": {}}]}, "Ingress", []),
        ({"from": [{"namespaceSelector": {}}]}, "NodePort", ["policy-blocks-port"]),
        ({"from": [{"ipBlock": {"cidr": "10.9.0.0/16"}}]}, "NodePort", ["unknown-clients"]),
    ],
)
def test_a_policy_must_admit_the_clients_of_a_port(rule: Any, way: str, found: list[str]) -> None:
    run = record(Sample(), "rollout", [])
    added: flaws.Objects = []
    flaws.add_policy(added, ingress=[rule])
    if way == "Ingress":
        flaws.add_ingress(added, 80)
    else:
        run.application.newest.objects[run.application.requests[0].ref]["spec"]["type"] = way
    for obj in added:
        obj["metadata"]["namespace"] = "shop"
        run.application.newest.objects[Ref.to(obj)] = obj
    run.application.newest.policies.append(added[0])
    assert reasons(run) + [remark.reason for remark in decide(run).unjudged] == found


@pytest.mark.parametrize("lost_at", [35, 41])
def test_a_wrong_selector_loses_requests_until_kube_proxy_has_the_rollback(lost_at: float) -> None:
    run = record(Sample(), "upgrade", [lost_at])
    (port,) = run.application.requests
    wrong: Any = {**port.service, "spec": {"selector": {"app": "other"}}}
    port.earlier = [ServiceVersion(30, port.service, "http"), ServiceVersion(40, wrong, "http")]
    assert reasons(run) == ["service-mismatch"]


@pytest.mark.parametrize(
    ("hook", "lasted", "is_short"),
    [
        ({"sleep": {"seconds": 5}}, 2.0, False),
        ({"exec": {"command": ["sleep", "5"]}}, 4.7, False),
        ({"exec": {"command": ["sleep", "5"]}}, 1.0, True),  # the image lacks the program
        ({"sleep": {"seconds": 1}}, 6.0, True),
    ],
)
def test_a_deletion_that_was_seen_late_does_not_shorten_a_hook(
    hook: Any, lasted: float, is_short: bool
) -> None:
    run = record(Sample(), "rollout", [10.2])
    run.simulated = None
    history = run.application.pods[0]
    history.pod["spec"]["containers"][0]["lifecycle"] = {"preStop": hook}
    history.gone = history.deleted + lasted
    assert ("short-prestop" in reasons(run)) == is_short
