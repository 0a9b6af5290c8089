"""Builds offline substitutes for common public images, plus a toolbox and HAProxy, from Debian packages.

A repository has one image, which is served only for the tags that fit its version, unless the topology allows
any tag. A tag that cannot exist upstream is always rejected, because tutorials use such tags to demonstrate a
failing rollout.
"""

from __future__ import annotations

import hashlib
import platform
import re
import subprocess
from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path

from deploy.images import python, selftest, standard
from deploy.images.errors import ImageError
from deploy.images.oci import Entry, Image
from deploy.system import debs, unfinished
from ociimage import files, layout, ownimages, substitutes

BUILT_ON_HOST = Path("/var/lib/standins")  # where a host keeps the archives that it has built for pulls
NGINX = Path(__file__).parent / "nginx"
PROXY_REFERENCE = f"{ownimages.REGISTRY}/{ownimages.PROXY}"
AUTHORITIES = Path("/etc/ssl/certs/ca-certificates.crt")
# The shell of Debian's busybox prefers its own `nc` and `nslookup` to those on the PATH.
MACHINE_PROGRAMS = ("sh", "bash", "curl")
PASSWD = b"""root:x:0:0:root:/root:/bin/sh
www-data:x:33:33::/var/www:/bin/false
nginx:x:101:101::/:/bin/false
nobody:x:65534:65534::/:/bin/false
"""
GROUP = b"root:x:0:\nwww-data:x:33:\nnginx:x:101:\nnogroup:x:65534:\nnobody:x:65534:\n"


def _common() -> list[Entry]:
    """Return the image entries for the shells, curl and busybox.

    Add them last, because the first entry for a path wins.
    """
    trusted = [Entry(str(AUTHORITIES), 0o644, source=AUTHORITIES)] if AUTHORITIES.exists() else []
    return [
        Entry("etc/passwd", 0o644, content=PASSWD),
        Entry("etc/group", 0o644, content=GROUP),
        Entry("etc/nsswitch.conf", 0o644, content=b"hosts: files dns\n"),
        *(Entry(f"bin/{name}", link="busybox") for name in standard.LAUNCHERS),  # `sh` is not busybox here
        *trusted,
        *python.program_entries(MACHINE_PROGRAMS),
        *standard.busybox_image().entries,
    ]


def _nginx(spare: Path) -> Image:
    tree = debs.unpacked("nginx", "nginx-common", spare=spare)
    if not (tree / "usr/sbin/nginx").exists():  # on Ubuntu 22.04, `nginx` only depends on this package
        tree = debs.unpacked("nginx-core", "nginx-common", spare=spare)
    included = ("mime.types", "fastcgi_params", "scgi_params", "uwsgi_params")
    entries = [
        *python.unpacked_entries(tree, {"usr/lib/nginx/nginx": "usr/sbin/nginx"}),
        *(Entry(f"etc/nginx/{name}", 0o644, source=tree / "etc/nginx" / name) for name in included),
        Entry("usr/sbin/nginx", source=NGINX / "nginx.sh"),
        Entry("docker-entrypoint.sh", source=NGINX / "entrypoint.sh"),
        Entry("docker-entrypoint.d/10-listen-on-ipv6-by-default.sh", source=NGINX / "ipv6.sh"),
        Entry("docker-entrypoint.d/20-envsubst-on-templates.sh", source=NGINX / "templates.sh"),
        Entry("usr/share/nginx/default.conf", 0o644, source=NGINX / "default.conf"),
        Entry("etc/nginx/nginx.conf", 0o644, source=NGINX / "nginx.conf"),
        Entry("etc/nginx/conf.d/default.conf", 0o644, source=NGINX / "default.conf"),
        Entry("usr/share/nginx/html/index.html", 0o644, source=NGINX / "index.html"),
        Entry("var/log/nginx/access.log", link="/dev/stdout"),
        Entry("var/log/nginx/error.log", link="/dev/stderr"),
        # Pods with a read-only root file system mount volumes at the paths that the public image writes to.
        Entry("var/cache/nginx"),
        Entry("var/lib/nginx", link="../cache/nginx"),
        Entry("run"),
        Entry("var/run", link="../run"),
    ]
    return replace(
        standard.as_substitute(
            standard.busybox_image(), standard.version_in(tree / "usr/sbin/nginx", b"nginx/")
        ),
        entries=[*entries, *_common()],
        entrypoint=("/docker-entrypoint.sh",),
        command=("nginx", "-g", "daemon off;"),
        test=("/usr/lib/nginx/nginx", "-v"),
        ports=("80/tcp",),
        stop_signal="SIGQUIT",
    )


