"""Builds the CRI configuration of a pod's sandbox and containers. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import orjson

from apimachinery.podresources import containers_of
from apimachinery.qos import qos_class
from componentbase import wellknown
from kubelet.base import defaults
from kubelet.cri.pb import api_pb2 as pb
from kubelet.pods import observed, resources
from kubelet.pods.environment import ConfigError
from kubelet.pods.expand import expand
from kubelet.pods.security import sandbox_security, security_context

HOSTS_FILE = "etc-hosts"  # in the pod's directory
MESSAGE_PATH = "/dev/termination-log"
MOST_SERVERS, MOST_SEARCHES = 3, 32
HOSTNAME_LIMIT = 63  # the maximum length of a DNS label
KERNEL_LIMIT = 64  # the maximum length in the kernel (sethostname(2))


@dataclass(frozen=True, slots=True)
class NodeFacts:
    """The node's properties that pods are configured with."""

    name: str
    ips: tuple[str, ...]
    cluster_dns: tuple[str, ...] = ()
    cluster_domain: str = wellknown.CLUSTER_DOMAIN
    host_dns: tuple[tuple[str, ...], tuple[str, ...], tuple[str, ...]] = ((), (), ())
    """The servers, search domains and options of the host's resolver."""
    host_dns_error: str = ""  # why `resolvConf` could not be read
    cgroup_root: str = defaults.CGROUP_ROOT
    log_root: str = defaults.LOG_ROOT
    rules: resources.Rules = resources.USUAL
    seccomp_default: bool = False


def dns(pod: Mapping[str, Any], node: NodeFacts) -> pb.DNSConfig:
    """The pod's DNS configuration, within the limits of resolvers."""
    whole = _whole_dns(pod, node)
    return pb.DNSConfig(
        servers=whole.servers[:MOST_SERVERS], searches=whole.searches[:MOST_SEARCHES], options=whole.options
    )


def dns_warnings(pod: Mapping[str, Any], node: NodeFacts) -> list[str]:
    """A message for each part of the DNS configuration that is missing, or that `dns` has cut."""
    whole, text = (
        _whole_dns(pod, node),
        "{0} limits were exceeded, some {1} have been omitted, the applied {2} line is: {3}",
    )
    parts = (
        ("Nameserver", "nameservers", "nameserver", whole.servers, MOST_SERVERS),
        ("Search Line", "search paths", "search", whole.searches, MOST_SEARCHES),
    )
    cut = [text.format(*words, " ".join(given[:most])) for *words, given, most in parts if len(given) > most]
    return [node.host_dns_error, *cut] if node.host_dns_error else cut


def _whole_dns(pod: Mapping[str, Any], node: NodeFacts) -> pb.DNSConfig:
    """The DNS configuration by the pod's dnsPolicy, with its dnsConfig added."""
    spec = pod["spec"]
    policy = spec.get("dnsPolicy", "ClusterFirst")
    if policy == "ClusterFirst" and spec.get("hostNetwork"):
        policy = "Default"
    servers, searches, options = (list(part) for part in node.host_dns)
    if policy in ("ClusterFirst", "ClusterFirstWithHostNet") and node.cluster_dns:
        namespace = pod["metadata"].get("namespace", "default")
        domain = node.cluster_domain
        servers = list(node.cluster_dns)
        if domain:
            searches = [f"{namespace}.svc.{domain}", f"svc.{domain}", domain, *searches]
        options = ["ndots:5"]
    elif policy == "None":
        servers, searches, options = [], [], []
    extra = spec.get("dnsConfig") or {}
    servers = list(dict.fromkeys([*servers, *extra.get("nameservers", [])]))
    searches = list(dict.fromkeys([*searches, *extra.get("searches", [])]))
    named = dict(option.partition(":")[::2] for option in options)
    named.update({option["name"]: option.get("value", "") or "" for option in extra.get("options", [])})
    options = [f"{name}:{value}" if value else name for name, value in named.items()]
    return pb.DNSConfig(servers=servers, searches=searches, options=options)


def hostname(pod: Mapping[str, Any], node: NodeFacts) -> str:
    """The pod's hostname, without the domain."""
    spec = pod["spec"]
    if spec.get("hostNetwork"):
        return node.name
    given = spec.get("hostnameOverride") or spec.get("hostname") or pod["metadata"]["name"]
    return str(given)[:HOSTNAME_LIMIT].rstrip("-.")


