"""The requirements that a drill can list under `needs`, and whether a cluster meets them."""

from __future__ import annotations

import shutil
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass

from deploy import advice
from deploy.system import rootless
from deploy.topology import Topology


@dataclass(frozen=True)
class Need:
    """One requirement on the cluster. `words` completes the sentence "The drill needs ..."."""

    words: str
    is_met: Callable[[Topology], bool] = lambda topology: True


def _program(name: str, package: str) -> Need:
    return Need(
        f"the program {name} (package {package})",
        lambda topology: topology.is_bare or bool(shutil.which(name)),
    )


def _hosts(count: int, role: str) -> Need:
    words = f"{count} {role}s (`hardway up --{role}s {count}` creates such a cluster)"
    return Need(words, lambda topology: len(topology.by_role(role)) >= count)


def _has_etcdlite(topology: Topology) -> bool:
    controllers = topology.by_role("controller")
    return not any(topology.change_of(host, "etcdlite").exec for host in controllers)


EVICTIONS = "evictions"
ALWAYS = ("lab", "kubectl", "network")
NOT_ON_BARE_HOSTS = {"not-bare", "units", "ingress"}
NEEDS: Mapping[str, Need] = {
    "lab": Need("simulated hosts, not several machines", lambda topology: not topology.on_machines),
    "root": Need("a cluster that was started with root", lambda topology: not rootless.inside()),
    "containerd": Need(
        "containerd, which requires root; this cluster has the embedded runtime",
        lambda topology: topology.runtime != "embedded",
    ),
    "units": Need("`controlPlane: units`", lambda topology: not topology.has_static_pods),
    "etcdlite": Need("etcdlite, not another program in its place", _has_etcdlite),
    "policies": Need(
        "NetworkPolicies, which `proxyMode: userspace` does not enforce",
        lambda topology: topology.network.proxy_mode != "userspace",
    ),
    "ingress": Need(
        "addresses for load balancers (`network.loadBalancers`), and the add-on 50-ingress",
        lambda topology: topology.network.load_balancers is not None,
    ),
    "network": Need(
        "the cluster's own pod network, proxy and DNS",
        lambda topology: (
            topology.network.has_pod_network and topology.network.has_proxy and "dns" not in topology.left_out
        ),
    ),
    "kubeadm": Need(
        "a kubeadm cluster on bare hosts (`bare up --kubeadm`)",
        lambda topology: topology.is_bare and topology.has_static_pods,
    ),
    "not-bare": Need("a cluster from `up`, not bare hosts", lambda topology: not topology.is_bare),
    "2-workers": _hosts(2, "worker"),
    "1-controller": Need("a single controller", lambda topology: len(topology.by_role("controller")) == 1),
    "3-controllers": _hosts(3, "controller"),
    "kubectl": _program("kubectl", "kubectl"),
    "etcdctl": _program("etcdctl", "etcd-client"),
    "openssl": _program("openssl", "openssl"),
    # This is always met. `start` looks at the running pods, and asks the user if an eviction would lose any.
    EVICTIONS: Need("a worker whose pods may be evicted"),
}


def unmet(needs: Iterable[str], topology: Topology) -> list[str]:
    """Return a description of each requirement that the cluster does not meet."""
    names = [*ALWAYS, *needs]
    if topology.is_bare:
        names = ["not-bare"] if set(names) & NOT_ON_BARE_HOSTS else ["kubeadm", *names]
    elif "kubeadm" in names:
        names = [*ALWAYS, "kubeadm"]  # meeting the other requirements would not help
    needed = (NEEDS[name] for name in dict.fromkeys(names))
    return [advice.filled(need.words) for need in needed if not need.is_met(topology)]
