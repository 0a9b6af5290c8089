"""Describes what a reader has made, without the values that differ in every run."""

from __future__ import annotations

import base64
import contextlib
import json
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from cryptography import x509

from deploy.access.control import HostDown
from deploy.bringup.plan import Plan
from deploy.system import namespaces
from deploy.topology import Host
from hardway.labs import solo

FILE, DAEMON, OBJECT, OTHER = "file", "daemon", "object", "other"
Key = tuple[str, str, str]
"""The kind of a thing, its host or namespace, and its name."""
Snapshot = dict[Key, str]

FOLDERS = ("kubernetes", "etcd", "haproxy", "cni", "systemd/system")
RESOURCES = "deploy,pods,services,secrets,configmaps,sa,roles,rolebindings,clusterroles,apiservices,nodes"
FIELDS = ("image", "command", "args", "env", "envFrom", "replicas", "selector", "port", "rules", "subjects")


def take(plan: Plan) -> Snapshot:
    objects = _objects(plan)
    ranges = {each["metadata"]["name"]: each.get("spec", {}).get("podCIDR") for each in objects}
    pki = plan.inventory.directory
    names = {base64.b64encode(file.read_bytes()).decode(): file.name for file in pki.rglob("*.pem")}
    made = [file for file in pki.rglob("*") if file.is_file() and file != plan.state.kubeconfig]
    found = {(FILE, "", str(file)): _content(file, names) for file in made}
    for host in plan.topology.hosts:
        with contextlib.suppress(HostDown):
            for key, value in _of_host(plan, host, names):
                found[key] = value.replace(ranges.get(host.name) or "ITS RANGE", "ITS RANGE")
    for each in objects:
        metadata = each["metadata"]
        if not {"generateName", "deletionTimestamp"} & metadata.keys():
            name = f"{each['kind']}/{metadata['name']}"
            found[OBJECT, metadata.get("namespace", ""), name] = json.dumps(list(_fields(each)))
    return found


def _of_host(plan: Plan, host: Host, names: dict[str, str]) -> Iterator[tuple[Key, str]]:
    root = plan.root(host)
    files = [file for folder in FOLDERS for file in (root / "etc" / folder).rglob("*")]
    for file in (*files, root / "etc/hosts", root / "etc/containerd/config.toml"):
        if file.is_symlink() or file.is_file():
            yield (FILE, host.name, str(file.relative_to(root))), _content(file, names)
    for name, unit in plan.control(host).call("status")["units"].items():
        if unit["state"] != "stopped":
            yield (DAEMON, host.name, name), "started"
    yield (OTHER, host.name, "images"), str(len(list(root.glob("var/lib/containerd/*/blobs/sha256/*"))))
    if host == solo.HOST:
        for name in solo.DAEMONS:
            if process := _output(plan, host, "pgrep", "--oldest", "--list-full", "--exact", name[:15]):
                yield (OTHER, host.name, name), process.partition(" ")[2]
        tables = _output(plan, host, "nft", "list", "tables")
        yield (OTHER, host.name, "tables"), str(sorted(re.findall(r"ip (byhand|kube-proxy)\n", tables)))


def _content(file: Path, names: dict[str, str]) -> str:
    if file.is_symlink():
        return "link"
    text = file.read_text(errors="replace")
    if text.startswith("-----BEGIN CERTIFICATE"):
        certificate = x509.load_pem_x509_certificate(text.encode())
        extensions = [each for each in certificate.extensions if "KeyIdentifier" not in str(each)]
        text = f"{certificate.subject} {certificate.issuer} {extensions}"
    elif text.startswith("-----BEGIN"):
        text = "key"
    text = re.sub(r"(?<=: )[A-Za-z0-9+/=]{40,}", lambda match: names.get(match[0], "random"), text)
    return f"{file.stat().st_mode:o} {text}"


def _output(plan: Plan, host: Host, *command: str) -> str:
    inside = namespaces.inside(plan.control(host).pid(), command)
    return subprocess.run(inside, capture_output=True, text=True, timeout=120, check=False).stdout


def kubectl(plan: Plan, *arguments: str) -> str:
    """Call the API server of the first controller that runs one. The result is empty if none does."""
    for host in plan.topology.hosts:
        if not any(plan.state.host(host.name).glob("var-log/*apiserver.log")):
            continue
        options = ("--kubeconfig=/etc/kubernetes/admin.kubeconfig", "--server=https://127.0.0.1:6443")
        if _output(plan, host, "kubectl", *options, "get", "--raw=/api/v1/nodes", "--request-timeout=10s"):
            return _output(plan, host, "kubectl", *options, "--cache-dir=/tmp/snapshot", *arguments)
    return ""


def _objects(plan: Plan) -> list[Any]:
    listed = kubectl(plan, "get", RESOURCES, "--all-namespaces", "--output=json")
    return list(json.loads(listed)["items"]) if listed else []


def _fields(value: Any) -> Iterator[object]:
    """The values of FIELDS in an object. Aggregated roles fill themselves."""
    if isinstance(value, list):
        for item in value:
            yield from _fields(item)
    elif isinstance(value, dict) and "aggregationRule" not in value:
        for name, item in value.items():
            if name in FIELDS:
                yield item
            elif name not in ("status", "metadata"):
                yield from _fields(item)
