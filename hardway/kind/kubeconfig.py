"""Adds and removes the context `kind-NAME` in the user's kubeconfig, by kind's rules.

kind writes to one file: that of `--kubeconfig`, or else the first of $KUBECONFIG that exists, or else the
last. kubectl prefers the entries and the current context of that file, so it uses the new cluster afterwards.
Entries are replaced and removed by name, whatever they contain.
"""

import contextlib
import errno
import os
from collections.abc import Mapping
from pathlib import Path

from deploy.access.kubeconfig import exporter, rewrite, without_context
from deploy.system import invoker
from pki import exported
from pki.exported import Document


def _shell_variables() -> Mapping[str, str]:
    """Return the variables that kubectl will see in the shell that has run this command.

    `sudo hardway-kind` loses that shell's KUBECONFIG and HOME, but the process of sudo still has them.
    Under `sudo make`, kubectl has the same variables as this process.
    """
    parent = Path(f"/proc/{os.getppid()}")
    with contextlib.suppress(OSError):
        if invoker.sudoer() and (parent / "comm").read_bytes().startswith(b"sudo"):
            pairs = (
                os.fsdecode(each).partition("=") for each in (parent / "environ").read_bytes().split(b"\0")
            )
            shell = {name: value for name, _, value in pairs if name in ("KUBECONFIG", "HOME")}
            return shell | {name: value for name, value in os.environ.items() if name == "KUBECONFIG"}
    return os.environ


def _files(option: str) -> list[Path]:
    shell = _shell_variables()
    named = [option] if option else shell.get("KUBECONFIG", "").split(os.pathsep)
    return [Path(each) for each in named if each] or [
        Path(shell.get("HOME") or invoker.home(), ".kube/config")
    ]


def _as_writer(file: Path) -> contextlib.AbstractContextManager[None]:
    """Under sudo, act as the invoking user if that user may write the file, so that new files are theirs."""
    with invoker.acting():
        folder = next(filter(Path.exists, file.absolute().parents))
        may_write = all(
            os.access(each, os.W_OK, effective_ids=True) for each in (folder, file) if each.exists()
        )
    return invoker.acting() if may_write else contextlib.nullcontext()


def target(option: str, own_state: Path) -> Path:
    """Return the file that gets the context, after checking that it can. Raises ValueError or OSError."""
    files = _files(option)
    file = next((each for each in files if each.exists() and not each.is_dir()), files[-1])
    if (state := exporter(file)) == own_state.resolve():
        return file
    if state:
        source = "--kubeconfig" if option else "KUBECONFIG"
        raise ValueError(
            f"{source} names {file}, which belongs to another cluster. Set {source} to a file of your own, "
            "such as ~/.kube/config"
        )
    with _as_writer(file), exported.locked(file):
        exported.read(file)
        if file.exists() and not os.access(file, os.W_OK, effective_ids=True):
            raise PermissionError(errno.EACCES, "The kubeconfig is read-only", str(file))
    return file


def add(file: Path, ours: Document) -> None:
    """Put the entries of `ours` into the file, and switch to its context. Raises ValueError or OSError."""
    name = ours["current-context"]
    with _as_writer(file), exported.locked(file):
        document = exported.read(file)
        for kind in exported.KINDS:
            document = exported.with_entry(document, kind, name, exported.entries(ours, kind)[name])
        rewrite(file, document | {"current-context": name})


def remove(option: str, name: str) -> None:
    """Remove the entries of this name from all of the user's files. Raises ValueError or OSError."""
    for file in filter(Path.is_file, _files(option)):
        if without_context(found := exported.read(file), name) != found:
            with _as_writer(file), exported.locked(file):
                rewrite(file, without_context(exported.read(file), name))
