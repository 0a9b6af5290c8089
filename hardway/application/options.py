"""Defines the options of `hardway chaos run` for testing an application.

Every `hardway` command imports this module.
"""

from __future__ import annotations

import argparse
from collections.abc import Mapping
from dataclasses import dataclass, field, fields
from pathlib import Path

from apimachinery import quantity
from hardway.simulation.options import whole

MAX_WORKERS = 20
DISKS = {
    "zonal": "A ReadWriteOnce claim gets a disk that can be attached to one worker in its zone at a time.",
    "local": "A ReadWriteOnce claim gets a disk that is local to one worker.",
}
FILES = {
    "config": "a file with accepted findings, allowed outages and facts about the application",
    "write-config": "write an initial file for --config that accepts the findings of this run",
    "junit": "also write the verdict as JUnit XML",
    "sarif": "also write the verdict as SARIF",
}
ZONE = "topology.kubernetes.io/zone"


@dataclass(frozen=True)
class Workers:
    """The number, size and labels of the simulated workers. Zones are assigned to them round-robin."""

    count: int = 3
    cpus: int = 8
    memory: int = 32 << 30
    zones: tuple[str, ...] = ()
    labels: Mapping[str, str] = field(default_factory=dict)
    disks: str = "zonal"

    def labels_of(self, number: int) -> dict[str, str]:
        zone = {ZONE: self.zones[number % len(self.zones)]} if self.zones else {}
        return {**self.labels, **zone}

    def describe(self) -> str:
        size = f"--workers {self.count} --worker-cpus {self.cpus} --worker-memory {self.memory / 2**30:g}Gi"
        zones = f"the zones {', '.join(self.zones[: self.count])}" if self.zones else "no zones"
        return f"The cluster has `{size}`, {zones}, and no other pods. {DISKS[self.disks]}"


def add_to_run(run: argparse.ArgumentParser) -> None:
    add = run.add_argument
    add(
        "-f",
        "--filename",
        dest="manifests",
        action="append",
        metavar="PATH",
        help="test your own application: a file or folder of manifests, or - for standard input",
    )
    add(
        "--from",
        dest="old_manifests",
        action="append",
        metavar="PATH",
        help="with -f: the old version that the `upgrade` scenario starts from",
    )
    for name, help_ in FILES.items():
        add(f"--{name}", type=Path, metavar="FILE", help=f"with -f: {help_}")
    add("--server-side", action="store_true", help="with -f: use server-side apply, as Helm 4 does")
    add(
        "--run-cronjobs",
        action="store_true",
        help="with -f: really run each CronJob once, even if it is not due",
    )
    add("-n", "--namespace", help="with -f: the namespace for objects that have none (default: default)")
    for flag, name, parse, metavar, help_ in (
        ("--workers", "count", whole(1, MAX_WORKERS), "N", "the number of workers (default 3)"),
        ("--worker-cpus", "cpus", whole(1, 1024), "N", "CPUs per worker (default 8)"),
        ("--worker-memory", "memory", _memory, "SIZE", "memory per worker (default 32Gi)"),
        ("--worker-labels", "labels", _labels, "KEY=VALUE,...", "additional labels for each worker"),
        ("--zones", "zones", _zones, "N|NAME,...", "the workers' zones (default: none)"),
    ):
        add(flag, dest=f"worker_{name}", type=parse, metavar=metavar, help=f"with -f and --simulate: {help_}")
    add(
        "--disks",
        dest="worker_disks",
        choices=tuple(DISKS),
        help="with -f and --simulate: the kind of disk for claims (default: zonal)",
    )


def workers_of(arguments: argparse.Namespace) -> Workers | None:
    """Return the simulated workers that the command line describes, or None if it has no worker option."""
    values = {each.name: getattr(arguments, f"worker_{each.name}") for each in fields(Workers)}
    given = {name: value for name, value in values.items() if value is not None}
    return Workers(**given) if given else None


def check(arguments: argparse.Namespace) -> None:
    """Raise ValueError if `chaos run` has options that conflict or would have no effect."""
    if workers_of(arguments) and not (arguments.manifests and arguments.simulate):
        raise ValueError("chaos: the options for workers, zones and disks need -f and --simulate")
    if not arguments.manifests:
        if arguments.namespace is not None:
            raise ValueError("chaos: --namespace needs -f")
        if arguments.output != "text" and arguments.stop_at is not None:
            raise ValueError("chaos: --output cannot be used with --stop-at")
        if arguments.server_side:
            raise ValueError("chaos: --server-side needs -f")
        if arguments.run_cronjobs:
            raise ValueError("chaos: --run-cronjobs needs -f")
        if any(
            (
                arguments.old_manifests,
                arguments.config,
                arguments.write_config,
                arguments.junit,
                arguments.sarif,
            )
        ):
            raise ValueError("chaos: --from, --config, --write-config, --junit and --sarif need -f")
    elif arguments.config and arguments.write_config:
        raise ValueError(
            "chaos: --write-config creates a new configuration file, so it cannot be used with --config"
        )
    elif "-" in arguments.manifests and "-" in (arguments.old_manifests or ()):
        raise ValueError("chaos: only one of --from and -f can read standard input")
    elif (arguments.length, arguments.only, arguments.stop_at) != (None, None, None):
        raise ValueError("chaos: --length, --only and --stop-at do not work with -f")


def _memory(text: str) -> int:
    try:
        size = quantity.parse(text).value()
    except ValueError:
        size = 0
    if not 256 << 20 <= size <= 64 << 40:
        raise argparse.ArgumentTypeError(f"{text!r} is not a size from 256Mi to 64Ti, such as 4Gi")
    return size


def _zones(text: str) -> tuple[str, ...]:
    if text.isdecimal():
        return tuple(f"zone-{number}" for number in range(whole(1, MAX_WORKERS)(text)))
    names = tuple(name.strip() for name in text.split(","))
    if not all(names):
        raise argparse.ArgumentTypeError(f"{text!r} is neither a number nor a list of names such as a,b,c")
    return names


def _labels(text: str) -> dict[str, str]:
    labels = {}
    for pair in text.split(","):
        key, equals, value = pair.strip().partition("=")
        if not key or not equals:
            raise argparse.ArgumentTypeError(f"{pair!r} is not KEY=VALUE")
        labels[key] = value
    return labels
