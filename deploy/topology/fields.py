"""Declares the fields of a topology file, each with its type, default and meaning. Pure.

`reading` parses files according to this declaration, and docs/topology.md is generated from it.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass

from apimachinery import meta, tolerations
from apimachinery.userfiles.nodes import Invalid, Node
from apimachinery.userfiles.shapes import (
    Anything,
    Choice,
    EvenIfEmpty,
    Field,
    ListOf,
    MapOf,
    Parsed,
    Record,
    Switch,
    Text,
    Whole,
    wrong,
)
from componentbase import version, wellknown
from kubeproxy.config import SCHEDULERS, USUAL_SCHEDULER

# In each of these seven tuples, the first choice is the default.
RUNTIMES = ("auto", "containerd", "embedded")
CONTROL_PLANES = ("units", "pods")
PROXY_MODES = ("nftables", "iptables", "ipvs", "userspace", "none")
POD_NETWORKS = ("routes", "overlay", "none")  # how traffic travels between pods on different nodes
IP_FAMILIES = ("ipv4", "dual")  # as kind calls them
OUTSIDE = ("machine", "none")
STORAGE_CLASSES = ("local-path", "standard")
GUARDED = ("loopback", "linkLocal", "iscsi")  # blocked unless `network.outsideAllow` lists them
USUAL_PODS = ipaddress.IPv4Network("10.200.0.0/16")
USUAL_SERVICES = ipaddress.IPv4Network("10.32.0.0/24")
# Maps each host role to the units that a host with that role can run.
UNITS: Mapping[str, tuple[str, ...]] = {
    "controller": (
        "etcdlite",
        "apiserver",
        "controllers",
        "scheduler",
        "cloudcontroller",
        "metricsserver",
        "addonmanager",
    ),
    "worker": ("containerd", "kubelet", "kubeproxy", "networkpolicy", "overlay"),
    "balancer": ("haproxy",),
}
ADVERTISED = "advertised"  # the registry that the ConfigMap local-registry-hosting names
BOTH_ROLES = "controller+worker"
_LABEL = "[a-z0-9](?:[a-z0-9-]*[a-z0-9])?"
LABEL = re.compile(rf"(?=.{{1,63}}$){_LABEL}")
# A host's name is the value of its node's label `kubernetes.io/hostname`, which has at most 63 characters.
HOST_NAME = re.compile(rf"(?=.{{1,63}}$){_LABEL}(?:\.{_LABEL})*")
NAME = Text("a lower-case DNS name of at most 63 characters", HOST_NAME)
DOMAIN = re.compile(r"[A-Za-z0-9][A-Za-z0-9.-]{0,252}")
# An image registry as it is written in image names, and the URL of a mirror.
REGISTRY = re.compile(r"[a-z0-9]([a-z0-9.-]*[a-z0-9])?(:[0-9]{1,5})?")
MIRROR = re.compile(r"https?://[A-Za-z0-9.-]+(:[0-9]{1,5})?(/[A-Za-z0-9._/-]*)?")
# A machine's login, ssh://USER@ADDRESS:PORT. User and port are optional. No part may start with a dash.
MACHINE = re.compile(r"ssh://(?:(\w[\w.-]*)@)?(\w[\w.-]*)(?::([0-9]{1,5}))?", re.ASCII)
ENDPOINT = re.compile(r"[A-Za-z0-9][A-Za-z0-9.-]*:[0-9]{1,5}")
FLAG_NAME = re.compile(r"-{0,2}\w[\w.-]*", re.ASCII)


def _machine(text: str) -> str:
    url = "ssh://" + text.removeprefix("ssh://").removesuffix("/")
    way = MACHINE.fullmatch(url)
    if way is None or not 0 < int(way[3] or 22) < 65536:
        raise ValueError(text)
    return url


def _address_and_port(text: str) -> tuple[str, int]:
    address, _, port = text.rpartition(":")
    if not 0 < int(port) < 65536:
        raise ValueError(text)
    return str(ipaddress.IPv4Address("127.0.0.1" if address == "localhost" else address)), int(port)


def _listen_address(text: str) -> str:
    return str(ipaddress.IPv4Address("127.0.0.1" if text == "localhost" else text))


def _accepted_by(problems: Callable[[str], Sequence[str]]) -> Callable[[str], str]:
    def parse(text: str) -> str:
        if problems(text):
            raise ValueError(text)
        return text

    return parse


def _taint(text: str) -> str:
    taint = tolerations.parse_taint(text)
    if meta.qualified_name(taint["key"]) or meta.label_value(taint.get("value", "")):
        raise ValueError(text)
    return text


def _certificate_name(text: str) -> str:
    if not DOMAIN.fullmatch(text.removeprefix("*.")):
        ipaddress.ip_address(text)
    return text


def _range_or(*words: str) -> Parsed:
    return Parsed(
        f"an IPv4 network, {' or '.join(words)}",
        lambda text: text.lower() if text.lower() in words else ipaddress.IPv4Network(text),
    )


def _machine_registry(text: str) -> str | int:
    if text != ADVERTISED and not 0 < int(text) < 65536:
        raise ValueError(text)
    return text if text == ADVERTISED else int(text)


def _registry_port(text: str) -> str | int:
    if text.lower() in ("auto", "none"):
        return text.lower()
    if not 1024 <= int(text) < 65536:
        raise ValueError(text)
    return int(text)


@dataclass(frozen=True)
class FlagValue:
    """Reads a command-line flag's value from YAML, joining lists and mappings as Kubernetes flags do."""

    title: str = "a value, a list of values, a mapping of them, or null"

    def read(self, node: Node, where: str) -> str | None:
        if isinstance(node.value, list):
            return ",".join(self._one(each, where) for each in node.value)
        if isinstance(node.value, dict):
            return ",".join(f"{key}={self._one(each, where)}" for key, each in node.value.items())
        return None if node.value is None else self._one(node, where)

    def _one(self, node: Node, where: str) -> str:
        if node.value is None or isinstance(node.value, dict | list):
            raise wrong(node, where, "a single value in each item")
        if "\0" in node.text:
            raise Invalid(where, "a command line cannot contain a NUL character")
        is_switch = isinstance(node.value, bool) and len(node.text) > 1  # `y` and `n` are letters
        return str(node.value).lower() if is_switch else node.text


