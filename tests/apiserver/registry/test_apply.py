"""Server-side apply and managedFields through the API."""

from __future__ import annotations

import asyncio
import base64
import json
from typing import Any

import httpx
import pytest

from apimachinery.objects import Object
from tests.apiserver.harness import CONFIG_MAPS, PODS, Harness, config_map, run
from tests.apiserver.kinds.csrs import signing_request
from tests.apiserver.registry.managedfields import owned

DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"
APPLY = {"content-type": "application/apply-patch+yaml"}
MERGE = {"content-type": "application/merge-patch+json"}
AGENT = {"user-agent": "tester/1.0 (linux)"}


def deployment(**spec: Any) -> Object:
    template = {"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [{"name": "c", "image": "i"}]}}
    spec = {"selector": {"matchLabels": {"a": "b"}}, "template": template, **spec}
    return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": spec}


async def apply(api: Harness, path: str, config: Object, manager: str, query: str = "") -> httpx.Response:
    body = json.dumps(config).encode()
    return await api.call("PATCH", f"{path}?fieldManager={manager}{query}", body, headers=APPLY)


async def applied(api: Harness, path: str, config: Object, manager: str, query: str = "") -> Object:
    response = await apply(api, path, config, manager, query)
    assert response.status_code < 300, response.text
    out: Object = response.json()
    return out


def test_apply_creates_then_changes_then_does_nothing() -> None:
    async def test(api: Harness) -> None:
        path = f"{CONFIG_MAPS}/a"
        first = await apply(api, path, config_map("a", k="1", gone="1"), "me")
        assert first.status_code == 201
        second = await apply(api, path, config_map("a", k="2"), "me")
        assert (second.status_code, second.json()["data"]) == (200, {"k": "2"})
        third = await applied(api, path, config_map("a", k="2"), "me")
        assert third["metadata"]["resourceVersion"] == second.json()["metadata"]["resourceVersion"]
        assert owned(third) == {("me", "Apply", ""): {"f:data": {"f:k": {}}}}

    run(test)


def test_apply_reads_yaml() -> None:
    async def test(api: Harness) -> None:
        body = b"apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\ndata:\n  k: '1'\n"
        made = await api.ok("PATCH", f"{CONFIG_MAPS}/a?fieldManager=me", body, headers=APPLY)
        assert made["data"] == {"k": "1"}
        twice = body + b"  k: '2'\n"
        strict = f"{CONFIG_MAPS}/a?fieldManager=me&fieldValidation=Strict"
        for faulty, line in ((twice, 6), (b'{"data": {"k": "1",\n"k": "2"}}', 2)):
            refused = await api.fails(400, "BadRequest", "PATCH", strict, faulty, headers=APPLY)
            assert refused["message"] == (
                "error strict decoding patch: error converting YAML to JSON: yaml: unmarshal errors:\n"
                f'  line {line}: key "k" already set in map'
            )
        await api.fails(
            400, "BadRequest", "PATCH", f"{CONFIG_MAPS}/a?fieldManager=me", b"a: [", headers=APPLY
        )
        await api.fails(400, "BadRequest", "PATCH", f"{CONFIG_MAPS}/a?fieldManager=me", b"- 1", headers=APPLY)

    run(test)


def test_what_an_apply_must_contain() -> None:
    async def test(api: Harness) -> None:
        path, config = f"{CONFIG_MAPS}/a", json.dumps(config_map("a")).encode()
        status = await api.fails(422, "Invalid", "PATCH", path, config, headers=APPLY)
        assert status["message"] == (
            'PatchOptions.meta.k8s.io "" is invalid: '
            "fieldManager: Required value: is required for apply patch"
        )
        forced = await api.fails(422, "Invalid", "PATCH", f"{path}?force=true", b"{}", headers=MERGE)
        assert "may not be specified for non-apply patch" in forced["message"]
        named = f"{path}?fieldManager={'x' * 129}"
        await api.fails(422, "Invalid", "PATCH", named, config, headers=APPLY)
        await api.fails(422, "Invalid", "PATCH", f"{path}?fieldManager=%01", config, headers=APPLY)
        untyped = await apply(api, path, {"metadata": {"name": "a"}}, "me")
        assert (untyped.status_code, untyped.json()["message"]) == (400, "invalid object type: /, Kind=")
        other = await apply(api, path, config_map("b"), "me")
        assert other.status_code == 400 and "does not match" in other.json()["message"]
        meant = config_map("a")
        meant["metadata"]["uid"] = "1234"
        assert (await apply(api, path, meant, "me")).status_code == 409
        wrong = await apply(api, path, {**config_map("a"), "dada": {}}, "me")
        assert wrong.status_code == 500 and ".dada: field not declared in schema" in wrong.json()["message"]
        for metadata in ("x", [1], 1, {"name": 1}, {"labels": "x"}, {"name": "a", "finalizers": [{}]}):
            bad = await apply(api, path, {**config_map("a"), "metadata": metadata}, "me")
            assert bad.status_code == 500 and ": .metadata" in bad.text, bad.text
        await api.fails(404, "NotFound", "GET", path)

    run(test)


def test_a_conflict_its_causes_and_force() -> None:
    async def test(api: Harness) -> None:
        await api.ok("POST", f"{DEPLOYMENTS}?fieldManager=kubectl-client-side-apply", deployment(replicas=1))
        path = f"{DEPLOYMENTS}/web"
        refused = await apply(api, path, deployment(replicas=2), "me")
        assert (refused.status_code, refused.json()) == (
            409,
            {
                "kind": "Status",
                "apiVersion": "v1",
                "metadata": {},
                "status": "Failure",
                "message": "Apply failed with 1 conflict: conflict with "
                '"kubectl-client-side-apply" using apps/v1: .spec.replicas',
                "reason": "Conflict",
                "details": {
                    "causes": [
                        {
                            "reason": "FieldManagerConflict",
                            "message": 'conflict with "kubectl-client-side-apply" using apps/v1',
                            "field": ".spec.replicas",
                        }
                    ]
                },
                "code": 409,
            },
        )
        forced = await applied(api, path, deployment(replicas=2), "me", "&force=true")
        assert forced["spec"]["replicas"] == 2 and forced["metadata"]["generation"] == 2
        assert "f:replicas" not in owned(forced)[("kubectl-client-side-apply", "Update", "")]["f:spec"]

    run(test)


def test_a_false_that_is_applied_overrules_a_true() -> None:
    """An applied `false` is kept, although Go's `omitempty` would drop it."""

    async def test(api: Harness) -> None:
        path = f"{DEPLOYMENTS}/web"
        await applied(api, path, deployment(paused=True), "me")
        assert "paused" not in (await applied(api, path, deployment(paused=False), "me"))["spec"]

    run(test)


def test_what_nobody_applies_any_more_goes_as_far_as_the_object_stays_valid() -> None:
    async def test(api: Harness) -> None:
        path = f"{DEPLOYMENTS}/web"
        made = await applied(api, path, deployment(replicas=3, minReadySeconds=5), "me")
        assert made["spec"]["minReadySeconds"] == 5
        less = await applied(api, path, deployment(), "me")
        # Its default comes in the place of what is gone.
        assert less["spec"]["replicas"] == 1 and "minReadySeconds" not in less["spec"]
        bare = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}}
        refused = await apply(api, path, bare, "me")
        assert (refused.status_code, refused.json()["reason"]) == (422, "Invalid"), refused.text

    run(test)


