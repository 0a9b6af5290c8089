"""Feature gates and `--emulated-version` change what the server does."""

from __future__ import annotations

import itertools
from collections.abc import Sequence
from pathlib import Path

import pytest

import apimachinery.kinds
import apiserver
import componentbase
import controllers
import kubelet
import kubeproxy
import scheduler
from apimachinery.schema import table
from apiserver.kinds import SCHEME
from apiserver.registry import gated
from componentbase import features, gates, version
from pki.selfsigned import serving_pair
from tests.apiserver.gatedsteps import COMPARISON, CORE, STOP_SIGNAL, observe_gates
from tests.apiserver.harness import PODS, Harness, run

pytestmark = pytest.mark.medium

NEWEST = str(version.MINORS[-1])
ALL_OFF = "--feature-gates=" + ",".join(f"{name}=false" for name in gates.SWITCHABLE)
ALL_ON = [f"{name}=true" for name in gates.OPTIONAL]


@pytest.mark.parametrize(
    ("flags", "switched", "minor"),
    [
        ("", set(), NEWEST),
        (f"--feature-gates={','.join(ALL_ON)}", set(gates.OPTIONAL), NEWEST),
        (ALL_OFF, set(gates.SWITCHABLE), NEWEST),
        (
            "--emulated-version=kube=1.35 --feature-gates=ComponentFlagz=true",
            set(gates.turned_on_after(35)) - {"ComponentFlagz"},
            "35",
        ),
    ],
    ids=["default", "on", "off", "emulated"],
)
def test_gates_change_behaviour(tmp_path: Path, flags: str, switched: set[str], minor: str) -> None:
    async def body(api: Harness) -> None:
        observed = await observe_gates(api.client)
        assert observed == {name: gates.VALUES[name] != (name in switched) for name in observed}
        assert (await api.ok("GET", "/version"))["emulationMinor"] == minor

    (tmp_path / "key").write_bytes(serving_pair("signer")[1])
    run(
        body,
        "--service-account-issuer=i",
        f"--service-account-signing-key-file={tmp_path}/key",
        *flags.split(),
    )


def test_a_stored_object_keeps_the_features_that_it_uses() -> None:
    async def body(api: Harness) -> None:
        await api.ok("POST", f"{CORE}/serviceaccounts", {"metadata": {"name": "default"}})
        spec = {**STOP_SIGNAL, **COMPARISON}
        with features.configured(ALL_ON):
            pod = await api.ok("POST", PODS, {"metadata": {"name": "old"}, "spec": spec})
        pod["spec"]["containers"][0]["image"] = "newer"
        pod = await api.ok("PUT", f"{PODS}/old", pod)
        assert pod["spec"]["containers"][0]["lifecycle"] == {"stopSignal": "SIGINT"}
        pod["spec"]["ephemeralContainers"] = [{"name": "debug", "image": "i"}]
        await api.ok("PUT", f"{PODS}/old/ephemeralcontainers", pod)

        pod = await api.ok("POST", PODS, {"metadata": {"name": "new"}, "spec": STOP_SIGNAL})
        pod["spec"]["containers"][0]["lifecycle"] = {"stopSignal": "SIGINT"}
        pod = await api.ok("PUT", f"{PODS}/new", pod)
        assert "lifecycle" not in pod["spec"]["containers"][0]
        pod["spec"]["tolerations"] += COMPARISON["tolerations"]
        await api.fails(422, "Invalid", "PUT", f"{PODS}/new", pod)

    run(body)


def test_1_34_keeps_the_restart_policy_of_a_sidecar_alone() -> None:
    async def body(api: Harness) -> None:
        policies = {"sidecar": "Always", "init": "Never", "main": "Always"}
        *first, main = ({"name": name, "image": "i", "restartPolicy": policies[name]} for name in policies)
        spec = {"initContainers": first, "containers": [main]}
        stored = (await api.ok("POST", PODS, {"metadata": {"name": "p"}, "spec": spec}))["spec"]
        kept = [each.get("restartPolicy") for each in stored["initContainers"] + stored["containers"]]
        assert kept == ["Always", None, None]

    run(body, "--emulated-version=1.34", "--disable-admission-plugins=ServiceAccount")


