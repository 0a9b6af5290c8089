"""The flags for the secure port, the storage and the behaviour of the API."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from apiserver import app
from etcdlite.client import EtcdClient
from etcdlite.client.errors import Compacted
from tests.apiserver.command.server import CONFIG, ApiServer
from tests.apiserver.harness import CONFIG_MAPS, PODS, config_map, pod
from tests.etcdlite.server import members
from tests.support.polling import poll_async
from tests.support.wholedaemon import clients, shared
from tests.support.wholedaemon.daemon import Daemon, untested

pytestmark = pytest.mark.medium
SHARED = (*shared.LOGGING, shared.tracing_file)
SERVICES = "/api/v1/namespaces/default/services"
ELSEWHERE = {
    "../admission/podsecurity/test_configuration.py": "admission-control-config-file",
    "../aggregation/credentials.py": "proxy-client-cert-file proxy-client-key-file",
    "../registry/test_waiting.py": "min-request-timeout",
    "../rest/fakekubelet.py": "kubelet-certificate-authority kubelet-client-certificate kubelet-client-key",
    "../rest/test_kubelet_proxy.py": "kubelet-timeout kubelet-preferred-address-types",
    "../rest/test_tracing.py": "trace-objects",
    "../storage/test_unreadable.py": "encryption-provider-config-automatic-reload",
}
"""These run the same `Server` with their flags, but not `main`."""


@pytest.mark.parametrize("check", SHARED)
def test_shared_flags(check: Callable[[Daemon], None], server: ApiServer) -> None:
    check(server)


def test_tls(listening: ApiServer) -> None:
    shared.tls(listening)


def test_http2_and_the_self_signed_certificate(listening: ApiServer) -> None:
    folder = listening.files.folder / "other"

    async def with_http2() -> None:
        assert await clients.max_streams(listening.port, tls=True) == 101

    async def without_http2() -> None:
        found = await clients.handshake(listening.port)
        assert found and found.protocol != "h2" and found.certificate == clients.der(folder / "apiserver.crt")

    listening.run(with_http2, "--http2-max-streams-per-connection=101", real_time=True)
    listening.run(without_http2, "--disable-http2-serving=true", f"--cert-dir={folder}", real_time=True)


def test_the_server_stops_after_the_delay(server: ApiServer) -> None:
    server.run_for(1, "--shutdown-delay-duration=7s")
    assert "stopped after 8 s" in server.log


def test_what_the_server_says_about_itself(server: ApiServer) -> None:
    async def scenario() -> None:
        await server.ready()
        response = await server.call("GET", "/api")
        assert response.headers["strict-transport-security"] == "preload"
        (address,) = response.json()["serverAddressByClientCIDRs"]
        assert address["serverAddress"] == f"api.test:{server.port}"
        await server.ok("GET", "/apis/admissionregistration.k8s.io/v1beta1")
        assert (await server.call("GET", "/flagz")).status_code == 404

    flags = (
        "--strict-transport-security-directives=preload",
        "--external-hostname=api.test",
        "--runtime-config=api/beta=true",
        "--feature-gates=ComponentFlagz=false",
    )
    server.run(scenario, *flags)


def test_the_emulated_version(server: ApiServer) -> None:
    async def scenario() -> None:
        assert (await server.ok("GET", "/version"))["emulationMinor"] == "35"

    server.run(scenario, "--emulated-version=1.35")


def test_the_limits_of_requests_are_shared_among_the_priority_levels(server: ApiServer) -> None:
    async def scenario() -> None:
        await server.ready()
        level = {"type": "Limited", "limited": {"nominalConcurrencyShares": 10**6}}
        level["limited"]["limitResponse"] = {"type": "Reject"}
        levels = "/apis/flowcontrol.apiserver.k8s.io/v1/prioritylevelconfigurations"
        await server.ok("POST", levels, {"metadata": {"name": "most"}, "spec": level})
        await asyncio.sleep(2)
        metrics = (await server.call("GET", "/metrics")).text
        assert 'apiserver_flowcontrol_nominal_limit_seats{priority_level="most"} 207' in metrics

    server.run(scenario, "--max-requests-inflight=103", "--max-mutating-requests-inflight=104")


def test_a_request_times_out(server: ApiServer, monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario() -> None:
        await server.ready()
        monkeypatch.setattr(server.store, "create", lambda *_, **__: asyncio.Event().wait())
        began = time.monotonic()
        response = await server.call("POST", CONFIG_MAPS, config_map("a"))
        assert (response.status_code, round(time.monotonic() - began)) == (504, 7)

    server.run(scenario, "--request-timeout=7s")


def test_a_read_only_server_refuses_writes(server: ApiServer) -> None:
    async def scenario() -> None:
        await server.ready()
        assert (await server.call("POST", CONFIG_MAPS, config_map("a"))).is_client_error

    server.run(scenario, "--read-only=true")


def test_admission(server: ApiServer) -> None:
    privileged = pod("p")
    privileged["spec"]["containers"][0]["securityContext"] = {"privileged": True}

    async def scenario() -> None:
        await server.ready()
        spec = (await server.ok("POST", PODS, privileged))["spec"]  # its service account does not exist
        assert spec["containers"][0]["imagePullPolicy"] == "Always"
        seconds = {each["key"].rpartition("/")[2]: each["tolerationSeconds"] for each in spec["tolerations"]}
        assert seconds == {"not-ready": 109, "unreachable": 110}

    privileged["spec"]["containers"][0]["imagePullPolicy"] = "Never"
    flags = (
        "--enable-admission-plugins=AlwaysPullImages",
        "--disable-admission-plugins=ServiceAccount",
        "--allow-privileged=true",
        "--default-not-ready-toleration-seconds=109",
        "--default-unreachable-toleration-seconds=110",
    )
    server.run(scenario, *flags)


@pytest.mark.parametrize(("reconciler", "addresses"), [("lease", ["192.0.2.7"]), ("none", [])])
def test_the_endpoint_of_the_api(reconciler: str, addresses: list[str], server: ApiServer) -> None:
    async def scenario() -> None:
        await server.ready()
        slices = await server.ok("GET", "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices")
        assert [each["endpoints"][0]["addresses"][0] for each in slices["items"]] == addresses

    server.run(scenario, "--advertise-address=192.0.2.7", f"--endpoint-reconciler-type={reconciler}")


def test_a_new_cluster_on_etcd(tmp_path: Path) -> None:
    server = ApiServer(tmp_path)
    files = server.files
    authority, (certificate, key) = files.pem("etcd-ca"), files.pair("etcd-client")
    provider = {"aesgcm": {"keys": [{"name": "one", "secret": "A" * 43 + "="}]}}
    resources = [{"resources": ["configmaps"], "providers": [provider]}]
    encryption = {"apiVersion": CONFIG, "kind": "EncryptionConfiguration", "resources": resources}

    async def check_services() -> None:
        own = (await server.ok("GET", f"{SERVICES}/kubernetes"))["spec"]
        assert (own["clusterIP"], own["ports"][0]["nodePort"]) == ("10.33.0.1", 20001)
        service = {"metadata": {"name": "web"}, "spec": {"type": "NodePort", "ports": [{"port": 80}]}}
        new = (await server.ok("POST", SERVICES, service))["spec"]
        assert new["clusterIP"].startswith("10.33.0.") and 20000 <= new["ports"][0]["nodePort"] <= 20100

    async def check_storage(etcd: EtcdClient) -> None:
        await server.ok("POST", CONFIG_MAPS, config_map("a"))
        (stored,) = (await etcd.range(b"/mine/configmaps/default/a")).kvs
        assert stored.value.startswith(b"k8s:enc:aesgcm:v1:one:")
        event = {"metadata": {"name": "e"}, "involvedObject": {"namespace": "default"}}
        await server.ok("POST", "/api/v1/namespaces/default/events", event)
        (stored,) = (await etcd.range(b"/mine/events/default/e")).kvs
        assert 1000 <= (await etcd.lease_time_to_live(stored.lease)).grantedTTL <= 1060

        async def is_compacted() -> bool:
            try:
                await etcd.range(b"a", revision=1)
            except Compacted:
                return True
            return False

        await poll_async(is_compacted, pause=0.1)

    async def scenario() -> None:
        await server.ready()
        await check_services()
        async with EtcdClient(
            [member.client_url], ca=authority, cert=certificate, key=key, timeout=60
        ) as etcd:
            await check_storage(etcd)

    pair = files.pair("controller-0/etcd-server")
    tls = (f"--cert-file={pair[0]}", f"--key-file={pair[1]}", f"--trusted-ca-file={authority}")
    with members.running("etcdlite", tmp_path, extra=tls, scheme="https") as member:
        flags = (
            f"--etcd-servers={member.client_url}",
            f"--etcd-cafile={authority}",
            f"--etcd-certfile={certificate}",
            f"--etcd-keyfile={key}",
            "--etcd-prefix=/mine",
            "--etcd-compaction-interval=500ms",
            f"--encryption-provider-config={files.write('encryption.yaml', encryption)}",
            "--event-ttl=1000s",
            "--service-cluster-ip-range=10.33.0.0/24",
            "--service-node-port-range=20000-20100",
            "--kubernetes-service-node-port=20001",
        )
        server.run(scenario, *flags, real_time=True)


def test_every_flag_has_a_test() -> None:
    others = ("server.py", "test_access.py", "test_audit.py")
    assert not untested(app.declare_flags(), __file__, *others, *SHARED, shared.tls, elsewhere=ELSEWHERE)
