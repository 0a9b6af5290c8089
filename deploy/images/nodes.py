"""Imports archives into containerd on the workers, with `ctr`."""

from __future__ import annotations

import contextlib
import fcntl
import subprocess
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from deploy.access.control import HostDown
from deploy.access.host import HostAccess
from deploy.images import pinning, stored
from deploy.images.stored import Stored
from ociimage import substitutes

FILE_IMPORT_TIMEOUT = 120.0
LIST_TIMEOUT = 10.0
IMPORT_CONNECT_TIMEOUT = 60  # containerd has just responded, so this only matters on a busy machine


def ctr(
    control: HostAccess,
    *arguments: str,
    stdin: int = subprocess.DEVNULL,
    connect_timeout: int = 2,
) -> subprocess.Popen[str]:
    """Start `ctr` on a host with `HostAccess.start`, and return the process. Raises HostDown.

    `ctr` waits up to `connect_timeout` seconds for containerd to accept connections.
    """
    command = ["ctr", "--connect-timeout", f"{connect_timeout}s", "-n", "k8s.io", *arguments]
    return control.start(command, stdin)


def after_socket(path: str, command: list[str], tries: int = 40) -> list[str]:
    """Wrap `command` so that it first waits for a socket, polling up to `tries` times at 50 ms intervals."""
    wait = f'n=0; until [ -S "$0" ] || [ $((n += 1)) -ge {tries} ]; do sleep 0.05; done'
    return ["sh", "-c", f'{wait}; exec "$@"', path, *command]


class Silent(Exception):
    """containerd did not respond, or it reported an error."""


def parse_list(output: str) -> dict[str, str]:
    """Parse the output of `ctr images list` into a map from image name to digest."""
    rows = (line.split() for line in output.splitlines()[1:])
    return {row[0]: row[2] for row in rows if len(row) > 2}


def present(control: HostAccess) -> dict[str, str]:
    """Return a host's images as a map from name to digest. Raises HostDown, Silent."""
    return parse_list(run_ctr(control, "images", "list"))


def blobs(control: HostAccess) -> set[str]:
    """Return the digests of all blobs in a host's content store. Raises HostDown, Silent."""
    return set(run_ctr(control, "content", "list", "--quiet").split())


def import_file(control: HostAccess, path: str) -> None:
    """Import an archive that is on the host. Raises HostDown, Silent."""
    run_ctr(control, "images", "import", path, timeout=FILE_IMPORT_TIMEOUT)


def real_images(there: Mapping[str, str], names: Iterable[str]) -> dict[str, str]:
    """Map the public names that were pulled or loaded on a host to their digest references. Pure."""
    pins = {(name.partition("@")[0], digest): name for name, digest in there.items() if "@" in name}
    keys = {
        name: (name.rpartition(":")[0], there.get(name, "")) for name in names if substitutes.own_name(name)
    }
    return {name: pins[key] for name, key in keys.items() if key in pins}


def pin(control: HostAccess, references: Sequence[str]) -> None:
    """Pin the imported image with these names if it is one of Hardway's own. Raises HostDown, Silent."""
    if pinning.commands(references):
        for arguments in pinning.commands(references, run_ctr(control, "images", "list")):
            run_ctr(control, *arguments)


def pin_loaded(control: HostAccess, archives: Iterable[Stored]) -> None:
    """Pin the loaded images that a host has imported. Raises HostDown, Silent."""
    names = [name for archive in archives for name in archive.names]
    for arguments in pinning.commands_for_loaded(names, run_ctr(control, "images", "list")):
        run_ctr(control, *arguments)


def remove(control: HostAccess, names: Iterable[str]) -> None:
    """Remove image names, and wait until unused layers are freed. Raises HostDown, Silent."""
    run_ctr(control, "images", "remove", "--sync", *names, timeout=FILE_IMPORT_TIMEOUT)