def test_dry_run_stores_nothing() -> None:
    async def test(api: Harness) -> None:
        path = f"{CONFIG_MAPS}/a"
        made = await applied(api, path, config_map("a", k="1"), "me", "&dryRun=All")
        assert owned(made) == {("me", "Apply", ""): {"f:data": {"f:k": {}}}}
        await api.fails(404, "NotFound", "GET", path)
        kept = await applied(api, path, config_map("a", k="1"), "me")
        assert (await applied(api, path, config_map("a", k="2"), "me", "&dryRun=All"))["data"] == {"k": "2"}
        assert await api.ok("GET", path) == kept

    run(test)


def test_creating_by_apply_needs_the_right_to_create() -> None:
    async def test(api: Harness) -> None:
        rules = [{"apiGroups": [""], "resources": ["configmaps"], "verbs": ["patch"]}]
        roles = "/apis/rbac.authorization.k8s.io/v1/namespaces/default"
        await api.ok("POST", f"{roles}/roles", {"metadata": {"name": "r"}, "rules": rules})
        subject = {"kind": "User", "name": "bob", "apiGroup": "rbac.authorization.k8s.io"}
        role = {"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": "r"}
        await api.ok(
            "POST",
            f"{roles}/rolebindings",
            {"metadata": {"name": "r"}, "subjects": [subject], "roleRef": role},
        )
        path, body = f"{CONFIG_MAPS}/a?fieldManager=me", json.dumps(config_map("a", k="1")).encode()
        await api.server.registry.reader.reach("")
        status = await api.fails(403, "Forbidden", "PATCH", path, body, headers=APPLY, user="bob")
        assert 'User "bob" cannot create resource "configmaps"' in status["message"]
        await api.ok("POST", CONFIG_MAPS, config_map("a"))
        await api.ok("PATCH", path, body, headers=APPLY, user="bob")

    run(test)


