"""Starts a machine's units, and waits until they are healthy."""

from __future__ import annotations

import contextlib
import hashlib
import json
import re
import ssl
import sys
import time
import urllib.error
import urllib.request
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from deploy.machines.installer.machine import (
    IMAGES,
    INSTALLED,
    JOIN,
    KEPT,
    MADE,
    STARTED,
    TIMEOUT,
    UNITS,
    Deadline,
    active,
    ctr,
    read,
    run,
    write,
)
from deploy.machines.installer.records import record

RESPONSE_TIMEOUT = 15.0  # seconds per response; without etcd, an API server takes 5 s to report it
POLL = 0.2
LOG_LINES = 8


def fingerprint(unit: Mapping[str, Any], manifest: Mapping[str, Any]) -> str:
    """Return a digest of a unit's service file and the files it refers to, to detect a needed restart."""
    pending, seen = [f"{UNITS}/{unit['name']}.service"], {}
    while pending:
        path = pending.pop()
        if path not in seen:
            seen[path] = Path(path).read_bytes()
            text = seen[path].decode(errors="replace")
            pending += [one for one in manifest["files"] if re.search(re.escape(one) + r"(?![\w.-])", text)]
    digest = hashlib.sha256(manifest["environment"].encode() if unit["python"] else b"")
    for path in sorted(seen):
        digest.update(path.encode() + b"\0" + seen[path])
    return digest.hexdigest()


def joining(service: str) -> str:
    """Return the systemd drop-in that makes etcd join an existing cluster instead of creating one."""
    command = re.search(r"^ExecStart=(?:.*\\\n)*.*\n", service, re.MULTILINE)
    assert command is not None
    found = command[0].replace("--initial-cluster-state=new", "--initial-cluster-state=existing")
    return f"[Service]\nExecStart=\n{found}"


def start(manifest: Mapping[str, Any], units: Sequence[Mapping[str, Any]]) -> None:
    """Start these units of a manifest in order, and restart those whose files have changed."""
    names = [unit["name"] for unit in units]
    JOIN.unlink(missing_ok=True)
    if manifest["joins"]:
        write(JOIN, joining((UNITS / "etcdlite.service").read_text()).encode(), 0o644)
    run("systemctl", "daemon-reload")
    run("systemctl", "enable", "--quiet", *names)
    started = read(STARTED, {})
    wanted = {unit["name"]: fingerprint(unit, manifest) for unit in units}
    # Stop each unit before the units it depends on, so that it can complete its requests.
    for name in reversed(names):
        if started.get(name) != wanted[name] and active(name):
            print(f"stopping {name}", flush=True)
            run("systemctl", "stop", name)
    for name in names:
        if started.get(name) != wanted[name] or not active(name):
            print(f"starting {name}", flush=True)
            run("systemctl", "restart", name)
            started[name] = wanted[name]
            write(STARTED, json.dumps(started).encode())
        if name == "containerd":
            load_images(manifest["images"])
            # Packages from version 0.8.0 do not have this field.
            for arguments in manifest.get("pinning", ()):
                run("ctr", "-n", "k8s.io", *arguments)


def load_images(images: Mapping[str, Sequence[str]]) -> None:
    """Import the images that containerd is missing. The first call records the images it already had."""
    deadline = Deadline(TIMEOUT)
    while (present := ctr("images", "list", "-q")) is None:
        if deadline.is_over():
            sys.exit("containerd is not responding; check /var/log/containerd.log")
        time.sleep(POLL)
    if record()["images"] is None:
        write(KEPT / MADE, json.dumps({**record(), "images": present}).encode())
    for name, references in images.items():
        if not set(references) <= set(present):
            print(f"loading the image {references[0]}", flush=True)
            real = pulled_images(ctr("images", "list") or [], references)
            run("ctr", "-n", "k8s.io", "images", "import", str(IMAGES / name))
            for tag, pin in real.items():  # a substitute in the archive must not replace the real image
                run("ctr", "-n", "k8s.io", "images", "tag", "--force", pin, tag)


def pulled_images(listing: Sequence[str], tags: Sequence[str]) -> dict[str, str]:
    """Map the pulled public tags to their digest references, given the words of `ctr images list`."""
    rows = zip(listing, listing[1:], listing[2:], strict=False)
    digests = {name: digest for name, kind, digest in rows if kind.startswith("application/")}
    pins = {tag: f"{tag.rpartition(':')[0]}@{digests.get(tag)}" for tag in tags}
    return {
        tag: pin for tag, pin in pins.items() if pin in digests and not tag.startswith("hardway.internal/")
    }


def problem(unit: Mapping[str, Any]) -> str:
    """Return the reason why a unit is not healthy yet, or "" if it is healthy."""
    if not active(unit["name"]):
        return "does not run"
    if not unit["health"]:
        return ""
    # These are loopback connections, and they carry no secrets.
    context = ssl._create_unverified_context()
    direct = urllib.request.build_opener(
        urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context)
    )
    try:
        with direct.open(unit["health"], timeout=RESPONSE_TIMEOUT) as response:
            return "" if response.status == 200 else f"responds with {response.status}"
    except urllib.error.HTTPError as error:
        with error:
            body = error.read().decode(errors="replace")
        failed = re.findall(r"^\[-\](\S+)", body, re.MULTILINE)
        return f"responds with {error.code}" + (
            f", since this is not ready: {', '.join(failed)}" if failed else ""
        )
    except OSError as error:
        return str(getattr(error, "reason", error))


def await_units(units: Sequence[Mapping[str, Any]], timeout: float) -> bool:
    """Wait until all units are healthy. Returns False if none becomes healthy for `timeout` seconds.

    On a timeout, prints the unhealthy units with the last lines of their logs.
    """
    deadline, waiting = Deadline(timeout), {unit["name"]: unit for unit in units}
    while waiting:
        reasons = {name: problem(unit) for name, unit in waiting.items()}
        for name, reason in reasons.items():
            if not reason:
                print(f"{name} works", flush=True)
                del waiting[name]
                deadline = Deadline(timeout)
        if waiting and deadline.is_over():
            for name in waiting:
                print(f"{name} does not work: {reasons[name]}")
                with contextlib.suppress(OSError):
                    lines = Path(f"/var/log/{name}.log").read_text(errors="replace").splitlines()
                    print("".join(f"    {line[:200]}\n" for line in lines[-LOG_LINES:]), end="")
            return False
        time.sleep(POLL if waiting else 0)
    return True


def status() -> list[dict[str, str]]:
    """List each unit with the reason why it is unhealthy, which is empty for a healthy unit."""
    return [
        {"name": unit["name"], "lacking": problem(unit)} for unit in read(INSTALLED, {"units": []})["units"]
    ]