def remove_loaded(control: HostAccess, names: Collection[str]) -> None:
    """Remove these names, and free the images that then have no name left. Raises HostDown, Silent."""
    there = present(control)
    rest = {name: digest for name, digest in there.items() if name not in names}
    # containerd lists each image by its id too, and that entry alone would keep the layers.
    still_named = {digest for name, digest in rest.items() if not name.startswith("sha256:")}
    freed = {digest for name, digest in there.items() if name in names} - still_named
    if unwanted := [name for name, digest in there.items() if name in names or digest in freed]:
        remove(control, unwanted)


def run_ctr(control: HostAccess, *arguments: str, timeout: float = LIST_TIMEOUT) -> str:
    """Run `ctr` on a host, and return its output. Raises HostDown, Silent."""
    process = ctr(control, *arguments)
    try:
        output, _ = process.communicate(timeout=timeout)
    except subprocess.TimeoutExpired:
        process.kill()
        process.communicate()
        raise Silent("containerd is not responding") from None
    if process.returncode != 0:
        raise Silent(f"containerd: {output.strip()[-200:]}")
    return output


@dataclass
class Import:
    """Imports an archive on one worker. `before` maps the worker's earlier image names to their digests.

    Layers that the worker already has are not sent, and `skipped` counts them.
    """

    control: HostAccess
    archive: Stored
    before: Mapping[str, str]
    skipped: int = 0
    _size: int = 0
    _copy: subprocess.Popen[bytes] | None = None
    _process: subprocess.Popen[str] | None = None
    _words: str = ""

    def start(self) -> Import:
        """Start the import; return self. Raises HostDown, Silent, OSError."""
        parts = stored.parts(self.archive, without=blobs(self.control))
        self.skipped = len(stored.parts(self.archive)) - len(parts)
        self._size = sum(part.stat().st_size for part in parts)
        self._copy = subprocess.Popen(["cat", "--", *parts], stdout=subprocess.PIPE)
        assert self._copy.stdout is not None
        try:
            # The copy exits when `ctr` does, because its pipe then has no reader.
            with self._copy.stdout as pipe:
                with contextlib.suppress(PermissionError):  # the user's pipes have a limit
                    fcntl.fcntl(pipe, fcntl.F_SETPIPE_SZ, stored.CHUNK)  # fewer switches between processes
                self._process = ctr(
                    self.control,
                    "images",
                    "import",
                    "-",
                    stdin=pipe.fileno(),
                    connect_timeout=IMPORT_CONNECT_TIMEOUT,
                )
        except BaseException:
            self._close()
            raise
        return self

    def _close(self) -> None:
        assert self._copy is not None
        self._copy.kill()
        self._copy.wait()

    def state(self) -> str:
        """Return the progress: the percentage of the archive that was sent, "unpacking" or "importing"."""
        assert self._copy is not None
        try:
            counters = Path(f"/proc/{self._copy.pid}/io").read_text().split()
        except OSError:  # not every kernel has I/O accounting
            return "importing"
        share = int(counters[counters.index("wchar:") + 1]) / self._size
        return f"{share:.0%}" if share < 1 else "unpacking"

    def runs(self) -> bool:
        """True if the import is still running."""
        assert self._process is not None
        return self._process.poll() is None

    def finish(self) -> str | None:
        """Wait for the import, and return None on success. On failure, undo it and return the reason."""
        assert self._process is not None
        output = self._process.communicate()[0]
        self._close()
        if self._process.returncode == 0:
            return None
        with contextlib.suppress(HostDown, Silent):
            self._take_back()
        return explain(output)

    def _take_back(self) -> None:
        """Remove the names that this import has pointed at the new image, and leave all other names alone."""
        there, new = present(self.control), self.archive.digest
        names = [name for name, digest in there.items() if digest == new != self.before.get(name)]
        if names:
            ctr(self.control, "images", "remove", "--sync", *names).communicate()

    def abandon(self) -> None:
        """Stop the import and undo it."""
        assert self._process is not None
        self._process.kill()
        self.finish()


def explain(output: str) -> str:
    """Extract the cause of a failed import from the output of `ctr`."""
    if "no space left on device" in output:
        return "its disk is full"
    return (output.strip().splitlines() or ["the import failed with no output"])[-1].removeprefix("ctr: ")[
        -300:
    ]
