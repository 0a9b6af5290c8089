"""Defines what a run tests: one or two versions of an application, with their configuration."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from fnmatch import fnmatchcase

from apimachinery.objects import Object
from hardway.application.inputs.config import Config, Entry, Times
from hardway.application.inputs.manifests import Application, Manifest
from hardway.chaos.checks.observed import Remark
from hardway.chaos.objects import claims, pods, references, timing
from hardway.chaos.running.maintenance import workloads
from hardway.why.chain import Ref
from kubeclient.resources import SERVICES


@dataclass(frozen=True)
class Subject:
    new: Application  # from `-f`
    old: Application | None = None  # from `--from`
    config: Config = field(default_factory=Config)
    stand_ins: tuple[Manifest, ...] = ()  # simulated placeholders for objects declared as external
    server_side: bool = False  # from `--server-side`
    run_cron_jobs: bool = False  # from `--run-cronjobs`

    @property
    def versions(self) -> list[Application]:
        """Return the application's versions in the order in which they are installed."""
        return [self.old, self.new] if self.old else [self.new]

    @property
    def manifests(self) -> list[Manifest]:
        return [manifest for version in self.versions for manifest in version.everything]

    @property
    def notes(self) -> list[Remark]:
        return [note for version in self.versions for note in version.notes]

    def find(self, ref: Ref) -> Manifest | None:
        """Return an object's manifest from the newest version that has it, or None."""
        return next(filter(None, (version.find(ref) for version in reversed(self.versions))), None)

    def changed(self, change: Callable[[Application], Application]) -> Subject:
        return replace(self, new=change(self.new), old=change(self.old) if self.old else None)

    def with_times(self) -> Subject:
        """Return a copy with the configured start and stop times added as pod annotations.

        The simulation and all timeouts read the times from these annotations.
        """
        return self.changed(lambda version: version.changed(self._set_times))

    def _set_times(self, obj: Object) -> Object:
        for entry, container in self._times_of(obj):
            for word, seconds in ((timing.START, entry.start), (timing.STOP, entry.stop)):
                if seconds is not None:
                    timing.set_time(obj, container, word, seconds)
        return obj

    def _times_of(self, obj: Object) -> Iterator[tuple[Times, Object]]:
        for entry in self.config.times:
            if workloads.is_workload(obj) and entry.objects.matches(Ref.to(obj)):
                for container in pods.lasting_containers(workloads.template_of(obj)):
                    if fnmatchcase(container.get("name") or "", entry.container):
                        yield entry, container

    def missing(self) -> dict[Ref, set[str]]:
        """Return the objects that pods need but no version defines, each with the keys that the pods read."""
        objects = {manifest.ref: manifest.obj for manifest in self.manifests}
        missing: dict[Ref, set[str]] = {}
        for need in (need for manifest in self.manifests for need in references.needs(manifest.obj)):
            if need.ref not in objects:
                missing.setdefault(need.ref, set()).update(need.keys)
        for ref in [ref for ref in missing if ref.kind == "PersistentVolumeClaim"]:
            if any(claims.is_claim_of(ref.name, obj) for obj in objects.values()):
                del missing[ref]
        return missing

    def used_entries(self) -> Iterator[Entry]:
        """Yield the configuration entries that match one of the application's manifests.

        `accept` entries are not included, because they are matched when the verdict is computed.
        """
        config = self.config
        elsewhere = set(self.missing())
        for manifest in self.manifests:
            obj, ref = manifest.obj, manifest.ref
            elsewhere.update(backend.service for backend in references.backends(obj))
            yield from (entry for entry, _ in self._times_of(obj))
            if workloads.is_workload(obj):
                yield from (entry for entry in config.min_ready if entry.objects.matches(ref))
            if workloads.is_a(obj, SERVICES):
                yield from (entry for entry in config.outages if entry.objects.matches(ref))
                for port in pods.items(obj, "spec", "ports"):
                    yield from (entry for entry in config.ignore_ports if entry.is_for(ref, port))
        yield from (entry for entry in config.external if any(map(entry.objects.matches, elsewhere)))