def test_every_write_is_tracked_under_its_name() -> None:
    async def test(api: Harness) -> None:
        made = await api.ok("POST", CONFIG_MAPS, config_map("a", k="1"), headers=AGENT)
        assert owned(made) == {("tester", "Update", ""): {"f:data": {".": {}, "f:k": {}}}}
        path = f"{CONFIG_MAPS}/a"
        put = await api.ok("PUT", f"{path}?fieldManager=putter", {**made, "data": {"k": "1", "p": "1"}})
        patched = await api.ok("PATCH", f"{path}?fieldManager=patcher", b'{"data":{"k":"2"}}', headers=MERGE)
        assert owned(put)[("putter", "Update", "")] == {"f:data": {"f:p": {}}}
        assert owned(patched) == {
            ("patcher", "Update", ""): {"f:data": {"f:k": {}}},
            ("putter", "Update", ""): {"f:data": {"f:p": {}}},
            ("tester", "Update", ""): {"f:data": {}},
        }

    run(test)


def test_a_write_that_changes_nothing_keeps_its_version() -> None:
    async def test(api: Harness) -> None:
        made = await api.ok("POST", CONFIG_MAPS, config_map("a", k="1"), headers=AGENT)
        again = await api.ok("PUT", f"{CONFIG_MAPS}/a?fieldManager=other", made)
        assert again == made

    run(test)


def test_status_and_spec_have_owners_of_their_own() -> None:
    async def test(api: Harness) -> None:
        made = await api.ok("POST", f"{DEPLOYMENTS}?fieldManager=me", deployment())
        path = f"{DEPLOYMENTS}/web"
        status = {**made, "status": {"observedGeneration": 1, "replicas": 1}, "spec": {}}
        put = await api.ok("PUT", f"{path}/status?fieldManager=controller", status)
        assert owned(put)[("controller", "Update", "status")] == {
            "f:status": {"f:observedGeneration": {}, "f:replicas": {}}
        }
        assert "f:status" not in owned(put)[("me", "Update", "")]
        config = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}}
        late = {**config, "status": {"replicas": 5}, "spec": {"replicas": 9}}
        refused = await apply(api, f"{path}/status", late, "other")
        assert refused.json()["message"].endswith(
            'conflict with "controller" with subresource "status" using apps/v1: .status.replicas'
        )
        forced = await applied(api, f"{path}/status", late, "other", "&force=true")
        assert (forced["status"]["replicas"], forced["spec"]["replicas"]) == (5, 1)
        assert owned(forced)[("other", "Apply", "status")] == {"f:status": {"f:replicas": {}}}

    run(test)


