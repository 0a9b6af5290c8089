"""Checks of the flags that several daemons have. A daemon's tests call those that apply to it."""

from __future__ import annotations

import asyncio
import json
import logging
import ssl
import time

from componentbase import log, tracing, virtualtime
from kubeclient.resources import LEASES
from tests.support.ports import free_port
from tests.support.wholedaemon import clients
from tests.support.wholedaemon.api import gaps
from tests.support.wholedaemon.daemon import Daemon

SUITE, SUITE_IN_OPENSSL = "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256", "ECDHE-ECDSA-CHACHA20-POLY1305"
LEASE = ("--leader-elect-resource-namespace=my-namespace", "--leader-elect-resource-name=my-lease")


async def _log_two_levels() -> None:
    logging.getLogger("test").log(log.V2, "at level two")
    logging.getLogger("test").log(log.V3, "at level three")


def verbosity(daemon: Daemon) -> None:
    daemon.run(_log_two_levels, "--v=2")
    assert "at level two" in daemon.log and "at level three" not in daemon.log


def logging_format(daemon: Daemon) -> None:
    daemon.run(lambda: asyncio.sleep(0), "--logging-format=json")
    assert "shutting down" in [json.loads(line)["msg"] for line in daemon.log.splitlines()]


def spans_of(daemon: Daemon, *flags: str) -> list[dict[str, object]]:
    """The attributes of a span that a collector gets. Its address replaces ADDRESS in the flags."""
    from tests.support import traces

    async def scenario() -> None:
        await daemon.ready()
        with tracing.resume("test", ""):
            pass
        await asyncio.to_thread(tracing.shut_down, 60)

    with traces.receiving() as receiver:
        kind = {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "TracingConfiguration"}
        settings = {"endpoint": receiver.endpoint, "samplingRatePerMillion": 1_000_000}
        daemon.files.write("tracing.yaml", kind | settings)
        daemon.run(scenario, *(each.replace("ADDRESS", receiver.endpoint) for each in flags), real_time=True)
    return [span.attributes for span in receiver.spans if span.name == "test"]


def tracing_file(daemon: Daemon) -> None:
    assert len(spans_of(daemon, f"--tracing-config-file={daemon.files.folder}/tracing.yaml")) == 1


def kubeconfig(daemon: Daemon) -> None:
    daemon.run_for(1, f"--kubeconfig={daemon.files.kubeconfig('other', 'http://other.test')}")
    assert {each.host for each in daemon.api.sent} == {"other.test"}


def master(daemon: Daemon) -> None:
    daemon.run_for(1, "--master=http://master.test")
    assert {each.host for each in daemon.api.sent} == {"master.test"}


def request_rate(daemon: Daemon) -> None:
    async def scenario() -> None:
        assert daemon.add_work
        await asyncio.sleep(100)  # the first lists are over, and the burst is available again
        daemon.api.sent.clear()
        for number in range(8):
            daemon.add_work(f"work-{number}")
        await asyncio.sleep(9)

    daemon.run(scenario, "--kube-api-qps=0.5", "--kube-api-burst=3", "--leader-elect=false")
    assert gaps(each.at for each in daemon.api.sent)[:5] == [0, 0, 2, 2, 2]


def lease_timers(daemon: Daemon) -> None:
    """The leader renews its lease, and exits when that has failed for too long."""
    exited_at = []

    async def scenario() -> None:
        await asyncio.sleep(10)
        lease = daemon.api.get(LEASES, "my-lease", "my-namespace")
        assert lease and lease["spec"]["leaseDurationSeconds"] == 47
        assert daemon.api.times("PUT", "/leases/my-lease") == [3, 6, 9]
        daemon.api.hangs = lambda sent: sent.is_lease
        try:
            await asyncio.sleep(100)
        finally:
            exited_at.append(time.monotonic())

    flags = (
        "--leader-elect=true",
        "--leader-elect-resource-lock=leases",
        "--leader-elect-resource-namespace=my-namespace",
        "--leader-elect-resource-name=my-lease",
        "--leader-elect-lease-duration=47s",
        "--leader-elect-renew-deadline=20s",
        "--leader-elect-retry-period=3s",
    )
    assert daemon.exit_status(*flags, scenario=scenario) == 1
    assert "leaderelection lost" in daemon.log and exited_at == [9 + 20]


def _has_worked_on(daemon: Daemon, name: str) -> bool:
    return any(each.method != "GET" and name in each.path for each in daemon.api.sent)


def only_the_leader_works(daemon: Daemon) -> None:
    assert daemon.add_work
    spec = {"holderIdentity": "another", "leaseDurationSeconds": 1000}
    daemon.api.put(LEASES, {"metadata": {"name": "my-lease", "namespace": "my-namespace"}, "spec": spec})
    daemon.add_work("work")
    daemon.run_for(20, *LEASE)
    assert not _has_worked_on(daemon, "work")
    daemon.run_for(20, *LEASE, "--leader-elect=false")
    assert _has_worked_on(daemon, "work")


