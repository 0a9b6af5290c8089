"""Sixty ways to break a small cluster, each with the words that name its cause.

`$A` and `$B` are the two workers, in an order that the seed chooses. Each has the pods `client-NODE`,
`web-NODE` and `vault-NODE`, and the last two have Services. A policy closes the vaults to everyone.
"""

from __future__ import annotations

from dataclasses import dataclass

CNI = "/etc/cni/net.d/10-bridge.conflist"
PROXY_UNIT = "/etc/systemd/system/kubeproxy.service"
PROXY_CONFIG = "/etc/kubernetes/kube-proxy-config.yaml"
RESTART_PROXY = "systemctl daemon-reload; systemctl restart kube-proxy"
BRIDGE_FILTER = "net.bridge.bridge-nf-call-iptables"
Steps = tuple[tuple[str, str], ...]
"""Each is a place and a command line. The place is a host, `hardway` or `kubectl`."""


@dataclass(frozen=True)
class Broken:
    """One state. The request goes from `client` to the Service `service`, and `why` gets `about`.

    The first line of each command in `named_by` must match `cause`.
    """

    cause: str
    breaks: Steps = ()
    repairs: Steps = ()
    client: str = "client-$A"
    service: str = "web-$B"
    about: str = ""  # by default, the Service
    named_by: tuple[str, ...] = ("status", "why", "trace")
    is_drill: bool = False


def slip(host: str, breaks: str, repairs: str, cause: str, service: str = "web-$B") -> Broken:
    return Broken(cause, ((host, breaks),), ((host, repairs),), service=service)


def sysctl(host: str, name: str, service: str = "web-$B") -> Broken:
    return slip(host, f"sysctl -w {name}=0", f"sysctl -w {name}=1", f"{host}.*{name} is 0", service)


def route(host: str, words: str, cause: str) -> Broken:
    return slip(host, f"ip route add {words}", f"ip route del {words}", f"{host}.*{cause}")


def nft(host: str, command: str, cause: str, service: str = "web-$B") -> Broken:
    return slip(host, f"nft '{command}'", RESTART_PROXY, f"{host}.*{cause}", service)


def edit(path: str, script: str) -> str:
    return f"cp {path} /tmp/before; sed -i -E '{script}' {path}"


def swapped_proxy(program: str) -> str:
    return f"{edit(PROXY_UNIT, f's,^ExecStart=.*kubeproxy,ExecStart={program},')}; {RESTART_PROXY}"


def chaos(fault: str, cause: str, about: str = "") -> Broken:
    """Make the state of a fault. With `about`, it leaves the request alone, so `trace` names nothing."""
    named_by = ("status", "why") if about else Broken.named_by
    steps = (("hardway", f"chaos {fault} --for 10m --detach"),), (("hardway", "chaos undo"),)
    return Broken(cause, *steps, about=about, named_by=named_by)


def stopped(host: str, unit: str, about: str = "", named_by: tuple[str, ...] = ("status", "why")) -> Broken:
    steps = ((host, f"systemctl stop {unit}"),), ((host, f"systemctl start {unit}"),)
    return Broken(f"{unit} does not run", *steps, about=about, named_by=named_by)


def drill(
    cause: str, about: str = "", named_by: tuple[str, ...] = ("why",), client: str = "client-$A"
) -> Broken:
    """Make the state of a drill that has a Service `web` in its own namespace."""
    return Broken(cause, client=client, service="web", about=about, named_by=named_by, is_drill=True)


def late_pod(node: str, listens: str = "8080") -> Steps:
    """Make the pod and the Service `late`."""
    spec = f"""--overrides='{{"spec": {{"nodeName": "{node}"}}}}'"""
    return (
        ("kubectl", f"run late --image=busybox:1.35 {spec} -- httpd -f -p {listens} -h /etc"),
        ("kubectl", "expose pod late --port=80 --target-port=8080"),
    )


