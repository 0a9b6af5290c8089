"""Logs in to iSCSI targets with open-iscsi, and out again. Blocking; the functions raise OSError.

A node has one session with each target, through an interface record (`iface`) that the kubelet makes. So the
kubelet knows its sessions by name, and closes no other. The file `<directory>/<iface>/<uid>` records that a
pod uses one. It is there from before the login until after the logout.
"""

from __future__ import annotations

import contextlib
import hashlib
import re
import secrets
import time
from collections.abc import Mapping
from pathlib import Path

from apimachinery import atomicfile
from kubelet.volumes.intree.tools import Source, ToolError, Use, run

SESSIONS = Path("/sys/class/iscsi_session")
DEVICES = Path("/dev")
PORT = 3260
SCAN_SECONDS = 15.0
CHAP = tuple(f"node.session.auth.{name}" for name in ("username", "password", "username_in", "password_in"))
EXISTS = 15  # an exit status of iscsiadm(8)
# These become names of files in the records of iscsiadm.
_NAME = re.compile(r"\w[\w.:-]*", re.ASCII)


def portals(source: Source) -> list[str]:
    """The addresses of the target, each with its port. Pure."""
    named = [source["targetPortal"], *(source.get("portals") or ())]
    return list(dict.fromkeys(each if ":" in each else f"{each}:{PORT}" for each in named))


def iface_of(source: Source, node: str) -> str:
    """The name of the interface record for a target. `node` distinguishes nodes that share a kernel. Pure."""
    text = "\n".join([node, portals(source)[0], source["iqn"], source.get("initiatorName") or ""])
    return f"kubelet-{hashlib.sha256(text.encode()).hexdigest()[:16]}"


def _own_id(use: Use) -> str:
    """A random text that this kubelet keeps. Nodes of two clusters can have all other names in common."""
    file = use.directory.with_suffix(".id")
    with use.lock(file.name):
        if not file.exists():
            atomicfile.write(file, secrets.token_hex(16).encode())
        return file.read_text()


def device(source: Source, use: Use) -> Path:
    """The block device of a volume."""
    iface = iface_of(source, f"{_own_id(use)}{use.node}")
    with use.lock(iface):
        return connect(source, use.secret, use.directory / iface / use.uid)


def connect(source: Source, secret: Mapping[str, str], mark: Path) -> Path:
    """Log in if necessary, and find the device. `mark` is the pod's file for the session."""
    if (source.get("iscsiInterface") or "default") != "default":
        raise ToolError(f"iscsiInterface {source['iscsiInterface']!r} is not supported, only default is")
    for name in (*portals(source), source["iqn"], source.get("initiatorName") or "none"):
        if not _NAME.fullmatch(name):
            raise ToolError(f"{name!r} is no address or name of iSCSI")
    iface, lun = mark.parent.name, int(source.get("lun", 0))
    mark.parent.mkdir(mode=0o750, parents=True, exist_ok=True)
    mark.touch()
    if (session := _session(iface)) is None:
        _log_in(source, secret, iface)
    elif _device(session, lun) is None:
        run("iscsiadm", "-m", "session", "-r", _number(session), "--rescan")
    until = time.monotonic() + SCAN_SECONDS
    while time.monotonic() < until:
        if (session := _session(iface)) and (found := _device(session, lun)):
            return found
        time.sleep(0.2)
    raise ToolError(f"target {source['iqn']} has no disk with LUN {lun}")


def _log_in(source: Source, secret: Mapping[str, str], iface: str) -> None:
    record = ("iscsiadm", "-m", "iface", "-I", iface)
    run(*record, "-o", "new", good=(0, EXISTS))
    if initiator := source.get("initiatorName"):
        run(*record, "-o", "update", "-n", "iface.initiatorname", "-v", initiator)
    # The kubelet repeats a failed login itself, and after a reboot it logs in when a pod needs that.
    settings = {"node.startup": "manual", "node.session.initial_login_retry_max": "1"}
    if source.get("chapAuthSession"):
        settings |= {"node.session.auth.authmethod": "CHAP", **{k: secret[k] for k in CHAP if k in secret}}
    updates = [word for name, value in settings.items() for word in ("-n", name, "-v", value)]
    failures = []
    for portal in portals(source):
        node = ("iscsiadm", "-m", "node", "-T", source["iqn"], "-p", portal, "-I", iface)
        try:
            run(*node, "-o", "new")
            run(*node, "-o", "update", *updates)
            run(*node, "--login", good=(0, EXISTS))
            return
        except ToolError as error:
            failures.append(f"{portal}: {error}")
    raise ToolError("; ".join(failures))


def disconnect(mark: Path) -> None:
    """A pod no longer uses a session. If it was the last one, log out and delete the records."""
    if any(each != mark for each in mark.parent.iterdir()):
        mark.unlink()
        return
    iface = mark.parent.name
    if session := _session(iface):
        run("iscsiadm", "-m", "session", "-r", _number(session), "--logout")
    for kind in ("node", "iface"):
        with contextlib.suppress(ToolError):  # the login may have failed before there was a record
            run("iscsiadm", "-m", kind, "-I", iface, "-o", "delete")
    mark.unlink()
    mark.parent.rmdir()


def _session(iface: str) -> Path | None:
    for session in SESSIONS.glob("session*"):
        with contextlib.suppress(OSError):  # another one is just opening or closing
            if (session / "ifacename").read_text().strip() == iface:
                return session
    return None


def _number(session: Path) -> str:
    return session.name.removeprefix("session")


def _device(session: Path, lun: int) -> Path | None:
    disks = (DEVICES / each.name for each in session.glob(f"device/target*/*:{lun}/block/*"))
    return next((disk for disk in disks if disk.exists()), None)