def test_the_replica_set_of_a_deployment_keeps_its_template() -> None:
    async def body(api: Harness) -> None:
        template = {"metadata": {"labels": {"a": "b"}}, "spec": STOP_SIGNAL}
        spec = {"selector": {"matchLabels": {"a": "b"}}, "template": template}
        for kind in ("Deployment", "Other"):
            owner = {"apiVersion": "apps/v1", "kind": kind, "name": "d", "uid": "u", "controller": True}
            sent = {"metadata": {"name": kind.lower(), "ownerReferences": [owner]}, "spec": spec}
            stored = await api.ok("POST", "/apis/apps/v1/namespaces/default/replicasets", sent)
            assert ("SIGINT" in str(stored["spec"])) is (kind == "Deployment")

    run(body)


def test_a_comparison_needs_a_plain_integer() -> None:
    async def body(api: Harness) -> None:
        await api.ok("POST", f"{CORE}/serviceaccounts", {"metadata": {"name": "default"}})
        for value, text in (("", "non-empty"), ("07", "canonical"), ("x", "syntax"), ("9" * 19, "range")):
            spec = {**STOP_SIGNAL, "tolerations": [{"key": "k", "operator": "Lt", "value": value}]}
            status = await api.fails(422, "Invalid", "POST", PODS, {"metadata": {"name": "p"}, "spec": spec})
            assert text in status["message"]

    run(body, "--feature-gates=TaintTolerationComparisonOperators=true")


def test_gates_of_streams_and_impersonation() -> None:
    async def body(api: Harness) -> None:
        for path, protocol in (("exec", "v5.channel.k8s.io"), ("portforward", "SPDY/3.1+portforward.k8s.io")):
            headers = {"sec-websocket-protocol": protocol}
            await api.fails(400, "BadRequest", "GET", f"{PODS}/absent/{path}", headers=headers)
        headers = {"sec-websocket-protocol": "v5.channel.k8s.io, v4.channel.k8s.io"}
        await api.fails(404, "NotFound", "GET", f"{PODS}/absent/exec", headers=headers)
        status = await api.fails(403, "Forbidden", "GET", PODS, user="a", headers={"impersonate-user": "b"})
        assert 'cannot impersonate resource "users"' in status["message"]

    run(body, ALL_OFF)


def test_each_gate_that_users_can_switch_is_read() -> None:
    folders = (
        *apiserver.__path__,
        *apimachinery.kinds.__path__,
        *scheduler.__path__,
        *controllers.__path__,
        *kubelet.__path__,
        *kubeproxy.__path__,
        *componentbase.__path__,
    )
    files = (path for folder in folders for path in Path(folder).rglob("*.py") if path.name != "gates.py")
    source = "".join(path.read_text() for path in files)
    unread = [name for name in (*gates.SWITCHABLE, *gates.OPTIONAL) if f'"{name}"' not in source]
    assert unread == []


@pytest.mark.parametrize(
    ("flag", "accepted", "noted"),
    [
        ("ContainerCheckpoint=true", True, True),
        ("ContainerCheckpoint=false", True, False),
        ("KubeletCgroupDriverFromCRI=true", True, False),
        ("KubeletCgroupDriverFromCRI=false", False, False),
        ("kube:GenericWorkload=0", True, False),
        ("GenericWorkload=true", False, False),
        ("MutablePVNodeAffinity=true", True, False),
        ("ContainerStopSignals=true", False, True),
        ("ContainerStopSignals=false", True, False),
        ("WatchList=false", True, False),
        ("WatchListClient=false", True, False),
        ("WatchList=no", False, False),
        ("ComponentFlagz=false", True, False),
    ],
)
def test_what_the_other_daemons_accept(flag: str, accepted: bool, noted: bool) -> None:
    given = gates.parse([flag])
    ((name, value),) = given.items()
    assert (gates.accepts(name, value), bool(gates.notes(given))) == (accepted, noted)


