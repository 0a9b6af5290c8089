"""The cluster's context in the user's own kubeconfig: `kubeconfig --merge` adds it, `clean` removes it."""

from __future__ import annotations

import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from apimachinery import atomicfile, yamldoc
from deploy.system import invoker
from pki import kubeconfig

SECTIONS = ("clusters", "users", "contexts")
Document = dict[str, Any]


def path(admin: Path) -> Path:
    """The file that kubectl writes: the first existing file of $KUBECONFIG, else the last; or ~/.kube/config.

    The cluster's own kubeconfig `admin`, which the README exports, is skipped.
    """
    files = [Path(each) for each in os.environ.get("KUBECONFIG", "").split(os.pathsep) if each]
    files = [each for each in files if each.resolve() != admin.resolve()] or [invoker.home() / ".kube/config"]
    return next((each for each in files if each.exists()), files[-1])


def context_name(cluster: str) -> str:
    """The name of the cluster's entries in the user's kubeconfig."""
    return f"hardway-{cluster}"


def without(document: Mapping[str, Any], name: str) -> Document:
    """The kubeconfig without the entries called `name`. Pure."""
    rest = dict(document)
    for section in SECTIONS:
        if document.get(section):
            rest[section] = [entry for entry in document[section] if entry.get("name") != name]
    if rest.get("current-context") == name:
        rest["current-context"] = ""
    return rest


def merged(document: Mapping[str, Any], cluster: Mapping[str, Any], name: str) -> Document:
    """Add the only cluster, user and context of the kubeconfig `cluster` under this name. Pure.

    The current context stays, if there is one.
    """
    found = without(document, name)
    parts = {"clusters": "cluster", "users": "user", "contexts": "context"}
    for section, inner in parts.items():
        content = {"cluster": name, "user": name} if inner == "context" else cluster[section][0][inner]
        found[section] = [*(found.get(section) or []), {"name": name, inner: content}]
    current = document.get("current-context") or name
    return {"apiVersion": "v1", "kind": "Config", **found, "current-context": current}


def _read(file: Path) -> Document:
    """Parse a kubeconfig; a missing file is empty. Raises ValueError if it is not one, OSError."""
    try:
        return kubeconfig.read_all(file)
    except FileNotFoundError:
        return {}


def _write(file: Path, document: Document) -> None:
    """Replace the file atomically, readable by the user only. A symbolic link stays."""
    content = yamldoc.write(document)  # it quotes text that kubectl would read as a number
    atomicfile.write(file.resolve(), content, atomicfile.PRIVATE)


def merge(admin: Path, cluster: str) -> tuple[Path, str]:
    """Add the context of a cluster. Returns the file and the context's name. Raises ValueError, OSError."""
    file, name = path(admin), context_name(cluster)
    ours = _read(admin)
    with invoker.acting():
        _write(file, merged(_read(file), ours, name))
    return file, name


def _entry(document: Mapping[str, Any], inner: str, name: str) -> Any:
    """The content of the cluster or user with this name, or None."""
    return next(
        (each.get(inner) for each in document.get(f"{inner}s") or () if each.get("name") == name), None
    )


def advice(admin: Path, cluster: str) -> str:
    """A sentence if the user's context for this cluster has other certificates than the cluster has now."""
    name = context_name(cluster)
    try:
        file = path(admin)
        found, wanted = _read(file), merged({}, _read(admin), name)
        is_ours = _entry(found, "cluster", name)["server"] == _entry(wanted, "cluster", name)["server"]
    except (ValueError, OSError, KeyError, TypeError):  # there is no such context
        return ""
    if not is_ours or _entry(found, "user", name) == _entry(wanted, "user", name):
        return ""
    return f"The context {name} in {file} has older certificates: `hardway kubeconfig --merge` renews it."


def forget(admin: Path, cluster: str) -> None:
    """Remove the context if it belongs to this cluster. Raises ValueError, OSError."""
    file, name = path(admin), context_name(cluster)
    found, ours = _read(file), _read(admin)
    if ours and _entry(found, "user", name) == ours["users"][0]["user"]:
        with invoker.acting():
            _write(file, without(found, name))