def _domain(pod: Mapping[str, Any], node: NodeFacts) -> str:
    """The domain in which the pod's name can be resolved; "" if it cannot.

    The pod needs a subdomain for this. A hostnameOverride has no DNS name.
    """
    spec = pod["spec"]
    if not spec.get("subdomain") or spec.get("hostnameOverride"):
        return ""
    namespace = pod["metadata"].get("namespace", "default")
    return f"{spec['subdomain']}.{namespace}.svc.{node.cluster_domain}"


def kernel_hostname(pod: Mapping[str, Any], node: NodeFacts) -> str:
    """The hostname inside the pod. Raises `ConfigError` if it is too long for the kernel."""
    name, domain = hostname(pod, node), _domain(pod, node)
    if not (domain and pod["spec"].get("setHostnameAsFQDN")):
        return name
    whole = f"{name}.{domain}"
    if len(whole) > KERNEL_LIMIT:
        raise ConfigError(
            f"failed to construct FQDN from pod hostname and cluster domain, FQDN {whole} is too long "
            f"({KERNEL_LIMIT} characters is the max, {len(whole)} characters requested)"
        )
    return whole


def hosts_file(pod: Mapping[str, Any], node: NodeFacts, pod_ips: Sequence[str], host_file: str) -> str:
    """The content of /etc/hosts in the pod's containers."""
    spec = pod["spec"]
    if spec.get("hostNetwork"):
        lines = ["# Kubernetes-managed hosts file (host network).", host_file.rstrip("\n")]
    else:
        lines = [
            "# Kubernetes-managed hosts file.",
            "127.0.0.1\tlocalhost",
            "::1\tlocalhost ip6-localhost ip6-loopback",
            "fe00::0\tip6-localnet",
            "fe00::0\tip6-mcastprefix",
            "fe00::1\tip6-allnodes",
            "fe00::2\tip6-allrouters",
        ]
        name = hostname(pod, node)
        if domain := _domain(pod, node):
            name = f"{name}.{domain}\t{name}"
        lines += [f"{ip}\t{name}" for ip in pod_ips]
    aliases = spec.get("hostAliases") or []
    if aliases:
        lines += ["", "# Entries added by HostAliases."]
        lines += [alias["ip"] + "\t" + "\t".join(alias.get("hostnames", [])) for alias in aliases]
    return "\n".join(lines) + "\n"


def log_directory(pod: Mapping[str, Any], root: str) -> str:
    """The directory for the pod's logs: `<root>/<namespace>_<name>_<uid>`."""
    metadata = pod["metadata"]
    return f"{root}/{metadata.get('namespace', 'default')}_{metadata['name']}_{metadata['uid']}"


def labels_of(pod: Mapping[str, Any]) -> dict[str, str]:
    """The labels that identify the pod on its sandbox and containers."""
    metadata = pod["metadata"]
    return {
        observed.POD_NAME: metadata["name"],
        observed.POD_NAMESPACE: metadata.get("namespace", "default"),
        observed.POD_UID: metadata["uid"],
    }


def sandbox_config(
    pod: Mapping[str, Any], node: NodeFacts, attempt: int, users: pb.UserNamespace | None = None
) -> pb.PodSandboxConfig:
    """The configuration of the pod's sandbox. Raises `ConfigError`.

    `attempt` makes the name unique if there were earlier sandboxes. `users` is the pod's user namespace.
    """
    metadata, spec = pod["metadata"], pod["spec"]
    # Ephemeral containers count: each CreateContainer carries this configuration, and the runtime checks it.
    privileged = any(
        (container.get("securityContext") or {}).get("privileged") for container in containers_of(spec)
    )
    sysctls = (spec.get("securityContext") or {}).get("sysctls") or []
    mappings = [] if spec.get("hostNetwork") else _port_mappings(spec)
    annotations = {k: v for k, v in (metadata.get("annotations") or {}).items() if len(v) < 4096}
    return pb.PodSandboxConfig(
        metadata=pb.PodSandboxMetadata(
            name=metadata["name"],
            uid=metadata["uid"],
            namespace=metadata.get("namespace", "default"),
            attempt=attempt,
        ),
        hostname="" if spec.get("hostNetwork") else kernel_hostname(pod, node),
        log_directory=log_directory(pod, node.log_root),
        dns_config=dns(pod, node),
        port_mappings=mappings,
        labels={**(metadata.get("labels") or {}), **labels_of(pod)},
        annotations=annotations,
        linux=pb.LinuxPodSandboxConfig(
            cgroup_parent=resources.cgroup_parent(node.cgroup_root, metadata["uid"], qos_class(pod)),
            security_context=sandbox_security(spec, users, privileged=privileged),
            sysctls={sysctl["name"]: sysctl.get("value", "") for sysctl in sysctls},
        ),
    )