LATE_IS_READY = ("kubectl", "wait pod/late --for=condition=Ready --timeout=100s")
NO_LATE_POD = ("kubectl", "delete pod/late service/late --now")
OUR_PROXY = f"cp /tmp/before {PROXY_UNIT}; {RESTART_PROXY}"
FIREWALL = "add table inet mine; add chain inet mine f { type filter hook forward priority 5; policy drop; }"
NOT_ENFORCED = "NetworkPolicy .*closed is not enforced"
NO_RULE = "no kube-proxy rule"

SLIPS = {
    "bridge-filter-off": sysctl("$A", BRIDGE_FILTER, "web-$A"),
    "no-forwarding-at-the-client": sysctl("$A", "net.ipv4.ip_forward"),
    "no-forwarding-at-the-server": sysctl("$B", "net.ipv4.ip_forward"),
    "no-forwarding-at-the-router": sysctl("router", "net.ipv4.ip_forward"),
    "no-forwarding-on-one-link": sysctl("$B", "net.ipv4.conf.eth0.forwarding"),
    "proxy-table-flushed": nft("$A", "flush table ip kube-proxy", NO_RULE),
    "proxy-table-deleted": nft("$A", "delete table ip kube-proxy", NO_RULE),
    "proxy-hook-flushed": nft("$A", "flush chain ip kube-proxy nat-prerouting", NO_RULE),
    "endpoints-flushed": nft("$A", "flush map ip kube-proxy service-endpoints-tcp", NO_RULE),
    "policy-table-flushed": nft("$B", "flush table ip hardway-policy", NOT_ENFORCED, "vault-$B"),
    "policy-map-flushed": nft("$B", "flush map ip hardway-policy to-pods", NOT_ENFORCED, "vault-$B"),
    "blackhole": route("$A", "blackhole $PODS_B", "blackhole"),
    "no-way-back": route("$B", "unreachable $PODS_A", "unreachable"),
    "wrong-gateway": route("$A", "$PODS_B via 10.240.0.99", "via 10.240.0.99"),
    "no-default-route": slip(
        "$A", "ip route del default", "ip route add default via 10.240.0.1", "$A.*no route"
    ),
    "no-route-at-the-router": slip(
        "router",
        "ip route del $PODS_B",
        "ip route replace $PODS_B via $ADDRESS_B proto 201",
        "router.*no route to $PODS_B",
    ),
    "no-route-to-the-bridge": slip(
        "$B", "ip route del $PODS_B", "ip route add $PODS_B dev cni0", "$B.*no route to $PODS_B"
    ),
    "bridge-down": slip("$B", "ip link set cni0 down", "ip link set cni0 up", "$B.*cni0 is down"),
    "firewall-of-nftables": slip("$B", f"nft '{FIREWALL}'", "nft delete table inet mine", "$B.*inet mine"),
    "firewall-of-iptables": slip(
        "$A", "iptables -P FORWARD DROP", "iptables -P FORWARD ACCEPT", "$A.*FORWARD DROP"
    ),
    "iptables-mode-flushed": slip(
        "$A",
        f"{edit(PROXY_CONFIG, 's/mode: nftables/mode: iptables/')}; {RESTART_PROXY}; "
        "while nft list table ip kube-proxy; do sleep 1; done; iptables -t nat -F KUBE-SERVICES",
        f"cp /tmp/before {PROXY_CONFIG}; {RESTART_PROXY}",
        f"$A.*{NO_RULE}",
    ),
    "real-proxy": slip(
        "$B",
        f"{swapped_proxy('$REAL_PROXY')}; nft delete table ip hardway-policy",
        OUR_PROXY,
        f"$B.*{NOT_ENFORCED}",
        "vault-$B",
    ),
    "proxy-is-another-program": Broken(
        "$A.*kube-proxy listens on no port",
        (("$A", swapped_proxy('/bin/sh -c "exec sleep 999" sh')), *late_pod("$B"), LATE_IS_READY),
        (("$A", OUR_PROXY), NO_LATE_POD),
        service="late",
    ),
    "new-pod-without-a-proxy": Broken(
        "$B.*kube-proxy does not run",
        (("$B", "systemctl stop kube-proxy"), *late_pod("$B"), LATE_IS_READY),
        (("$B", "systemctl start kube-proxy"), NO_LATE_POD),
        service="late",
    ),
    "wrong-cni-range": Broken(
        "$B.*10.200.99.0/24",
        (("$B", edit(CNI, "s,$PODS_B,10.200.99.0/24,") + "; sleep 2"), *late_pod("$B")),
        (("$B", f"cp /tmp/before {CNI}"), NO_LATE_POD),
        service="late",
        named_by=("status", "why"),
    ),
    "listens-on-loopback": Broken(
        "listens on 127.0.0.1:8080",
        (*late_pod("$B", "127.0.0.1:8080"), LATE_IS_READY),
        (NO_LATE_POD,),
        service="late",
        named_by=("why", "trace"),
    ),
    "kubelet-stopped": stopped("$B", "kubelet", "pod/web-$B"),
    "containerd-stopped": stopped("$B", "containerd", "node/$B"),
    "proxy-stopped": stopped("$A", "kube-proxy", "node/$A"),
    "scheduler-stopped": stopped("controller-0", "kube-scheduler", named_by=("status",)),
    "etcd-stopped": stopped("controller-0", "etcd", named_by=Broken.named_by),
}
FAULTS = {
    "workers-apart": chaos("partition $A --from $B", "$A.*table inet chaos"),
    "worker-cut-off": chaos("partition $B", "$B.*table inet chaos"),
    "worker-deaf": chaos("partition $B --direction in", "$B.*table inet chaos"),
    "all-packets-lost": chaos("loss $A --percent 99.99", "$A.*table inet chaos"),
    "worker-off": chaos("power-off $B", "$B.*host is down"),
    "balancer-killed": chaos("kill balancer/haproxy", "haproxy does not run"),
    "api-server-killed": chaos("kill controller-0/apiserver", "kube-apiserver does not run"),
    "api-server-paused": chaos("pause controller-0/apiserver", "kube-apiserver is paused"),
    "kubelet-paused": chaos("pause $B/kubelet", "$B.*kubelet is paused", "node/$B"),
    "proxy-paused": chaos("pause $A/kubeproxy", "$A.*kube-proxy is paused", "node/$A"),
    "etcd-certificate-expired": chaos("certificate controller-0/etcd", "etcd.*expired"),
    "api-certificate-foreign": chaos(
        "certificate controller-0/apiserver --flaw another-ca", "kube-apiserver.*certificate"
    ),
    "kubelet-certificate-expired": chaos("certificate $B/kubelet", "$B.*expired", "node/$B"),
}
DRILLS = {
    "api-gone-overnight": Broken("expired", is_drill=True),
    "api-is-unreachable": Broken("balancer", is_drill=True),
    "client-times-out": drill("only-client.*8080", named_by=("why", "trace"), client="client"),
    "locked-down-client": drill("NetworkPolicy.*resolve", named_by=("trace",), client="client"),
    "names-fail-on-one-node": drill("10.32.0.253", "deployment/client", Broken.named_by, "client"),
    "services-fail-on-one-node": drill("proxy.kubeconfig", named_by=Broken.named_by, client="client"),
    "logs-are-refused": Broken("cannot reach its kubelet", named_by=("status",), is_drill=True),
    "node-without-network": drill("network", "node/worker-1", ("status", "why")),
    "nothing-can-be-changed": Broken("NOSPACE", named_by=("status",), is_drill=True),
    "pending-without-events": drill("scheduler (has exited|is not running)", named_by=("status", "why")),
    "endpoints-refuse": drill("8088", named_by=("why", "trace")),
    "service-refuses": drill("app=website"),
    "pod-not-ready": drill("Readiness probe"),
    "pod-never-starts": drill("busybox:1.355"),
    "pod-stays-pending": drill("cpu"),
    "container-not-made": drill("salutation"),
}
STATES = {**SLIPS, **FAULTS, **DRILLS}
