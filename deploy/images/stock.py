"""Prebuilds a containerd data directory with the standard images (the "stock"), which new workers copy.

Importing images on each worker takes a quarter of the CPU time of a first `up`, so `make` runs `python -m
deploy.images.stock` to import them once per virtual environment. The stock is only valid for the sources and
programs it was built from. Without a matching stock, workers import the images themselves.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from componentbase import installed
from deploy import UMASK
from deploy.images import nodes, pinning, shared, standard
from deploy.images.errors import ImageError
from deploy.images.standard import Archive
from deploy.system import external, hostenvironment, packages

TIMEOUT = 120.0  # seconds for each program
_OWN_NAMESPACES = ("unshare", "--net", "--mount", "--pid", "--fork", "--kill-child")
_NOT_NEEDED = ["io.containerd.grpc.v1.cri", "io.containerd.internal.v1.opt"]


def place(dns: Archive) -> Path:
    """Return the path of the prebuilt containerd data directory for this DNS image.

    Raises OSError if containerd or busybox is missing.
    """
    digest = hashlib.sha256(dns.references[0].encode())
    for program in (shutil.which("containerd") or "containerd", installed.busybox() or "busybox"):
        found = Path(program).stat()
        digest.update(f"{found.st_size} {found.st_mtime_ns}".encode())
    for source in (*standard.SCRIPTS, Path(standard.__file__)):
        digest.update(source.read_bytes())
    return shared.FOLDER / f"containerd-{digest.hexdigest()[:12]}"


def find(dns: Archive) -> Path | None:
    """Return the prebuilt containerd data directory for this DNS image, or None if there is none."""
    with contextlib.suppress(OSError):
        if (found := place(dns)).is_dir():
            return found
    return None


def give(dns: Archive, target: Path) -> bool:
    """Copy the prebuilt containerd data directory to `target`. On failure, clean up and return False.

    containerd changes only its databases, so all other files are hard links where the file system allows it.
    """
    source, unfinished = find(dns), target.with_name(f"{target.name}.part")
    if source is None:
        return False
    try:
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.rmtree(unfinished, ignore_errors=True)
        link = ["--link"] if source.stat().st_dev == target.parent.stat().st_dev else []
        external.run(["cp", "--archive", *link, source, unfinished], TIMEOUT, ImageError)
        for database in source.glob("*/*.db"):
            own = unfinished / database.relative_to(source)
            own.unlink()
            shutil.copy(database, own)
        unfinished.rename(target)
    except OSError, ImageError:
        shutil.rmtree(unfinished, ignore_errors=True)
        return False
    return True


def build(sources: Path) -> None:
    """Build the containerd data directory with the standard images unless it exists, and remove older ones.

    Requires root. Raises ImageError or OSError.
    """
    with tempfile.TemporaryDirectory(prefix="hardway-stock-") as name:
        folder = Path(name)
        dns = standard.dns(folder, sources)
        target = place(dns)
        if target.is_dir():
            return
        standard.build_basic(folder)
        standard.build_dns(dns, sources)
        for older in shared.FOLDER.glob("containerd-*"):
            shutil.rmtree(older)
        unfinished = target.with_name(f"{target.name}.{os.getpid()}")
        with _containerd(unfinished, folder) as socket:
            imports = [["images", "import", str(each.path)] for each in (standard.basic(folder), dns)]
            for arguments in (*imports, *pinning.commands(dns.references)):
                ctr = ["ctr", "--address", socket, "-n", "k8s.io", *arguments]
                external.run(
                    nodes.after_socket(socket, ctr, tries=600),
                    TIMEOUT,
                    ImageError,
                    env=hostenvironment.for_host(os.environ),
                )
        # Without the sync, a crash could leave an incomplete directory that all new workers would copy.
        external.run(["sync", "--file-system", unfinished], TIMEOUT, ImageError)
        unfinished.rename(target)


@contextlib.contextmanager
def _containerd(root: Path, folder: Path) -> Iterator[str]:
    """Run a temporary containerd with the data directory `root`, and yield its socket path."""
    socket, config = str(folder / "socket"), folder / "config.toml"
    config.write_text(f"version = 2\ndisabled_plugins = {json.dumps(_NOT_NEEDED)}\n")
    places = [f"--config={config}", f"--root={root}", f"--state={folder / 'state'}", f"--address={socket}"]
    command, variables = [*_OWN_NAMESPACES, "containerd", *places], hostenvironment.for_host(os.environ)
    with subprocess.Popen(command, env=variables, stderr=subprocess.DEVNULL) as process:
        try:
            yield socket
        finally:
            process.kill()  # safe, because its databases are transactional


def main() -> None:
    """Prebuild the containerd data directory. A failure is only a warning, since clusters work without it."""
    packages.extend_path()
    try:
        build(Path(__file__).resolve().parents[2])
    except (ImageError, OSError) as error:
        print(f"warning: each new worker will import the standard images itself: {error}", file=sys.stderr)


if __name__ == "__main__" and os.geteuid() == 0 and sys.prefix != sys.base_prefix:
    os.umask(UMASK)
    main()
