"""The cluster's entries in the user's kubeconfigs: `kubeconfig --merge` adds a context, `clean` removes it.

The credentials always come from the commands' own kubeconfig, never from a file that the user edits.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from deploy.plan.state import State
from deploy.system import invoker
from pki import exported, kubeconfig
from pki.exported import Document, entries
from pki.kubeconfig import Kubeconfig

RESCUED = "yours.kubeconfig"  # in the state folder: what `clean` keeps of the exported file


def path(state: State) -> Path:
    """The file that kubectl writes: the first existing file of $KUBECONFIG, else the last; or ~/.kube/config.

    The files that our clusters export are skipped, since each goes with its cluster.
    """
    named = [Path(each) for each in os.environ.get("KUBECONFIG", "").split(os.pathsep) if each]
    files = [each for each in named if not _is_exported(each, state)] or [invoker.home() / ".kube/config"]
    return next((each for each in files if each.exists()), files[-1])


def _is_exported(file: Path, state: State) -> bool:
    target = Path(os.path.realpath(file))
    has_its_name = target.name == state.exported_kubeconfig.name
    return has_its_name and os.path.lexists(target.with_name(state.kubeconfig.name))


def merged(document: Mapping[str, Any], admin: Kubeconfig, name: str) -> Document:
    """Add a cluster, a user and a context with this name. Pure.

    The current context stays, if there is one. So does the namespace of the context.
    """
    cluster, user = exported.cluster_and_user(admin)
    context = {**entries(document, "context").get(name, {}), "cluster": name, "user": name}
    for kind, content in (("cluster", cluster), ("user", user), ("context", context)):
        document = exported.with_entry(document, kind, name, content)
    return {**document, "current-context": document.get("current-context") or name}


def merge(state: State) -> tuple[Path, str]:
    """Add the context of a cluster. Returns the file and the context's name. Raises ValueError, OSError."""
    file, name = path(state), exported.prefixed(state.name)
    admin = kubeconfig.load(state.kubeconfig)
    with invoker.acting():
        exported.write(file, merged(exported.read(file), admin, name))
    return file, name


def advice(state: State) -> Iterator[str]:
    """A sentence for each kubeconfig of the user with which kubectl would not reach the cluster."""
    for check in (_outdated_context, _other_current_context):
        try:
            sentence = check(state, kubeconfig.load(state.kubeconfig))
        except (ValueError, OSError):  # kubectl reports a broken file itself
            continue
        if sentence:
            yield sentence


def _outdated_context(state: State, admin: Kubeconfig) -> str:
    file, name = path(state), exported.prefixed(state.name)
    found = exported.read(file)
    _, user = exported.cluster_and_user(admin)
    is_ours = entries(found, "cluster").get(name, {}).get("server") == admin.server
    if not is_ours or entries(found, "user").get(name) == user:
        return ""
    return f"The context {name} in {file} has older credentials: `hardway kubeconfig --merge` renews it."


def _other_current_context(state: State, admin: Kubeconfig) -> str:
    found = exported.read(state.exported_kubeconfig)
    own, current = exported.own_name(found, state.name, admin), found.get("current-context")
    if not current or entries(found, "context").get(current, {}).get("cluster") == own:
        return ""
    return (
        f"The current context of {state.exported_kubeconfig} is {current}: "
        f"`kubectl config use-context {own}` switches to this cluster."
    )


def forget(state: State) -> None:
    """Remove the context of `merge` if it belongs to this cluster. Raises ValueError, OSError."""
    if not state.kubeconfig.exists():
        return
    file, name = path(state), exported.prefixed(state.name)
    found, admin = exported.read(file), kubeconfig.load(state.kubeconfig)
    if exported.has_key_of(entries(found, "user").get(name, {}), admin):
        for kind in exported.KINDS:
            found = exported.without_entries(found, kind, [name])
        with invoker.acting():
            exported.write(file, found)


def rescue(state: State) -> None:
    """Keep what the exported file has for other clusters, before `clean` deletes it. Raises OSError."""
    file = state.exported_kubeconfig
    for broken in sorted(file.parent.glob(f"{file.name}.broken*")):  # `up` has moved them aside
        broken.rename(exported.unused_path(state.root / broken.name))
    if not file.is_file():
        return
    kept = exported.unused_path(state.root / RESCUED)
    try:
        found = exported.read(file)
    except ValueError:  # nobody can tell what it has
        if not file.is_symlink():
            file.rename(kept)
        return
    try:
        rest = exported.without_cluster(found, state.name, kubeconfig.load(state.kubeconfig))
    except OSError:  # without our keys, only the name tells which cluster is ours
        rest = exported.without_entries(found, "cluster", [state.name])
    if not file.is_symlink():
        # A context may refer to a cluster in another file of $KUBECONFIG.
        in_contexts = [context.get("cluster") for context in entries(rest, "context").values()]
        if entries(rest, "cluster") or any(name and name != state.name for name in in_contexts):
            exported.write(kept, rest)
    elif rest != found and state.kubeconfig.exists():
        with contextlib.suppress(OSError):  # the link's target stays, so nothing is lost
            exported.write(file, rest)
