"""Reads and changes the add-on folders on controller machines, for `hardway addons`.

The user's changes are also kept in `<state>/addons`, so that `up` can copy them to controllers that missed
them.
"""

from __future__ import annotations

import base64
import contextlib
import io
import shlex
import tarfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from deploy.addons.folders import PRIVATE, Folders, changes_folder
from deploy.advice import hardway
from deploy.hosts.files import write_files
from deploy.machines.ssh import MachineError, Remote
from deploy.plan.state import State
from deploy.plan.units import ADDONS
from deploy.system import scratch
from deploy.topology import Topology


@dataclass(frozen=True)
class MachineFolders(Folders):
    """The add-on folders of a cluster on machines. `scratch` holds a local copy of each folder."""

    scratch: Path

    def _root(self, host: str) -> Path:
        return self.scratch / host

    def write(self, file: str, content: bytes) -> None:
        """Write a file into the add-on folder of every controller."""
        super().write(file, content)
        write_files(changes_folder(self.state), {file: (content, PRIVATE)})
        path = shlex.quote(f"{ADDONS}/{file}")
        self._everywhere(f"umask 077; cat > {path}.new && mv {path}.new {path}", content)

    def remove(self, file: str) -> None:
        """Remove a file from the add-on folder of every controller."""
        super().remove(file)
        (changes_folder(self.state) / file).unlink(missing_ok=True)
        self._everywhere(f"rm -f {shlex.quote(f'{ADDONS}/{file}')}")

    def _everywhere(self, command: str, content: bytes = b"") -> None:
        for host in self.topology.by_role("controller"):
            try:
                Remote(host).run(command, give=content)
            except MachineError as error:
                print(f"{error}; run `{hardway('up')}` to apply the change on that machine")

    def fetch(self) -> None:
        """Download the controllers' add-on folders. Raises MachineError if none can be read."""
        problems = []
        controllers = self.topology.by_role("controller")
        for host in controllers:
            try:
                _, text = Remote(host).run(f"cd {ADDONS} && tar -c . | base64")
            except MachineError as error:
                problems.append(str(error))
                continue
            folder = self.all()[host.name]
            folder.mkdir(parents=True)
            write_files(folder, _unpacked(base64.b64decode(text)))
        if len(problems) == len(controllers):
            raise MachineError("\n         ".join(problems))


def _unpacked(archive: bytes) -> dict[str, tuple[bytes, int]]:
    """Return the files in a tar as name -> (content, PRIVATE), skipping names that contain `..`."""
    files = {}
    with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
        for member in tar:
            content = tar.extractfile(member) if member.isfile() else None
            if content is not None and ".." not in Path(member.name).parts:
                files[member.name] = content.read(), PRIVATE
    return files


@contextlib.contextmanager
def fetched(topology: Topology, state: State) -> Iterator[MachineFolders]:
    """Download the add-on folders of all controllers to temporary copies for the `with` block."""
    with scratch.folder() as copies:
        folders = MachineFolders(topology, state, copies)
        folders.fetch()
        yield folders
