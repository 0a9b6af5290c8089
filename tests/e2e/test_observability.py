"""One Deployment on a cluster with tracing: its logs, its trace, and the metrics of all daemons."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest
import yaml
from prometheus_client.parser import text_string_to_metric_families

from deploy import ROOT
from deploy.tracecollector.spans import Span
from hardway.console.prometheus import JOBS
from hardway.testing import eventually
from tests.e2e.cluster import DEBUG_LOGS, Cluster
from tests.hardway.console.webdriver import chromium

pytestmark = [
    pytest.mark.needs("chromedriver"),
    pytest.mark.own_cluster(hosts=("controller-0", "worker-0", "balancer"), tracing=True, units=DEBUG_LOGS),
]
DAEMONS = {"apiserver", "etcd", "kube-controller-manager", "kube-scheduler", "kubelet"}
STEPS = ("admission", "raft commit", "wal fsync", "watch pods", "sync replicaset", "bind", "StartContainer")


def spans_of(cluster: Cluster, trace: str) -> list[Span]:
    logs = cluster.state.glob("hosts/*/var-log/tracecollector.log")
    spans = (Span.from_line(line) for log in logs for line in log.read_text().splitlines())
    return [span for span in spans if span and span.trace == trace]


@pytest.fixture(scope="module")
def trace(cluster: Cluster) -> str:
    """The ID of the Deployment's trace, once all its steps have arrived and are connected."""
    cluster.kubectl("create", "deployment", "web", "--image=busybox:1.35", "--", "sleep", "999")
    cluster.kubectl("rollout", "status", "deployment/web")
    annotations = cluster.get("deployment/web")["metadata"]["annotations"]
    trace: str = annotations["tracing.k8s.io/traceparent"].split("-")[1]

    def flaws() -> list[str]:
        spans = spans_of(cluster, trace)
        known = {"", *(span.id for span in spans)}
        missing = [step for step in STEPS if not any(step in span.name for span in spans)]
        return missing + [f"the parent of {span.name}" for span in spans if span.parent not in known]

    try:
        eventually(lambda: not flaws())
    except TimeoutError:
        pytest.fail(f"the trace lacks {flaws()}")
    return trace


@pytest.fixture(scope="module")
def console(cluster: Cluster) -> Iterator[str]:
    with cluster.console("--prometheus", str(cluster.topology.with_name("prometheus.yml"))) as address:
        yield address


def test_five_daemons_name_their_source(cluster: Cluster, trace: str) -> None:
    spans = spans_of(cluster, trace)
    assert {span.daemon for span in spans} == DAEMONS
    for span in spans:
        function = span.attributes["code.function.name"].rpartition(".")[2]
        assert f"def {function}(" in (ROOT / span.attributes["code.file.path"]).read_text()


def test_story_prints_the_waterfall(cluster: Cluster, trace: str) -> None:
    _, _, waterfall = cluster.hardway("story", "deployment/web", "--spans").partition(f"Trace {trace} took")
    assert [word for word in (*DAEMONS, *STEPS) if word not in waterfall] == []
    assert "spec.nodeName=worker-0" in cluster.hardway("story", "deployment/web")


def test_the_console_draws_the_waterfall(trace: str, console: str, tmp_path: Path) -> None:
    with chromium(height=2300) as page:
        page.open(console)
        page.until("the latest trace", lambda: trace in page.text("#trace-summary"))
        page.screenshot(tmp_path / "waterfall.png")
        shown = "return document.querySelectorAll('#spans tr').length"
        assert page.run(shown) < 20
        page.run("document.querySelectorAll('#spans button').forEach((button) => button.click())")
        assert page.run(shown) > 50
        left_edge = "return document.querySelector(arguments[0]).getBoundingClientRect().left"
        in_order = ("apiserver", "kube-controller-manager", "kube-scheduler", "kubelet")
        edges = [page.run(left_edge, f'#spans [data-daemon="{daemon}"] .bar') for daemon in in_order]
        assert edges == sorted(set(edges))
        assert "controllers/deployment/" in page.text("#spans")
        assert page.complaints() == []


def test_the_logs_of_one_object(cluster: Cluster, trace: str) -> None:
    lines = cluster.hardway("logs", "--for", "deployment/web", "-n", "1000").splitlines()
    sources = {line.split()[0] for line in lines}
    assert sources >= {"controller-0/controllers", "controller-0/scheduler", "worker-0/kubelet"}


def test_no_log_and_no_span_has_a_secret(cluster: Cluster, trace: str) -> None:
    cluster.kubectl("create", "secret", "generic", "login", "--from-literal=password=hunter222")
    eventually(lambda: "wal fsync" in cluster.hardway("story", "secret/login", "--spans"))
    for log in cluster.state.glob("hosts/*/var-log/*.log"):
        text = log.read_text(errors="replace")
        assert [secret for secret in ("hunter222", "aHVudGVyMjIy", "eyJhbGci") if secret in text] == [], log


@pytest.mark.parametrize("path", ["", "/api/v1/nodes/worker-0/proxy"])
def test_kubectl_changes_the_log_level(cluster: Cluster, path: str) -> None:
    answer = cluster.kubectl("replace", "--raw", f"{path}/debug/flags/v", "-f", "-", stdin="4\n")
    assert "successfully set klog.logging.verbosity to 4" in answer


def test_each_target_of_the_prometheus_configuration_responds(cluster: Cluster, console: str) -> None:
    configuration = yaml.safe_load(cluster.topology.with_name("prometheus.yml").read_text())
    [scraping] = configuration["scrape_configs"]
    with httpx.Client(trust_env=False, timeout=60) as client:
        targets = [
            target for list_ in scraping["http_sd_configs"] for target in client.get(list_["url"]).json()
        ]
        assert {target["labels"]["job"] for target in targets} == {*JOBS, "kube-dns"}
        for target in targets:
            response = client.get(f"http://{target['targets'][0]}{target['labels']['__metrics_path__']}")
            assert response.status_code == 200, (target, response.text)
            assert list(text_string_to_metric_families(response.text))
