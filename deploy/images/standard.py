"""Builds the images that every local cluster needs, as archives in `<state>/images/`.

`make` runs `python -m deploy.images.standard`, which builds the cluster DNS image in advance, so that the
first cluster need not wait for it.
"""

from __future__ import annotations

import contextlib
import re
import subprocess
import sys
import tempfile
from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from componentbase import installed
from deploy.images import python, selftest, shared
from deploy.images.errors import ImageError
from deploy.images.oci import Entry, Image
from deploy.system import browserlibs
from ociimage import files, layout, ownimages, substitutes
from ociimage.errors import BadImage

WGET = Path(__file__).parent / "wget.sh"
NSLOOKUP = Path(__file__).parent / "nslookup.sh"
# Each script adds an applet that Debian's busybox lacks, or replaces one that lacks options.
SCRIPTS = (NSLOOKUP, WGET, *(WGET.with_stem(name) for name in ("addgroup", "adduser", "nc", "netstat")))
# These applets run other programs, so they link to the shell's copy of busybox, which finds our scripts.
LAUNCHERS = ("env", "timeout")
PAUSE_IMAGE = "registry.k8s.io/pause:3.9"
BUSYBOX_REFERENCES = (
    "docker.io/library/busybox:latest",
    f"docker.io/library/busybox:{substitutes.BUSYBOX_TAG}",
)
# `controllers` is for local volumes, Ingresses and the pod signer, and `hardway/webui` for the web page.
# They use the same image, because a second one would cost every worker a second import.
DNS_PACKAGES = (
    *("apimachinery", "clusterdns", "componentbase", "controllers", "kubeclient", "pki"),
    *("hardway/webui", "hardway/why", "deploy/__init__.py", "deploy/advice.py"),
    # `why` only parses the names of images. The rest of the package would need a library for zstd.
    *(f"ociimage/{name}.py" for name in ("__init__", "errors", "ownimages", "reference", "substitutes")),
)
DNS_MODULES = (
    "clusterdns.coredns",
    "controllers.ingress.app",
    "controllers.localpath.app",
    "hardway.webui.app",
)
# No pod of a new cluster loads these at its start. The signer is an optional add-on.
DNS_LAZY_IMPORTS = ("controllers.podsigner.app", "pki.kubeconfig", "pki.selfsigned", "re2")
BROWSER_LIBRARIES = f"{python.HOME}/browser"  # the add-on `40-webui` names this folder
DNS_REPOSITORY = f"{ownimages.REGISTRY}/clusterdns"
DAEMONS_REPOSITORY = f"{ownimages.REGISTRY}/daemons"
DAEMONS_PACKAGES = (
    *DNS_PACKAGES,
    *("apiserver", "cloudcontroller", "etcdlite", "metricsserver", "scheduler"),
)
DAEMONS_MODULES = (
    *("apiserver.app", "cloudcontroller.app", "componentbase.tracing.sdk", "controllers.addons.app"),
    *("controllers.app", "etcdlite.app", "httpx", "metricsserver.app", "pki.selfsigned", "scheduler.app"),
    "clusterdns.coredns",
    # The API server imports these on first use.
    *("componentbase.http.client", "componentbase.streams.websocket", "jwt", "nacl.secret"),
)
# The programs that static pod manifests run, mapped to their packages.
DAEMONS_PROGRAMS = {
    "etcd": "etcdlite",
    "kube-apiserver": "apiserver",
    "kube-controller-manager": "controllers",
    "kube-scheduler": "scheduler",
    "cloud-controller-manager": "cloudcontroller",
    "metrics-server": "metricsserver",
    "kube-addon-manager": "controllers.addons",
}
# The cloud-controller-manager uses these to configure the cluster's router.
ROUTER_PROGRAMS = ("ip", "nft", "nsenter")
# The pause container only waits, which keeps a pod's namespaces alive. As their pid 1, it must also reap
# children and exit on SIGTERM. `kubeadm upgrade` runs it with -v, as a Job that must complete.
PAUSE_SCRIPT = b"""#!/bin/busybox sh
[ "$1" != -v ] || { echo pause of Hardway; exit 0; }
trap 'exit 0' TERM INT
while :; do /bin/busybox sleep 2147483647 & wait $!; done
"""


def busybox() -> Path:
    """Return the path of the static busybox used in the small images. Raises ImageError if it is missing."""
    if found := installed.busybox():
        return found
    raise ImageError(installed.NO_BUSYBOX)


@dataclass(frozen=True)
class Archive:
    """An image archive file and the image references that it contains."""

    references: tuple[str, ...]
    path: Path


