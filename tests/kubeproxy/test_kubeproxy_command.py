"""Each flag of kube-proxy has its effect. See `tests/support/wholedaemon`."""

from __future__ import annotations

import asyncio
import os
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import pytest

from componentbase import policygate, programs, virtualtime
from kubeclient import resources as r
from kubeproxy import app, iptables, policy
from tests.kubeproxy.objects import endpoint, service, slice_of
from tests.support.polling import poll_async
from tests.support.ports import free_port
from tests.support.wholedaemon import clients, shared
from tests.support.wholedaemon.api import gaps
from tests.support.wholedaemon.daemon import Daemon, untested

pytestmark = pytest.mark.medium
SHARED = (*shared.LOGGING, shared.kubeconfig, shared.master)
NETFILTER = "/proc/sys/net/netfilter/nf_conntrack_"
POD = "10.201.0.7"


class Kernel:
    """Takes the place of all programs, and of the files in /proc. The programs list nothing."""

    def __init__(self, patch: pytest.MonkeyPatch) -> None:
        self.commands: list[tuple[float, str]] = []  # each with its input
        self.files = {
            "/proc/sys/net/ipv4/ip_forward": "0",
            f"{NETFILTER}max": "1",
            "/proc/thread-self/net/route": "",
        }
        read_text, write_text = Path.read_text, Path.write_text

        def read(path: Path, *arguments: Any, **options: Any) -> str:
            if not path.is_relative_to("/proc/sys") and str(path) not in self.files:
                return read_text(path, *arguments, **options)
            if str(path) not in self.files:
                raise FileNotFoundError(path)
            return self.files[str(path)]

        def write(path: Path, text: str, *arguments: Any, **options: Any) -> None:
            if path.is_relative_to("/proc"):
                self.files[str(path)] = text
            else:
                write_text(path, text, *arguments, **options)

        patch.setattr(Path, "read_text", read)
        patch.setattr(Path, "write_text", write)
        patch.setattr(programs, "run", self._run)
        patch.setattr(iptables, "is_usable", lambda: True)
        patch.setattr(policygate, "listen", self._refuse)
        patch.setattr(virtualtime, "SOCKET_WAIT", 0)  # nothing is sent on virtual time, so it passes at once

    async def _run(self, argv: Sequence[str], stdin: bytes | None) -> tuple[int, bytes, str]:
        self.commands.append((time.monotonic(), " ".join([*argv, (stdin or b"").decode()])))
        return (1, b"", "") if "list" in argv else (0, b"[]" if {"-j", "-json"} & {*argv} else b"", "")

    def _refuse(self, _: str) -> None:
        raise OSError("this kernel has no sockets")

    def times(self, text: str) -> list[float]:
        return [at for at, command in self.commands if text in command]

    def take(self) -> str:
        """All commands since the last call."""
        text = "\n".join(command for _, command in self.commands)
        self.commands.clear()
        return text


@pytest.fixture
def kernel(monkeypatch: pytest.MonkeyPatch) -> Kernel:
    return Kernel(monkeypatch)


@pytest.fixture
def daemon(tmp_path: Path, kernel: Kernel) -> Daemon:
    made = Daemon(app.main, tmp_path)
    made.flags += [f"--kubeconfig={made.files.kubeconfig()}", "--hostname-override=node-7"]
    made.flags += ["--healthz-bind-address=", "--metrics-bind-address="]
    ports = [{"name": "http", "port": 80, "protocol": "TCP", "nodePort": 30080}]
    made.api.put(r.SERVICES, service(ports=ports, type="NodePort"))
    made.api.put(r.ENDPOINTSLICES, slice_of("web", endpoint(POD, "node-7")))
    pod = {"metadata": {"name": "web", "namespace": "default"}, "spec": {"nodeName": "node-7"}}
    made.api.put(r.PODS, pod | {"status": {"phase": "Running", "podIP": POD, "podIPs": [{"ip": POD}]}})
    deny = {"podSelector": {}, "policyTypes": ["Ingress"]}
    made.api.put(r.NETWORKPOLICIES, {"metadata": {"name": "deny", "namespace": "default"}, "spec": deny})
    return made


def policy_rules(kernel: Kernel) -> str:
    return "\n".join(
        text for _, text in kernel.commands if text.startswith("nft -f") and policy.TABLE in text
    )


@pytest.mark.parametrize("check", SHARED)
def test_shared_flags(check: Callable[[Daemon], None], daemon: Daemon) -> None:
    check(daemon)


@pytest.mark.parametrize(
    ("mode", "reasons"), [("", ["KubeProxyDefaultMode"]), ("iptables", []), ("ipvs", ["IPVSDeprecation"])]
)
def test_a_mode_that_kubernetes_will_change_gets_a_warning(
    daemon: Daemon, mode: str, reasons: list[str]
) -> None:
    daemon.run_for(3, f"--proxy-mode={mode}")
    assert [event["reason"] for event in daemon.api.bodies("POST", "events")] == reasons