def _toolbox(spare: Path) -> Image:
    tree = debs.unpacked("bind9-dnsutils", "netcat-openbsd", spare=spare)
    nc = "bin/nc.openbsd" if (tree / "bin/nc.openbsd").exists() else "usr/bin/nc.openbsd"
    programs = python.unpacked_entries(
        tree, {"bin/dig": "usr/bin/dig", "bin/nslookup": "usr/bin/nslookup", "bin/nc": nc}
    )
    return replace(
        standard.busybox_image(),
        entries=[*programs, *_common()],
        command=("bash",),
        test=("/bin/bash", "-c", "dig -v && curl --version"),
    )


def _haproxy(_: Path) -> Image:
    """Assemble the Ingress proxy image from the machine's HAProxy, which the load balancer needs anyway."""
    small = standard.busybox_image()
    entries = [*python.program_entries(["haproxy"]), *small.entries]
    return replace(
        small, entries=entries, command=("haproxy", "-v"), test=("/bin/haproxy", "-v"), stop_signal="SIGUSR1"
    )


@dataclass(frozen=True)
class Recipe:
    """Describes a substitute image: a regular expression for its tags, and the function that builds it.

    The function receives a fallback folder for packages, in case the user cannot write anywhere else.
    """

    tags: str
    image: Callable[[Path], Image]


_NGINX_VERSION = r"1(\.([7-9]|[12][0-9]|3[01])(\.1?[0-9])?)?"
_NGINX_KIND = r"(alpine(3\.[12][0-9])?(-slim)?|bullseye|bookworm|trixie)"
_BUSYBOX_VERSION = r"1(\.(2[1-9]|3[0-8])(\.[0-4])?)?"
_BUSYBOX_KIND = "(glibc|musl|uclibc)"
_BUSYBOX = Recipe(
    rf"latest|{_BUSYBOX_KIND}|(stable|{_BUSYBOX_VERSION})(-{_BUSYBOX_KIND})?",
    lambda _: standard.busybox_substitute(),
)
_PROGRAMS = {
    "nginx": Recipe(rf"latest|{_NGINX_KIND}|(stable|mainline|{_NGINX_VERSION})(-{_NGINX_KIND})?", _nginx),
    "busybox": _BUSYBOX,
    "pause": Recipe(r"latest|[12]\.0|3\.([0-9]|10)(\.1)?", lambda _: standard.pause_substitute()),
}
OTHER_REGISTRIES = tuple(dict.fromkeys(prefix.partition("/")[0] for prefix in substitutes.KUBERNETES))
OWN_PREFIX = "hardway/substitutes/"  # the repositories behind `ociimage.substitutes.own_name`
# Repositories on docker.io are listed without their registry, and all others include it.
RECIPES = {
    **{name.removeprefix("docker.io/"): _PROGRAMS[program] for name, program in substitutes.PROGRAMS.items()},
    **{f"{OWN_PREFIX}{program}": recipe for program, recipe in _PROGRAMS.items()},
    "hardway/busybox": Recipe("1", lambda _: standard.busybox_substitute()),
    "hardway/haproxy": Recipe("1", _haproxy),
    "hardway/pause": Recipe("1", lambda _: standard.pause_substitute()),
    "hardway/toolbox": Recipe("latest|1", _toolbox),
}