def test_scale_owns_the_replicas() -> None:
    async def test(api: Harness) -> None:
        await api.ok("POST", f"{DEPLOYMENTS}?fieldManager=me", deployment(replicas=1))
        path = f"{DEPLOYMENTS}/web"
        body = b'{"spec":{"replicas":3}}'
        await api.ok("PATCH", f"{path}/scale?fieldManager=hpa", body, headers=MERGE)
        found = await api.ok("GET", path)
        assert owned(found)[("hpa", "Update", "scale")] == {"f:spec": {"f:replicas": {}}}
        scale = {"apiVersion": "autoscaling/v1", "kind": "Scale", "metadata": {"name": "web"}}
        config = {**scale, "spec": {"replicas": 4}}
        assert (await apply(api, f"{path}/scale", config, "other")).status_code == 409
        response = await applied(api, f"{path}/scale", config, "other", "&force=true")
        assert (response["kind"], response["spec"]["replicas"]) == ("Scale", 4)
        assert owned(await api.ok("GET", path))[("other", "Apply", "scale")] == {"f:spec": {"f:replicas": {}}}

    run(test)


@pytest.mark.parametrize("entries", ["[]", "[{}]"])
def test_owners_can_be_forgotten_by_an_empty_list_or_entry(entries: str) -> None:
    async def test(api: Harness) -> None:
        await api.ok("POST", CONFIG_MAPS, config_map("a", k="1"), headers=AGENT)
        path = f"{CONFIG_MAPS}/a"
        empty = f'{{"metadata":{{"managedFields":{entries}}}}}'.encode()
        reset = await api.ok("PATCH", path, empty, headers=MERGE)
        assert "managedFields" not in reset["metadata"]
        body = b'{"data":{"k":"2"}}'
        assert "managedFields" not in (await api.ok("PATCH", path, body, headers=MERGE))["metadata"]
        late = await applied(api, path, config_map("a", z="1"), "me")
        assert set(owned(late)) == {("me", "Apply", ""), ("before-first-apply", "Update", "")}

    run(test)


def test_a_binding_and_what_admission_adds_belong_to_nobody() -> None:
    async def test(api: Harness) -> None:
        account = {"kind": "ServiceAccount", "apiVersion": "v1", "metadata": {"name": "default"}}
        await api.ok("POST", "/api/v1/namespaces/default/serviceaccounts", account)
        spec = {"containers": [{"name": "c", "image": "i"}]}
        pod = {"kind": "Pod", "apiVersion": "v1", "metadata": {"name": "p"}, "spec": spec}
        made = await api.ok("POST", f"{PODS}?fieldManager=me", pod)
        fields = owned(made)[("me", "Update", "")]["f:spec"]
        assert "f:restartPolicy" in fields and "f:serviceAccountName" not in fields
        assert made["spec"]["serviceAccountName"] == "default"
        target = {"target": {"kind": "Node", "name": "n"}, "metadata": {"name": "p"}}
        await api.ok("POST", f"{PODS}/p/binding?fieldManager=scheduler", target)
        bound = await api.ok("GET", f"{PODS}/p")
        assert bound["spec"]["nodeName"] == "n" and set(owned(bound)) == {("me", "Update", "")}

    run(test)


def test_apply_with_a_version_is_optimistic() -> None:
    async def test(api: Harness) -> None:
        path = f"{CONFIG_MAPS}/a"
        first = await applied(api, path, config_map("a", k="1"), "me")
        await applied(api, path, config_map("a", k="2"), "me")
        late = config_map("a", k="3")
        late["metadata"]["resourceVersion"] = first["metadata"]["resourceVersion"]
        refused = await apply(api, path, late, "me")
        assert refused.status_code == 409 and "has been modified" in refused.json()["message"]

    run(test)


def test_two_who_apply_at_once_both_have_it_their_way() -> None:
    async def test(api: Harness) -> None:
        path = f"{CONFIG_MAPS}/a"
        names = [f"m{at}" for at in range(6)]
        async with asyncio.TaskGroup() as tasks:
            for name in names:
                tasks.create_task(applied(api, path, config_map("a", **{name: "1"}), name), name=name)
        found = await api.ok("GET", path)
        assert found["data"] == dict.fromkeys(names, "1")
        assert owned(found) == {(name, "Apply", ""): {"f:data": {f"f:{name}": {}}} for name in names}

    run(test)


