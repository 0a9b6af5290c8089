"""Flags: all that kubeadm and common guides use are known, and each works or is refused with a reason."""

from __future__ import annotations

import asyncio
import base64
from pathlib import Path
from typing import Any

import pytest

from apiserver import options
from apiserver.auth.statictokens import BootstrapTokens, TokenFileError, load
from componentbase.flags import FlagError
from tests.apiserver.harness import CONFIG_MAPS, PODS, fresh_store, harness, pod

KUBEADM = """--advertise-address=10.0.0.1 --allow-privileged=true --authorization-mode=Node,RBAC
--client-ca-file=/c --enable-admission-plugins=NodeRestriction --enable-bootstrap-token-auth=true
--etcd-cafile=/c --etcd-certfile=/c --etcd-keyfile=/c --etcd-servers=https://127.0.0.1:2379
--kubelet-client-certificate=/c --kubelet-client-key=/c
--kubelet-preferred-address-types=InternalIP,ExternalIP,Hostname --proxy-client-cert-file=/c
--proxy-client-key-file=/c --requestheader-allowed-names=front-proxy-client
--requestheader-client-ca-file=/c --requestheader-extra-headers-prefix=X-Remote-Extra-
--requestheader-group-headers=X-Remote-Group --requestheader-username-headers=X-Remote-User
--secure-port=6443 --service-account-issuer=https://kubernetes.default.svc.cluster.local
--service-account-key-file=/c --service-account-signing-key-file=/c
--service-cluster-ip-range=10.96.0.0/12 --tls-cert-file=/c --tls-private-key-file=/c"""
HARD_WAY = """--audit-log-maxage=30 --audit-log-maxbackup=3 --audit-log-maxsize=100
--runtime-config=api/all=true --v=2"""
NOW = 1_800_000_000.0


def test_flags_of_kubeadm_and_the_hard_way() -> None:
    values = options.parse([*KUBEADM.split(), *HARD_WAY.split()])
    assert options.check(values) == [] and values.audit_log_maxage == 30


@pytest.mark.parametrize(
    ("flag", "why"),
    [
        ("--etcd-servers=nonsense", "'nonsense' is not http(s)://host:port"),
        ("--etcd-servers=http://127.0.0.1:x", "'http://127.0.0.1:x' is not"),
        ("--feature-gates=NoSuch=true", "unrecognized feature gate: NoSuch"),
        ("--feature-gates=NodeSwap=false", "cannot be set to false"),
        ("--feature-gates=GenericWorkload=true", "Hardway does not implement it"),
        ("--feature-gates=SidecarContainers=true", "which 1.37 has removed"),
        ("--emulated-version=1.33", "1.33 is not between [1.34, 1.37]"),
        ("--kubernetes-service-node-port=443", "30000-32767 doesn't contain 443"),
        ("--encryption-provider-config-automatic-reload", "must be set with --encryption-provider-config"),
        ("--runtime-config=v1=false", "v1 cannot be turned off"),
        ("--service-account-lookup=false", "--service-account-lookup is not supported"),
        ("--tls-cipher-suites=TLS_RSA_WITH_RC4_128_SHA", "RC4_128_SHA not supported"),
        ("--runtime-config=nonsense/v1=true", "unknown api groups nonsense"),
    ],
)
def test_what_cannot_be_is_refused_by_name(flag: str, why: str) -> None:
    try:
        (wrong,) = options.check(options.declare_flags().parse_or_raise([*KUBEADM.split(), flag]))
    except FlagError as error:
        wrong = str(error)
    assert why in wrong and flag.partition("=")[0] in wrong


def test_an_api_can_be_turned_off() -> None:
    async def body() -> None:
        async with harness("--runtime-config=autoscaling/v1=false") as api:
            await api.fails(404, "NotFound", "GET", "/apis/autoscaling/v1/horizontalpodautoscalers")
            await api.ok("GET", "/apis/autoscaling/v2/horizontalpodautoscalers")
            assert len((await api.ok("GET", "/apis/autoscaling"))["versions"]) == 1

    asyncio.run(body())


@pytest.mark.parametrize(
    ("flags", "served"),
    [
        ("", False),
        ("--runtime-config=api/all=true", True),
        ("--runtime-config=api/beta=true", True),
        ("--runtime-config=admissionregistration.k8s.io/v1beta1=true", True),
        ("--runtime-config=api/all=true,api/beta=false", False),
        ("--runtime-config=api/beta=true,admissionregistration.k8s.io/v1beta1=false", False),
        ("--runtime-config=autoscaling/v1=false", False),
    ],
)
def test_a_beta_is_served_when_it_is_enabled(flags: str, served: bool) -> None:
    values = options.parse([*KUBEADM.split(), *flags.split()])
    assert options.check(values) == []
    assert (options.BETA not in options.turned_off(values.runtime_config)) == served