def shell_of(busybox: bytes) -> bytes:
    """Patch a copy of busybox so that its shell looks up `busybox` and our scripts on the PATH.

    Debian's shell prefers its own applets to programs, so it would never run our `wget`. The patch renames
    these applets in the applet table, which begins with `[` and `[[`. The table must stay sorted, so the last
    letter of each name is replaced with the letter before it.
    """
    before, first, table = busybox.partition(b"[\0[[\0")
    for name in ("busybox", *(script.stem for script in SCRIPTS)):
        other = name[:-1] + chr(ord(name[-1]) - 1)
        table = table.replace(f"\0{name}\0".encode(), f"\0{other}\0".encode(), 1)
    return before + first + table


def _busybox_entries(binary: Path) -> list[Entry]:
    """Return the busybox image's files: the binary, a link for each applet, and what a shell expects."""
    done = subprocess.run([str(binary), "--list"], capture_output=True, text=True, timeout=10, check=True)
    content = binary.read_bytes()
    if b"/ld-linux" in content or b"/ld-musl" in content:
        raise ImageError(f"{binary} is dynamically linked: install the package busybox-static")
    entries = [Entry("bin/busybox", 0o755, content=content)]
    entries += [Entry("bin/sh", 0o755, content=shell_of(content)), Entry("bin/ash", link="sh")]
    entries += [Entry(f"bin/{name}", link="sh") for name in LAUNCHERS]
    own = {"ash", "busybox", "sh", *LAUNCHERS, *(script.stem for script in SCRIPTS)}
    entries += [Entry(f"bin/{name}", link="busybox") for name in done.stdout.split() if name not in own]
    return [
        *entries,
        *(Entry(f"bin/{script.stem}", 0o755, content=script.read_bytes()) for script in SCRIPTS),
        Entry(
            "etc/passwd",
            0o644,
            content=b"root:x:0:0:root:/root:/bin/sh\nnobody:x:65534:65534::/:/bin/false\n",
        ),
        Entry("etc/group", 0o644, content=b"root:x:0:\nnobody:x:65534:\n"),
        Entry("root", 0o700),
        Entry("tmp", 0o1777),
        Entry("usr/bin/env", link="../../bin/env"),
        Entry("var/www", 0o755),
    ]


def busybox_image() -> Image:
    """Assemble the `busybox` image, whose `httpd` is the web server in the examples."""
    return Image(
        references=BUSYBOX_REFERENCES,
        entries=_busybox_entries(busybox()),
        command=("sh",),
        environment={"PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"},
    )


def pause_image() -> Image:
    """Assemble the pause image, which holds a pod's namespaces. Tutorials use it as a shell-less image."""
    content = busybox().read_bytes()
    return Image(
        references=(PAUSE_IMAGE,),
        entries=[
            Entry("bin/busybox", 0o755, content=content),
            Entry("pause", 0o755, content=PAUSE_SCRIPT),
        ],
        entrypoint=("/pause",),
        test=("/pause", "-v"),
        environment={"PATH": "/bin"},
    )


def as_substitute(image: Image, version: str) -> Image:
    """Label an image as a substitute, with the version of its program."""
    return replace(image, labels={substitutes.LABEL: version})


def version_in(program: Path, prefix: bytes) -> str:
    """Return the version that follows `prefix` in a program's file. Raises ImageError or OSError."""
    if found := re.search(re.escape(prefix) + rb"(\d+\.\d+\.\d+)", program.read_bytes()):
        return found[1].decode()
    raise ImageError(f"cannot find the version of {program}")


def busybox_substitute() -> Image:
    return as_substitute(busybox_image(), version_in(busybox(), b"BusyBox v"))


def pause_substitute() -> Image:
    return as_substitute(pause_image(), tag_of(PAUSE_IMAGE))


def dns_reference(root: Path) -> str:
    """Return the cluster DNS image name, tagged with a hash of the sources so that edits cause a rollout."""
    return f"{DNS_REPOSITORY}:{_fingerprint(DNS_PACKAGES, root)}"


def daemons_reference(root: Path) -> str:
    """Return the name of the image that contains all daemons, tagged with a hash of the sources in `root`."""
    return f"{DAEMONS_REPOSITORY}:{_fingerprint(DAEMONS_PACKAGES, root)}"


def _fingerprint(packages: Sequence[str], root: Path) -> str:
    """Return an image's tag, which also changes when the browser libraries are downloaded or upgraded."""
    return python.fingerprint(packages, root, repr(browserlibs.LIBRARIES) if browserlibs.downloaded() else "")


