"""Adds the cluster's context to the user's kubeconfig (`kubeconfig --merge`), and removes it (`clean`).

The credentials always come from the kubeconfig that Hardway's commands use, never from a file that the user
edits. If $KUBECONFIG lists several files, the rules of client-go's `ModifyConfig` apply: the first file that
defines an entry or a current context wins, and an entry is updated in the file that contains it.
"""

from __future__ import annotations

import contextlib
import io
import itertools
import os
import re
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path

from apimachinery import atomicfile, yamldoc
from deploy.advice import hardway
from deploy.plan.state import State
from deploy.system import invoker, statedir
from pki import exported, kubeconfig
from pki.exported import Document, entries
from pki.kubeconfig import Kubeconfig
from pki.layout import COMMANDS_KUBECONFIG, EXPORTED_KUBECONFIG

RESCUED = "yours.kubeconfig"  # in the state folder: the entries that `clean` saves from the exported file
LOCAL_SERVER = re.compile(r"https://(localhost|127(\.\d+){3}|0\.0\.0\.0|\[::1?\]):")


def _named_files() -> list[Path]:
    return [Path(each) for each in os.environ.get("KUBECONFIG", "").split(os.pathsep) if each]


def _files() -> list[Path]:
    """Return the user's kubeconfig files, except those that a cluster exports and later deletes."""
    files = [each for each in _named_files() if not exporter(each)]
    return files or [invoker.home() / ".kube/config"]


def _file_for(files: list[Path], kind: str, name: str) -> Path:
    """Return the kubeconfig that contains the entry, or else the first existing file, or else the last."""
    for file in filter(Path.is_file, files):
        if name in entries(exported.read(file), kind):
            return file
    return next(filter(Path.exists, files), files[-1])


def exporter(file: Path) -> Path | None:
    """Return the state folder of the cluster that exports this kubeconfig, or None if it is the user's own.

    A shell's $KUBECONFIG can still name the file of a cluster that has been removed.
    """
    target = Path(os.path.realpath(file))
    if target.name != EXPORTED_KUBECONFIG:
        return None
    root, has_keys = target.parent.parent, os.path.lexists(target.with_name(COMMANDS_KUBECONFIG))
    return root if has_keys or os.path.realpath(statedir.state(root.name)) == str(root) else None


def rewrite(file: Path, document: Document) -> None:
    """Write a user's kubeconfig in place, as kubectl does. A new file is private. Raises OSError.

    The file keeps its mode, its links and its bind mounts. After an error it has its old content, and after a
    crash that content is in a copy beside it.
    """
    if not file.is_file():
        exported.write(file, document)
        return
    old, new = file.read_bytes(), yamldoc.write(document)
    if new == old:
        return
    copy = exported.unused_path(Path(f"{file}.before-hardway"))
    with file.open("r+b", buffering=0) as opened:
        atomicfile.write(copy, old, atomicfile.PRIVATE)
        try:
            # Blank lines reserve the space first, and leave a valid file for readers at each step.
            _overwrite(opened, old.ljust(len(new), b"\n"))
            _overwrite(opened, new.ljust(len(old), b"\n"))
            opened.truncate(len(new))
        except BaseException:
            opened.truncate(len(old))
            _overwrite(opened, old)
            copy.unlink()
            raise
        copy.unlink()


def _overwrite(opened: io.FileIO, content: bytes) -> None:
    done = 0
    while done < len(content):
        done += os.pwrite(opened.fileno(), content[done:], done)
    os.fsync(opened.fileno())


def _has_current_context(file: Path) -> bool:
    """Return True if this file, or another that kubectl merges with it, sets `current-context`."""
    named = _named_files()
    read_together = named if file in named else [file]
    return any(exported.read(each).get("current-context") for each in read_together if each.is_file())


def standalone(state: State, name: str = "", server: str = "") -> Document:
    """Return a kubeconfig that has only this cluster, optionally at another address. Raises OSError."""
    name = name or exported.prefixed(state.name)
    cluster, user = exported.cluster_and_user(kubeconfig.load(state.kubeconfig))
    contents = {
        "cluster": cluster | ({"server": server} if server else {}),
        "user": user,
        "context": {"cluster": name, "user": name},
    }
    document: Document = {"current-context": name}
    for kind, content in contents.items():
        document = exported.with_entry(document, kind, name, content)
    return document


