"""Checks the machine before the kubelet starts, and sets the limits of its own process. Blocking."""

from __future__ import annotations

import logging
import resource
from collections.abc import Callable
from pathlib import Path

from componentbase import wellknown
from kubelet.base import defaults
from kubelet.base.directories import read_text
from kubelet.config.file import ConfigurationError, KubeletConfig
from kubelet.linux import cgroups

log = logging.getLogger(__name__)


def check(config: KubeletConfig, proc: Path = Path("/proc"), mount: Path = cgroups.MOUNT) -> None:
    """Raise `ConfigurationError` if the configuration does not allow this machine."""
    if config.fail_cgroup_v1 and cgroups.version(mount) == 1:
        raise ConfigurationError(
            "kubelet is configured to not run on a host using cgroup v1: set failCgroupV1: false"
        )
    if config.fail_swap_on and swap_is_on(proc):
        raise ConfigurationError(
            "running with swap on is not supported, please disable swap or set failSwapOn: false"
        )
    _refuse_flex_volumes(Path(config.volume_plugin_dir))
    for name, wanted in wellknown.KUBELET_SYSCTLS.items() if config.protect_kernel_defaults else ():
        found = read_text(proc / "sys" / name)
        if found != wanted:
            flag = name.replace("/", ".")
            raise ConfigurationError(f"protectKernelDefaults: {flag} is {found or 'absent'}, not {wanted}")


def _refuse_flex_volumes(directory: Path) -> None:
    """Guides name a folder for FlexVolume drivers, and leave it empty. Only a driver would be missed."""
    driver = next(directory.glob("*~*"), None)  # their folders are called vendor~driver
    if driver and directory != Path(wellknown.FLEX_VOLUME_PLUGINS):
        raise ConfigurationError(f"volumePluginDir: FlexVolume is not supported, but {driver} is a driver")


def swap_is_on(proc: Path) -> bool:
    """True if the machine uses swap. The first line of the file is a heading."""
    return len(read_text(proc / "swaps").splitlines()) > 1


def settle(config: KubeletConfig) -> None:
    """Apply the configured limits to this process. If one cannot be set, log a warning."""
    steps: dict[str, Callable[[], None]] = {
        "maxOpenFiles": lambda: _open_files(config.max_open_files),
        "oomScoreAdj": lambda: _oom_score(config.oom_score_adj),
        "kubeletCgroups": lambda: _join(config.kubelet_cgroup),
    }
    if (config.memory_throttling or config.memory_reservation != "None") and cgroups.version() == 1:
        log.warning("memoryThrottlingFactor and memoryReservationPolicy have no effect with cgroup version 1")
    for name, step in steps.items():
        try:
            step()
        except (OSError, ValueError) as error:
            log.warning("%s not applied: %s", name, error)


def _open_files(wanted: int) -> None:
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    most = wanted if hard == resource.RLIM_INFINITY else min(wanted, hard)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, hard))


def _oom_score(wanted: int | None) -> None:
    """By default, the kernel kills any pod before the kubelet."""
    try:
        Path("/proc/self/oom_score_adj").write_text(str(defaults.OOM_SCORE if wanted is None else wanted))
    except PermissionError:
        if wanted is not None:  # otherwise every kubelet in a container or without root would warn
            raise


def _join(group: str) -> None:
    if not group:
        return
    if cgroups.version() == 1:
        cgroups.apply(group, cgroups.Limits(shares=1024))
    for hierarchy in cgroups.hierarchies():
        path = hierarchy / group.lstrip("/")
        if path.is_dir() or cgroups.version() == 2:
            path.mkdir(parents=True, exist_ok=True)
            (path / "cgroup.procs").write_text("0")