def test_the_mode_ipvs_needs_its_gate(daemon: Daemon) -> None:
    assert daemon.exit_status("--proxy-mode=ipvs", "--feature-gates=KubeProxyIPVS=false") == 1
    assert "ipvs needs the feature gate KubeProxyIPVS" in daemon.log


def test_the_rate_of_requests(daemon: Daemon) -> None:
    daemon.run_for(9, "--kube-api-qps=0.5", "--kube-api-burst=3")
    assert gaps(each.at for each in daemon.api.sent)[:4] == [0, 0, 2, 2]


@pytest.mark.parametrize(
    ("flag", "text"),
    [
        ("--cluster-cidr=10.201.0.0/16", "! -s 10.201.0.0/16"),
        ("--nodeport-addresses=192.0.2.0/24", "-d 192.0.2.0/24"),
        ("--proxy-mode=nftables", "dnat"),
    ],
)
def test_a_flag_adds_to_the_rules(flag: str, text: str, daemon: Daemon, kernel: Kernel) -> None:
    daemon.run_for(1)
    assert text not in kernel.take()
    daemon.run_for(1, flag)
    assert text in kernel.take()


@pytest.mark.parametrize(
    ("flag", "text", "change"),
    [("--masquerade-all=true", "-j KUBE-MARK-MASQ", 1), ("--conntrack-tcp-be-liberal=true", "INVALID", -1)],
)
def test_a_flag_changes_the_number_of_rules(
    flag: str, text: str, change: int, daemon: Daemon, kernel: Kernel
) -> None:
    daemon.run_for(1)
    usual = kernel.take().count(text)
    daemon.run_for(1, flag)
    assert kernel.take().count(text) == usual + change


@pytest.mark.parametrize(("node", "is_local"), [("node-7", True), ("node-8", False)])
def test_the_host_name_selects_the_local_endpoints_and_pods(
    node: str, is_local: bool, daemon: Daemon, kernel: Kernel
) -> None:
    daemon.api.put(r.SERVICES, service(internalTrafficPolicy="Local"))
    daemon.run_for(1, f"--hostname-override={node}")
    assert (POD in policy_rules(kernel)) == is_local
    assert ("has no local endpoints" in kernel.take()) != is_local


@pytest.mark.parametrize(
    ("mode", "flags", "program"),
    [
        ("iptables", ("--iptables-min-sync-period=7s", "--iptables-sync-period=41s"), "iptables-restore"),
        ("ipvs", ("--ipvs-min-sync-period=7s", "--ipvs-sync-period=41s"), "ipvsadm --restore"),
    ],
)
def test_the_periods_of_syncs(
    mode: str, flags: Sequence[str], program: str, daemon: Daemon, kernel: Kernel
) -> None:
    async def scenario() -> None:
        for number in range(20):
            daemon.api.put(r.ENDPOINTSLICES, slice_of("web", endpoint(f"10.201.1.{number + 1}")))
            await asyncio.sleep(1)
        await asyncio.sleep(100)  # each comparison finds the rules missing

    daemon.run(scenario, f"--proxy-mode={mode}", *flags)
    pauses = gaps(sorted(set(kernel.times(program))))
    assert (pauses[1:3], pauses[-1]) == ([7, 7], 41)


def test_the_settings_of_the_kernel(daemon: Daemon, kernel: Kernel) -> None:
    flags = (
        "--conntrack-tcp-be-liberal=true",
        "--conntrack-tcp-timeout-close-wait=103s",
        "--conntrack-tcp-timeout-established=104s",
        "--conntrack-udp-timeout=105s",
        "--conntrack-udp-timeout-stream=106s",
    )
    daemon.run_for(1, *flags, "--oom-score-adj=-7")
    names = "tcp_be_liberal tcp_timeout_close_wait tcp_timeout_established udp_timeout udp_timeout_stream"
    assert [kernel.files[NETFILTER + name] for name in names.split()] == ["1", "103", "104", "105", "106"]
    assert kernel.files["/proc/self/oom_score_adj"] == "-7"
    assert kernel.files["/proc/sys/net/ipv4/ip_forward"] == "1"


