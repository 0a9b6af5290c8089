"""Protobuf, as Go clients use it: every built-in kind can be written and read in it."""

from __future__ import annotations

import pytest

from apimachinery.objects import Object
from apimachinery.protobuf import decode, wire
from apiserver import kinds
from apiserver.request import protobuf
from tests.apiserver.extensions.crds import WIDGETS, define
from tests.apiserver.harness import CONFIG_MAPS, DEFAULT_ACCOUNT, PODS, Harness, config_map, pod, run

SENT = {"content-type": protobuf.MEDIA_TYPE}
ONLY = {"accept": protobuf.MEDIA_TYPE}
WEBHOOK: Object = {
    "name": "w.example.com",
    "clientConfig": {"url": "https://example.com/", "caBundle": ""},
    "sideEffects": "None",
    "admissionReviewVersions": ["v1"],
    "rules": [
        {
            "operations": ["CREATE"],
            "apiGroups": ["x"],
            "apiVersions": ["v1"],
            "resources": ["ys"],
            "scope": "*",
        }
    ],
}
POLICY: Object = {
    "matchConstraints": {
        "resourceRules": [
            {
                "operations": ["CREATE"],
                "apiGroups": ["apps"],
                "apiVersions": ["v1"],
                "resources": ["deployments"],
                "resourceNames": ["d"],
            }
        ]
    },
    "validations": [{"expression": "object.spec.replicas <= 5"}],
}
SCHEMA: Object = {
    "type": "object",
    "properties": {
        "spec": {
            "type": "object",
            "properties": {
                "size": {"type": "number", "minimum": 1, "maximum": 9.5, "default": 3},
                "mode": {"type": "string", "enum": ["a", "b"]},
                "ports": {"type": "array", "items": {"x-kubernetes-int-or-string": True}},
                "labels": {"type": "object", "additionalProperties": {"type": "string"}},
            },
            "x-kubernetes-validations": [{"rule": "self.size > 0", "message": "too small"}],
        }
    },
}
CRD: Object = {
    "group": "example.com",
    "names": {"plural": "widgets", "kind": "Widget"},
    "scope": "Namespaced",
    "versions": [
        {
            "name": "v1",
            "served": True,
            "storage": True,
            "schema": {"openAPIV3Schema": SCHEMA},
            "subresources": {"status": {}},
        }
    ],
}
# resource, apiVersion, kind, name and the rest, of the groups whose numbers are easily forgotten.
WRITTEN: list[tuple[str, str, str, str, Object]] = [
    (
        "validatingwebhookconfigurations",
        "admissionregistration.k8s.io/v1",
        "ValidatingWebhookConfiguration",
        "a",
        {"webhooks": [WEBHOOK]},
    ),
    (
        "mutatingwebhookconfigurations",
        "admissionregistration.k8s.io/v1",
        "MutatingWebhookConfiguration",
        "a",
        {"webhooks": [{**WEBHOOK, "reinvocationPolicy": "IfNeeded"}]},
    ),
    (
        "validatingadmissionpolicies",
        "admissionregistration.k8s.io/v1",
        "ValidatingAdmissionPolicy",
        "a",
        {"spec": POLICY},
    ),
    (
        "validatingadmissionpolicybindings",
        "admissionregistration.k8s.io/v1",
        "ValidatingAdmissionPolicyBinding",
        "a",
        {"spec": {"policyName": "a", "validationActions": ["Deny"]}},
    ),
    (
        "customresourcedefinitions",
        "apiextensions.k8s.io/v1",
        "CustomResourceDefinition",
        "widgets.example.com",
        {"spec": CRD},
    ),
    (
        "apiservices",
        "apiregistration.k8s.io/v1",
        "APIService",
        "v1.metrics.example.com",
        {
            "spec": {
                "group": "metrics.example.com",
                "version": "v1",
                "groupPriorityMinimum": 100,
                "versionPriority": 10,
                "insecureSkipTLSVerify": True,
                "service": {"namespace": "default", "name": "m", "port": 443},
            }
        },
    ),
    (
        "prioritylevelconfigurations",
        "flowcontrol.apiserver.k8s.io/v1",
        "PriorityLevelConfiguration",
        "a",
        {
            "spec": {
                "type": "Limited",
                "limited": {"nominalConcurrencyShares": 0, "limitResponse": {"type": "Reject"}},
            }
        },
    ),
    (
        "deviceclasses",
        "resource.k8s.io/v1",
        "DeviceClass",
        "a",
        {"spec": {"selectors": [{"cel": {"expression": "device.driver == 'd'"}}]}},
    ),
    (
        "volumeattributesclasses",
        "storage.k8s.io/v1",
        "VolumeAttributesClass",
        "a",
        {"driverName": "d.example.com", "parameters": {"iops": "5"}},
    ),
]


