"""Under the same requests, our API server's metrics have the labels and counts of the real one's."""

from __future__ import annotations

from collections import Counter

import httpx
import pytest

from componentbase import tlsutil
from tests.apiserver.devserver import Running
from tests.apiserver.rest import scraping
from tests.apiserver.rest.scraping import Series, select, total
from tests.real import servers
from tests.real.access.client import wait_for
from tests.support.ports import free_port

pytestmark = [pytest.mark.slow, pytest.mark.needs("kube-apiserver"), pytest.mark.timeout(300)]

# Neither server makes requests of its own for this resource.
RESOURCE = "poddisruptionbudgets"
BUDGETS = f"/apis/policy/v1/namespaces/default/{RESOURCE}"
BUDGET = {"apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": {"name": "a"}}
MERGE = {"content-type": "application/merge-patch+json"}
APPLY = {"content-type": "application/apply-patch+yaml"}
Scrapes = list[Counter[Series]]  # of the real server and of ours


def send_requests(http: httpx.Client) -> None:
    stored = http.post(BUDGETS, json=BUDGET).json()
    http.post(BUDGETS, json=BUDGET)
    http.post(BUDGETS.replace("default", "absent"), json=BUDGET)
    http.put(f"{BUDGETS}/a", json=stored)
    http.patch(f"{BUDGETS}/a/status", json={}, headers=MERGE)
    http.patch(f"{BUDGETS}/a?fieldManager=test", json=BUDGET, headers=APPLY)
    for suffix in (
        "/a",
        "/a",
        "/b",
        "/a/nonsense",
        "",
        "?fieldSelector=metadata.name=a",
        "?watch=1&timeoutSeconds=1",
    ):
        http.get(BUDGETS + suffix)
    http.get(f"/apis/policy/v1/{RESOURCE}")
    http.get(BUDGETS, headers={"impersonate-user": "nobody"})
    http.put(BUDGETS, json=BUDGET)
    http.delete(f"{BUDGETS}/a?dryRun=All")
    http.delete(f"{BUDGETS}/a")
    http.delete(BUDGETS)
    http.get("/api/v1/componentstatuses/etcd-0")
    http.get("/api/v1/namespaces/default/pods/absent/log")
    http.get("/livez")


def call_a_dead_webhook(http: httpx.Client) -> None:
    rule = {"operations": ["CREATE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["secrets"]}
    hook = {
        "name": "dead.example.com",
        "clientConfig": {"url": f"https://127.0.0.1:{free_port()}"},
        "rules": [rule],
        "sideEffects": "None",
        "admissionReviewVersions": ["v1"],
    }
    path = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations"
    http.post(path, json={"metadata": {"name": "dead"}, "webhooks": [hook]}).raise_for_status()
    secret = {"metadata": {"generateName": "a"}}
    wait_for(lambda: http.post("/api/v1/namespaces/default/secrets", json=secret).status_code == 500)


def register_a_dead_api(http: httpx.Client) -> None:
    spec = {"group": "dead.io", "version": "v1", "groupPriorityMinimum": 1, "versionPriority": 1}
    spec["service"] = {"namespace": "default", "name": "absent"}
    path = "/apis/apiregistration.k8s.io/v1/apiservices"
    http.post(path, json={"metadata": {"name": "v1.dead.io"}, "spec": spec}).raise_for_status()
    wait_for(lambda: "ServiceNotFound" in http.get(f"{path}/v1.dead.io").text)


def scrape_after_requests(server: Running) -> Counter[Series]:
    tls = tlsutil.client_context(*map(server.inventory.path, ("ca.pem", "admin.pem", "admin-key.pem")))
    with httpx.Client(
        base_url=f"https://127.0.0.1:{server.port}", verify=tls, trust_env=False, timeout=60
    ) as http:
        wait_for(lambda: http.get("/api/v1/namespaces/default").is_success)
        # At its start, the real one may write to a namespace that it has not made yet.
        at_start = scraping.parse(http.get("/metrics").text)
        own_refusals = {
            series: count for series, count in at_start.items() if ("rejected", "true") in series[1]
        }
        register_a_dead_api(http)
        send_requests(http)
        call_a_dead_webhook(http)
        with http.stream("GET", f"{BUDGETS}?watch=1"):
            values = scraping.parse(http.get("/metrics").text)
        values.subtract(own_refusals)
        return values


@pytest.fixture(scope="module")
def scrapes(tmp_path_factory: pytest.TempPathFactory) -> Scrapes:
    results = []
    for start in (servers.real, servers.ours):
        with start(tmp_path_factory.mktemp("server"), "--etcd-count-metric-poll-period=300ms") as server:
            results.append(scrape_after_requests(server))
    return results


@pytest.mark.parametrize(
    ("metric", "labels"),
    [
        ("apiserver_request_total", {"resource": RESOURCE}),
        ("apiserver_request_total", {"subresource": "log"}),
        ("apiserver_request_total", {"subresource": "/livez"}),
        ("apiserver_request_duration_seconds_count", {"resource": RESOURCE}),
        # These leave out the dry run, which 1.34 counts in the SLI and 1.36 does not.
        ("apiserver_request_sli_duration_seconds_count", {"resource": RESOURCE, "scope": "namespace"}),
        ("apiserver_request_sli_duration_seconds_count", {"resource": RESOURCE, "verb": "POST"}),
        ("apiserver_response_sizes_bucket", {"resource": RESOURCE, "verb": "GET"}),
        ("apiserver_response_sizes_count", {"resource": RESOURCE, "verb": "LIST"}),
        ("apiserver_longrunning_requests", {"resource": RESOURCE}),
        ("apiserver_requested_deprecated_apis", {"resource": "componentstatuses"}),
        ("apiserver_admission_step_admission_duration_seconds_count", {"rejected": "true"}),
        ("apiserver_admission_controller_admission_duration_seconds_count", {"rejected": "true"}),
        ("apiserver_admission_webhook_admission_duration_seconds_count", {}),
        ("apiserver_admission_webhook_request_total", {}),
        ("apiserver_admission_webhook_rejection_count", {}),
        ("apiserver_resource_objects", {"resource": "priorityclasses"}),
        ("aggregator_unavailable_apiservice", {"name": "v1.dead.io"}),
        ("aggregator_unavailable_apiservice", {"name": "v1.apps"}),
    ],
    ids=str,
)
def test_values_agree(scrapes: Scrapes, metric: str, labels: dict[str, str]) -> None:
    real, ours = (select(scrape, metric, **labels) for scrape in scrapes)
    assert real and ours == real


def test_labels_and_buckets_agree(scrapes: Scrapes) -> None:
    real, ours = (
        {(name, *sorted(dict(labels)), dict(labels).get("le")) for name, labels in scrape}
        for scrape in scrapes
    )
    ours = {shape for shape in ours if "externaljwt" not in shape[0]}  # the real one needs a signer for these
    names = {shape[0] for shape in ours}
    assert {"apiserver_storage_size_bytes", "apiserver_current_inflight_requests"} <= names
    assert ours == {shape for shape in real if shape[0] in names}


def test_certificates_have_the_same_lifetime(scrapes: Scrapes) -> None:
    metric = "apiserver_client_certificate_expiration_seconds"
    real, ours = (total(scrape, f"{metric}_sum") / total(scrape, f"{metric}_count") for scrape in scrapes)
    assert ours == pytest.approx(real, rel=0.001)