def full_name(repository: str, tag: str) -> str:
    """Return the name of an image with its registry. `repository` is written as in `RECIPES`. Pure."""
    has_registry = repository.partition("/")[0] in OTHER_REGISTRIES
    return f"{repository}:{tag}" if has_registry else f"docker.io/{repository}:{tag}"


def has(repository: str, tag: str) -> bool:
    """Return True if `build` can provide a substitute image for this repository and tag."""
    return repository in RECIPES and re.fullmatch(RECIPES[repository].tags, tag) is not None


def stands_in(repository: str) -> bool:
    """Return True if a repository is that of a public image or of its substitute. Pure."""
    return repository.startswith(OWN_PREFIX) or not repository.startswith("hardway/")


def version_of(archive: Path) -> str:
    """Return the version of the program in a substitute's archive (blocking). Raises BadImage or OSError."""
    with files.opened(archive) as opened:
        return version_in(layout.read_images(opened)[0])


def version_in(image: layout.Image) -> str:
    """Return the version of a substitute's program, or "" for any other image. Pure."""
    labels = (image.config.get("config") or {}).get("Labels") or {}
    return str(labels.get(substitutes.LABEL, ""))


def fits(repository: str, tag: str, version: str) -> bool:
    """Return True if an image with this version may be served under this tag by default. Pure."""
    return not stands_in(repository) or substitutes.fits(repository.rpartition("/")[2], tag, version)


def build(repository: str, directory: Path) -> Path:
    """Return the path of a substitute image's OCI archive in `directory`, building it if needed.

    This call blocks, and is safe for concurrent callers. Raises ImageError.
    """
    if repository not in RECIPES:
        raise ImageError(f"there is no substitute image for {repository}, only for {', '.join(RECIPES)}")
    name = repository.rpartition("/")[2]
    try:
        archive = directory / f"lesson-{name}-{_fingerprint()}.tar"
        if not archive.exists():
            image = RECIPES[repository].image(directory / "debs")
            _write(replace(image, references=(full_name(repository, "latest"),)), archive)
            for older in set(directory.glob(f"lesson-{name}-*.tar")) - {archive}:
                older.unlink(missing_ok=True)
    except (debs.DebError, python.PackingError, OSError, subprocess.SubprocessError) as error:
        raise ImageError(f"cannot build {name}: {error}") from error
    return archive


def proxy_archive(directory: Path) -> standard.Archive:
    """Build the Ingress add-on's HAProxy image if needed, for nodes that cannot pull it.

    Raises ImageError.
    """
    archive = standard.Archive((PROXY_REFERENCE,), directory / f"ingress-proxy-{_fingerprint()}.tar")
    try:
        if not archive.path.exists():
            _write(replace(_haproxy(directory), references=archive.references), archive.path)
    except python.PackingError as error:
        raise ImageError(f"cannot build haproxy: {error}") from error
    for older in set(directory.glob("ingress-proxy-*.tar")) - {archive.path}:
        older.unlink(missing_ok=True)
    return archive


def _fingerprint() -> str:
    """Return a 12-digit hash of the recipes, scripts and architecture used for the substitute images."""
    digest = hashlib.sha256(platform.machine().encode())
    for path in (Path(__file__), Path(standard.__file__), *standard.SCRIPTS, *sorted(NGINX.iterdir())):
        digest.update(path.read_bytes())
    return digest.hexdigest()[:12]


def _write(image: Image, archive: Path) -> None:
    archive.parent.mkdir(parents=True, exist_ok=True)
    # Two processes may build the same image at once, so each writes its layers to its own folder.
    with unfinished.folder_in(archive.parent) as folder:
        made = Path(folder) / archive.name
        selftest.write_tested([image], made)
        made.replace(archive)
