"""What the names and versions of a CRD mean for responses, conditions and OpenAPI."""

from __future__ import annotations

import orjson
import pytest

from apimachinery import objects as o
from apiserver.extensions import approval, conditions, serving
from apiserver.storage import codec
from tests.apiserver.extensions.crds import CRDS, GROUP, WIDGETS, condition, define, new_crd, until, widget
from tests.apiserver.harness import Harness, run


def test_the_list_kind_and_the_selectable_fields_are_published() -> None:
    async def body(api: Harness) -> None:
        crd = new_crd()
        crd["spec"]["names"]["listKind"] = "Box"
        await define(api, crd)
        assert (await api.ok("GET", WIDGETS))["kind"] == "Box"
        response = await api.call("GET", f"/openapi/v3{GROUP}/v1")
        assert "v1.WidgetList" not in response.text
        for name in ("Widget", "Box"):
            schema = response.json()["components"]["schemas"][f"com.example.stable.v1.{name}"]
            assert schema["x-kubernetes-selectable-fields"] == [{"fieldPath": "spec.color"}]

    run(body)


def test_without_its_namespace_a_custom_resource_can_only_be_listed() -> None:
    async def body(api: Harness) -> None:
        await define(api)
        await api.ok("GET", f"{GROUP}/v1/widgets")
        for method, end in (("POST", ""), ("DELETE", ""), ("POST", "/w/status")):
            assert (await api.call(method, f"{GROUP}/v1/widgets{end}", widget())).status_code == 404

    run(body)


@pytest.mark.parametrize(
    ("group", "annotation", "expected"),
    [
        ("a.k8s.io", "https://example.com/1", ("True", "ApprovedAnnotation")),
        ("kubernetes.io", "unapproved, a trial", ("False", "UnapprovedAnnotation")),
        ("a.k8s.io", "", ("False", "MissingAnnotation")),
        ("a.k8s.io", "https://[", ("False", "InvalidAnnotation")),
        ("a.x-k8s.io", "https://example.com/1", None),
    ],
)
def test_the_condition_of_approval(group: str, annotation: str, expected: tuple[str, str] | None) -> None:
    crd = new_crd()
    crd["spec"]["group"] = group
    crd["metadata"]["annotations"] = {approval.ANNOTATION: annotation}
    crd["status"] = conditions.next_status(crd, [], 0.0)
    found = o.condition(crd, "KubernetesAPIApprovalPolicyConformant")
    assert (found and (found["status"], found["reason"])) == expected


@pytest.mark.parametrize(
    ("others", "advice"),
    [(["v2beta1"], ""), (["v2", "v3", "v4alpha1"], "; use stable.example.com/v3 Widget")],
)
def test_a_deprecated_version_recommends_only_a_better_one(others: list[str], advice: str) -> None:
    crd = new_crd(deprecated=True)
    crd["spec"]["versions"] += [{"name": name, "served": True} for name in others]
    warnings = [kind.deprecation for kind in serving.kinds_of(crd) if kind.deprecation]
    assert warnings == [f"stable.example.com/v1 Widget is deprecated{advice}"]


def test_a_crd_with_the_name_of_a_built_in_resource_is_established_and_has_no_effect() -> None:
    async def body(api: Harness) -> None:
        name, path = "priorityclasses.scheduling.k8s.io", "/apis/scheduling.k8s.io/v1/priorityclasses"
        before = (await api.ok("GET", path))["items"]
        crd = new_crd("priorityclasses")
        crd["metadata"] = {"name": name, "annotations": {approval.ANNOTATION: "unapproved"}}
        crd["spec"]["group"] = "scheduling.k8s.io"
        await api.ok("POST", CRDS, crd)
        await condition(api, name, "Established")
        assert (await api.ok("GET", path))["kind"] == "PriorityClassList"
        await api.ok("DELETE", f"{CRDS}/{name}")
        await until(api, 404, "GET", f"{CRDS}/{name}")
        assert before and (await api.ok("GET", path))["items"] == before

    run(body)


def test_the_response_to_a_deletion_has_the_condition_terminating() -> None:
    async def body(api: Harness) -> None:
        await define(api)
        deleted = await api.ok("DELETE", f"{CRDS}/widgets.stable.example.com")
        assert conditions.is_true(deleted, conditions.TERMINATING)

    run(body)


@pytest.mark.parametrize(("version", "is_built_in"), [("v1", True), ("v1alpha9", False)])
def test_a_crd_in_a_built_in_version_gets_a_warning(version: str, is_built_in: bool) -> None:
    async def test(api: Harness) -> None:
        crd = new_crd(name=version)
        crd["spec"]["group"] = "networking.k8s.io"
        crd["metadata"] = {
            "name": "widgets.networking.k8s.io",
            "annotations": {approval.ANNOTATION: "unapproved"},
        }
        response = await api.call("POST", CRDS, crd)
        assert response.status_code == 201
        assert ("networking.k8s.io/v1 is built in" in response.headers.get("warning", "")) == is_built_in

    run(test)