PARTS = {
    "type": "array",
    "x-kubernetes-list-type": "map",
    "x-kubernetes-list-map-keys": ["name"],
    "items": {
        "type": "object",
        "required": ["name"],
        "properties": {"name": {"type": "string"}, "n": {"type": "integer"}},
    },
}
WIDGETS = {
    "apiVersion": "apiextensions.k8s.io/v1",
    "kind": "CustomResourceDefinition",
    "metadata": {"name": "widgets.example.io"},
    "spec": {
        "group": "example.io",
        "scope": "Namespaced",
        "names": {"plural": "widgets", "singular": "widget", "kind": "Widget", "listKind": "WidgetList"},
        "versions": [
            {
                "name": "v1",
                "served": True,
                "storage": True,
                "schema": {
                    "openAPIV3Schema": {
                        "type": "object",
                        "properties": {"spec": {"type": "object", "properties": {"parts": PARTS}}},
                    }
                },
            }
        ],
    },
}


def widget(*parts: Object) -> Object:
    spec = {"parts": list(parts)}
    return {"apiVersion": "example.io/v1", "kind": "Widget", "metadata": {"name": "w"}, "spec": spec}


def test_a_custom_resource_is_owned_by_its_schema() -> None:
    async def test(api: Harness) -> None:
        crds = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
        await api.ok("POST", crds, WIDGETS)
        widgets = "/apis/example.io/v1/namespaces/default/widgets"
        async with asyncio.timeout(10):
            while True:
                if (await api.call("GET", widgets)).status_code == 200:
                    break
                await api.server.registry.reader.reach("")
        path = f"{widgets}/w"
        await applied(api, path, widget({"name": "x", "n": 1}), "a")
        both = await applied(api, path, widget({"name": "y", "n": 1}), "b")
        assert both["spec"]["parts"] == [{"name": "x", "n": 1}, {"name": "y", "n": 1}]
        refused = (await apply(api, path, widget({"name": "x", "n": 2}), "b")).json()
        assert refused["message"] == (
            'Apply failed with 1 conflict: conflict with "a": .spec.parts[name="x"].n'
        )
        assert (await applied(api, path, widget(), "a"))["spec"]["parts"] == [{"name": "y", "n": 1}]
        wrong = (await apply(api, path, {**widget(), "spec": {"colour": 1}}, "a")).json()
        assert wrong["code"] == 500 and ".spec.colour: field not declared in schema" in wrong["message"]

    run(test)


def test_the_creator_of_a_daemon_set_owns_the_count_of_its_templates() -> None:
    async def body(api: Harness) -> None:
        template = {"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [{"name": "c", "image": "i"}]}}
        sent = {
            "metadata": {"name": "d"},
            "spec": {"selector": {"matchLabels": {"a": "b"}}, "template": template},
        }
        made = await api.ok("POST", "/apis/apps/v1/namespaces/default/daemonsets", sent)
        (entry,) = made["metadata"]["managedFields"]
        assert made["metadata"]["annotations"] == {"deprecated.daemonset.template.generation": "1"}
        assert (
            "f:deprecated.daemonset.template.generation" in entry["fieldsV1"]["f:metadata"]["f:annotations"]
        )

    run(body)


def test_an_approver_owns_its_condition() -> None:
    async def test(api: Harness) -> None:
        path = "/apis/certificates.k8s.io/v1/certificatesigningrequests"
        spec = {
            "request": base64.b64encode(signing_request()).decode(),
            "signerName": "a.b/c",
            "usages": ["client auth"],
        }
        # An object in which nobody owns a field is not tracked, so this one has a label.
        made = await api.ok("POST", path, {"metadata": {"name": "a", "labels": {"a": "b"}}, "spec": spec})
        made["status"] = {"conditions": [{"type": "Approved", "status": "True"}]}
        approved = owned(await api.ok("PUT", f"{path}/a/approval?fieldManager=approver", made))
        assert ("approver", "Update", "approval") in approved
        assert (
            'k:{"type":"Approved"}' in approved["approver", "Update", "approval"]["f:status"]["f:conditions"]
        )

    run(test)
