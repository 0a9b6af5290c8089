"""Collects the files of `hardway export-logs` in one folder, for a bug report.

`Export` is the only code that writes into that folder, and each of its methods redacts what it writes.
"""

from __future__ import annotations

import gzip
import json
import os
import stat
import tarfile
import tempfile
import time
import zlib
from collections.abc import Callable, Iterator
from itertools import chain
from pathlib import Path
from typing import IO
from urllib.parse import urlencode

from apimachinery.objects import Object
from deploy.access.api import Api, APIError
from deploy.plan.state import State
from hardway.status import privatevalues
from hardway.status.redaction import Redactor
from kubeclient import resources as r

EXPORTED = (r.NODES, r.EVENTS, r.PODS)
# The templates of workloads also have the values of pods that were deleted or never created. Services are
# read for their names and addresses, which are not private.
ALSO_READ = (
    *(r.DEPLOYMENTS, r.REPLICASETS, r.STATEFULSETS, r.DAEMONSETS, r.REPLICATIONCONTROLLERS),
    *(r.JOBS, r.CRONJOBS, r.SERVICES),
)
NO_HELM_RELEASES = urlencode({"fieldSelector": "type!=helm.sh/release.v1"})  # they are large, and compressed
CHUNK = 1 << 18
DAMAGED = (tarfile.TarError, EOFError, gzip.BadGzipFile, zlib.error)


class Export:
    """Writes redacted files into a folder. Each name is a path relative to that folder."""

    def __init__(self, folder: Path, redactor: Redactor) -> None:
        self._folder, self._redactor = folder, redactor

    def _create(self, name: str | Path) -> IO[bytes]:
        path = self._folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        return path.open("xb")

    def write_text(self, name: str, text: str) -> None:
        with self._create(name) as out:
            out.write(self._redactor.text(text).encode())

    def write_json(self, name: str, value: object) -> None:
        clean = self._redactor.data(privatevalues.without_private_fields(value))
        with self._create(name) as out:
            out.write(json.dumps(clean, indent=1).encode())

    def write_log(self, name: Path, log: IO[bytes]) -> None:
        with self._create(name) as out:
            self._copy(name.name, log, out)

    def write_archive(self, name: str, archive: IO[bytes]) -> bool:
        """Write the logs of a .tar.gz file. Return False if it is damaged, and keep its complete files."""
        with self._create(name) as file, tarfile.open(fileobj=file, mode="w:gz", compresslevel=1) as out:
            try:
                with tarfile.open(fileobj=archive, mode="r:gz") as source:
                    for member in source:
                        if member.isreg() and (log := source.extractfile(member)):
                            with self.scratch_file() as clean:
                                self._copy(member.name, log, clean)
                                member.size = clean.tell()
                                clean.seek(0)
                                out.addfile(member, clean)
            except DAMAGED:
                return False
        return True

    def scratch_file(self) -> IO[bytes]:
        """Open a temporary file on the export's disk. It has no name, so it cannot stay in the export."""
        return tempfile.TemporaryFile(dir=self._folder)

    def _copy(self, name: str, log: IO[bytes], out: IO[bytes]) -> None:
        """Copy a log, which may be compressed. A damaged one ends at the damage."""
        if not name.endswith(".gz"):
            while lines := log.readlines(CHUNK):
                out.write(self._redactor.lines(lines))
            return
        with gzip.open(log) as plain, gzip.open(out, "wb", compresslevel=1) as packed:
            try:
                while lines := plain.readlines(CHUNK):
                    packed.write(self._redactor.lines(lines))
            except DAMAGED:
                packed.write(b"REDACTED: the rest of this file is damaged\n")


def default_name(cluster: str) -> str:
    return f"hardway-{cluster}-logs-{time.strftime('%Y%m%d-%H%M%S')}"


def local_logs(state: State, export: Export) -> Iterator[str]:
    """Copy /var/log from each host, even if the host is down. Yields a message for each unreadable file."""
    for logs in sorted(state.root.glob("hosts/*/var-log")):
        for folder, _, names in logs.walk():
            for source in (folder / name for name in names):
                try:
                    _copy(source, Path(logs.parent.name, source.relative_to(logs)), export)
                except (FileNotFoundError, PermissionError) as error:
                    yield f"not exported: {error}"


def _copy(source: Path, name: Path, export: Export) -> None:
    """Copy a regular file. Symlinks are skipped, because they could point to any file on the machine."""
    if stat.S_ISREG(source.lstat().st_mode):
        descriptor = os.open(source, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK)
        with os.fdopen(descriptor, "rb") as log:
            export.write_log(name, log)


def read_objects(api: Api, warn: Callable[[str], None]) -> tuple[dict[str, Object], Redactor]:
    """Return the lists to export by their resource, and a Redactor that knows the cluster's private values.

    Raises Unreachable or APIError.
    """
    lists = {kind.resource: api.get(kind.path()) for kind in EXPORTED}

    def items(kind: r.GVR, query: str = "") -> list[Object]:
        try:
            return list(api.get(kind.path() + query)["items"])
        except APIError as error:  # for example, if the key of encrypted Secrets is missing
            warn(f"the values in {kind.resource} were not removed from the logs: {error}")
            return []

    objects = [*lists["nodes"]["items"], *lists["pods"]["items"], *chain.from_iterable(map(items, ALSO_READ))]
    return lists, Redactor(privatevalues.to_remove(objects, items(r.SECRETS, f"?{NO_HELM_RELEASES}")))