def _refuse_remote_cluster(file: Path, document: Document, name: str, ours: Document) -> None:
    """Raise ValueError if a merge would replace the credentials of a cluster on another computer."""
    clusters, contexts = entries(document, "cluster"), entries(document, "context")
    users = [each for key, each in contexts.items() if key == name or each.get("user") == name]
    for used in {name, *(str(each.get("cluster")) for each in users)} & clusters.keys():
        found = str(clusters[used].get("server") or ours["server"])
        is_ours = (
            found == ours["server"] or clusters[used].get(exported.AUTHORITY) == ours[exported.AUTHORITY]
        )
        if not is_ours and not LOCAL_SERVER.match(found):
            raise ValueError(f"--context: {file} already uses the name {name} for the cluster at {found}")


def _with_copy(document: Document, name: str, cluster: Document) -> tuple[Document, str]:
    """Copy the entries of this name if they belong to another cluster, and return the name of the copy.

    A local cluster of kind or minikube can have the name that the user has chosen.
    """
    other = entries(document, "cluster").get(name)
    if other is None or other.get("certificate-authority-data") == cluster.get("certificate-authority-data"):
        return document, ""
    taken = {each for kind in exported.KINDS for each in entries(document, kind)}
    copy = next(each for number in itertools.count(1) if (each := f"{name}-replaced-{number}") not in taken)
    found = {kind: entries(document, kind).get(name, {}) for kind in exported.KINDS}
    references = {kind: copy for kind in ("cluster", "user") if found["context"].get(kind, name) == name}
    for kind, content in (found | {"context": found["context"] | references}).items():
        document = exported.with_entry(document, kind, copy, content)
    return document, copy


def merge(
    state: State, chosen: str = "", *, use: bool = False, server: str = "", say: Callable[[str], None] = print
) -> tuple[Path, str]:
    """Add the cluster's context to the user's kubeconfig, and return the file and the context name.

    `chosen` and `server` replace the usual name and address. An existing current context is kept unless `use`
    is true. The namespace of the cluster's context is kept too. Raises ValueError or OSError.
    """
    files, ours = _files(), standalone(state, chosen, server)
    name = str(ours["current-context"])
    contents = {kind: entries(ours, kind)[name] for kind in exported.KINDS}
    with invoker.acting(), contextlib.ExitStack() as locks:
        targets = {kind: _file_for(files, kind, name) for kind in exported.KINDS}
        context_file = targets["context"]
        current_file = next(filter(Path.exists, files), context_file) if use else context_file
        documents: dict[Path, Document] = {}
        for file in sorted({*targets.values(), current_file}):
            locks.enter_context(exported.locked(file))
            documents[file] = exported.read(file)
            if chosen:
                _refuse_remote_cluster(file, documents[file], name, contents["cluster"])
                documents[file], copy = _with_copy(documents[file], name, contents["cluster"])
                if copy:
                    say(f"{name} was another cluster in {file}, which now has the context {copy}")

        contents["context"] = entries(documents[context_file], "context").get(name, {}) | contents["context"]
        for kind, file in targets.items():
            documents[file] = exported.with_entry(documents[file], kind, name, contents[kind])
        if use or not _has_current_context(context_file):
            documents[current_file]["current-context"] = name

        for file, document in documents.items():
            if file.is_file():
                file.chmod(atomicfile.PRIVATE)
            rewrite(file, document)
    return context_file, name


def advice(state: State) -> Iterator[str]:
    """Yield a hint for each kubeconfig problem that would keep kubectl from reaching this cluster."""
    for check in (_outdated_context, _other_current_context):
        try:
            sentence = check(state, kubeconfig.load(state.kubeconfig))
        except ValueError, OSError:  # kubectl reports a broken file itself
            continue
        if sentence:
            yield sentence