ADDRESS = Parsed("an IPv4 address", ipaddress.IPv4Address)
RANGE = Parsed("an IPv4 network", ipaddress.IPv4Network)
RANGE_OF_IPV6 = Parsed("an IPv6 network", ipaddress.IPv6Network)
LISTEN_ADDRESS = Parsed("an IPv4 address", _listen_address)
LABELS = MapOf(
    Parsed("a label value", _accepted_by(meta.label_value)),
    Parsed("a label key", _accepted_by(meta.qualified_name)),
    "KEY",
)
TAINT = Parsed("KEY=VALUE:EFFECT or KEY:EFFECT", _taint)
GATES = MapOf(Switch(), Text(), "GATE")
RELEASE = Parsed(f"a version from 1.{version.MINORS[0]} to 1.{version.MINORS[-1]}", version.release)
PATH = Text("the full path of a file", re.compile(r"/[^\0]*"))

# fmt: off
UNIT = Record(
    Field("exec", Text("a program"), None, optional=True,
          meaning="A program to run instead, with the same flags, such as `/usr/bin/etcd`."),
    Field("flags", MapOf(FlagValue(), Text("the name of a flag", FLAG_NAME), "FLAG"), {},
          meaning="Flags to set. `null` drops one. `[A, B]` gives `A,B`, and `{A: true}` gives `A=true`."),
)
UNIT_CHANGES = MapOf(UNIT, Choice(sorted(name for names in UNITS.values() for name in names)), "UNIT")
HOST = Record(
    Field("name", NAME,
          meaning="The name of the host and of its node."),
    Field("role", Choice((*UNITS, BOTH_ROLES)),
          meaning="What the host runs. A cluster has one balancer, and at least one controller. "
              f"`{BOTH_ROLES}` runs the control plane and pods on one host."),
    Field("labels", LABELS, {},
          meaning="Labels of the host's node."),
    Field("taints", ListOf(TAINT), (),
          meaning="Taints with which the host's node registers."),
    Field("address", ADDRESS, None, usually="the address in `machine`",
          meaning="The host's address, within the subnet of `network.router`."),
    Field("machine", Parsed("ssh://USER@ADDRESS:PORT", _machine), "", optional=True,
          meaning="The ssh login of a [machine of your own](machines.md). Set it on all hosts or on none. "
              "`ssh://`, the user and the port are optional. If you use a host name or an ssh alias, "
              "also set `address`."),
    Field("podCIDR", RANGE, None, optional=True, usually="assigned by the controller-manager",
          meaning="The pod CIDR of this node."),
    Field("units", UNIT_CHANGES, {},
          meaning="Overrides for the units of this host only, applied after those in `units`. `{kubelet: "
              "{exec: /opt/bin/kubelet}}` runs the real kubelet here."),
)
IPV6 = Record(
    Field("hosts", RANGE_OF_IPV6, ipaddress.IPv6Network("fd00:10:240::/64"),
          meaning="The hosts' subnet. A host's IPv6 address ends with the last number of its IPv4 "
              "address: `::20` for `.20`."),
    Field("pods", RANGE_OF_IPV6, ipaddress.IPv6Network("fd00:10:200::/56"),
          meaning="The IPv6 range for all pods. Each node gets a /64 of it."),
    Field("services", RANGE_OF_IPV6, ipaddress.IPv6Network("fd00:10:32::/112"),
          meaning="The cluster IPs of Services."),
)
NETWORK = Record(
    Field("router", Parsed("an address with a prefix", ipaddress.IPv4Interface), None,
          usually="the first free address in the /24 of the first host",
          meaning="The hosts' subnet, with the address of their gateway."),
    Field("pods", _range_or("routes", "overlay"), USUAL_PODS,
          meaning="The address range for all pods. `routes` or `overlay` keeps the default range, and "
              "sets `podNetwork`."),
    Field("nodeMaskSize", Whole(1, 30, "/"), 24,
          meaning="The prefix length of the pod CIDR that each node gets from `pods`."),
    Field("services", RANGE, USUAL_SERVICES,
          meaning="The cluster IPs of Services."),
    Field("ipFamily", Choice(IP_FAMILIES), IP_FAMILIES[0],
          meaning="`dual` gives hosts, pods and Services [IPv6 too](network.md#dual-stack)."),
    Field("ipv6", IPV6, {}, meaning="The IPv6 ranges, used with `ipFamily: dual`."),
    Field("clusterDNS", ADDRESS, None, usually="the tenth address of `services`",
          meaning="The address of the cluster DNS Service."),
    Field("clusterDomain", Text("a domain name", DOMAIN), wellknown.CLUSTER_DOMAIN,
          meaning="The DNS domain of Services and pods."),
    Field("dnsSearch", EvenIfEmpty(ListOf(Text("a domain name", DOMAIN))), None,
          usually="those of this machine",
          meaning="The DNS search domains of the hosts, which pods inherit. `[]` means none."),
    Field("loadBalancers", _range_or("auto", "none"), None, optional=True,
          usually="`none` if the file lists `hosts`, or else `auto`",
          meaning="Addresses for Services of type LoadBalancer. `auto` selects a range on this machine's "
          "loopback that depends on `name`: 127.240.1.0/27 for `lab`."),
    Field("proxyMode", Choice(PROXY_MODES), PROXY_MODES[0],
          meaning="How kube-proxy forwards Service traffic. Use `none` to install [your own "
              "proxy](addons.md#replace-a-built-in-part)."),
    Field("ipvsScheduler", Choice(SCHEDULERS), USUAL_SCHEDULER,
          meaning="How [IPVS](network.md#ipvs) chooses an endpoint, with `proxyMode: ipvs`."),
    Field("podNetwork", Choice(POD_NETWORKS), POD_NETWORKS[0],
          meaning="How traffic travels between pods on different nodes. `overlay` encapsulates it in UDP "
              "(VXLAN). Use `none` to install [your own pod network](addons.md#replace-a-built-in-part)."),
    Field("policies", Switch(), True,
          meaning="Whether Hardway enforces NetworkPolicies. With `podNetwork: none`, `false` leaves them to "
              "your own pod network."),
    Field("outside", Choice(OUTSIDE), OUTSIDE[0],
          meaning="What pods and hosts can reach outside the cluster: whatever this machine can, or nothing. "
          "`HARDWAY_OUTSIDE=none` turns egress off, whatever the file says."),
    Field("outsideAllow", ListOf(Choice(GUARDED)), (),
          meaning="Also allow access to the machine's loopback services, 169.254.0.0/16 (cloud metadata), "
              "or the machine's [iSCSI initiator](storage.md#iscsi)."),
)
ADDONS = Record(
    Field("dns", Switch(), True, meaning="The cluster DNS server."),
    Field("storage", Switch(), True, meaning="The StorageClasses `local-path` (the default) and `standard`."),
    Field("metrics", Switch(), True, meaning="The metrics server, for `kubectl top` and autoscalers."),
    Field("ingress", Switch(), True, meaning="The Ingress and Gateway controller."),
    Field("webui", Switch(), True, meaning="The web page."),
)
REGISTRY_ENTRY = Record(
    Field("mirrors", ListOf(Text("a URL: https://HOST or http://HOST", MIRROR)), (),
          meaning="Mirrors, which are tried first."),
    Field("ca", PATH, "", optional=True,
          meaning="The CA certificate that verifies the registry and its mirrors."),
    Field("plainHTTP", Switch(), False,
          meaning="Connect to the registry without TLS."),
    Field("skipVerify", ListOf(Text("a host, with its port if it has one", REGISTRY)), (),
          meaning="The servers, among the registry and its mirrors, whose certificates are not verified."),
)
SHARE = Record(
    Field("folder", Text("the path of a folder", re.compile(r"[^\0]+")),
          meaning="A folder or file of this machine. The path may begin with `~`, or be relative to this "
              "file."),
    Field("at", Text("a full path", PATH.pattern), None, optional=True, usually="as on the machine",
          meaning="The path at which the hosts mount it, for use in a pod's `hostPath`."),
    Field("writable", Switch(), False,
          meaning="Hosts and pods may change the machine's files in it."),
    Field("hosts", ListOf(Text("the name of a host", HOST_NAME)), (), usually="all",
          meaning="The hosts that mount it."),
)
HOST_PORT = Record(
    Field("port", Whole(1, 65535),
          meaning="The port of the host, such as the `hostPort` of a pod."),
    Field("protocol", Choice(("TCP", "UDP")), "TCP",
          meaning="The port's protocol."),
    Field("host", Text("the name of a host", HOST_NAME), "", optional=True,
          usually="the first node that accepts the connection",
          meaning="The host to forward to. Required for UDP."),
    Field("listenAddress", LISTEN_ADDRESS, "127.0.0.1",
          meaning="The address on this machine. `0.0.0.0` opens the port to other computers."),
    Field("listenPort", Whole(1, 65535), None, optional=True, usually="the same as `port`",
          meaning="The port on this machine."),
)
HANDLER = Record(
    Field("program", Text("a program", re.compile(r"[^\0-][^\0]*")), "", optional=True,
          meaning="A runtime with the command line of runc, such as `runsc`, `crun` or `youki`."),
    Field("flags", ListOf(Text("a flag", re.compile(r"[^\0]+"))), (),
          meaning="Flags for that program."),
    Field("shim", Text("a runtime type", re.compile(r"[a-z0-9-]+(\.[a-z0-9-]+)+")), "", optional=True,
          meaning="A containerd shim to use instead of a program, such as `io.containerd.kata.v2`."),
)
TOPOLOGY = Record(
    Field("name", NAME, None, usually="required if the file lists `hosts`, or else `lab`",
          meaning="The name of the cluster."),
    Field("hosts", ListOf(HOST), (), usually="those of the default cluster",
          meaning="The hosts."),
    Field("kubernetesVersion", RELEASE, "", optional=True,
          usually=f"unchanged, or `1.{version.MINORS[-1]}` for a new cluster",
          meaning="The [version of Kubernetes](configure.md#change-the-version-of-kubernetes) that the "
          "daemons report and emulate."),
    Field("featureGates", GATES, {},
          meaning="[Feature gates](api.md) for the control plane, the kubelets and kube-proxy."),
    Field("network", NETWORK, {},
          meaning="The address plan. Its ranges must not overlap."),
    Field("addons", ADDONS, {},
          meaning="`false` disables a built-in add-on, so that you can install [your "
              "own](addons.md#replace-a-built-in-part)."),
    Field("outside", Parsed("address:port", _address_and_port), None,
          usually="`127.0.0.1:6443`; without `hosts`, the address that `--name` would choose; on machines, "
              "port 6443 of the balancer",
          meaning="The address at which this machine reaches the API server. It may use `localhost`."),
    Field("certSANs", ListOf(Parsed("a DNS name or an IP address", _certificate_name)), (),
          meaning="More names and addresses for the API server's certificate."),
    Field("defaultStorageClass", Choice(STORAGE_CLASSES), STORAGE_CLASSES[0],
          meaning="The class for claims that name none. Both classes give the same volumes."),
    Field("runtime", Choice(RUNTIMES), RUNTIMES[0],
          meaning="The container runtime. `auto` selects containerd if Hardway runs as root and its "
              "packages are installed, and otherwise `embedded`."),
    Field("runtimeClasses", MapOf(HANDLER, Text("a lower-case label", LABEL), "NAME"), {},
          meaning="[More runtimes](configure.md#add-a-container-runtime). Each gets a handler and a "
              "RuntimeClass."),
    Field("controlPlane", Choice(CONTROL_PLANES), CONTROL_PLANES[0],
          meaning="`pods` runs the control plane daemons as static pods, as kubeadm does."),
    Field("tracing", Switch(), False,
          meaning="[Trace](observability.md#traces) each of a user's write requests through all daemons."),
    Field("tracingEndpoint", Text("host:port", ENDPOINT), "", optional=True,
          usually="a collector on each host",
          meaning="The address at which the hosts reach your own OTLP/gRPC receiver. Requires `tracing`."),
    Field("localRegistry", Parsed("auto, none, or a port from 1024 to 65535", _registry_port), "auto",
          meaning="The port of the cluster's own registry. `auto` is 5000 for `lab`, and none on machines."),
    Field("machineRegistries", ListOf(Parsed(f"a port, or {ADVERTISED}", _machine_registry)), (),
          meaning="[Your own registries](images.md#pull-from-your-own-registry) on localhost, for nodes."),
    Field("pushFromPods", Switch(), False,
          meaning="Let every pod [push to the local registry](images.md#push-from-a-pod), and pull from it."),
    Field("substituteAnyTag", Switch(), False,
          meaning="Offline, run a [substitute](images.md#offline) even if the tag names another version."),
    Field("registries", MapOf(REGISTRY_ENTRY, Text("a host, with its port if it has one", REGISTRY), "HOST"),
          {}, meaning="The endpoints of image registries, keyed by the registry name in image references."),
    Field("hostPorts", ListOf(HOST_PORT), (),
          meaning="[Host ports](network.md#from-your-machine-to-a-pod) to publish on this machine."),
    Field("publishNodePorts", Switch(), True,
          meaning="Publish the node ports of all Services on this machine, at the address in `outside`."),
    Field("shares", ListOf(SHARE), (),
          meaning="[Folders of this machine](storage.md#folders-and-hostpath) to mount on the hosts."),
    Field("units", UNIT_CHANGES, {},
          meaning="Overrides for the [daemons](hosts.md) on all hosts."),
    Field("kubelet", MapOf(Anything(), Text(), "FIELD"), {},
          meaning="Fields of the kubelets' KubeletConfiguration. `up` rejects an unknown field."),
    Field("kubeProxy", MapOf(Anything(), Text(), "FIELD"), {},
          meaning="Fields of kube-proxy's KubeProxyConfiguration. `up` rejects an unknown field."),
)
# fmt: on
