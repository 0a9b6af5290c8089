"""Variables, DNS, security contexts and annotations of pods: both sides of each rule."""

from __future__ import annotations

from typing import Any

import pytest

from apimachinery.objects import Object
from tests.apiserver.kinds.podparts import container, pod, secured
from tests.apiserver.kinds.writes import refused, with_metadata, write

FILE = {"volumeName": "empty", "path": "p", "key": "K"}


@pytest.mark.parametrize(
    ("name", "source", "expected"),
    [
        ("fieldRef", {}, "fieldPath Required"),
        ("fieldRef", {"fieldPath": "spec.host"}, ""),
        ("fieldRef", {"fieldPath": "metadata.name", "apiVersion": "v2"}, "fieldPath Invalid"),
        ("fieldRef", {"fieldPath": "metadata.name['a']"}, "fieldPath Invalid"),
        ("fieldRef", {"fieldPath": "metadata.labels"}, "fieldPath NotSupported"),
        ("fieldRef", {"fieldPath": "metadata.labels['Example.com/a']"}, "Invalid"),
        ("fieldRef", {"fieldPath": "metadata.annotations['Example.com/a']"}, ""),
        ("resourceFieldRef", {}, "resource Required"),
        ("resourceFieldRef", {"resource": "limits.gold", "divisor": "1"}, "resource NotSupported"),
        ("resourceFieldRef", {"resource": "limits.cpu", "divisor": "1m"}, ""),
        ("resourceFieldRef", {"resource": "limits.memory", "divisor": "1m"}, "divisor Invalid"),
        ("resourceFieldRef", {"resource": "limits.hugepages-2Mi", "divisor": "2Mi"}, "divisor Invalid"),
        ("secretKeyRef", {"name": "s", "key": "k" * 253}, ""),
        ("secretKeyRef", {"name": "s", "key": "k" * 254}, "key Invalid"),
        ("fileKeyRef", FILE, ""),
        ("fileKeyRef", {"volumeName": "empty"}, "key Required, path Required"),
        ("fileKeyRef", FILE | {"volumeName": "host"}, "volumeName Invalid"),
        ("fileKeyRef", FILE | {"volumeName": "other"}, "volumeName NotFound"),
    ],
)
def test_sources_of_a_variable(name: str, source: Object, expected: str) -> None:
    volumes = [{"name": "empty", "emptyDir": {}}, {"name": "host", "hostPath": {"path": "/"}}]
    given = pod(container(env=[{"name": "A", "valueFrom": {name: source}}]), volumes=volumes)
    assert refused(given, below=f"spec.containers[0].env[0].valueFrom.{name}") == expected


def restarting(rules: int = 1, codes: int = 1, **members: Any) -> Object:
    rule = {"action": "Restart", "exitCodes": {"operator": "In", "values": list(range(codes))}, **members}
    return {"restartPolicy": "Never", "restartPolicyRules": [rule] * rules}


PORT = {"containerPort": 1, "hostPort": 65535}


@pytest.mark.parametrize(
    ("members", "expected"),
    [
        ({"envFrom": [{"secretRef": {"name": "s"}}]}, ""),
        ({"envFrom": [{"secretRef": {}}]}, "envFrom[0].secretRef.name Required"),
        ({"envFrom": [{"secretRef": {"name": "s"}, "configMapRef": {"name": "c"}}]}, "envFrom Invalid"),
        ({"ports": [PORT, PORT | {"protocol": "UDP"}, PORT | {"hostIP": "192.0.2.1"}]}, ""),
        ({"ports": [PORT | {"hostPort": 65536}]}, "ports[0].hostPort Invalid"),
        ({"ports": [{"name": "a" * 15, "containerPort": 1}] * 2}, "ports[1].name Duplicate"),
        (
            {"ports": [{"name": "a" * 16, "containerPort": 1}] * 2},
            "ports[0].name Invalid, ports[1].name Invalid",
        ),
        ({"lifecycle": {"preStop": {"sleep": {"seconds": 0}}, "postStart": {"sleep": {"seconds": 30}}}}, ""),
        ({"lifecycle": {"preStop": {"sleep": {"seconds": -1}}}}, "lifecycle.preStop.sleep Invalid"),
        ({"livenessProbe": {"tcpSocket": {"port": 65535}, "terminationGracePeriodSeconds": 1}}, ""),
        ({"livenessProbe": {"tcpSocket": {"port": 65536}}}, "livenessProbe.tcpSocket.port Invalid"),
        ({"livenessProbe": {"tcpSocket": {"port": "-a"}}}, "livenessProbe.tcpSocket.port Invalid"),
        ({"livenessProbe": {"tcpSocket": {"port": "a-"}}}, "livenessProbe.tcpSocket.port Invalid"),
        (restarting(rules=20), ""),
        (restarting(codes=255), ""),
        (restarting(exitCodes=None), "restartPolicyRules[0].exitCodes Required"),
    ],
)
def test_containers(members: Object, expected: str) -> None:
    assert refused(pod(container(**members)), below="spec.containers[0]") == expected