def _outdated_context(state: State, admin: Kubeconfig) -> str:
    name = exported.prefixed(state.name)
    file = _file_for(_files(), "user", name)
    found = exported.read(file)
    _, user = exported.cluster_and_user(admin)
    is_ours = entries(found, "cluster").get(name, {}).get("server") == admin.server
    if not is_ours or entries(found, "user").get(name) == user:
        return ""
    return (
        f"The context {name} in {file} has outdated credentials. Run `{hardway('kubeconfig --merge')}` to "
        "update them."
    )


def _other_current_context(state: State, admin: Kubeconfig) -> str:
    found = exported.read(state.exported_kubeconfig)
    own, current = exported.own_name(found, state.name, admin), found.get("current-context")
    if not current or entries(found, "context").get(current, {}).get("cluster") == own:
        return ""
    return (
        f"The current context of {state.exported_kubeconfig} is {current}: "
        f"`kubectl config use-context {own}` switches to this cluster."
    )


def forget(state: State, inside: str = "") -> None:
    """Remove the contexts that `merge` added for this cluster. Raises ValueError or OSError.

    `inside` is the API server's URL within the cluster's network.
    """
    if not state.kubeconfig.exists():
        return
    admin, files = kubeconfig.load(state.kubeconfig), _files()
    with invoker.acting():
        documents = {file: exported.read(file) for file in files if file.is_file()}
        # A restored copy has the same key, so only the address shows whose a chosen name is.
        at_our_address = {
            name
            for document in documents.values()
            for name, cluster in entries(document, "cluster").items()
            if cluster.get("server") in (admin.server, inside)
        }
        for name in sorted({exported.prefixed(state.name), state.name, *at_our_address}):
            _forget_name(documents, name, admin)


def _forget_name(documents: Mapping[Path, Document], name: str, admin: Kubeconfig) -> None:
    users = {file: entries(document, "user").get(name) for file, document in documents.items()}
    effective_user = next(filter(None, users.values()), {})
    for file, document in documents.items():
        # A file with a user of this name may describe another cluster of the same name.
        is_ours = exported.has_key_of(users[file] or effective_user, admin)
        if is_ours and without_context(document, name) != document:
            with exported.locked(file):
                rewrite(file, without_context(exported.read(file), name))


def without_context(document: Document, name: str) -> Document:
    """Return the document without the cluster, the user and the context of this name."""
    for kind in exported.KINDS:
        document = exported.without_entries(document, kind, [name])
    return document


def rescue(state: State) -> None:
    """Save other clusters' entries from the exported kubeconfig before `clean` deletes it. Raises OSError."""
    file = state.exported_kubeconfig
    for broken in sorted(file.parent.glob(f"{file.name}.broken*")):  # moved aside by `up`
        broken.rename(exported.unused_path(state.root / broken.name))
    if not file.is_file() or file.is_symlink():
        return
    kept = exported.unused_path(state.root / RESCUED)
    try:
        found = exported.read(file)
    except ValueError:  # the content cannot be parsed, so keep all of it
        file.rename(kept)
        return
    try:
        rest = exported.without_cluster(found, state.name, kubeconfig.load(state.kubeconfig))
    except OSError:  # without our keys, our cluster can only be identified by name
        rest = exported.without_entries(found, "cluster", [state.name])
    # A context may refer to a cluster in another file of $KUBECONFIG.
    in_contexts = [context.get("cluster") for context in entries(rest, "context").values()]
    if entries(rest, "cluster") or any(name and name != state.name for name in in_contexts):
        exported.write(kept, rest)


def leave_linked_file(state: State) -> str:
    """If the exported kubeconfig is a symbolic link, remove this cluster's entries from its target.

    Returns a warning on failure, or "". The target is never deleted, so `clean` can continue either way.
    """
    link = state.exported_kubeconfig
    if not (link.is_symlink() and link.is_file()):
        return ""
    target = link.resolve()
    try:
        with exported.locked(target):
            found = exported.read(target)
            rest = exported.without_cluster(found, state.name, kubeconfig.load(state.kubeconfig))
            if rest != found:
                rewrite(target, rest)
    except (ValueError, OSError) as error:
        reason = getattr(error, "strerror", None) or error
        return f"{target} may still contain the cluster's entries: {reason}"
    return ""
