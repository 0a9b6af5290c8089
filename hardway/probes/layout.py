"""Describes what differs between kinds of cluster: which parts can be queried, and which fixes to suggest."""

from __future__ import annotations

import ssl
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from componentbase import tlsutil
from deploy.access import etcdmember
from deploy.advice import hardway
from deploy.bare import installed
from deploy.gateway.plan import router_host
from deploy.hosts import solo
from deploy.plan.state import State
from deploy.system.hostenvironment import ADMIN
from deploy.topology import Host, Topology

EtcdClient = Callable[[Host], tuple[str, ssl.SSLContext | None]]
KUBEADM_ETCD_FILES = ("ca.crt", "healthcheck-client.crt", "healthcheck-client.key")


def _start_hosts() -> str:
    return f"`{hardway('chaos undo')}` ends a fault, and `{hardway('up')}` starts the hosts that are down."


def next_step_of_lab_00() -> str:
    return f"`{hardway('lab check 00')}` names the next step."


@dataclass(frozen=True)
class Layout:
    """The hosts and endpoints of one cluster that can be inspected, and the fixes to suggest for them."""

    hosts: Sequence[Host]  # includes the router, if it runs any units
    kubeconfig: Path
    etcd_client: EtcdClient | None = None  # a member's address and credentials; None if etcd is not queried
    api_host: Host | None = None  # set if the API is reachable from only one host
    is_local: bool = True  # true if the hosts run on this machine
    has_our_certificates: bool = True
    dns_deployment: str = "clusterdns"
    host_fix: str = field(default_factory=_start_hosts)
    can_start_units: bool = True  # false if `hardway start` does not work on these hosts
    unsupervised_fix: str = ""  # replaces the advice to use it, for daemons that no service manager runs


def layout_of(topology: Topology, state: State) -> Layout:
    """Return the Layout for any kind of cluster, without contacting a host."""
    if topology.on_machines:
        return Layout(topology.hosts, state.kubeconfig, is_local=False)
    if topology.is_bare:
        return Layout(
            topology.hosts,
            state.kubeconfig,
            partial(_users_etcd, state),
            has_our_certificates=False,
            dns_deployment="coredns",
            host_fix=hardway("bare up"),
            can_start_units=False,
        )
    if solo.is_its_topology(topology):  # the other hosts in this topology are never started
        admin = state.host(solo.NAME) / ADMIN.lstrip("/")
        return Layout([solo.HOST], admin, api_host=solo.HOST, unsupervised_fix=next_step_of_lab_00())
    return Layout([*topology.hosts, router_host(topology)], state.kubeconfig, partial(_our_etcd, state))


def _our_etcd(state: State, host: Host) -> tuple[str, ssl.SSLContext]:
    return host.address, etcdmember.client_context(state.root / "pki")


def _users_etcd(state: State, host: Host) -> tuple[str, ssl.SSLContext | None]:
    """Return the address and TLS context for an etcd member that the user installed.

    kubeadm's etcd requires a client certificate, while the tutorial's etcd has no TLS.
    """
    ca, certificate, key = (
        installed.file_of(state, host.name, f"/etc/kubernetes/pki/etcd/{name}") for name in KUBEADM_ETCD_FILES
    )
    return "127.0.0.1", tlsutil.client_context(ca, certificate, key) if ca else None
