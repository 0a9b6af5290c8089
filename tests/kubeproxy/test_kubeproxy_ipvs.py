"""Mode ipvs without a kernel: listings, the commands for each difference, and the plan on a node."""

from __future__ import annotations

import pytest

from kubeproxy import config
from kubeproxy.compiler import Settings
from kubeproxy.ipvs import compiler, servers
from kubeproxy.ipvs.compiler import Frontend, Tables
from kubeproxy.ipvs.servers import Real, Virtual
from kubeproxy.model import service_ports
from kubeproxy.rules import Drop, ServiceKey, Target
from kubeproxy.trace import Packet, Tracer
from tests.kubeproxy.objects import service, slice_of
from tests.kubeproxy.packets import HOST, HOST_IP, NODE, POD, SETTINGS, A, fate, node_port, send

WEB, DNS = ServiceKey("10.32.0.10", "tcp", 80), ServiceKey("10.32.0.10", "udp", 53)
ONE, TWO = Target("10.200.0.5", 8080), Target("10.200.1.6", 8080)
LISTING = """\
IP Virtual Server version 1.2.1 (size=4096)
Prot LocalAddress:Port Scheduler Flags
  -> RemoteAddress:Port           Forward Weight ActiveConn InActConn
TCP  10.32.0.10:80 mh (mh-fallback,mh-port) persistent 10800
  -> 10.200.0.5:8080              Masq    1      2          3
  -> 10.200.1.6:8080              Masq    0      0          0
FWM  7 wlc
  -> 192.0.2.1:80                 Route   1      0          0
UDP  10.32.0.10:53 rr
TCP  [fd00::1]:80 rr
  -> 192.0.2.2:80                 Tunnel  1      0          0
"""


def test_a_listing_is_read() -> None:
    assert servers.parse(LISTING) == {
        WEB: Virtual("mh", 10800, {ONE: Real(1, 5), TWO: Real(0, 0)}),
        DNS: Virtual("rr"),
    }


def holding(**reals: Real) -> Virtual:
    return Virtual("rr", 0, {{"one": ONE, "two": TWO}[name]: real for name, real in reals.items()})


IDLE, BUSY, DRAINING = Real(1, 0), Real(1, 4), Real(0, 4)


@pytest.mark.parametrize(
    ("has", "expected"),
    [
        (None, ["-A VS -s rr", "-a VS -r 10.200.0.5:8080 -m -w 1"]),
        (holding(one=BUSY), []),
        (holding(one=DRAINING), ["-e VS -r 10.200.0.5:8080 -m -w 1"]),
        (holding(two=IDLE), ["-a VS -r 10.200.0.5:8080 -m -w 1", "-d VS -r 10.200.1.6:8080"]),
        (holding(one=IDLE, two=BUSY), ["-e VS -r 10.200.1.6:8080 -m -w 0"]),
        (holding(one=IDLE, two=DRAINING), []),
        (holding(one=IDLE, two=Real(0, 0)), ["-d VS -r 10.200.1.6:8080"]),
        (Virtual("lc", 0, {ONE: IDLE}), ["-E VS -s rr"]),
        (Virtual("rr", 60, {ONE: IDLE}), ["-E VS -s rr"]),
    ],
)
def test_only_the_difference_is_programmed(has: Virtual | None, expected: list[str]) -> None:
    lines = servers.changes({WEB: has} if has else {}, {WEB: Frontend(Drop(), (ONE,))}, "rr")
    assert [line.replace("-t 10.32.0.10:80", "VS") for line in lines] == expected


@pytest.mark.parametrize(
    ("key", "scheduler", "name"),
    [(DNS, "rr", "-u 10.32.0.10:53"), (WEB._replace(protocol="sctp"), "rr", "--sctp"), (WEB, "dh", "-t")],
)
def test_some_endpoints_do_not_drain(key: ServiceKey, scheduler: str, name: str) -> None:
    (line,) = servers.changes(
        {key: Virtual(scheduler, 0, {ONE: BUSY})}, {key: Frontend(Drop(), ())}, scheduler
    )
    assert line.startswith(f"-d {name}")


def test_servers_of_other_programs_stay() -> None:
    assert servers.removals([WEB, DNS], {DNS}, {}) == ["-D -u 10.32.0.10:53"]


def test_the_settings_of_the_mode_are_read() -> None:
    head = {"apiVersion": config.API_VERSION, "kind": "KubeProxyConfiguration", "mode": "ipvs"}
    ipvs = {"scheduler": "lc", "strictARP": True, "udpTimeout": "1m", "syncPeriod": "5s"}
    found = config.parse({**head, "ipvs": ipvs, "iptables": {"masqueradeAll": True, "syncPeriod": "9s"}})
    assert (found.ipvs, found.sync_period, found.masquerade_all) == (("lc", True, (0, 0, 60)), 5, True)


def on_the_node(svc: object, settings: Settings) -> Tables:
    ports = service_ports(svc, [slice_of("web", A)], NODE)
    plan = compiler.assemble([compiler.compile_port(port, settings) for port in ports], settings)
    return compiler.tables(plan, {*HOST, "127.0.0.1"}, settings)


def test_addresses_of_the_node_are_served_and_not_bound() -> None:
    svc = node_port(externalIPs=[HOST_IP, "203.0.113.4"])
    found = on_the_node(svc, Settings(node_port_networks=("10.240.0.0/24",)))
    assert found.bound == {"10.32.0.10", "203.0.113.4"}
    served = {(key.ip, key.port) for key in found.servers}
    assert served == {("10.32.0.10", 80), ("203.0.113.4", 80), (HOST_IP, 80), (HOST_IP, 30080)}
    assert fate(send(compiler.traced(found), POD, HOST_IP, 10250)) == f"{HOST_IP}:10250"
    assert fate(send(compiler.traced(found), POD, "203.0.113.4", 10250)) == "reject"


@pytest.mark.parametrize(
    ("admitted", "verdict"),
    [
        ("10.240.0.0/24", "accept"),
        ("0.0.0.0/0", "accept"),
        ("10.200.0.0/16", "drop"),
        ("127.0.0.0/8", "drop"),
    ],
)
def test_the_host_reaches_a_load_balancer_that_admits_the_node(admitted: str, verdict: str) -> None:
    svc, ip = service(type="LoadBalancer", loadBalancerSourceRanges=[admitted]), "198.51.100.50"
    svc["status"] = {"loadBalancer": {"ingress": [{"ip": ip}]}}
    tracer = Tracer(compiler.traced(on_the_node(svc, SETTINGS)), HOST | {ip}, lambda _: 0)
    assert tracer.send(Packet(ip, ip, 80, "tcp", from_host=True)).verdict == verdict


def test_a_load_balancer_on_loopback_is_translated_by_a_rule() -> None:
    svc = service(type="LoadBalancer")
    svc["status"] = {"loadBalancer": {"ingress": [{"ip": "127.240.1.2"}]}}
    found = on_the_node(svc, Settings())
    assert (found.bound, list(found.servers)) == ({"10.32.0.10"}, [WEB])
    assert fate(send(compiler.traced(found), POD, "127.240.1.2", 80)) == "10.200.0.5:8080 masq"
