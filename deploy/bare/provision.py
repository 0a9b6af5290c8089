"""Sets up a bare host's files like a fresh installation. It runs on the host, so symlinks cannot escape.

Only the settings and units listed here are copied from the machine, so the host sees none of the machine's
services, disks and accounts.
"""

from __future__ import annotations

import os
import shutil
import sys
import uuid
from collections.abc import Iterable
from pathlib import Path

from apimachinery import strictpath
from componentbase import linux
from deploy import ROOT
from deploy.bare import aptkey, layout
from deploy.bare.layout import UNITS
from deploy.hosts import allowlist

FILES = Path(__file__).parent / "files"
# A host has its own folders in place of these.
REPLACED = (
    *("/etc", "/root", "/opt/cni", "/usr/local/lib/systemd", "/usr/lib/sysctl.d", "/usr/local/lib/sysctl.d"),
    *(f"{UNITS}{end}" for end in ("", "-generators", "-environment-generators", "-shutdown", ".conf.d")),
    *("/usr/lib/systemd/journald.conf.d", "/usr/share/dbus-1/system-services", "/usr/share/dbus-1/system.d"),
)
# These files must match the machine's programs, so they are copied at every boot. Targets are copied without
# their `.wants` folders.
RENEWED = (
    "etc/ld.so.cache",
    *(f"usr/lib/systemd/system/{name}" for name in ("*.target", "systemd-journald-dev-log.socket")),
    *(f"usr/lib/systemd/system/systemd-{name}.service" for name in ("halt", "poweroff", "reboot", "exit")),
    *(f"usr/lib/systemd/system/systemd-{name}" for name in ("journald.socket", "journal-flush.service")),
    "usr/lib/systemd/system/systemd-sysctl.service",
    *(f"usr/share/dbus-1/system*/org.freedesktop.{name}1.*" for name in ("systemd", "hostname", "login")),
)
AUTHORITIES = "/etc/ssl/certs/ca-certificates.crt"
LINKS = {
    "/etc/pki/tls/certs/ca-bundle.crt": AUTHORITIES,  # for Fedora's programs
    "/etc/mtab": "../proc/self/mounts",
    "/etc/sysctl.d/99-sysctl.conf": "../sysctl.conf",
    "/etc/systemd/system/default.target": f"{UNITS}/multi-user.target",
    "/etc/systemd/system/sshd.service": f"{UNITS}/ssh.service",
    "/etc/systemd/system/multi-user.target.wants/ssh.service": f"{UNITS}/ssh.service",
    f"{UNITS}/dbus-org.freedesktop.hostname1.service": "systemd-hostnamed.service",
    f"{UNITS}/dbus-org.freedesktop.login1.service": "systemd-logind.service",
}
FOLDERS = (
    "/etc/modules-load.d",
    "/etc/modprobe.d",
    "/etc/default",
    "/etc/profile.d",
    "/etc/ssh/sshd_config.d",
)
SYSTEMCTL_NAMES = ("reboot", "poweroff", "halt", "shutdown")


def _private_path(path: str | Path) -> Path:
    return layout.OWN / Path(path).relative_to("/")


def install(name: str) -> None:
    """Write the host's files and mount its private folders. Raises OSError.

    /etc and /root are written only at the first boot.
    """
    for package in sorted(layout.PACKAGES.glob("*")):
        _add_absent(package, Path("/"))
    _add_programs()
    # `update-ca-certificates` keeps only the CAs that it finds in its source folders.
    _copy(layout.KEYS / "ca.pem", Path("/usr/local/share/ca-certificates/hardway.crt"))
    _copy_from_machine(RENEWED)
    _copy_ours("units", _private_path(UNITS))
    if not strictpath.exists(layout.OWN / "installed"):
        _first_boot(name)
        (layout.OWN / "installed").touch()
    _prepare_egress()
    _copy(layout.KEYS / layout.VERSION_DROP_IN, _private_path(f"{UNITS}.conf.d/hardway-version.conf"))
    for path in ("/var/log/journal", "/lib/modules"):
        Path(path).mkdir(exist_ok=True)
    for folder in map(Path, REPLACED):
        _replace(folder)
    aptkey.migrate_keyrings(layout.KEYS)