@pytest.mark.parametrize(
    ("config", "expected"),
    [
        ({"nameservers": []}, "nameservers Required"),
        ({"nameservers": ["192.0.2.1"] * 3}, ""),
        ({"searches": ["a"] * 32}, ""),
        ({"searches": ["a"] * 33}, "searches Invalid"),
        ({"searches": ["a" * 199] * 10 + ["a" * 48]}, ""),
        ({"searches": ["a" * 199] * 10 + ["a" * 49]}, "searches Invalid"),
        ({"searches": ["a" * 253, "a" * 254]}, "searches[1] Invalid"),
        ({"searches": [".", "_a.b.", "a..b"]}, "searches[2] Invalid"),
        ({"options": [{"name": "a"}, {"value": "1"}]}, "options[1] Required"),
    ],
)
def test_dns(config: Object, expected: str) -> None:
    given = pod(dnsPolicy="None", dnsConfig={"nameservers": ["192.0.2.1"], **config})
    assert refused(given, below="spec.dnsConfig") == expected


def sysctls(*names: str, **spec: Any) -> Object:
    return pod(securityContext={"sysctls": [{"name": name, "value": "1"} for name in names]}, **spec)


WINDOWS = {"name": "windows"}
HOST_PROCESS, ISOLATED = ({"windowsOptions": {"hostProcess": value}} for value in (True, False))


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        (pod(dnsConfig={"searches": ["a"]}), ""),
        (pod(hostnameOverride="a" * 64), ""),
        (pod(hostnameOverride="a" * 65), "hostnameOverride TooLong"),
        (sysctls("a" * 253, "a" * 254), "securityContext.sysctls[1].name Invalid"),
        (
            sysctls("net/core/somaxconn", "kernel.sem", hostNetwork=True),
            "securityContext.sysctls[0].name Invalid",
        ),
        (
            sysctls("net.core.somaxconn", "kernel.sem", hostIPC=True),
            "securityContext.sysctls[1].name Invalid",
        ),
        (pod(container(securityContext={"procMount": "Unmasked"}), hostUsers=False), ""),
        (pod(shareProcessNamespace=True), ""),
        (pod(os=WINDOWS, hostPID=False, securityContext={"sysctls": []}), ""),
        (pod(os=WINDOWS, shareProcessNamespace=False), "shareProcessNamespace Forbidden"),
        (pod(os=WINDOWS, securityContext={"runAsUser": 0}), "securityContext.runAsUser Forbidden"),
        (pod(securityContext=HOST_PROCESS), "hostNetwork Invalid"),
        (pod(container(securityContext=HOST_PROCESS), securityContext=HOST_PROCESS, hostNetwork=True), ""),
        (pod(container(securityContext=HOST_PROCESS), container(name="d"), hostNetwork=True), "Invalid"),
        (
            pod(container(securityContext=ISOLATED), securityContext=HOST_PROCESS),
            "containers[0].securityContext.windowsOptions.hostProcess Invalid",
        ),
    ],
)
def test_settings_that_depend_on_others(given: Object, expected: str) -> None:
    assert refused(given) == expected


def local(name: str) -> Object:
    return {"type": "Localhost", "localhostProfile": name}


DEFAULT = {"type": "RuntimeDefault"}


@pytest.mark.parametrize(
    ("name", "value", "expected"),
    [
        ("runAsUser", 0, ""),
        ("runAsUser", 2**31 - 1, ""),
        ("runAsUser", 2**31, "Invalid"),
        ("privileged", True, ""),
        ("allowPrivilegeEscalation", False, ""),
        ("seccompProfile", {}, "type Required"),
        ("seccompProfile", local("../a"), "localhostProfile Invalid"),
        ("appArmorProfile", local("a" * 4095), ""),
        ("appArmorProfile", local("a" * 4096), "localhostProfile TooLong"),
        ("appArmorProfile", local("a "), "localhostProfile Invalid"),
        ("appArmorProfile", local("a") | DEFAULT, "localhostProfile Invalid"),
        ("windowsOptions", {"gmsaCredentialSpec": "a" * 65536}, ""),
        ("windowsOptions", {"gmsaCredentialSpec": "a" * 65537}, "gmsaCredentialSpec Invalid"),
        ("windowsOptions", {"runAsUserName": "NT AUTHORITY\\" + "u" * 104}, ""),
        ("windowsOptions", {"runAsUserName": "u" * 105}, "runAsUserName Invalid"),
        ("windowsOptions", {"runAsUserName": "a." * 127 + "a\\u"}, ""),
        ("windowsOptions", {"runAsUserName": "a." * 127 + "aa\\u"}, "runAsUserName Invalid"),
        ("windowsOptions", {"runAsUserName": ". ."}, "runAsUserName Invalid"),
    ],
)
def test_security_contexts(name: str, value: object, expected: str) -> None:
    assert refused(secured(**{name: value}), below=f"spec.containers[0].securityContext.{name}") == expected


