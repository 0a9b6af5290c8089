"""PriorityClasses, RuntimeClasses, PodDisruptionBudgets, Secrets, priority levels and IPAddresses."""

from __future__ import annotations

import base64
import subprocess
from typing import Any

import pytest

from tests.apiserver.kinds.helpers import kind_of, made, warned, wrong, wrong_update

SECRET, BUDGET = kind_of("", "secrets"), kind_of("policy", "poddisruptionbudgets")
CONFIG = kind_of("", "configmaps")
RUNTIME = kind_of("node.k8s.io", "runtimeclasses")
LEVEL = kind_of("flowcontrol.apiserver.k8s.io", "prioritylevelconfigurations")
ADDRESS = kind_of("networking.k8s.io", "ipaddresses")


def runtime(**members: Any) -> dict[str, Any]:
    return made(RUNTIME, handler="h", **members)


def text(value: str) -> str:
    return base64.b64encode(value.encode()).decode()


DOCKER, SSH, TLS = (f"kubernetes.io/{name}" for name in ("dockerconfigjson", "ssh-auth", "tls"))


@pytest.mark.parametrize(
    ("obj", "expected"),
    [
        (runtime(overhead={"podFixed": {"cpu": "-1"}}), ["overhead.limits[cpu] Invalid"]),
        (runtime(scheduling={"nodeSelector": {"a b": ""}}), ["scheduling.nodeSelector Invalid"]),
        (
            runtime(scheduling={"tolerations": [{"operator": "Exists"}] * 2}),
            ["scheduling.tolerations[1] Duplicate"],
        ),
        (
            made(BUDGET, spec={"unhealthyPodEvictionPolicy": "X"}),
            ["spec.unhealthyPodEvictionPolicy NotSupported"],
        ),
        (made(SECRET, type=DOCKER, data={".dockerconfigjson": text("{}")}), []),
        (
            made(SECRET, type=DOCKER, data={".dockerconfigjson": text("[]")}),
            ["data[.dockerconfigjson] Invalid"],
        ),
        (made(SECRET, type=SSH, data={"ssh-privatekey": ""}), ["data[ssh-privatekey] Required"]),
        (made(SECRET, type=SSH, data={"ssh-privatekey": text("k")}), []),
        (made(SECRET, type=DOCKER, data={".dockerconfigjson": ""}), ["data[.dockerconfigjson] Invalid"]),
        (made(SECRET, type=TLS, data={"tls.crt": "", "tls.key": ""}), []),
        (made(SECRET, type=TLS, data={"tls.crt": ""}), ["data[tls.key] Required"]),
        (made(SECRET, type="kubernetes.io/basic-auth", data={"password": ""}), []),
        (
            made(SECRET, type="kubernetes.io/basic-auth"),
            ["data[password] Required", "data[username] Required"],
        ),
        (made(LEVEL, spec={"type": ""}), ["spec.type Required"]),
        (
            made(LEVEL, spec={"type": "Limited", "limited": {}}),
            ["spec.limited.limitResponse.type Required"],
        ),
    ],
)
def test_what_is_refused(obj: dict[str, Any], expected: list[str]) -> None:
    kinds = {kind.kind: kind for kind in (SECRET, BUDGET, RUNTIME, LEVEL)}
    assert wrong(kinds[obj["kind"]], obj) == expected


def test_an_address_has_an_owner() -> None:
    obj = made(ADDRESS, spec={})
    obj["metadata"]["name"] = "10.0.0.1"
    assert wrong(ADDRESS, obj) == ["spec.parentRef Required"]


def test_a_certificate_that_no_server_can_use_is_warned_about() -> None:
    pair = made(SECRET, type=TLS, data={"tls.crt": text("x"), "tls.key": ""})
    assert warned(SECRET, pair) == ["tls: failed to find any PEM data in certificate input"]
    assert warned(SECRET, made(SECRET)) == []


@pytest.mark.needs("openssl")
def test_an_rsa_key_is_compared_with_its_certificate() -> None:
    command = ["openssl", "req", "-x509", "-newkey", "rsa:1024", "-nodes", "-keyout", "-", "-subj", "/CN=a"]
    one, other = (text(subprocess.check_output(command, text=True)) for _ in range(2))
    assert warned(SECRET, made(SECRET, type=TLS, data={"tls.crt": one, "tls.key": one})) == []
    mixed = made(SECRET, type=TLS, data={"tls.crt": one, "tls.key": other})
    assert warned(SECRET, mixed) == ["tls: private key does not match public key"]


def test_conditions_of_a_budget_are_whole() -> None:
    new = {**made(BUDGET), "status": {"conditions": [{"type": "A", "status": "True"}]}}
    expected = [f"status.conditions[0].{name} Required" for name in ("lastTransitionTime", "reason")]
    assert wrong_update(BUDGET, new, made(BUDGET), status=True) == expected


@pytest.mark.parametrize(
    ("key", "valid"),
    [("a" * 253, True), ("a" * 254, False), (".a..", True), (".", False), ("..a", False), ("a/b", False)],
    ids=lambda value: str(value)[:5],
)
def test_keys_of_data(key: str, valid: bool) -> None:
    for kind, part in ((SECRET, "data"), (CONFIG, "data"), (CONFIG, "binaryData")):
        assert wrong(kind, made(kind, **{part: {key: ""}})) == ([] if valid else [f"{part}[{key}] Invalid"])


@pytest.mark.parametrize("excess", [0, 1])
def test_all_values_together_have_at_most_a_mebibyte(excess: int) -> None:
    large = "a" * (2**20 - 2 + excess)
    assert len(wrong(SECRET, made(SECRET, stringData={"a": large, "b": "x", "c": "y"}))) == excess
    assert len(wrong(CONFIG, made(CONFIG, data={"a": "é"}, binaryData={"b": text(large)}))) == excess


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        ({}, []),
        ({"immutable": False}, ["immutable Forbidden"]),
        ({"data": {"a": text("y")}}, ["data Forbidden"]),
    ],
)
def test_immutable_data(change: dict[str, Any], expected: list[str]) -> None:
    for kind in (SECRET, CONFIG):
        old = made(kind, immutable=True, data={"a": text("x")})
        assert wrong_update(kind, old | change, old) == expected
        assert wrong_update(kind, old | change, old | {"immutable": False}) == []