@pytest.mark.parametrize(("name", "value"), [("SidecarContainers", True), ("GangScheduling", False)])
def test_only_an_older_version_accepts_a_removed_gate(name: str, value: bool) -> None:
    assert [minor for minor in version.MINORS if gates.accepts(name, value, minor=minor)] == [34, 35, 36]
    assert gates.refusal(name, value) == f"unrecognized feature gate: {name}, which 1.37 has removed"


def test_the_table_of_gates_has_nothing_that_no_emulated_version_needs() -> None:
    for name, gate in gates.GATES.items():
        assert gate.state in ("switch", "optional", "on", "inner", "absent", "off"), name
        assert gate.since in (0, *version.MINORS[1:]) and gate.removed in (None, *version.MINORS[1:]), name
        assert gate.text or gate.state != "absent", name


def test_every_gated_path_is_in_the_schema() -> None:
    definitions = table.load()
    for (group, resource, _), fields in gated.FIELDS.items():
        versions = [kind for kind in SCHEME if (kind.group, kind.resource) == (group, resource)]
        newest = max(versions, key=lambda kind: kind.version)
        root = ["ref", definitions.by_kind[group, newest.version, newest.kind]]
        for path in " ".join(fields.values()).split():
            for steps in itertools.product(*(step.split("|") for step in path.split("."))):
                assert _has_path(root, steps), f"{resource} has no {'.'.join(steps)}"


def _has_path(kind: table.Type, steps: Sequence[str]) -> bool:
    if not steps:
        return True
    if kind[0] != "ref":
        return steps[0] == "*" and _has_path(kind[1], steps[1:])
    fields = table.load()[kind[1]].fields
    return any(_has_path(fields[name].type, steps[1:]) for name in fields if steps[0] in ("*", name))


@pytest.mark.parametrize(
    ("address", "refusal"),
    [
        ("010.0.0.1", "must not have leading 0s"),
        ("::ffff:10.0.0.1", "must not be an IPv4-mapped IPv6 address"),
    ],
)
def test_the_addresses_of_pods_follow_the_gate_for_strict_addresses(address: str, refusal: str) -> None:
    def writes(ip: str) -> list[tuple[str, str, dict[str, object]]]:
        def pod(**spec: object) -> dict[str, object]:
            spec["containers"] = [{"name": "c", "image": "i"}]
            return {"metadata": {"generateName": "p"}, "spec": spec}

        return [
            ("POST", PODS, pod(hostAliases=[{"ip": ip, "hostnames": ["a"]}])),
            ("POST", PODS, pod(dnsConfig={"nameservers": [ip]})),
            ("PUT", f"{PODS}/p/status", {**plain, "status": {"podIP": ip, "podIPs": [{"ip": ip}]}}),
            ("PUT", f"{PODS}/p/status", {**plain, "status": {"hostIP": ip, "hostIPs": [{"ip": ip}]}}),
        ]

    async def body(api: Harness) -> None:
        await api.ok("POST", f"{CORE}/serviceaccounts", {"metadata": {"name": "default"}})
        await api.ok("POST", PODS, plain)
        for method, path, sent in writes(address):
            response = await api.client.request(method, path, json=sent)
            assert response.status_code == 422 and refusal in response.text
        with features.configured(["StrictIPCIDRValidation=false"]):
            for method, path, sent in writes(address):
                response = await api.client.request(method, path, json=sent)
                assert response.is_success and "non-standard IP address" in response.headers["warning"]
            for method, path, sent in writes("fe80::1%eth0"):
                await api.fails(422, "Invalid", method, path, sent)

    plain = {"metadata": {"name": "p"}, "spec": {"containers": [{"name": "c", "image": "i"}]}}
    run(body)