def test_a_policy_made_as_beta_is_one_of_v1() -> None:
    group = "/apis/admissionregistration.k8s.io"

    async def body() -> None:
        async with harness(f"--runtime-config={options.BETA}=true") as api:
            binding = {"metadata": {"name": "a"}, "spec": {"policyName": "p"}}
            await api.ok("POST", f"{group}/v1beta1/mutatingadmissionpolicybindings", binding)
            found = await api.ok("GET", f"{group}/v1/mutatingadmissionpolicybindings/a")
            assert found["apiVersion"] == "admissionregistration.k8s.io/v1"
            assert len((await api.ok("GET", group))["versions"]) == 2
        async with harness() as api:
            await api.fails(404, "NotFound", "GET", f"{group}/v1beta1/mutatingadmissionpolicybindings")
            assert [item["version"] for item in (await api.ok("GET", group))["versions"]] == ["v1"]

    asyncio.run(body())


def test_a_request_times_out_as_its_client_sets() -> None:
    async def body() -> None:
        async with harness() as api:
            await api.fails(400, "BadRequest", "GET", f"{CONFIG_MAPS}?timeout=soon")
            await api.fails(504, "Timeout", "GET", f"{CONFIG_MAPS}?timeout=1ns")

    asyncio.run(body())


def secret(**changes: str) -> dict[str, Any]:
    data = {
        "token-id": "abcdef",
        "token-secret": "0123456789abcdef",
        "usage-bootstrap-authentication": "true",
        "auth-extra-groups": "system:bootstrappers:a",
        **changes,
    }
    encoded = {key: base64.b64encode(value.encode()).decode() for key, value in data.items()}
    return {"metadata": {}, "type": "bootstrap.kubernetes.io/token", "data": encoded}


@pytest.mark.parametrize(
    ("changes", "known"),
    [
        ({}, True),
        ({"expiration": "2000-01-01T00:00:00Z"}, False),
        ({"expiration": "nonsense"}, False),
        ({"expiration": "2100-01-01T00:00:00Z"}, True),
        ({"usage-bootstrap-authentication": "false"}, False),
        ({"auth-extra-groups": "system:masters"}, False),
        ({"token-secret": "0123456789abcdeX"}, False),
    ],
)
def test_a_bootstrap_token(changes: dict[str, str], known: bool, caplog: pytest.LogCaptureFixture) -> None:
    tokens = BootstrapTokens(lambda *_: secret(**changes), lambda: NOW)
    user = tokens.user("abcdef.0123456789abcdef")
    assert (user is not None) is known
    assert [key for key in changes if key in caplog.text] == ([] if known else list(changes))
    assert "0123456789abcde" not in caplog.text
    if user is not None:
        assert user.name == "system:bootstrap:abcdef"
        assert user.groups == ("system:bootstrappers", "system:bootstrappers:a", "system:authenticated")
    assert tokens.user("abcdef.0123") is None


def test_a_file_of_tokens(tmp_path: Path) -> None:
    path = tmp_path / "tokens.csv"
    path.write_text('t1,alice,1,"a,b"\nt2,bob,2\n')
    users = load(str(path))
    assert users["t1"].groups == ("a", "b", "system:authenticated") and users["t2"].uid == "2"
    path.write_text("t1,alice\n")
    with pytest.raises(TokenFileError, match="line 1"):
        load(str(path))


@pytest.mark.parametrize(
    ("flag", "anonymous"),
    [("--anonymous-auth", False), ("--authorization-mode=RBAC", True), ("--authorization-config=a", True)],
)
def test_a_server_that_allows_everything_has_no_anonymous_user(flag: str, anonymous: bool) -> None:
    values = options.parse([flag])
    notes = options.complete(values)
    assert values.anonymous_auth == anonymous == ("AnonymousAuth" not in str(notes))


def test_the_service_kubernetes_gains_and_loses_a_node_port() -> None:
    async def body() -> None:
        async with fresh_store() as store:
            for port, service_type in ((31000, "NodePort"), (0, "ClusterIP"), (31001, "NodePort")):
                async with harness(f"--kubernetes-service-node-port={port}", store=store) as api:
                    spec = (await api.ok("GET", "/api/v1/namespaces/default/services/kubernetes"))["spec"]
                    assert (spec["type"], spec["ports"][0].get("nodePort", 0)) == (service_type, port)

    asyncio.run(body())


def test_the_default_tolerations_follow_their_flags() -> None:
    async def body() -> None:
        flags = ("--default-unreachable-toleration-seconds=20", "--disable-admission-plugins=ServiceAccount")
        async with harness(*flags) as api:
            tolerations = (await api.ok("POST", PODS, pod("p")))["spec"]["tolerations"]
            assert [toleration["tolerationSeconds"] for toleration in tolerations] == [300, 20]

    asyncio.run(body())