@pytest.mark.parametrize(("minimum", "size"), [(1, 202), (500, 500)])
def test_a_small_conntrack_table_is_reported(
    minimum: int, size: int, daemon: Daemon, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(os, "cpu_count", lambda: 2)
    daemon.run_for(1, "--conntrack-max-per-core=101", f"--conntrack-min={minimum}")
    assert f"nf_conntrack_max={size}`" in daemon.log


def test_ipvs(daemon: Daemon, kernel: Kernel) -> None:
    timeouts = ("--ipvs-tcp-timeout=1s", "--ipvs-tcpfin-timeout=2s", "--ipvs-udp-timeout=3s")
    daemon.run_for(1, "--proxy-mode=ipvs", "--ipvs-scheduler=lc", "--ipvs-strict-arp=true", *timeouts)
    assert "from-ipvs" in policy_rules(kernel)
    assert kernel.times("ipvsadm --set 1 2 3") and kernel.times("10.32.0.10:80 -s lc")
    assert kernel.files["/proc/sys/net/ipv4/conf/all/arp_ignore"] == "1"


@pytest.mark.parametrize(
    ("flag", "has_services", "has_policies"),
    [
        ("--policies=true", True, True),
        ("--policies=false", True, False),
        ("--policies-only=true", False, True),
    ],
)
def test_services_and_policies_can_run_alone(
    flag: str, has_services: bool, has_policies: bool, daemon: Daemon, kernel: Kernel
) -> None:
    kernel.files["/proc/sys/net/bridge/bridge-nf-call-iptables"] = "0"
    daemon.run_for(1, flag)
    assert (bool(kernel.times("10.32.0.10")), POD in policy_rules(kernel)) == (has_services, has_policies)
    assert "bridge-nf-call-iptables is 0" in daemon.log


def test_the_ports(daemon: Daemon) -> None:
    health, metrics, checked = free_port(), free_port(), free_port()
    local = {"type": "LoadBalancer", "externalTrafficPolicy": "Local", "healthCheckNodePort": checked}
    daemon.api.put(r.SERVICES, service(**local))

    async def scenario() -> None:
        assert "nodeEligible" in (await clients.request(f"http://127.0.0.2:{health}/healthz")).json()
        assert (await clients.request(f"http://127.0.0.1:{checked}/healthz")).json()["localEndpoints"] == 1
        url = f"http://127.0.0.3:{metrics}"
        assert (await clients.request(f"{url}/proxyMode")).text == "iptables"
        assert await clients.status_of(f"{url}/debug/flags/v", "PUT", content="2") == 200
        assert await clients.status_of(f"{url}/flagz") == 404
        assert not any([await clients.is_listening(port) for port in (health, metrics)])

    addresses = (f"--healthz-bind-address=127.0.0.2:{health}", f"--metrics-bind-address=127.0.0.3:{metrics}")
    daemon.run(
        scenario, *addresses, "--profiling=true", "--feature-gates=ComponentFlagz=false", real_time=True
    )


def test_the_port_of_the_policies(daemon: Daemon) -> None:
    port = free_port()

    async def is_ready() -> bool:
        response = await clients.request(f"http://127.0.0.1:{port}/readyz?verbose")
        return "[+]policies-enforced" in response.text

    daemon.run(
        lambda: poll_async(is_ready), "--policies-only", f"--policy-metrics-port={port}", real_time=True
    )


def test_the_configuration_file_wins(daemon: Daemon, kernel: Kernel) -> None:
    config = {"apiVersion": "kubeproxy.config.k8s.io/v1alpha1", "kind": "KubeProxyConfiguration"}
    addresses = {f"{name}BindAddress": f"127.0.0.1:{free_port()}" for name in ("healthz", "metrics")}
    file = daemon.files.write("proxy.yaml", {**config, **addresses, "mode": "nftables"})
    daemon.run(lambda: poll_async(lambda: kernel.times("dnat")), f"--config={file}", "--proxy-mode=ipvs")
    assert "--proxy-mode has no effect" in daemon.log and not kernel.times("ipvsadm --set")


def test_cleaning_up(daemon: Daemon, kernel: Kernel) -> None:
    assert daemon.exit_status("--cleanup=true") == 0
    assert kernel.times("delete table") and not daemon.api.sent


@pytest.mark.parametrize(
    ("flag", "field"),
    [
        ("--bind-address=192.0.2.1", "bindAddress"),
        ("--bind-address-hard-fail=true", "bindAddressHardFail"),
        ("--config-sync-period=1m", "configSyncPeriod"),
        ("--iptables-localhost-nodeports=true", "iptables.localhostNodePorts"),
        ("--ipvs-exclude-cidrs=192.0.2.0/24", "ipvs.excludeCIDRs"),
        ("--kube-api-content-type=application/yaml", "clientConnection.contentType"),
        ("--pod-bridge-interface=br0", "detectLocal"),
        ("--pod-interface-name-prefix=veth", "detectLocal"),
        ("--show-hidden-metrics-for-version=1.35", "showHiddenMetricsForVersion"),
    ],
)
def test_a_flag_without_effect_is_reported(flag: str, field: str, daemon: Daemon) -> None:
    daemon.run_for(0, flag)
    assert f"{field} changes nothing" in daemon.log


@pytest.mark.parametrize(
    ("flag", "message"),
    [
        ("--detect-local-mode=NodeCIDR", "detectLocalMode: 'NodeCIDR' is not supported"),
        ("--iptables-masquerade-bit=13", "masqueradeBit: only 14 is supported"),
    ],
)
def test_an_unsupported_value_is_refused(flag: str, message: str, daemon: Daemon) -> None:
    assert daemon.exit_status(flag) == 1
    assert message in daemon.log


def test_every_flag_has_a_test() -> None:
    assert not untested(app.declare_flags(), __file__, *SHARED)