def a_paused_leader_writes_nothing(daemon: Daemon) -> None:
    async def scenario() -> None:
        assert daemon.add_work
        daemon.add_work("early")
        await asyncio.sleep(5)
        daemon.api.hangs = lambda sent: sent.is_lease
        virtualtime.running_clock().advance(100)
        daemon.add_work("late")
        await asyncio.sleep(5)

    daemon.run(scenario, *LEASE)
    assert _has_worked_on(daemon, "early") and not _has_worked_on(daemon, "late")


def tls(daemon: Daemon, port_flag: str = "--secure-port", address_flag: str = "--bind-address") -> None:
    port, (certificate, key) = free_port(), daemon.files.pair("apiserver")
    pair = (f"--tls-cert-file={certificate}", f"--tls-private-key-file={key}")
    flags = (f"{address_flag}=127.0.0.2", f"{port_flag}={port}", *pair)

    async def with_one_suite() -> None:
        found = await clients.handshake(port, "127.0.0.2", only=ssl.TLSVersion.TLSv1_2)
        assert found and (found.certificate, found.suite) == (clients.der(certificate), SUITE_IN_OPENSSL)
        assert not await clients.is_listening(port, "127.0.0.1")

    async def with_one_version() -> None:
        assert not await clients.handshake(port, "127.0.0.2", only=ssl.TLSVersion.TLSv1_2)
        assert await clients.handshake(port, "127.0.0.2", only=ssl.TLSVersion.TLSv1_3)

    daemon.run(with_one_suite, *flags, f"--tls-cipher-suites={SUITE}", real_time=True)
    daemon.run(with_one_version, *flags, "--tls-min-version=VersionTLS13", real_time=True)


def _secure_port() -> tuple[str, list[str]]:
    port = free_port()
    return f"https://127.0.0.1:{port}", ["--bind-address=127.0.0.1", f"--secure-port={port}"]


def gates(daemon: Daemon) -> None:
    url, flags = _secure_port()

    async def scenario() -> None:
        assert await clients.status_of(f"{url}/flagz") == 404
        assert " 1.35\n" in (await clients.request(f"{url}/statusz")).text

    features = ("--feature-gates=ComponentFlagz=false,ComponentStatusz=true", "--emulated-version=1.35")
    daemon.run(scenario, *flags, *features, "--authorization-always-allow-paths=/*", real_time=True)


def reviews(daemon: Daemon) -> None:
    """The secure port asks the servers of its two kubeconfigs, except for the open paths."""
    url, flags = _secure_port()
    files, daemon.api.allowed_users = daemon.files, {"ann"}

    async def scenario() -> None:
        assert await clients.status_of(f"{url}/livez") == 200
        assert await clients.status_of(f"{url}/healthz", headers={"authorization": "Bearer bob"}) == 403
        assert await clients.status_of(f"{url}/healthz", headers={"authorization": "Bearer ann"}) == 200

    flags += [
        f"--authentication-kubeconfig={files.kubeconfig('tokens', 'http://tokens.test')}",
        f"--authorization-kubeconfig={files.kubeconfig('access', 'http://access.test')}",
        "--authorization-always-allow-paths=/livez",
    ]
    daemon.run(scenario, *flags, real_time=True)
    asked = [(each.host, each.body["kind"]) for each in daemon.api.sent if each.path.endswith("reviews")]
    assert asked == [("tokens.test", "TokenReview"), ("access.test", "SubjectAccessReview")] * 2


def client_certificates(daemon: Daemon) -> None:
    """Users and front proxies have a CA each. Without the flag, users have that of the kubeconfig."""
    url, flags = _secure_port()
    files, headers = daemon.files, {"x-user": "ann", "x-group": "team", "x-extra-scope": "all"}

    async def user_of(stem: str) -> tuple[object, ...]:
        daemon.api.sent.clear()
        if await clients.status_of(f"{url}/metrics", pair=files.pair(stem), headers=headers) == 401:
            return ()
        (spec,) = (each["spec"] for each in daemon.api.bodies("POST", "subjectaccessreviews"))
        return spec["user"], spec["groups"][0], spec["extra"]

    async def with_flags() -> None:
        assert await user_of("etcd-client") == ("root", "system:authenticated", {})
        assert await user_of("scheduler") == ("ann", "team", {"scope": ["all"]})
        assert await user_of("kube-proxy") == ()

    async def by_default() -> None:
        assert await user_of("kube-proxy") == ("system:kube-proxy", "system:node-proxier", {})

    trust = (
        f"--client-ca-file={files.pem('etcd-ca')}",
        f"--requestheader-client-ca-file={files.pem('ca')}",
        "--requestheader-allowed-names=system:kube-scheduler",
        "--requestheader-username-headers=x-user",
        "--requestheader-group-headers=x-group",
        "--requestheader-extra-headers-prefix=x-extra-",
    )
    daemon.run(with_flags, *flags, *trust, real_time=True)
    with_ca = files.kubeconfig(
        "with-ca", "https://api.test", **{"certificate-authority": str(files.pem("ca"))}
    )
    daemon.run(by_default, *flags, f"--kubeconfig={with_ca}", real_time=True)


LOGGING = (verbosity, logging_format)
MANAGER = (
    *LOGGING,
    kubeconfig,
    master,
    request_rate,
    lease_timers,
    only_the_leader_works,
    a_paused_leader_writes_nothing,
    tls,
    gates,
    reviews,
    client_certificates,
)
"""The checks for the scheduler and both controller managers."""
