"""Stops a machine's units, and removes everything that the installer recorded as its own."""

from __future__ import annotations

import contextlib
import json
import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from deploy.machines.installer.machine import (
    BEFORE,
    CONTAINERD,
    ETCD_DATA,
    HOME,
    IMAGES,
    INSTALLED,
    JOIN,
    KEPT,
    KUBELET,
    MADE,
    RUNTIME,
    STARTED,
    TASKS,
    attempt,
    content,
    ctr,
    entries,
    erase,
    mounts,
    read,
    shims,
    write,
)
from deploy.machines.installer.records import give_back, record

OTHER_OWN_NAMES = ("environment", "files", "install.py", ".before.new", "undoing")  # our other names in KEPT
KERNEL_CLEANUP = {  # the commands that remove the rules and routes that each unit leaves behind
    "kubelet": ("nft delete table ip kubelet-firewall",),
    "kubeproxy": (
        "nft delete table ip kube-proxy",
        "nft delete table ip hardway-policy",
        *(f"nft delete table {family} hardway-link-local" for family in ("ip6", "bridge")),
    ),
    "podnetwork": ("nft delete table ip hardway-podnetwork", "ip route flush proto 136"),
}


def stop() -> list[str]:
    """Stop all units in reverse order, and return their names. containerd keeps running if others use it."""
    names = [unit["name"] for unit in read(INSTALLED, {"units": []})["units"]]
    for name in reversed(names):
        is_shared = name == "containerd" and set(shims().values()) - {"k8s.io"}
        attempt("systemctl", "disable", "--quiet", *([] if is_shared else ["--now"]), name)
    if "kubelet" in names:
        stop_pods()
    return names


def stop_pods() -> None:
    """Kill the pods' containers, which outlive containerd and the kubelet, and unmount their mounts."""
    specs = [read(path, {}).get("linux", {}) for path in TASKS.glob("k8s.io/*/config.json")]
    networks = [Path(each.get("path", "")) for spec in specs for each in spec.get("namespaces", ())]
    for shim in (pid for pid, namespace in shims().items() if namespace == "k8s.io"):
        children = b" ".join(content(file) or b"" for file in Path(f"/proc/{shim}/task").glob("*/children"))
        for pid in (*map(int, children.split()), shim):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, 9)
    ours = {TASKS / "k8s.io", RUNTIME / "io.containerd.grpc.v1.cri", KUBELET.resolve()}
    pinned = {path.resolve() for path in networks if path.name.startswith("cni-")}
    for mount in mounts():
        if mount in pinned or not ours.isdisjoint(mount.parents):
            attempt("umount", "--lazy", str(mount))
    attempt("ip", "link", "delete", "cni0")


def empty_containerd(made: Mapping[str, Any]) -> None:
    """Remove the pods' containers and images, and all of containerd's data if nobody else has used it."""
    attempt("systemctl", "start", "containerd")
    namespaces = ctr("namespaces", "list", "-q") or [path.name for path in CONTAINERD.glob("*.v2.task/*")]
    for name in ctr("containers", "list", "-q") or ():
        ctr("tasks", "delete", "--force", name)
        ctr("containers", "delete", name)
    if made["images"] is not None:
        ctr("images", "delete", "--sync", *set(ctr("images", "list", "-q") or ()) - set(made["images"]))
    stop()
    if "empty" in made["units"]["containerd"] and set(namespaces) <= {"k8s.io"}:
        erase(*CONTAINERD.glob("io.containerd.*"), CONTAINERD / "opt", CONTAINERD / "tmpmounts")


def remove() -> list[str]:
    """Stop all units, remove them with their data, and restore the files that they replaced."""
    names, made = stop(), record()
    erase(KEPT / "incoming")
    for command in (each for unit in made["units"] for each in KERNEL_CLEANUP.get(unit, ())):
        attempt(*command.split())
    if names or (KEPT / MADE).exists():
        if "containerd" in names:
            empty_containerd(made)
        erase(*(entries(KUBELET) if "kubelet" in names else ()))
        erase(
            *([ETCD_DATA / "member", ETCD_DATA / "member.part", JOIN] if "etcdlite" in made["units"] else ())
        )
        erase(*(HOME / name for each in made["environments"] for name in (each, f".{each}.new", "current")))
        write(KEPT / MADE, json.dumps(made).encode())
        erase(INSTALLED)
        give_back(list(made["units"]), list(made["files"]))
        erase(*(KEPT / name for name in OTHER_OWN_NAMES), STARTED, IMAGES, BEFORE, KEPT / MADE)
    data = [
        folder for unit, folder in (("etcdlite", ETCD_DATA), ("kubelet", KUBELET)) if unit in made["units"]
    ]
    for folder in (*sorted(made["folders"], reverse=True), *data, HOME, KEPT):
        with contextlib.suppress(OSError):
            Path(folder).rmdir()
    return names