def test_every_built_in_kind_has_a_protobuf_encoding() -> None:
    for kind in kinds.SCHEME:
        assert protobuf.definition_of(kind.api_version, kind.kind), kind.kind
        assert protobuf.definition_of(kind.api_version, kind.list_kind), kind.list_kind


@pytest.mark.parametrize(("resource", "version", "kind", "name", "rest"), WRITTEN)
def test_what_is_written_in_protobuf_is_what_json_would_have_written(
    resource: str, version: str, kind: str, name: str, rest: Object
) -> None:
    sent = {"kind": kind, "apiVersion": version, "metadata": {"name": name}, **rest}

    async def test(api: Harness) -> None:
        path = f"/apis/{version}/{resource}"
        wanted = await api.ok("POST", f"{path}?dryRun=All", sent)
        created = await api.ok("POST", path, protobuf.write(sent), headers=SENT)
        for part in ("spec", "webhooks", "parameters", "driverName"):
            assert created.get(part) == wanted.get(part)
        response = await api.call("GET", f"{path}/{name}", headers=ONLY)
        assert response.headers["content-type"] == protobuf.MEDIA_TYPE
        read = protobuf.read(response.content)
        assert (read["kind"], read["metadata"]["uid"]) == (kind, created["metadata"]["uid"])
        assert read.get("spec") == created.get("spec") and read.get("webhooks") == created.get("webhooks")

    run(test)


def test_custom_resources_have_no_protobuf() -> None:
    async def test(api: Harness) -> None:
        await define(api)
        widget = {"kind": "Widget", "apiVersion": "stable.example.com/v1", "metadata": {"name": "w"}}
        refused = await api.call("POST", WIDGETS, widget, headers=ONLY)
        assert refused.status_code == 406 and protobuf.read(refused.content)["reason"] == "NotAcceptable"
        either = {"accept": f"{protobuf.MEDIA_TYPE},application/json"}
        assert (await api.ok("GET", WIDGETS, headers=either))["items"] == []
        envelope = wire.delimited(1, b"stable.example.com/v1") + wire.delimited(2, b"Widget")
        body = protobuf.MAGIC + wire.delimited(1, envelope)
        await api.fails(415, "UnsupportedMediaType", "POST", WIDGETS, body, headers=SENT)

    run(test)


def test_delete_options_in_protobuf() -> None:
    async def test(api: Harness) -> None:
        uid = (await api.ok("POST", CONFIG_MAPS, config_map("a")))["metadata"]["uid"]
        wrong = {"kind": "DeleteOptions", "apiVersion": "v1", "preconditions": {"uid": "other"}}
        await api.fails(409, "Conflict", "DELETE", f"{CONFIG_MAPS}/a", protobuf.write(wrong), headers=SENT)
        right = {**wrong, "preconditions": {"uid": uid}}
        headers = {**SENT, **ONLY}
        response = await api.call("DELETE", f"{CONFIG_MAPS}/a", protobuf.write(right), headers=headers)
        assert protobuf.read(response.content)["status"] == "Success"

    run(test)


def test_a_time_beyond_all_years_is_a_bad_request() -> None:
    """The year would not fit into a date."""
    meta = wire.delimited(1, wire.delimited(1, b"a") + wire.delimited(8, wire.integer(1, 1 << 50)))
    types = wire.delimited(1, b"v1") + wire.delimited(2, b"ConfigMap")
    body = protobuf.MAGIC + wire.delimited(1, types) + wire.delimited(2, meta)

    async def test(api: Harness) -> None:
        await api.fails(400, "BadRequest", "POST", CONFIG_MAPS, body, headers=SENT)

    run(test)
    with pytest.raises(wire.Malformed):
        decode.message(meta, "io.k8s.api.core.v1.ConfigMap")


def test_subresources_with_their_own_writes_respond_in_protobuf() -> None:
    async def test(api: Harness) -> None:
        await api.ok("POST", "/api/v1/namespaces/default/serviceaccounts", DEFAULT_ACCOUNT)
        made, namespace = (
            await api.ok("POST", PODS, pod("p")),
            await api.ok("GET", "/api/v1/namespaces/default"),
        )
        writes = {f"{PODS}/p/{name}": made for name in ("resize", "ephemeralcontainers")}
        for path, sent in {**writes, "/api/v1/namespaces/default/finalize": namespace}.items():
            response = await api.call("PUT", path, sent, headers={"accept": protobuf.MEDIA_TYPE})
            assert protobuf.read(response.content)["metadata"]["uid"] == sent["metadata"]["uid"]

    run(test)
