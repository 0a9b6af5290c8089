"""Each flag of kube-proxy reaches the code that uses it. See `tests/support/wiring.py`."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from componentbase.http.server import serve
from componentbase.zpages import WithPages
from kubeclient import transport
from kubeclient.rest import RestClient
from kubeproxy import app, backends, bridgefilter, compiler, conntrack, iptables
from kubeproxy.metaproxy import MetaProxy
from kubeproxy.policy_agent import PolicyAgent
from kubeproxy.proxy import Proxy
from tests.support import wiring, wiringrows
from tests.support.ports import free_port
from tests.support.wiring import (
    Place,
    Start,
    Stub,
    called,
    logged,
    passed_to,
    returns_at_once,
    running,
    runs_forever,
    tasks_named,
)

pytestmark = pytest.mark.medium


async def syncs_once(proxy: MetaProxy) -> None:
    await asyncio.sleep(0)  # the other tasks register their handlers first
    for handler in proxy.on_synced:
        handler({})
    await runs_forever()


# All that would change the rules or the settings of the machine's kernel.
STUBS = [
    Stub(app, "_enable_forwarding"),
    Stub(app, "_adjust_oom_score"),
    Stub(backends, "chosen", lambda *_: contextlib.nullcontext(backends.Mode(None, compiler))),
    Stub(backends, "retire_others", returns_at_once),
    Stub(backends, "clean_up", returns_at_once),
    Stub(bridgefilter, "watch", runs_forever),
    Stub(conntrack, "configure"),
    Stub(iptables, "is_usable", lambda: True),
    Stub(MetaProxy, "run", syncs_once),
    Stub(PolicyAgent, "run", runs_forever),
]
PROXY = {
    "--hostname-override=node-7": "node",
    "--cluster-cidr=10.201.0.0/16": ("settings.cluster_cidrs", ["10.201.0.0/16"]),
    "--nodeport-addresses=192.0.2.0/24": "settings.node_port_networks",
    "--masquerade-all=true": "settings.masquerade_all",
    "--iptables-min-sync-period=2s": ("min_sync_period", 2),
    "--iptables-sync-period=41s": ("sync_period", 41),
    "--conntrack-tcp-be-liberal=true": "settings.tcp_be_liberal",
}
CONNTRACK = {
    "--conntrack-max-per-core=101": "options.max_per_core",
    "--conntrack-min=102": "options.minimum",
    "--conntrack-tcp-be-liberal=true": "options.tcp_be_liberal",
    "--conntrack-tcp-timeout-close-wait=103s": ("options.tcp_close_wait", 103),
    "--conntrack-tcp-timeout-established=104s": ("options.tcp_established", 104),
    "--conntrack-udp-timeout=105s": ("options.udp", 105),
    "--conntrack-udp-timeout-stream=106s": ("options.udp_stream", 106),
}
IPVS = {
    "--proxy-mode=ipvs": "mode",
    "--ipvs-scheduler=lc": "options.scheduler",
    "--ipvs-strict-arp=true": "options.strict_arp",
    "--ipvs-tcp-timeout=1s": ("options.timeouts", (1, 2, 3)),
    "--ipvs-tcpfin-timeout=2s": ("options.timeouts", (1, 2, 3)),
    "--ipvs-udp-timeout=3s": ("options.timeouts", (1, 2, 3)),
}
# The log names the field of the configuration that such a flag sets.
WITHOUT_EFFECT = {
    "--bind-address=192.0.2.1": "bindAddress",
    "--bind-address-hard-fail=true": "bindAddressHardFail",
    "--config-sync-period=1m": "configSyncPeriod",
    "--iptables-localhost-nodeports=true": "iptables.localhostNodePorts",
    "--ipvs-exclude-cidrs=192.0.2.0/24": "ipvs.excludeCIDRs",
    "--kube-api-content-type=application/yaml": "clientConnection.contentType",
    "--pod-bridge-interface=br0": "detectLocal",
    "--show-hidden-metrics-for-version=1.35": "showHiddenMetricsForVersion",
}


def basics(place: Place) -> list[str]:
    addresses = (f"--{name}-bind-address=127.0.0.1:{free_port()}" for name in ("healthz", "metrics"))
    return [f"--kubeconfig={place.kubeconfig()}", *addresses]


def listener(call: Any) -> tuple[type, str, int]:
    return type(call.app), call.host, call.port


def with_iptables(place: Place) -> Start:
    health, metrics = free_port(), free_port()
    listeners = {
        f"--healthz-bind-address=127.0.0.1:{health}": (listener, (app.Healthz, "127.0.0.1", health)),
        f"--metrics-bind-address=127.0.0.1:{metrics}": (listener, (WithPages, "127.0.0.1", metrics)),
    }
    rows = [
        *passed_to(
            transport.load, {f"--kubeconfig={place.kubeconfig('other', place.server + '/other')}": "path"}
        ),
        *passed_to(RestClient, {f"--master={place.server}": "target.server"}),
        *wiringrows.rate_rows(),
        *wiringrows.logging_rows(),
        tasks_named("informers proxy health-checks policies bridge healthz metrics kubeconfig"),
        wiringrows.feature_gates(),
        *passed_to(Proxy, PROXY),
        *running(PolicyAgent, {"--hostname-override=node-7": "self._node"}),
        *passed_to(conntrack.configure, CONNTRACK),
        *passed_to(serve, listeners),
        *passed_to(WithPages, {"--profiling=true": "sets_verbosity"}),
        *passed_to(app._adjust_oom_score, {"--oom-score-adj=-7": "score"}),
        *(logged(argument, f"{field} changes nothing") for argument, field in WITHOUT_EFFECT.items()),
    ]
    return Start(rows, stubs=STUBS)


def with_ipvs(place: Place) -> Start:
    periods = {
        "--ipvs-min-sync-period=3s": ("min_sync_period", 3),
        "--ipvs-sync-period=42s": ("sync_period", 42),
    }
    rows = [
        *passed_to(backends.chosen, IPVS),
        *passed_to(Proxy, periods),
        *passed_to(PolicyAgent, {"--proxy-mode=ipvs": ("ipvs", True)}),
        logged("--pod-interface-name-prefix=veth", "detectLocal changes nothing"),
    ]
    return Start(rows, basics(place), STUBS)


def only_policies(place: Place) -> Start:
    port = free_port()
    entry = (listener, (app.PolicyHealth, "127.0.0.1", port))
    rows = [
        *passed_to(app.run_policies, {"--policies-only=true": ("node", "node-7")}),
        *running(PolicyAgent, {"--hostname-override=node-7": "self._node"}),
        *passed_to(serve, {f"--policy-metrics-port={port}": entry}),
    ]
    return Start(rows, basics(place), STUBS)


def without_policies(place: Place) -> Start:
    row = wiring.state("--policies=false", lambda: wiring.task_names() & {"policies", "bridge"}, {"bridge"})
    return Start([row], basics(place), STUBS)


def from_a_file(place: Place) -> Start:
    config = {"apiVersion": "kubeproxy.config.k8s.io/v1alpha1", "kind": "KubeProxyConfiguration"}
    addresses = {f"{name}BindAddress": f"127.0.0.1:{free_port()}" for name in ("healthz", "metrics")}
    file = place.file("proxy.yaml", {**config, **addresses, "mode": "nftables"})
    rows = [
        *passed_to(backends.chosen, {f"--config={file}": ("mode", "nftables")}),
        logged("--proxy-mode=ipvs", "--proxy-mode has no effect"),
    ]
    return Start(rows, [f"--kubeconfig={place.kubeconfig()}"], STUBS)


def cleaning_up(place: Place) -> Start:
    return Start([called("--cleanup=true", backends.clean_up)], basics(place), STUBS)


def other_local_mode(place: Place) -> Start:
    row = logged("--detect-local-mode=NodeCIDR", "detectLocalMode: 'NodeCIDR' is not supported")
    return Start([row], basics(place), STUBS, status=1)


def other_masquerade_bit(place: Place) -> Start:
    row = logged("--iptables-masquerade-bit=13", "masqueradeBit: only 14 is supported")
    return Start([row], basics(place), STUBS, status=1)


STARTS = (
    with_iptables,
    with_ipvs,
    only_policies,
    without_policies,
    from_a_file,
    cleaning_up,
    other_local_mode,
    other_masquerade_bit,
)


@pytest.mark.parametrize("start", STARTS)
def test_flags_reach_the_code_that_uses_them(start: Callable[[Place], Start], short_path: Path) -> None:
    place = Place(short_path)
    wiring.check(app.main, app.declare_flags(), place, start(place))


def test_every_flag_has_a_row(tmp_path: Path) -> None:
    place = Place(tmp_path)
    assert not wiring.unchecked(app.declare_flags(), [start(place) for start in STARTS])
