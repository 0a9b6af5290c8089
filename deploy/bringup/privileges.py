"""Lets a command run with the privileges that its cluster needs, whichever user runs it.

    the cluster runs as   run by     what happens
    root                  its user   a command that only reads runs as the user; any other uses sudo
    a user                root       the command runs as that user

The cluster runs as the owner of `<state>/hosts`. The cluster's user is whoever ran `sudo hardway up`. That
user owns the state folder, the keys, the logs and the hosts' sockets, and no other user has access.
"""

from __future__ import annotations

import os
import shutil
import sys
from pathlib import Path
from typing import NoReturn

from deploy import ROOT
from deploy.plan import folder
from deploy.plan.state import State
from deploy.plan.units import ADDONS
from deploy.system import debs, invoker, rootless

# The cluster's user is given ownership of these paths below the state folder.
SHARED = ("pki", "pki/**/*", "chaos", "chaos/**/*", "hosts/*/var-log/*.log*", f"hosts/*{ADDONS}/**/*")
# Variables that start with one of these pass through sudo, as do those that name a proxy.
PASSED_ON = (
    *("HARDWAY_", "KIND_CLUSTER_NAME", "KUBECONFIG", "XDG_STATE_HOME", "XDG_CACHE_HOME", "CNI_PATH"),
    *("DOCKER_", "SSL_CERT_", "APT_CONFIG", "NPM_CONFIG_REGISTRY"),
)
USE_SUDO = "HARDWAY_USE_SUDO"  # asks for root where a command could also do without it


class Denied(PermissionError):
    """The current account may not use the cluster. The message says which account may."""


def runs_as_root(root: Path) -> bool:
    """Return True if root runs the cluster in this state folder, or if the folder is inaccessible."""
    try:
        return (root / "hosts").stat().st_uid == 0
    except PermissionError:
        return True
    except OSError:
        return False


def settle(root: Path, verb: str, *, reads: bool) -> None:
    """Switch to the account that the command needs, re-executing it with sudo if necessary. Raises Denied."""
    if rootless.inside():
        return
    if os.geteuid() == 0:
        if rootless.Handle(root).holder() and (owner := (root / rootless.LOCK).stat().st_uid):
            invoker.become(invoker.account(owner))
        elif not reads and invoker.sudoer():
            invoker.make_folders(root.parent)
    elif runs_as_root(root) and not os.access(root, os.R_OK | os.X_OK):
        raise Denied(f"{root} belongs to another account: run `{verb}` with sudo")
    elif runs_as_root(root) and not reads:
        ask_sudo(f"`{verb}` needs root, since this cluster was started with root")


def is_set(variable: str) -> bool:
    """Return the value of a variable that is true or false. Raises ValueError."""
    value = os.environ.get(variable, "")
    if value.lower() not in ("", "0", "false", "1", "true"):
        raise ValueError(f"{variable} must be true or false, not {value!r}")
    return value.lower() in ("1", "true")


def prefers_sudo() -> bool:
    """Return True if the user has asked for root, and this process does not have it. Raises ValueError."""
    return is_set(USE_SUDO) and os.geteuid() != 0


def ask_sudo(why: str, *more: str) -> NoReturn:
    """Replace this process with the same command under sudo, followed by `more`. Raises Denied."""
    sudo = shutil.which("sudo")
    if sudo is None:
        raise Denied(f"{why}: run it as root")
    print(f"hardway: {why}: continuing with sudo", file=sys.stderr, flush=True)
    names = [name for name in os.environ if name.startswith(PASSED_ON) or name.lower().endswith("_proxy")]
    keep = [f"--preserve-env={','.join(names)}"] if names else []
    os.execv(sudo, [sudo, *keep, "--", sys.executable, *sys.orig_argv[1:], *more])


def _user(root: Path, *, may_take: bool) -> invoker.Account | None:
    """Return the account that owns the cluster's keys, or else the sudo user if `may_take` is true.

    Owning only the state folder does not entitle an account to the keys.
    """
    owner, keys, sudoer = root.stat().st_uid, root / "pki", invoker.sudoer()
    if owner and keys.exists() and keys.lstat().st_uid == owner:
        return invoker.account(owner)
    return sudoer if sudoer and may_take and owner in (0, sudoer.uid) else None


def share(state: State, *, starts: bool) -> None:
    """After a command ran as root, give the cluster's files to the user who first started the cluster."""
    root, hosts = state.root, state.root / "hosts"
    if os.geteuid() != 0 or rootless.inside() or not folder.is_state(root):
        return
    user = _user(root, may_take=starts or not hosts.exists())
    if user is None:
        return
    if starts and hosts.is_dir() and state.run.is_dir():
        os.lchown(hosts, 0, 0)  # the cluster may have run without root before
    below = [path for pattern in SHARED for path in root.glob(pattern) if path.resolve() == path]
    files = [root / folder.MARK, *(root / name for name in folder.OWN if (root / name).is_file())]
    sockets = [state.run, *state.run.glob("*.sock")] if state.run.is_dir() else []
    invoker.give([root, *files, *below, *sockets], user)


def give_back() -> None:
    """Return ownership of bytecode, images and unpacked packages to the user after a command under sudo."""
    if (user := invoker.sudoer()) is None:
        return
    environment = [Path(sys.prefix)] if sys.prefix != sys.base_prefix else []
    for top in (*environment, *debs.folders()):
        invoker.give_back(top, user)
    for marker in ROOT.glob("*/__init__.py"):
        invoker.give_back(marker.parent, user, "__pycache__")