def _with_browser_libraries(image: Image) -> Image:
    """Add the libraries that the web page's add-on serves. Without them, the page says how to get them."""
    if (folder := browserlibs.downloaded()) is None:
        return image
    found = sorted(file for file in folder.rglob("*") if file.is_file())
    added = [Entry(f"{BROWSER_LIBRARIES}/{file.relative_to(folder)}", 0o644, source=file) for file in found]
    return replace(image, entries=[*image.entries, *added])


def basic(directory: Path) -> Archive:
    """Describe the archive that combines the pause and busybox images to save an import per worker."""
    names = (PAUSE_IMAGE, ownimages.SANDBOX, *BUSYBOX_REFERENCES, ownimages.BUSYBOX)
    return Archive(names, directory / "basic.tar")


def dns(directory: Path, root: Path) -> Archive:
    """Describe the archive of the cluster DNS image for the current sources, without building it."""
    return _archive_of_build(directory, dns_reference(root))


def daemons(directory: Path, root: Path) -> Archive:
    """Describe the archive of the static pod image, which contains cluster DNS and the control plane."""
    return _archive_of_build(directory, daemons_reference(root))


def _archive_of_build(directory: Path, reference: str) -> Archive:
    """Return the archive of one build of our daemons. The image has its fingerprint and `latest` as tags."""
    repository, _, tag = reference.rpartition(":")
    current = f"{repository}:{ownimages.CURRENT_TAG}"
    return Archive((reference, current), directory / f"{repository.rpartition('/')[2]}-{tag}.tar")


def find_build(directory: Path, name: str, tag: str) -> Path | None:
    """Return the archive of the image `clusterdns` or `daemons` with this tag, or None. Raises OSError."""
    builds = {path.stem.partition("-")[2]: path for path in directory.glob(f"{name}-*.tar")}
    if tag == ownimages.CURRENT_TAG:
        return max(builds.values(), key=lambda path: path.stat().st_mtime_ns, default=None)
    return builds.get(tag)


def build_basic(directory: Path) -> None:
    """Build the archive of the pause and busybox unless it is current. Raises ImageError or OSError."""
    archive = basic(directory)
    if archive.path.exists() and not _is_outdated(archive):
        return
    small = replace(busybox_substitute(), references=(*BUSYBOX_REFERENCES, ownimages.BUSYBOX))
    pause = replace(pause_substitute(), references=(PAUSE_IMAGE, ownimages.SANDBOX))
    selftest.write_tested([pause, small], archive.path)


def _is_outdated(archive: Archive) -> bool:
    """Return True if an archive lacks some of its names, because an earlier release has built it."""
    with contextlib.suppress(BadImage), files.opened(archive.path) as opened:
        return not {*archive.references} <= {
            n for each in layout.read_images(opened) for n in each.references
        }
    return False


def build_dns(archive: Archive, root: Path) -> None:
    """Build the cluster DNS image's archive unless it exists. Raises PackingError."""
    if not archive.path.exists() and not shared.fetch(archive.path):
        image = python.daemon_image(
            archive.references, "clusterdns", DNS_PACKAGES, root, others=(*DNS_MODULES, *DNS_LAZY_IMPORTS)
        )
        selftest.write_tested([_with_browser_libraries(image)], archive.path)
        shared.keep(archive.path)


def build_daemons(archive: Archive, root: Path) -> None:
    """Build the archive of the image that contains all daemons, unless it exists. Raises PackingError.

    The image's entrypoint is cluster DNS, so that the add-ons can use it too. A second image would take
    longer to import.
    """
    if not archive.path.exists() and not shared.fetch(archive.path):
        image = python.daemon_image(
            archive.references,
            "clusterdns",
            DAEMONS_PACKAGES,
            root,
            others=DAEMONS_MODULES,
            programs=ROUTER_PROGRAMS,
            named=DAEMONS_PROGRAMS,
        )
        selftest.write_tested([_with_browser_libraries(image)], archive.path)
        shared.keep(archive.path)


def tag_of(reference: str) -> str:
    return reference.rpartition(":")[2]


def remove_others(archive: Archive, in_use: Collection[str] = ()) -> None:
    """Delete all DNS and daemon image archives except `archive` and those of the images `in_use`."""
    kept_tags = {tag_of(reference) for reference in in_use}
    for pattern in ("clusterdns-*.tar", "daemons-*.tar"):
        for other in archive.path.parent.glob(pattern):
            if other != archive.path and other.stem.partition("-")[2] not in kept_tags:
                other.unlink(missing_ok=True)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder:
        sources = Path(__file__).resolve().parents[2]
        try:
            build_dns(dns(Path(folder), sources), sources)
        except (ImageError, OSError) as error:
            sys.exit(f"hardway: {error}")