MIRROR, COST = "kubernetes.io/config.mirror", "controller.kubernetes.io/pod-deletion-cost"
SECCOMP = "container.seccomp.security.alpha.kubernetes.io/c"
APPARMOR = "container.apparmor.security.beta.kubernetes.io/c"


@pytest.mark.parametrize(
    ("key", "value", "valid"),
    [
        (COST, "2147483647", True),
        (COST, "2147483648", False),
        (COST, "-2147483648", True),
        (COST, "-2147483649", False),
        (COST, "+1", False),
        (MIRROR, "without a node", False),
        ("seccomp.security.alpha.kubernetes.io/pod", "other", False),
        (SECCOMP, "localhost/../a", False),
        (APPARMOR, "other", False),
        (APPARMOR + "-missing", "unconfined", False),
    ],
)
def test_annotations(key: str, value: str, valid: bool) -> None:
    found = refused(with_metadata(pod(), annotations={key: value}))
    assert found == "" if valid else key in found


@pytest.mark.parametrize(("key", "fixed"), [(MIRROR, True), (APPARMOR, True), ("other", False)])
def test_some_annotations_cannot_be_added_or_removed(key: str, fixed: bool) -> None:
    plain = pod(nodeName="n", securityContext={"appArmorProfile": DEFAULT})
    annotated = with_metadata(plain, annotations={key: "runtime/default"})
    expected = f"metadata.annotations[{key}] Forbidden" if fixed else ""
    assert refused(annotated, plain) == refused(plain, annotated) == expected
    assert refused(with_metadata(plain, annotations={key: "runtime/default", "a": "b"}), annotated) == ""


@pytest.mark.parametrize(("key", "name"), [(SECCOMP, "seccompProfile"), (APPARMOR, "appArmorProfile")])
@pytest.mark.parametrize(
    ("value", "profile", "expected"),
    [
        ("runtime/default", DEFAULT, ""),
        ("unconfined", DEFAULT, "type Forbidden"),
        ("unconfined", local("a"), "type Forbidden"),
        ("localhost/a", local("a"), ""),
        ("localhost/b", local("a"), "localhostProfile Forbidden"),
    ],
)
def test_annotation_and_field_agree(key: str, name: str, value: str, profile: Object, expected: str) -> None:
    given = with_metadata(secured(**{name: profile}), annotations={key: value})
    assert refused(given, below=f"spec.containers[0].securityContext.{name}") == expected


@pytest.mark.parametrize(
    ("given", "value", "expected"),
    [
        (pod(), "localhost/a", {"appArmorProfile": local("a")}),
        (pod(), "localhost/ a", None),
        (pod(os=WINDOWS), "localhost/a", None),
        (pod(securityContext={"appArmorProfile": DEFAULT}), "runtime/default", None),
        (
            pod(securityContext={"appArmorProfile": local("a")}),
            "runtime/default",
            {"appArmorProfile": DEFAULT},
        ),
    ],
)
def test_an_apparmor_annotation_becomes_a_field(given: Object, value: str, expected: Object | None) -> None:
    stored, invalid = write(with_metadata(given, annotations={APPARMOR: value}))
    assert (stored["spec"]["containers"][0].get("securityContext"), invalid) == (expected, [])


TOLERATIONS = "scheduler.alpha.kubernetes.io/tolerations"


@pytest.mark.parametrize(
    ("text", "expected"),
    [('[{"Key": "a"}]', ""), ("5", "Invalid"), ('[{"key": "a b"}]', f"{TOLERATIONS}[0].key Invalid")],
)
def test_the_annotation_for_tolerations(text: str, expected: str) -> None:
    annotated = with_metadata(pod(), annotations={TOLERATIONS: text})
    assert refused(annotated, below="metadata.annotations") == expected
    assert refused(annotated, pod(), below="metadata.annotations", status=True) == expected


def test_a_source_of_variables_may_end_with_a_dash() -> None:
    assert refused(pod(container(envFrom=[{"secretRef": {"name": "a-"}}]))) == ""