def _port_mappings(spec: Mapping[str, Any]) -> list[pb.PortMapping]:
    sidecars = [c for c in spec.get("initContainers", []) if c.get("restartPolicy") == "Always"]
    return [
        pb.PortMapping(
            protocol=port.get("protocol", "TCP"),
            container_port=port["containerPort"],
            host_port=port["hostPort"],
            host_ip=port.get("hostIP", ""),
        )
        for container in [*sidecars, *spec.get("containers", [])]
        for port in container.get("ports", [])
        if port.get("hostPort")
    ]


def _annotations(
    pod: Mapping[str, Any], container: Mapping[str, Any], attempt: int, round: int
) -> dict[str, str]:
    """The annotations from which a restarted kubelet learns about a running container."""
    annotations = {
        observed.HASH: observed.hash_container(container),
        observed.IMAGE: container["image"],
        observed.RESTART_COUNT: str(attempt),
        observed.MESSAGE_PATH: container.get("terminationMessagePath", MESSAGE_PATH),
        observed.MESSAGE_POLICY: container.get("terminationMessagePolicy", "File"),
        observed.POD_GRACE: str(grace_period(pod)),
        observed.RESOURCES: orjson.dumps(container.get("resources") or {}).decode(),
    }
    if pod["spec"].get("resources"):
        annotations[observed.POD_LIMITS] = orjson.dumps(resources.of_pod(pod["spec"], "limits")).decode()
    if round:
        annotations[observed.ROUND] = str(round)
    pre_stop = (container.get("lifecycle") or {}).get("preStop")
    if pre_stop:
        annotations[observed.PRE_STOP] = orjson.dumps(pre_stop).decode()
    return annotations


def container_config(
    pod: Mapping[str, Any],
    container: Mapping[str, Any],
    *,
    attempt: int,
    env: Mapping[str, str],
    mounts: Sequence[pb.Mount],
    image: pb.Image,
    node: NodeFacts,
    devices: Sequence[pb.Device] = (),
    target: str = "",
    round: int = 0,
    users: pb.UserNamespace | None = None,
) -> pb.ContainerConfig:
    """The configuration of one container. `attempt` counts its restarts."""
    return pb.ContainerConfig(
        metadata=pb.ContainerMetadata(name=container["name"], attempt=attempt),
        image=pb.ImageSpec(image=image.id, user_specified_image=container["image"]),
        command=[expand(word, env) for word in container.get("command", [])],
        args=[expand(word, env) for word in container.get("args", [])],
        working_dir=container.get("workingDir", ""),
        envs=[pb.KeyValue(key=key, value=value) for key, value in env.items()],
        mounts=mounts,
        devices=devices,
        labels={**labels_of(pod), observed.CONTAINER_NAME: container["name"]},
        annotations=_annotations(pod, container, attempt, round),
        log_path=f"{container['name']}/{attempt}.log",
        stdin=bool(container.get("stdin")),
        stdin_once=bool(container.get("stdinOnce")),
        tty=bool(container.get("tty")),
        linux=pb.LinuxContainerConfig(
            resources=resources.linux_resources(pod, container, node.rules),
            security_context=security_context(
                pod, container, image, target, users=users, seccomp_default=node.seccomp_default
            ),
        ),
    )


def grace_period(pod: Mapping[str, Any]) -> int:
    """The seconds between a container's stop signal and SIGKILL."""
    deletion = pod["metadata"].get("deletionGracePeriodSeconds")
    if deletion is not None:
        return int(deletion)
    return int(pod["spec"].get("terminationGracePeriodSeconds", 30))