def _prepare_egress() -> None:
    """Trust the machine's CAs, unless the user changed the CA bundle, and configure containerd's proxy."""
    trusted = _private_path(AUTHORITIES)
    if trusted.is_file() and trusted.read_bytes() == (layout.KEYS / "ca.pem").read_bytes():
        _copy(layout.KEYS / layout.TRUSTED, trusted)
    drop_in = _private_path(UNITS / "containerd.service.d/hardway-proxy.conf")
    drop_in.unlink(missing_ok=True)
    if (layout.KEYS / layout.PROXY_DROP_IN).stat().st_size:
        _copy(layout.KEYS / layout.PROXY_DROP_IN, drop_in)


def _replace(folder: Path) -> None:
    """Mount the host's private copy over a folder, keeping Python and Hardway's sources in it visible."""
    for each in (folder, _private_path(folder)):
        each.mkdir(parents=True, exist_ok=True)
    python = {ROOT, *map(Path, (sys.prefix, sys.base_prefix, *filter(None, sys.path)))}
    for needed in sorted(python | {path.resolve() for path in python}):  # uv's prefix is a symlink
        if folder in needed.parents and needed.is_dir():
            _private_path(needed).mkdir(parents=True, exist_ok=True)
            linux.bind(needed, _private_path(needed))
    # Otherwise the supervisor's mounts stay in the mount table and confuse systemd.
    if folder == Path("/etc"):
        linux.unmount(folder, linux.MNT_DETACH)
    linux.bind(_private_path(folder), folder)


def _copy(source: Path, target: Path) -> None:
    target.parent.mkdir(parents=True, exist_ok=True)
    if source.is_dir() and not source.is_symlink():
        for entry in source.iterdir():
            _copy(entry, target / entry.name)
    else:
        target.unlink(missing_ok=True)
        shutil.copy2(source, target, follow_symlinks=False)


def _copy_ours(name: str, target: Path) -> None:
    """Copy a folder of bundled files with mode 644, since modes in a checkout depend on the umask."""
    for file in filter(Path.is_file, (FILES / name).rglob("*")):
        _copy(file, copy := target / file.relative_to(FILES / name))
        copy.chmod(0o644)


def _copy_from_machine(patterns: Iterable[str]) -> None:
    for path in (path for pattern in patterns for path in Path("/").glob(pattern)):
        _copy(path, _private_path(path))


def _add_absent(source: Path, target: Path) -> None:
    """Copy the files of an unpacked package that do not already exist on the machine."""
    if not os.path.lexists(target):
        _copy(source, target)
    elif source.is_dir() and not source.is_symlink() and source.name not in ("doc", "man", "locale"):
        for entry in source.iterdir():
            _add_absent(entry, target / entry.name)


def _add_programs() -> None:
    folder = Path("/usr/sbin")
    _copy(FILES / "modprobe", folder / "modprobe")
    (folder / "modprobe").chmod(0o755)
    links = dict.fromkeys(SYSTEMCTL_NAMES, "/usr/bin/systemctl")
    # `hardway install-packages` may have unpacked these beside its Python.
    for name in ("ip", "nft", "conntrack", "curl", "iptables", "iptables-save", "iptables-restore"):
        links[name] = shutil.which(name) or ""
    for name, target in links.items():
        if target and not shutil.which(name, path=layout.PATH):
            _link(folder / name, target)


def _link(path: Path, target: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.unlink(missing_ok=True)
    path.symlink_to(target)


def _first_boot(name: str) -> None:
    _copy_from_machine(f"etc/{pattern}" for pattern in (*allowlist.BASIC_SETTINGS, "localtime"))
    _copy_ours("etc", _private_path("/etc"))
    for folder in FOLDERS:
        _private_path(folder).mkdir(parents=True, exist_ok=True)
    for path, target in LINKS.items():
        _link(_private_path(path), target)
    texts = {
        "hostname": f"{name}\n",
        "hosts": f"127.0.0.1\tlocalhost\n127.0.1.1\t{name}\n::1\tlocalhost ip6-localhost ip6-loopback\n",
        "machine-id": f"{uuid.uuid4().hex}\n",
        "resolv.conf": f"nameserver {layout.REGISTRY.address}\n",
        **dict.fromkeys(("fstab", "sysctl.conf"), ""),
    }
    for file, text in texts.items():
        _private_path(f"/etc/{file}").write_text(text)
    _copy(layout.KEYS / "ca.pem", _private_path(AUTHORITIES))
    _copy(layout.KEYS / "ssh.pub", _private_path("/root/.ssh/authorized_keys"))
    if name == layout.JUMPBOX.name:
        _copy(layout.KEYS / "ssh-key.pem", _private_path("/etc/ssh/agent_key"))
    for folder in ("/root", "/root/.ssh"):
        _private_path(folder).chmod(0o700)
