"""Finds the programs, files and folders of the machine that a topology names for a host's daemons."""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Iterator, Mapping
from pathlib import Path

from apimachinery import yamldoc
from deploy.hosts.layers import is_below
from deploy.plan import handlers
from deploy.topology import Host, Topology, UnitOverride
from deploy.topology.fields import UNITS

# A setting with one of these paths means the host's own files, even if the machine has files there too.
HOST_OWNED = (
    *("/var/lib", "/var/log", "/var/run", "/run", "/tmp", "/proc", "/sys", "/dev", "/opt/cni"),
    *("/etc/kubernetes", "/etc/etcd", "/etc/cni", "/etc/containerd", "/etc/haproxy", "/etc/systemd"),
    *("/etc/hosts", "/etc/resolv.conf"),
)
NOT_AN_INPUT = re.compile("(?i)cgroup|log-?(path|file|outputs|dir)")  # matches the name of a setting
# The fields with which a configuration file or a kubeconfig refers to another file.
REFERENCE = re.compile(r"path|kubeconfig|\w+File|certificate-authority|client-certificate|client-key")
LARGEST_CONFIG = 1 << 18  # bytes


def for_host(topology: Topology, host: Host) -> set[Path]:
    """Return the machine's paths that the topology names for this host. They need not exist."""
    programs = [change.exec for change in _overrides(topology, host) if change.exec]
    if topology.runs_pods(host):
        programs += [handlers.program_of(handler) for handler in topology.handlers.values()]
    return in_settings(topology, host) | {path for program in programs for path in _program(program)}


def in_settings(topology: Topology, host: Host) -> set[Path]:
    """Return the machine's paths in this host's flags and kubelet settings, and those that they refer to."""
    settings: list[object] = [change.flags for change in _overrides(topology, host)]
    if topology.runs_pods(host):
        settings += [topology.kubelet, *(handler.flags for handler in topology.handlers.values())]
    words = (re.split("[,=]", text) for name, text in _texts(settings) if not NOT_AN_INPUT.search(name))
    paths = {Path(os.path.normpath(word)) for parts in words for word in parts if word.startswith("/")}
    files = set(filter(is_on_machine, paths))
    return files | {path for file in files for path in _references(file) if is_on_machine(path)}


def _overrides(topology: Topology, host: Host) -> list[UnitOverride]:
    names = (*UNITS.get(host.role, ()), *(UNITS["worker"] if topology.runs_pods(host) else ()))
    return [topology.change_of(host, name) for name in names]


def _texts(value: object, name: str = "") -> Iterator[tuple[str, str]]:
    """Yield each string in a nested document, with the name of the field that holds it."""
    if isinstance(value, str):
        yield name, value
    elif isinstance(value, Mapping):
        for key, item in value.items():
            yield from _texts(item, str(key))
    elif isinstance(value, list | tuple):
        for item in value:
            yield from _texts(item, name)


def is_on_machine(path: Path) -> bool:
    """Return False if the path is one of the host's own, or a folder such as /etc that contains those."""
    real = Path(os.path.realpath(path))
    return not is_below(path, HOST_OWNED) and not any(Path(own).is_relative_to(real) for own in HOST_OWNED)


def _references(file: Path, depth: int = 2) -> Iterator[Path]:
    """Yield the files that a configuration file refers to, such as a webhook's kubeconfig and its CA."""
    try:
        if depth == 0 or not file.is_file() or file.stat().st_size > LARGEST_CONFIG:
            return
        document = yamldoc.load(file.read_bytes())
    except OSError, ValueError:
        return
    for name, text in _texts(document):
        path = Path(os.path.normpath(file.parent / text))
        if REFERENCE.fullmatch(name) and os.path.isfile(path):  # noqa: PTH113 - no error for any text
            yield path
            yield from _references(path, depth - 1)
        elif name == "staticManifestsDir" and os.path.isdir(path):  # noqa: PTH112
            yield path


def _program(name: str) -> list[Path]:
    """Return a program's path, and for containerd also the shims next to it, which it prefers."""
    found = shutil.which(name)
    if found is None:
        return [Path(name)] if name.startswith("/") and is_on_machine(Path(name)) else []
    program = Path(found).absolute()
    return [program, *(program.parent.glob("containerd-shim*") if program.name == "containerd" else ())]
