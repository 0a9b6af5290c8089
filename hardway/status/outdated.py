"""Produces the warnings in `hardway status` about daemons that run older code than is on disk."""

from __future__ import annotations

import functools
from collections.abc import Iterable, Mapping, Sequence

from apimachinery import objects as o
from deploy.access import code
from deploy.access.control import Control, HostDown, Refused
from deploy.advice import hardway
from deploy.bringup.finding import Finding
from deploy.gateway.plan import router_host
from deploy.images import origins, usage
from deploy.plan.state import State
from deploy.system import sources
from deploy.topology import Topology
from hardway.probes import placement

TITLE = "older code"
Changes = dict[str, dict[str, Sequence[str]]]  # the changed files, by daemon and host


def summarize(files: Sequence[str]) -> str:
    """Summarize a list of files as the first name and a count, such as "a.py and 2 more"."""
    if len(files) == 1:
        return files[0]
    return f"{files[0]} and {len(files) - 1} more"


def _warning(name: str, files_by_host: Mapping[str, Sequence[str]]) -> Finding:
    files = sorted({file for files in files_by_host.values() for file in files})
    hosts = ", ".join(sorted(files_by_host))
    detail = f"{name} on {hosts} runs older code than is on disk: {summarize(files)} changed"
    return Finding(TITLE, "", detail, hardway("restart", name), fatal=False)


def of_units(topology: Topology, state: State) -> list[Finding]:
    """Return a warning for each daemon whose source files have changed since one of its units started."""
    graph_of = functools.cache(sources.ImportGraph)
    changes: Changes = {}
    for host in (*topology.hosts, router_host(topology)):
        try:
            host_code = code.ask(Control(host.name, state.socket(host.name)))
        except HostDown, Refused:
            continue
        for name, changed in host_code.changed.items():
            if files := graph_of(host_code.root).used_by(host_code.packages[name], changed):
                changes.setdefault(name, {})[host.name] = files
    return [_warning(name, files_by_host) for name, files_by_host in changes.items()]


def of_pods(pods: Iterable[o.Object], state: State) -> list[Finding]:
    """Return a warning for each daemon in a pod whose source files have changed since its image was built."""
    graph = sources.ImportGraph()
    changes: Changes = {}

    @functools.cache
    def changed_since(image: str) -> list[str]:
        built_from = origins.recall(state, image) if usage.OUR_IMAGE.fullmatch(image) else None
        if built_from is None:
            return []
        return sources.changed_files(built_from, sources.take_snapshot(earlier=built_from))

    for pod in pods:
        name = placement.daemon_in(pod)
        if name is None or o.is_terminating(pod) or not pod["spec"].get("nodeName"):
            continue
        for container in pod["spec"]["containers"]:
            if files := graph.used_by(placement.package_in_pod(name), changed_since(container["image"])):
                changes.setdefault(name, {})[pod["spec"]["nodeName"]] = files
    return [_warning(name, files_by_host) for name, files_by_host in changes.items()]
