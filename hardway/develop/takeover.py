"""Directs a cluster's work to a debugged daemon, and prevents failover while it is at a breakpoint.

    scheduler, controllers, ...  the other instances stop, so it needs no lease
    apiserver                    the others stop, and the balancer no longer checks its health
    kubelet                      new pods prefer its node, whose lease is renewed for it
    etcdlite                     it is made the leader whenever it responds

Each change is covered by a reservation first (`deploy.hosts.reservations`), so the hosts undo it even if this
process is killed.
"""

from __future__ import annotations

import contextlib
import functools
import http.client
import json
import os
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from apimachinery import objects as o
from componentbase import wellknown
from deploy.access import etcdmember, probes
from deploy.access.api import MERGE, Api, APIError, Unreachable
from deploy.access.control import HostDown
from deploy.access.readiness import refused
from deploy.bringup.plan import Plan
from deploy.hosts import staticpods
from deploy.plan import balancer
from deploy.plan.units import ETC, static_units
from deploy.topology import Host
from hardway.develop import taints
from hardway.probes import health, placement
from hardway.probes.placement import Instance

ELECTED = ("scheduler", "controllers", "cloudcontroller", "addonmanager")
# The metrics server keeps leader election on, because only the leader publishes its address. As the only
# instance, it cannot lose the election.
RUNS_ALONE = (*ELECTED, "metricsserver", "apiserver")
BALANCER_CONFIG = "/run/haproxy-debug.cfg"
NODE_LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
LATE_RENEWAL = 15.0  # seconds; a running kubelet renews its Lease every 10 seconds
NO_RESPONSE = (HostDown, Unreachable, APIError, OSError, ValueError, http.client.HTTPException)


def extra_flags(name: str) -> list[str]:
    """Return the extra command-line flags that a daemon needs while it is being debugged."""
    if name in ELECTED:
        return ["--leader-elect=false"]
    if name == "apiserver":  # over HTTP/2, client-go sends pings, and drops its request after 45 s
        return ["--disable-http2-serving=true"]
    return []


