"""Checks what a topology passes on to our daemons: configuration fields, and the flags of units.

As in Kubernetes, the kubelet and kube-proxy only log an unknown field of their configuration, and no daemon
sees a misspelt flag whose value is null. A wrong value would stop a daemon only after the hosts have started.
Only `up` checks, so that other commands still open such a cluster.
"""

from __future__ import annotations

import importlib
import re
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any

import yaml

from apimachinery.userfiles import configfile, shapes
from apimachinery.userfiles.nodes import Invalid, Node
from componentbase import version
from componentbase.flags import FlagError
from deploy.bringup import preload
from deploy.plan import configs
from deploy.plan.units import Unit, static_units, units_for
from deploy.topology import Host, Topology
from deploy.topology.reading import checked_gates


def check(topology: Topology) -> list[Invalid]:
    """Raise Invalid for a setting that one of our daemons refuses, and return those that have no effect.

    Other programs are not checked.
    """
    checked_gates(topology.feature_gates, version.minor_of(topology.release))
    notes = [*_check_kubelet(topology), *_check_proxy(topology)]
    for number, host in enumerate(topology.hosts):
        for unit in (*units_for(topology, host, cgroup_root="/"), *static_units(topology, host)):
            if unit.package is not None and topology.change_of(host, unit.name).flags:
                notes += _check_flags(unit, unit.package, _flag_paths(topology, host, number, unit.name))
    return notes


def _module(package: str, name: str) -> Any:
    """Import a daemon's module as `up` would anyway, or return None, in which case `up` reports the error."""
    has_failed = preload.import_daemons([package], tracing=False)
    return None if has_failed else importlib.import_module(f"{package}.{name}")


def _is_ours(topology: Topology, unit: str) -> bool:
    return any(topology.change_of(host, unit).exec is None for host in topology.nodes)


def _check_kubelet(topology: Topology) -> list[Invalid]:
    if not (topology.kubelet and _is_ours(topology, "kubelet")):
        return []
    if (config := _module("kubelet", "config.file")) is None:
        return []
    reserved = dict.fromkeys(("kubeReserved", "systemReserved"), dict.fromkeys(config.RESERVABLE, object))
    text = configs.kubelet_config(topology, configs.Machine(restrict_oom=False))
    schema = config.SCHEMA | reserved
    return _check_file("kubelet", topology.kubelet, text, schema, config.parse, config.ConfigurationError)


def _check_proxy(topology: Topology) -> list[Invalid]:
    if not (topology.kube_proxy and _is_ours(topology, "kubeproxy")):
        return []
    if (config := _module("kubeproxy", "config")) is None:
        return []
    text = configs.kube_proxy_config(topology)
    return _check_file(
        "kubeProxy", topology.kube_proxy, text, config.SCHEMA, config.parse, config.ConfigError
    )


def _check_file(
    key: str,
    fields: Mapping[str, Any],
    text: str,
    schema: Mapping[str, Any],
    parse: Callable[[Mapping[str, Any]], Any],
    refusal: type[Exception],
) -> list[Invalid]:
    """Check the topology's mapping `key`, and `text`, the configuration file that it becomes a part of."""
    wrapped = {key: {**configfile.TYPE_FIELDS, **schema}}
    configfile.ConfigFile(Path(), Node.of({key: fields})).decode(wrapped)  # the file omits null fields
    document = configfile.ConfigFile(Path(), Node.of({key: yaml.safe_load(text)})).decode(wrapped)[key]
    try:
        notes = parse(document).notes
    except refusal as error:
        raise _about_field(key, str(error)) from None
    return [_about_field(key, note) for note in notes if re.split(r"\W", note)[0] in fields]


def _about_field(key: str, message: str) -> Invalid:
    """Convert a daemon's message, which begins with the path of a field, to a flaw of the topology."""
    field, _, problem = message.partition(" ")
    return Invalid(f"{key}.{field.removesuffix(':')}", problem)


def _flag_paths(topology: Topology, host: Host, number: int, unit: str) -> dict[str, str]:
    """Return the flags that the topology changes for a host's unit, each with its path in the file."""
    return {
        name: f"{prefix}units.{unit}.flags.{name}"
        for prefix, changes in (("", topology.units), (f"hosts[{number}].", host.units))
        for name in (changes[unit].flags if unit in changes else ())
    }


def _check_flags(unit: Unit, package: str, paths: Mapping[str, str]) -> Iterator[Invalid]:
    if (app := _module(package, "app")) is None:
        return
    flags = app.declare_flags()
    for name, where in paths.items():
        if name.replace("_", "-") not in flags.names():
            raise Invalid(where, f"unknown flag{shapes.suggestion(name, flags.names())}")
        try:
            values = flags.parse_or_raise([f"--{name}={unit.flags[name]}"] if name in unit.flags else [])
        except FlagError as error:
            raise Invalid(where, str(error)) from None
        yield from (Invalid(where, note) for note in values.notes())
    if package == "apiserver":  # it also has rules for combinations of flags
        for problem in app.options.check(flags.parse_or_raise(unit.argv)):
            named = (paths[name] for name in re.findall(r"--([\w-]+)", problem) if name in paths)
            raise Invalid(next(named, f"units.{unit.name}.flags"), problem)