def test_a_definition_that_was_stored_without_a_uid_is_served() -> None:
    """Kubernetes' tests write such definitions into etcd."""

    async def body(api: Harness) -> None:
        stored = await api.ok("POST", f"{CRDS}?dryRun=All", new_crd())
        del stored["metadata"]["uid"]
        key = f"/registry/apiextensions.k8s.io/customresourcedefinitions/{o.name(stored)}"
        await api.store.create(key, codec.encode(stored))
        await condition(api, o.name(stored), "Established")
        await api.ok("POST", WIDGETS, widget())
        await api.ok("DELETE", f"{CRDS}/{o.name(stored)}")
        await until(api, 404, "GET", f"{CRDS}/{o.name(stored)}")

    run(body)


def test_a_definition_of_v1beta1_is_served_and_told_what_is_not_structural() -> None:
    """Such a definition is older than the rule. It is still in the etcd of an old cluster."""
    name = "widgets.stable.example.com"
    spec = {
        "group": "stable.example.com",
        "version": "v1",
        "scope": "Namespaced",
        "names": {"plural": "widgets", "kind": "Widget"},
        "validation": {"openAPIV3Schema": {"type": "object", "properties": {"spec": {}}}},
        "subresources": {"status": {}},
    }
    beta = {"kind": "CustomResourceDefinition", "apiVersion": "apiextensions.k8s.io/v1beta1"}
    value = orjson.dumps({**beta, "metadata": {"name": name}, "spec": spec})

    async def body(api: Harness) -> None:
        await api.store.create(f"/registry/apiextensions.k8s.io/customresourcedefinitions/{name}", value)
        await until(api, 201, "POST", WIDGETS, widget())
        await api.ok("GET", f"{WIDGETS}/w/status")
        found = o.condition(await condition(api, name, "NonStructuralSchema"), "NonStructuralSchema")
        assert found is not None
        message = found["message"]
        assert "spec.preserveUnknownFields: Invalid value: true: must be false" in message
        assert "spec.versions[0].schema.openAPIV3Schema.properties[spec].type: Required value" in message
        repair = {"spec": {"preserveUnknownFields": False, "versions": new_crd()["spec"]["versions"]}}
        merge = {"content-type": "application/merge-patch+json"}
        repaired = await api.ok("PATCH", f"{CRDS}/{name}", repair, headers=merge)
        status = conditions.next_status(repaired, [], 0)
        assert o.condition({"status": status}, "NonStructuralSchema") is None

    run(body)


def test_a_definition_of_v1beta1_prunes_nothing() -> None:
    name = "widgets.stable.example.com"
    item = {"type": "object", "properties": {"known": {"type": "string"}}}
    members = {
        "list": {"type": "array", "items": item},
        "map": {"type": "object", "additionalProperties": item},
    }
    spec = {
        "group": "stable.example.com",
        "version": "v1",
        "scope": "Namespaced",
        "names": {"plural": "widgets", "kind": "Widget"},
        "validation": {"openAPIV3Schema": {"type": "object", "properties": members}},
    }
    beta = {"kind": "CustomResourceDefinition", "apiVersion": "apiextensions.k8s.io/v1beta1"}
    value = orjson.dumps({**beta, "metadata": {"name": name}, "spec": spec})
    unknown = {"top": 1, "list": [{"new": 2}], "map": {"a": {"new": 3}}}

    async def body(api: Harness) -> None:
        await api.store.create(f"/registry/apiextensions.k8s.io/customresourcedefinitions/{name}", value)
        await until(api, 200, "GET", WIDGETS)
        created = await api.ok("POST", WIDGETS, {**widget(), **unknown})
        assert created.items() >= unknown.items()
        await api.fails(422, "Invalid", "POST", WIDGETS, {**widget("other"), "list": [{"known": 4}]})

    run(body)


def test_an_object_that_was_stored_without_a_uid_can_be_deleted() -> None:
    async def body(api: Harness) -> None:
        await define(api)
        stored = {**widget(), "metadata": {"name": "w", "namespace": "default"}}
        await api.store.create("/registry/stable.example.com/widgets/default/w", codec.encode(stored))
        await api.ok("DELETE", f"{WIDGETS}/w")

    run(body)


def test_an_empty_schema_is_not_structural() -> None:
    crd = new_crd(schema={"openAPIV3Schema": {}})
    crd["spec"]["preserveUnknownFields"] = True
    found = o.condition({"status": conditions.next_status(crd, [], 0)}, "NonStructuralSchema")
    assert found is not None and "must not be empty at the root" in found["message"]
