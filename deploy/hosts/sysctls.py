"""Gives a node private copies of the sysctls that a kubelet sets. Writing to the copies has no effect.

These settings belong to the machine's kernel, so hosts must not change them. The copies have the values that
a real node has after its kubelet's first start, so `protectKernelDefaults` behaves as it would on a real
node.
"""

from __future__ import annotations

from pathlib import Path

from componentbase import linux, wellknown

COPIES = Path("/run/kernel-settings")
KUBELET_VALUES = {f"/proc/sys/{name}": f"{value}\n" for name, value in wellknown.KUBELET_SYSCTLS.items()}


def cover(place: Path, text: str) -> None:
    """Hide a kernel setting in /proc/sys by bind-mounting a file with this text over it. Raises OSError."""
    (COPIES / place.name).write_text(text)
    linux.bind(COPIES / place.name, place)


def cover_for_kubelet() -> None:
    """Mount copies over the sysctls that the kubelet sets. Call this inside the host. Raises OSError."""
    # A pod in a user namespace may only mount /proc if the host has a /proc mount with nothing mounted over
    # it. That mount is hidden beneath the copies, so that a search through /run does not enter it.
    flags = linux.MS_NOSUID | linux.MS_NODEV | linux.MS_NOEXEC
    (COPIES / "proc").mkdir(parents=True)
    linux.mount("proc", COPIES / "proc", "proc", flags)
    linux.mount("tmpfs", COPIES, "tmpfs", flags, "mode=755")
    for place, text in KUBELET_VALUES.items():
        if Path(place).exists():
            cover(Path(place), text)
