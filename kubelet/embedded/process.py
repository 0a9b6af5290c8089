"""Sets up a container's process: namespaces, cgroups, user, capabilities, program. Standard library only.

A process specification is the JSON document that `kubelet.embedded.spec` creates:
  users     null, or {"first", "length"} for a new user namespace, or {"first", "path"} for an existing one
  spaces    {"net"|"ipc"|"uts"|"pid": path of a namespace to enter, "" for a new one, null for the host's}
  hostname  for a new UTS namespace
  sysctls   for the new namespaces
  cgroups   files to which the process id is written
  root      see `root.build`
  process   argv, env, cwd, uid, gid, groups, capabilities (numbers to keep), no_new_privs, oom_score_adj,
            watched (killed when its parent process exits), seccomp (use the default profile)
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import signal
import socket
import stat
import struct
import sys
import termios
from importlib.machinery import PathFinder
from typing import Any, NoReturn

from componentbase import linux
from kubelet.embedded import detach, root, seccomp, users

SPACES = {
    "net": linux.CLONE_NEWNET,
    "ipc": linux.CLONE_NEWIPC,
    "uts": linux.CLONE_NEWUTS,
    "pid": linux.CLONE_NEWPID,
}
LAST_CAPABILITY = 63
COMMAND_NOT_FOUND = 127
NOT_EXECUTABLE = 126
_SIOCSIFFLAGS = 0x8914
_IFF_UP = 1
_TIOCGPTN = 0x80045430  # ioctl_tty(2)
_TIOCSPTLCK = 0x40045431


class CannotStart(Exception):
    """The program cannot be started. The text is for the container's status."""


def forbid_imports() -> None:
    """Stop all imports from files. Call this before the container's files replace the host's.

    The standard library imports some modules at their first use. Python would then look for them in the
    image, and run what it finds there with the privileges of the host.
    """
    sys.meta_path.remove(PathFinder)


def join_groups(files: list[str]) -> None:
    """Move this process into its cgroups. If one is missing, the pod is being removed."""
    for name in files:
        with open(name, "w") as file:
            file.write("0")  # 0 is the writing process in any PID namespace


def enter_spaces(spaces: dict[str, str | None]) -> None:
    """Enter or create the namespaces. A PID namespace applies only to child processes."""
    fresh = 0
    for kind, flag in SPACES.items():
        path = spaces.get(kind)
        if path:
            linux.join(path)
        elif path == "":
            fresh |= flag
    if fresh:
        linux.unshare(fresh)


def prepare_spaces(spec: dict[str, Any]) -> None:
    """Set up new namespaces: hostname, loopback interface, sysctls."""
    if spec["spaces"].get("uts") == "" and spec["hostname"]:
        linux.sethostname(spec["hostname"])
    if spec["spaces"].get("net") == "":
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
            fcntl.ioctl(sock, _SIOCSIFFLAGS, struct.pack("16sh22x", b"lo", _IFF_UP))
    for name, value in spec["sysctls"].items():
        with open("/proc/sys/" + name.replace(".", "/"), "w") as file:
            file.write(value)


def new_terminal(channel: int, about: dict[str, Any]) -> None:
    """Create a terminal on the container's /dev/pts, and make it the process's controlling terminal.

    The other end is sent through the socket `channel`.
    """
    ours = os.open("/dev/ptmx", os.O_RDWR | os.O_NOCTTY | os.O_CLOEXEC)
    fcntl.ioctl(ours, _TIOCSPTLCK, struct.pack("i", 0))
    (number,) = struct.unpack("i", fcntl.ioctl(ours, _TIOCGPTN, bytes(4)))
    theirs = os.open(f"/dev/pts/{number}", os.O_RDWR | os.O_NOCTTY | os.O_CLOEXEC)
    if about["uid"] is not None:
        os.fchown(theirs, about.get("first_user", 0) + about["uid"], -1)
    with socket.socket(fileno=channel) as sock:
        # `socket.send_fds` imports a module in newer versions of Python. See `forbid_imports`.
        sock.sendmsg([b"t"], [(socket.SOL_SOCKET, socket.SCM_RIGHTS, struct.pack("i", ours))])
    os.close(ours)
    for standard in (0, 1, 2):
        os.dup2(theirs, standard)
    fcntl.ioctl(0, termios.TIOCSCTTY, 0)


def own_users(spec: dict[str, Any]) -> int | None:
    """The pod's user namespace as an open descriptor, None if it has none.

    If it is new, the other new namespaces are created with it, and this process enters them.
    """
    about = spec.get("users")
    if about is None:
        return None
    if "path" in about:
        return os.open(about["path"], os.O_RDONLY | os.O_CLOEXEC)
    kinds = [kind for kind in users.KINDS if spec["spaces"].get(kind) == ""]
    made, spaces = users.make(about["first"], about["length"], kinds)
    for descriptor in spaces.values():
        linux.setns(descriptor)
        os.close(descriptor)
    return made


