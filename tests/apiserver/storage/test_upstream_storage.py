"""Values in the forms of the real server.

tests/real/test_backups.py does the same with what the real server wrote.
"""

from __future__ import annotations

import base64

import orjson
import pytest

from apimachinery.objects import Object
from apimachinery.protobuf import wire
from apimachinery.protobuf.envelope import UnknownKind
from apiserver import encryptionconfig
from apiserver.kinds import SCHEME
from apiserver.request import protobuf
from apiserver.storage import codec, transform
from apiserver.storage.entries import decode_stored

KINDS = {kind.kind: kind for kind in SCHEME if kind.version == "v1"}


def stored_as(version: str, kind: str, **fields: object) -> bytes:
    obj = {"metadata": {"name": "a", "generateName": "", "generation": 0}, **fields}
    return protobuf.enveloped(version, kind, protobuf.item(obj, KINDS[kind].api_version, kind))


def test_zeros_go_and_defaults_come() -> None:
    service = decode_stored(KINDS["Service"], stored_as("v1", "Service", spec={"ports": [{"port": 80}]}), 7)
    assert service["metadata"] == {"name": "a", "resourceVersion": "7"}
    assert service["spec"]["ports"] == [{"port": 80, "protocol": "TCP", "targetPort": 80}]


@pytest.mark.parametrize(
    ("spec", "families", "policy"),
    [
        ({"clusterIP": "10.0.0.9"}, ["IPv4"], "SingleStack"),
        ({"clusterIP": "None", "selector": {"app": "web"}}, ["IPv4"], "SingleStack"),
        ({"clusterIP": "None"}, ["IPv4", "IPv6"], "RequireDualStack"),
    ],
)
def test_a_service_from_before_dual_stack(spec: Object, families: list[str], policy: str) -> None:
    read = decode_stored(KINDS["Service"], stored_as("v1", "Service", spec=spec), 1)["spec"]
    assert read["clusterIPs"] == [spec["clusterIP"]]
    assert (read["ipFamilies"], read["ipFamilyPolicy"]) == (families, policy)


@pytest.mark.parametrize("name", ["CronJob", "IPAddress", "MutatingAdmissionPolicy"])
def test_a_former_storage_version_with_the_same_fields(name: str) -> None:
    kind = KINDS[name]
    assert decode_stored(kind, stored_as(f"{kind.group}/v1beta1", name), 1)["apiVersion"] == kind.api_version


@pytest.mark.parametrize(("version", "name"), [("networking.k8s.io/v1beta1", "Ingress"), ("v1", "Pod")])
def test_another_form_is_refused_by_name(version: str, name: str) -> None:
    with pytest.raises(UnknownKind, match=f"'{name}' of '{version}'"):
        decode_stored(KINDS["Ingress"], stored_as(version, name), 1)


def test_a_crd_is_stored_as_v1beta1() -> None:
    schema = {"openAPIV3Schema": {"type": "object"}}
    spec = {
        "versions": [{"name": "v1"}, {"name": "v2"}],
        "validation": schema,
        "additionalPrinterColumns": [{"name": "A", "JSONPath": ".a"}],
    }
    crd = {"kind": "CustomResourceDefinition", "apiVersion": "apiextensions.k8s.io/v1beta1", "spec": spec}
    value = orjson.dumps({**crd, "metadata": {"name": "a"}}) + b"\n"
    versions = decode_stored(KINDS["CustomResourceDefinition"], value, 1)["spec"]["versions"]
    assert [(one["schema"], one["additionalPrinterColumns"][0]["jsonPath"]) for one in versions] == [
        (schema, ".a")
    ] * 2


def test_a_field_that_kept_its_number_but_not_its_name() -> None:
    kind = KINDS["PriorityLevelConfiguration"]
    level = {"kind": kind.kind, "apiVersion": f"{kind.group}/v1beta2", "metadata": {"name": "a"}}
    value = orjson.dumps({**level, "spec": {"limited": {"assuredConcurrencyShares": 7}}}) + b"\n"
    assert decode_stored(kind, value, 1)["spec"]["limited"]["nominalConcurrencyShares"] == 7


def test_the_bitmap_of_node_ports() -> None:
    fields = wire.delimited(2, b"1-9") + wire.delimited(3, b"\5")
    value = protobuf.enveloped("v1", "RangeAllocation", wire.delimited(2, fields))
    assert codec.decode(value) == {"range": "1-9", "data": "BQ=="}


def encrypted(resource: str, secret: bytes) -> Object:
    keys = [{"name": "key1", "secret": base64.b64encode(secret * 32).decode()}]
    return {"resources": [resource], "providers": [{"aesgcm": {"keys": keys}}]}


def test_every_entry_and_every_key_of_a_name_may_read() -> None:
    old = encrypted("secrets", b"o")
    sealed = (
        encryptionconfig.from_configuration({"resources": [old]}).of("secrets").to_storage("/k", b"plain")
    )
    both = encryptionconfig.from_configuration({"resources": [encrypted("secrets", b"n"), old]})
    assert both.of("secrets").from_storage("/k", sealed) == b"plain"


def test_a_value_of_an_older_key_with_the_same_name_is_stale() -> None:
    key = "/registry/secrets/default/a"
    old = transform.AesGcm("key1", b"o" * 32)
    new = transform.AesGcm("key1", b"n" * 32)
    stored = transform.Transformer(old, [old], False).to_storage(key, b"{}")
    rotated = transform.Transformer(new, [new, old], False)
    assert rotated.is_stale(key, stored)
    assert not rotated.is_stale(key, rotated.to_storage(key, b"{}"))
