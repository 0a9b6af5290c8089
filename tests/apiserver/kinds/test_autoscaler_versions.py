"""Autoscalers of v1, whose annotations stand for the fields of v2."""

from __future__ import annotations

import pytest

from apimachinery.objects import Object
from apiserver.kinds.autoscaling import cpu_metric
from apiserver.kinds.autoscalingannotations import FIELDS, PREFIX
from apiserver.kinds.autoscalingv1 import from_v2, to_v2
from apiserver.storage import codec, interface
from tests.apiserver.harness import Harness, run
from tests.apiserver.kinds.helpers import cells, kind_of, made
from tests.apiserver.kinds.writes import refused, with_metadata, write

V1, V2 = (kind_of("autoscaling", "horizontalpodautoscalers", version) for version in ("v1", "v2"))
SPEC = {"scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}, "maxReplicas": 3}
EXTERNAL = '[{"type":"External","external":{"metricName":"a","targetAverageValue":"5"}}]'


def annotated(name: str, text: str) -> Object:
    return with_metadata(made(V1, spec=SPEC), annotations={PREFIX + name: text})


@pytest.mark.parametrize("name", FIELDS)
@pytest.mark.parametrize("text", ["", "5", "null", "[5]", '[{"type": 5}]', '{"ScaleUp": 5}', "[{},]"])
def test_a_malformed_annotation_is_ignored(name: str, text: str) -> None:
    plain = made(V1, spec=SPEC)
    assert write(annotated(name, text)) == write(annotated(name, text), plain, status=True) == write(plain)


def test_an_annotation_is_validated_as_its_field() -> None:
    scaler = annotated("metrics", EXTERNAL.replace('"5"', '"-5"'))
    assert refused(scaler) == "metrics[0].external.target.averageValue Invalid"


def test_the_status_cannot_change_the_metrics() -> None:
    stored, _ = write(annotated("metrics", EXTERNAL), made(V1, spec=SPEC), status=True)
    assert "annotations" not in stored["metadata"]


def test_both_versions_show_the_same_object() -> None:
    stored, _ = write(annotated("metrics", EXTERNAL))
    assert from_v2(to_v2(stored)) == stored
    assert stored["metadata"]["annotations"] == {PREFIX + "metrics": EXTERNAL}
    assert cells(V1, stored)["Targets"] == cells(V2, to_v2(stored))["Targets"] == "<unknown>/5 (avg)"


@pytest.mark.parametrize(
    ("version", "kind", "expected"),
    [("v1", "ReplicationController", ""), ("v1", "Deployment", "Invalid"), ("/v1", "Deployment", "Invalid")],
)
def test_a_target_in_the_core_group(version: str, kind: str, expected: str) -> None:
    spec = SPEC | {"scaleTargetRef": {"apiVersion": version, "kind": kind, "name": "web"}}
    assert refused(made(V2, spec=spec), below="spec.scaleTargetRef.apiVersion") == expected


def test_malformed_fields_of_an_earlier_release_are_left_out() -> None:
    async def test(api: Harness) -> None:
        spec = SPEC | {"behavior": None, "metrics": [{"type": 5}]}
        stored = made(
            V2,
            spec=spec,
            status={"conditions": 5, "currentMetrics": [None, {"pods": {"current": {"value": 1}}}]},
        )
        stored = with_metadata(stored, uid="1", finalizers=["example.com/a"])
        await api.store.create(f"{interface.PREFIX}{V2.resource}/default/x", codec.to_storage(stored))
        await api.list_again()
        for kind in (V1, V2):
            url = f"/apis/{kind.api_version}/namespaces/default/{kind.resource}"
            response = await api.call("GET", url, headers={"accept": "application/vnd.kubernetes.protobuf"})
            assert response.status_code == 200 and b"Deployment" in response.content
        await api.ok("PUT", f"{url}/x", with_metadata(await api.ok("GET", f"{url}/x"), finalizers=[]))
        await api.ok("DELETE", f"{url}/x")
        assert (await api.ok("GET", url))["items"] == []

    run(test)


def test_a_status_write_or_a_deletion_in_v1_keeps_the_metrics_and_their_order() -> None:
    async def test(api: Harness) -> None:
        url_v1, url_v2 = (f"/apis/{kind.api_version}/namespaces/default/{kind.resource}" for kind in (V1, V2))
        (external,) = to_v2(annotated("metrics", EXTERNAL))["spec"]["metrics"]
        spec = SPEC | {"metrics": [cpu_metric(50), external, cpu_metric(70)]}
        before = await api.ok("POST", url_v2, made(V2, spec=spec))
        scaler = await api.ok("GET", f"{url_v1}/x")
        scaler["status"]["desiredReplicas"] = 2
        await api.ok("PUT", f"{url_v1}/x/status", scaler)
        after = await api.ok("GET", f"{url_v2}/x")
        assert (after["spec"], after["status"]["desiredReplicas"]) == (before["spec"], 2)
        await api.ok("DELETE", f"{url_v1}/x?propagationPolicy=Orphan")
        assert (await api.ok("GET", f"{url_v2}/x"))["spec"] == before["spec"]

    run(test)


@pytest.mark.parametrize(("version", "generations"), [("1.36", [None] * 3), ("1.37", [1, 1, 2])])
def test_the_generation_counts_changes_of_the_spec(version: str, generations: list[int | None]) -> None:
    async def test(api: Harness) -> None:
        url = f"/apis/{V1.api_version}/namespaces/default/{V1.resource}"
        seen = [await api.ok("POST", url, made(V1, spec=SPEC))]
        seen.append(await api.ok("PUT", f"{url}/x", with_metadata(seen[-1], labels={"a": "b"})))
        metrics = with_metadata(seen[-1], annotations={PREFIX + "metrics": EXTERNAL})
        seen.append(await api.ok("PUT", f"{url}/x", metrics))
        assert [each["metadata"].get("generation") for each in seen] == generations

    run(test, f"--emulated-version={version}")


def test_a_condition_has_no_negative_generation() -> None:
    status = {"conditions": [{"type": "AbleToScale", "status": "True", "observedGeneration": -1}]}
    causes = refused(made(V2, spec=SPEC, status=status), made(V2, spec=SPEC), below="status", status=True)
    assert causes == "conditions[0].observedGeneration Invalid"


def test_an_unchanged_update_moves_an_autoscaler_to_the_storage_version() -> None:
    async def test(api: Harness) -> None:
        url = f"/apis/{V2.api_version}/namespaces/default/{V2.resource}"
        key = f"{interface.PREFIX}{V2.resource}/default/x"
        created = await api.ok("POST", url, made(V2, spec=SPEC))
        older = from_v2(with_metadata(created, managedFields=None))
        await api.store.update(key, codec.to_storage(older), int(created["metadata"]["resourceVersion"]))
        migrated = await api.ok("PUT", f"{url}/x", await api.ok("GET", f"{url}/x"))
        stored, _ = await api.store.get(key)
        assert stored is not None and codec.decode(stored.value)["apiVersion"] == V2.api_version
        assert await api.ok("PUT", f"{url}/x", migrated) == migrated

    run(test)