def hand_over_standard(uid: int) -> None:
    """Let this user open the container's output streams by name (/dev/stdout)."""
    for number in (0, 1, 2):
        if stat.S_ISFIFO(os.fstat(number).st_mode):
            os.fchown(number, uid, -1)


def confine(about: dict[str, Any], own: int | None = None) -> None:
    """Drop privileges: enter the user namespace, drop capabilities, then change the user."""
    if about["oom_score_adj"] is not None:
        # Lowering the value needs CAP_SYS_RESOURCE.
        with contextlib.suppress(OSError), open("/proc/self/oom_score_adj", "w") as file:
            file.write(str(about["oom_score_adj"]))
    if own is not None:
        linux.setns(own, linux.CLONE_NEWUSER)
    kept = about["capabilities"]
    if kept is not None:
        for number in range(LAST_CAPABILITY + 1):
            if number not in kept:
                with contextlib.suppress(OSError):  # fails for numbers that this kernel does not have
                    linux.control(linux.PR_CAPBSET_DROP, number)
    if about.get("seccomp"):  # first, because the new user may not be allowed to do this
        seccomp.install(range(LAST_CAPABILITY + 1) if kept is None else kept)
    if about["groups"] is not None:
        os.setgroups(about["groups"])
    if about["gid"] is not None:
        os.setresgid(about["gid"], about["gid"], about["gid"])
    if about["uid"] is not None:
        os.setresuid(about["uid"], about["uid"], about["uid"])
    if about["no_new_privs"]:
        linux.control(linux.PR_SET_NO_NEW_PRIVS, 1)


def program(name: str, path: str) -> str:
    """The path of the program `name`. Raises `CannotStart` with the same text as runc."""
    if "/" in name:
        if not os.path.exists(name):
            raise CannotStart(f'exec: "{name}": stat {name}: no such file or directory')
        return name
    for directory in path.split(":"):
        found = os.path.join(directory or ".", name)
        if os.path.isfile(found) and os.access(found, os.X_OK):
            return found
    raise CannotStart(f'exec: "{name}": executable file not found in $PATH')


def execute(about: dict[str, Any], own: int | None = None) -> NoReturn:
    """Replace this process by the program, in the user namespace `own`. Raises `CannotStart`."""
    try:
        os.makedirs(about["cwd"], exist_ok=True)
        os.chdir(about["cwd"])
    except OSError as error:
        raise CannotStart(f'chdir to cwd ("{about["cwd"]}"): {error.strerror}') from error
    if about["uid"] is not None:
        hand_over_standard(about.get("first_user", 0) + about["uid"])
    confine(about, own)
    if about["watched"]:
        # Only now, because a change of user resets it (prctl(2)).
        linux.control(linux.PR_SET_PDEATHSIG, signal.SIGKILL)
    environment = dict(entry.split("=", 1) for entry in about["env"] if "=" in entry)
    found = program(about["argv"][0], environment.get("PATH", ""))
    for number in (signal.SIGPIPE, signal.SIGINT, signal.SIGXFSZ):
        signal.signal(number, signal.SIG_DFL)
    os.umask(0o022)
    try:
        os.execve(found, about["argv"], environment)
    except OSError as error:
        raise CannotStart(f'exec: "{about["argv"][0]}": {error.strerror}') from error


def become(spec: dict[str, Any], keep: set[int], terminal: int | None = None) -> NoReturn:
    """Set up a container's first process and run its program. Raises OSError, `CannotStart`.

    With a terminal, `terminal` is the socket that receives its other end.
    """
    detach.forget_descriptors(keep if terminal is None else keep | {terminal})
    join_groups(spec["cgroups"])
    own = own_users(spec)
    entered = users.KINDS if own is not None and "length" in spec["users"] else ()
    enter_spaces(
        {k: path for k, path in spec["spaces"].items() if k != "pid" and not (path == "" and k in entered)}
    )
    # In a cgroup namespace, /proc/self/cgroup agrees with what is mounted at /sys/fs/cgroup.
    linux.unshare(linux.CLONE_NEWNS | (linux.CLONE_NEWCGROUP if spec["root"].get("cgroups") else 0))
    prepare_spaces(spec)
    forbid_imports()
    root.build(spec["root"], own, spec["process"].get("first_user", 0))
    if terminal is not None:
        new_terminal(terminal, spec["process"])
    execute(spec["process"], own)
