"""Finds the files whose place depends on the distribution: a static busybox, runc, CNI plugins, CAs."""

from __future__ import annotations

import os
import struct
import sys
from pathlib import Path

BUSYBOX_NAMES = ("busybox", "busybox.static", "busybox-static")
NO_BUSYBOX = "this machine has no static busybox: `hardway install-packages` provides one"
NO_RUNC = "this machine has no runc: `hardway install-packages` provides it"
CNI_FOLDERS = (
    "/usr/lib/cni",
    "/usr/libexec/cni",
    "/opt/cni/bin",
    "/usr/local/lib/cni",
    "/usr/local/libexec/cni",
)
CNI_PLUGINS = ("bridge", "host-local", "loopback", "portmap")
CA_BUNDLES = (
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
)
RECORD = (
    ".hardway-programs"  # in a folder of programs: a line with the name of each that Hardway has unpacked
)
_PT_INTERP = 3


def is_another_installation(folder: str | Path) -> bool:
    """Return True if the folder has the unpacked programs of Hardway in another virtual environment.

    The README puts a checkout's `.venv/bin` on the PATH. A second checkout must not use those programs,
    because its hosts may not see them, and because they vanish with the first checkout.
    """
    place = Path(os.path.realpath(folder))
    has_programs = os.access(place / RECORD, os.F_OK) and os.access(place.parent / "pyvenv.cfg", os.F_OK)
    return has_programs and place != Path(sys.executable).parent.resolve()


def _listed(variable: str) -> list[Path]:
    return [Path(each) for each in os.environ.get(variable, "").split(os.pathsep) if each.startswith("/")]


def _program_folders() -> list[Path]:
    """Programs that Hardway has unpacked are beside its Python."""
    on_path = [folder for folder in _listed("PATH") if not is_another_installation(folder)]
    return [Path(sys.executable).parent, *on_path, Path("/bin"), Path("/usr/sbin")]


def is_static(program: Path) -> bool:
    """True for a 64-bit program that needs no loader, and so runs in an empty file tree (elf(5))."""
    try:
        with program.open("rb") as file:
            header = file.read(4096)
        table, size, count = struct.unpack_from("=32xQ14xHH", header)
        kinds = [struct.unpack_from("=I", header, table + index * size)[0] for index in range(count)]
    except (OSError, OverflowError, struct.error):
        return False
    return header.startswith(b"\x7fELF\x02") and _PT_INTERP not in kinds


def busybox() -> Path | None:
    """The first busybox that is linked statically."""
    found = (folder / name for folder in _program_folders() for name in BUSYBOX_NAMES)
    return next((each.resolve() for each in found if is_static(each)), None)


def runc() -> Path | None:
    """The first program of that name."""
    found = (folder / "runc" for folder in _program_folders())
    return next((each for each in found if os.access(each, os.X_OK)), None)


def cni_folder() -> Path:
    """The first folder with the standard CNI plugins; $CNI_PATH comes first. Debian's if there is none."""
    folders = [*_listed("CNI_PATH"), *map(Path, CNI_FOLDERS), *(each / "cni" for each in _program_folders())]
    return next(filter(has_cni_plugins, folders), Path(CNI_FOLDERS[0]))


def has_cni_plugins(folder: Path) -> bool:
    """True if the folder has all plugins that a node uses."""
    return all(os.access(folder / name, os.X_OK) for name in CNI_PLUGINS)


def ca_bundle() -> Path | None:
    """The file with the CAs that this machine trusts. Not every Python knows its path."""
    paths = map(Path, (os.environ.get("SSL_CERT_FILE", ""), *CA_BUNDLES))
    return next((path for path in paths if path.is_file()), None)