class Takeover:
    """Applies, maintains and reverts the cluster changes needed to debug one daemon instance."""

    def __init__(self, plan: Plan, debugged: Instance) -> None:
        self._plan = plan
        self._debugged = debugged
        self._reservations = contextlib.ExitStack()
        self._replaced: list[Instance] = []
        self._prefers_node = False

    @functools.cached_property
    def _api(self) -> Api:
        return Api.from_kubeconfig(self._plan.state.kubeconfig)

    # -- before the daemon starts -------------------------------------------------------------------------

    def begin(self) -> None:
        """Stop the instances that the debugged daemon replaces, and direct their work to it.

        Raises HostDown, NotWorking, or Refused if another session is debugging this daemon.
        """
        name = self._debugged.name
        if name == "kubelet":
            self._prefer_node()
        instances = placement.find(self._plan, name) if name in RUNS_ALONE else [self._debugged]
        for instance in instances:
            if instance.is_static_pod:
                self._stop_static_pod(instance)
            else:
                self._stop_unit(instance)
        if name == "apiserver" and len(self._plan.topology.by_role("controller")) > 1:
            self._pin_balancer()

    def _reserve(self, host: Host, name: str, undo: Sequence[str] = ()) -> None:
        self._reservations.enter_context(self._plan.control(host).reserve(name, undo))

    def _stop_unit(self, instance: Instance) -> None:
        self._reserve(instance.host, instance.name)
        self._replaced.append(instance)
        self._plan.control(instance.host).stop(instance.name)

    def _stop_static_pod(self, instance: Instance) -> None:
        """Stop a static pod by moving its manifest away, as on a kubeadm node, and wait for it to exit."""
        if instance.is_stopped:
            return
        manifest = staticpods.manifest_path(instance.name)
        aside = f"{ETC}/{Path(manifest).name}.debugged"
        self._reserve(instance.host, instance.name, undo=["mv", aside, manifest])
        self._replaced.append(instance)
        root = self._plan.root(instance.host)
        (root / manifest.lstrip("/")).rename(root / aside.lstrip("/"))
        health.wait_for(
            str(instance), lambda: "its pod is still running" if self._pod_runs(instance) else None
        )

    def _pod_runs(self, instance: Instance) -> bool:
        units = static_units(self._plan.topology, instance.host)
        return instance.name in dict(staticpods.processes(self._plan.control(instance.host).pid(), units))

    def _pin_balancer(self) -> None:
        """Restart the load balancer with only the debugged API server as its backend, and no health checks.

        With health checks, it would close all connections after a few seconds at a breakpoint.
        """
        host = self._plan.topology.by_role("balancer")[0]
        instance = placement.on_host(self._plan, host, "haproxy")
        if instance is None or instance.is_stopped:
            return
        config = balancer.haproxy_config(self._plan.topology, host, only=self._debugged.host)
        (self._plan.root(host) / BALANCER_CONFIG.lstrip("/")).write_text(config)
        usual = placement.describe(self._plan, instance).arguments
        arguments = [BALANCER_CONFIG if word.endswith(".cfg") else word for word in usual]
        self._stop_unit(instance)
        self._plan.control(host).call("start", unit=instance.name, arguments=arguments, has_reserved=True)

    def _prefer_node(self) -> None:
        """Taint the other nodes so that new pods prefer the debugged kubelet's node.

        The cleanup is registered on a controller host, because only controllers have the credentials to
        remove the taints.
        """
        node = self._debugged.host.name
        controllers = self._plan.topology.by_role("controller")
        controller = next((host for host in controllers if self._plan.control(host).is_up()), None)
        if controller is not None:
            python = ["env", f"PYTHONPATH={os.pathsep.join(sys.path)}", sys.executable]
            # The host's admin.kubeconfig belongs to the user. The add-on manager's has the same permissions.
            undo = [*python, "-P", "-m", taints.__name__, f"{ETC}/addon-manager.kubeconfig", node]
            self._reserve(controller, str(self._debugged), undo)
            self._prefers_node = True
            self._set_taints(wanted=True)

    def _set_taints(self, *, wanted: bool) -> None:
        """Add or remove the taints on the other nodes, ignoring API errors.

        A kubelet can be debugged without an API server, and the change is retried later.
        """
        if self._prefers_node:
            refused(lambda: taints.set_preference(self._api, self._debugged.host.name, wanted=wanted))

    # -- while it runs ------------------------------------------------------------------------------------

    def maintain(self) -> None:
        """Keep a debugged kubelet's node Ready, or a debugged etcd member the leader.

        Call it every few seconds.
        """
        with contextlib.suppress(*NO_RESPONSE):
            if self._debugged.name == "kubelet":
                self._renew_node_lease()
                self._set_taints(wanted=True)
            elif self._debugged.name == "etcdlite":
                self._make_leader()

    def _renew_node_lease(self) -> None:
        """Renew the debugged kubelet's Lease if it is overdue, so its node stays Ready at a breakpoint."""
        path = f"{NODE_LEASES}/{self._debugged.host.name}"
        renewed = self._api.get(path)["spec"].get("renewTime", "")
        if renewed < o.format_micro_time(time.time() - LATE_RENEWAL):
            patch = {"spec": {"renewTime": o.format_micro_time(time.time())}}
            self._api.request("PATCH", path, patch, MERGE)

    def _make_leader(self) -> None:
        """Transfer etcd leadership to the debugged member if it responds and is not the leader.

        The other members keep running for quorum, so they elect a new leader during a breakpoint.
        """
        status = self._ask_member(self._debugged.host, "status", {})
        member = status.get("header", {}).get("member_id")
        if member is None or status.get("leader") == member:
            return
        for host in self._plan.topology.by_role("controller"):  # only the leader accepts the request
            if host != self._debugged.host:
                with contextlib.suppress(*NO_RESPONSE):
                    self._ask_member(host, "transfer-leadership", {"targetID": member})

    def _ask_member(self, host: Host, method: str, request: object) -> Any:
        context = etcdmember.client_context(self._plan.state.root / "pki")
        body = json.dumps(request).encode()
        with self._plan.control(host).dial(wellknown.ETCD_PORT, probes.TIMEOUT, host.address) as connection:
            _, response = probes.get(connection, host.address, f"/v3/maintenance/{method}", context, body)
        return json.loads(response)

    # -- after it has exited ------------------------------------------------------------------------------

    def end(self) -> None:
        self._set_taints(wanted=False)  # otherwise the controller host would remove them a moment later
        self._reservations.close()

    def wait_until_restored(self) -> None:
        """Wait until every instance stopped for debugging is healthy again. Raises NotWorking or HostDown."""
        for instance in self._replaced:
            if not instance.is_stopped:
                health.wait_for(str(instance), functools.partial(self._restore_problem, instance))

    def _restore_problem(self, instance: Instance) -> str | None:
        if instance.is_static_pod:
            if not self._pod_runs(instance):
                return "its pod is not running yet"
        else:
            unit = self._plan.control(instance.host).units()[instance.name]
            if unit.reserved or not unit.is_running:
                return f"it is {unit.state} ({unit.last_exit})"
        if instance.name not in health.CHECKS:
            return None
        return health.health_problem(self._plan, instance, placement.describe(self._plan, instance).argv)
