"""PodSecurity through the whole server: enforce, warn, audit, and labels of namespaces."""

from __future__ import annotations

import asyncio
from pathlib import Path

import orjson

from apimachinery.objects import Object
from tests.apiserver.harness import DEFAULT_ACCOUNT, Harness, harness, pod, run
from tests.apiserver.rest import scraping

LABEL = "pod-security.kubernetes.io/"
PODS = "/api/v1/namespaces/safe/pods"


async def namespace(api: Harness, **labels: str) -> None:
    body = {"metadata": {"name": "safe", "labels": {LABEL + key: value for key, value in labels.items()}}}
    await api.ok("POST", "/api/v1/namespaces", body)
    await api.ok("POST", "/api/v1/namespaces/safe/serviceaccounts", DEFAULT_ACCOUNT)


def privileged(name: str = "p") -> Object:
    out = pod(name)
    out["spec"]["hostPID"] = True
    return out


def deployment() -> Object:
    labels = {"matchLabels": {"a": "b"}}
    template = {"metadata": {"labels": {"a": "b"}}, "spec": privileged()["spec"]}
    return {"metadata": {"name": "d"}, "spec": {"selector": labels, "template": template}}


def test_a_pod_that_violates_is_forbidden() -> None:
    async def body(api: Harness) -> None:
        await namespace(api, enforce="baseline")
        status = await api.fails(403, "Forbidden", "POST", PODS, privileged())
        assert status["message"] == (
            'pods "p" is forbidden: violates PodSecurity "baseline:latest": host namespaces (hostPID=true)'
        )
        made = await api.ok("POST", PODS, pod("p"))
        made["metadata"]["labels"] = {"changed": "yes"}
        await api.ok("PUT", f"{PODS}/p", made)
        response = await api.call("POST", "/apis/apps/v1/namespaces/safe/deployments", deployment())
        assert response.status_code == 201 and "would violate PodSecurity" in response.headers["warning"]

    run(body)


def test_pods_and_workloads_are_warned_about_and_recorded(tmp_path: Path) -> None:
    async def main() -> None:
        log = tmp_path / "audit.log"
        async with harness(f"--audit-log-path={log}") as api:
            await namespace(api, warn="baseline", audit="baseline")
            warning = 'would violate PodSecurity \\"baseline:latest\\": host namespaces (hostPID=true)'
            for path, sent in (
                (PODS, privileged()),
                ("/apis/apps/v1/namespaces/safe/deployments", deployment()),
            ):
                response = await api.call("POST", path, sent)
                assert response.status_code == 201 and warning in response.headers["warning"]
        events = [orjson.loads(line) for line in log.read_bytes().splitlines()]
        message = [event["annotations"].get(f"{LABEL}audit-violations") for event in events]
        wanted = 'would violate PodSecurity "baseline:latest": host namespaces (hostPID=true)'
        assert message.count(wanted) == 2

    asyncio.run(main())


def test_labels_of_namespaces() -> None:
    async def body(api: Harness) -> None:
        await namespace(api)
        await api.ok("POST", PODS, privileged("one"))
        await api.ok("POST", PODS, privileged("two"))
        await api.ok("GET", PODS)
        found = await api.ok("GET", "/api/v1/namespaces/safe")
        found["metadata"]["labels"][f"{LABEL}enforce"] = "baseline"
        response = await api.call("PUT", "/api/v1/namespaces/safe", found)
        assert response.status_code == 200
        text = response.headers["warning"]
        assert 'existing pods in namespace \\"safe\\" violate the new PodSecurity enforce level' in text
        assert "one (and 1 other pod): host namespaces" in text
        found = await api.ok("GET", "/api/v1/namespaces/safe")
        found["metadata"]["labels"][f"{LABEL}enforce"] = "strict"
        status = await api.fails(422, "Invalid", "PUT", "/api/v1/namespaces/safe", found)
        assert status["details"]["causes"][0]["field"] == f"metadata.labels[{LABEL}enforce]"
        await api.ok("PUT", "/api/v1/namespaces/safe/status", found)  # as in Kubernetes, it sets labels
        await api.server.registry.reader.reach("")
        status = await api.fails(403, "Forbidden", "POST", PODS, pod("three"))
        assert '"restricted:latest"' in status["message"]

    run(body)


def test_decisions_are_counted() -> None:
    async def body(api: Harness) -> None:
        await namespace(api, **{"enforce": "baseline", "enforce-version": "v1.999"})
        before = scraping.parse((await api.call("GET", "/metrics")).text, "pod_security_")
        await api.ok("POST", PODS, pod("good"))
        await api.fails(403, "Forbidden", "POST", PODS, privileged())
        await api.ok("POST", "/apis/apps/v1/namespaces/safe/deployments", deployment())
        added = scraping.parse((await api.call("GET", "/metrics")).text, "pod_security_") - before
        expected = [("allow", "enforce", "pod"), ("deny", "enforce", "pod"), ("deny", "warn", "controller")]
        assert added.total() == len(expected)
        for decision, mode, resource in expected:
            labels = {"decision": decision, "mode": mode, "resource": resource, "policy_version": "future"}
            assert scraping.total(added, "pod_security_evaluations_total", **labels) == 1

    run(body)
