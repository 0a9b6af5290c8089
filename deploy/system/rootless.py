"""Runs a cluster for a non-root user, inside a user namespace.

    user, mount, PID, IPC    private to the cluster: the user is root in them, and /run is private
    network                  shared with the machine: the balancer listens on loopback like any other program
    cgroups                  none: no cgroup is delegated, so there are no resource limits

The first process, the *holder*, is pid 1 of the PID namespace. When it exits, all processes in the cluster
die. Each command that the user runs enters the holder's namespaces and runs there as root. The holder exits
when the last host has stopped.

A running cluster is found through the lock on `<state>/rootless.lock`, because the kernel reports which
process holds it (fcntl(2), F_GETLK). A PID file would be stale after a crash.
"""

from __future__ import annotations

import contextlib
import fcntl
import getpass
import os
import shutil
import signal
import socket
import struct
import sys
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

from componentbase import accounts, linux
from componentbase.forwarder import Forwarder
from deploy import ROOT, ExpectedError
from deploy.plan import folder
from deploy.system import external, polling, preflight

LOCK = "rootless.lock"
WHO = "HARDWAY_ROOTLESS"  # set inside the cluster to the user's UID on the machine
START_TIMEOUT = 20.0
RUN = Path("/run")
RESOLV_CONF = Path("/etc/resolv.conf")  # with systemd-resolved or NetworkManager, a link into /run
MAX_LINKS = 40
# struct flock of 64-bit Linux: type, whence, start, length, process.
_FLOCK = struct.Struct("hhqqi4x")

_made_outside: list[socket.socket] = []  # created by this command before it entered the cluster

# Sysctls that can forbid user namespaces: the file, the value that forbids them, and the fix.
SETTINGS = (
    ("/proc/sys/kernel/unprivileged_userns_clone", "0", "kernel.unprivileged_userns_clone=1"),
    ("/proc/sys/user/max_user_namespaces", "0", "user.max_user_namespaces=15000"),
    (
        "/proc/sys/kernel/apparmor_restrict_unprivileged_userns",
        "1",
        "kernel.apparmor_restrict_unprivileged_userns=0",
    ),
)


class RootlessError(ExpectedError):
    """A rootless cluster cannot run on this machine. The message gives the cause and a possible fix."""


@dataclass(frozen=True, slots=True)
class Ranges:
    """A range of subordinate user or group IDs from /etc/subuid or /etc/subgid."""

    start: int
    count: int


def inside() -> bool:
    """True if this process is in a rootless cluster."""
    return WHO in os.environ


def wanted() -> bool:
    """True if this process must first enter a rootless cluster."""
    return os.geteuid() != 0 and not inside()


def forbidding(read: Callable[[str], str | None]) -> list[str]:
    """Return the sysctl commands needed to allow unprivileged user namespaces on this kernel."""
    return [
        f"sudo sysctl -w {remedy}"
        for path, value, remedy in SETTINGS
        if (found := read(path)) is not None and found.strip() == value
    ]


def _read(path: str) -> str | None:
    try:
        return Path(path).read_text()
    except OSError:
        return None


def forbidden() -> str | None:
    """Return the reason why this machine cannot run a rootless cluster, or None if it can."""
    # Read these first, because in a user namespace without an ID map both are those of `nobody`.
    uid, gid = os.geteuid(), os.getegid()

    def attempt() -> None:
        try:
            linux.unshare(linux.CLONE_NEWUSER)
            _write_maps(uid, gid)
            linux.unshare(linux.CLONE_NEWNS | linux.CLONE_NEWNET)
            linux.mount("none", "/", flags=linux.MS_REC | linux.MS_PRIVATE)
            linux.mount("tmpfs", "/tmp", "tmpfs")
        except OSError as error:
            raise OSError(os.strerror(error.errno or 1)) from None

    if not (cause := preflight.in_child(attempt)):
        return None
    advice = " and ".join(forbidding(_read)) or (
        "no known setting explains this; a container or a security module may be the cause"
    )
    return f"the kernel forbids user namespaces for non-root users ({cause}): {advice}"


def parse_ranges(text: str, user: str, uid: int) -> Ranges | None:
    """Return the user's first ID range from text in subuid(5) format, or None."""
    for line in text.splitlines():
        name, _, numbers = line.partition(":")
        start, _, count = numbers.partition(":")
        if name in (user, str(uid)) and start.isdigit() and count.isdigit() and int(count) > 0:
            return Ranges(int(start), int(count))
    return None


def _ranges() -> tuple[Ranges, Ranges] | None:
    """Return the user's subordinate UID and GID ranges, or None without them or newuidmap and newgidmap."""
    if shutil.which("newuidmap") is None or shutil.which("newgidmap") is None:
        return None
    try:
        user = getpass.getuser()
    except KeyError, OSError:
        user = ""
    found = [parse_ranges(_read(f"/etc/{name}") or "", user, os.getuid()) for name in ("subuid", "subgid")]
    return (found[0], found[1]) if found[0] and found[1] else None


def _write_maps(uid: int, gid: int) -> None:
    """Map the user namespace's root to the given UID and GID, and map no other IDs."""
    Path("/proc/self/uid_map").write_text(f"0 {uid} 1\n")
    Path("/proc/self/setgroups").write_text("deny")
    Path("/proc/self/gid_map").write_text(f"0 {gid} 1\n")


def _map_ranges(pid: int, ranges: tuple[Ranges, Ranges]) -> None:
    """Map the user namespace's root to the user, and the other IDs to the user's subordinate ranges."""
    own = (os.getuid(), os.getgid())
    for program, me, more in zip(("newuidmap", "newgidmap"), own, ranges, strict=True):
        numbers = [0, me, 1, 1, more.start, more.count]
        external.run([program, str(pid), *map(str, numbers)], None, RootlessError)


class Handle:
    """Finds, starts and stops the namespace holder of one rootless cluster, from outside the cluster."""

    def __init__(self, state: Path) -> None:
        self.state = state
        self.path = state / LOCK

    def holder(self) -> int:
        """Return the PID of the process that holds the cluster's namespaces, or 0 if there is none."""
        try:
            descriptor = os.open(self.path, os.O_RDWR | os.O_CLOEXEC)
        except FileNotFoundError, NotADirectoryError:
            return 0
        try:
            asked = _FLOCK.pack(fcntl.F_WRLCK, os.SEEK_SET, 0, 0, 0)
            kind, _, _, _, pid = _FLOCK.unpack(fcntl.fcntl(descriptor, fcntl.F_GETLK, asked))
        finally:
            os.close(descriptor)
        return 0 if kind == fcntl.F_UNLCK else int(pid)

    @contextlib.contextmanager
    def using(self) -> Iterator[int]:
        """Start the holder process if needed, keep it alive during the block, and yield its PID.

        The last command to leave the block stops the holder if no hosts are running. Raises RootlessError.
        """
        folder.claim(self.state)
        descriptor = os.open(self.path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX if not self.holder() else fcntl.LOCK_SH)
            pid = self.holder() or self._start()
            fcntl.flock(descriptor, fcntl.LOCK_SH)
            try:
                yield pid
            finally:
                self._stop_if_unused(descriptor, pid)
        finally:
            os.close(descriptor)

    def _stop_if_unused(self, descriptor: int, pid: int) -> None:
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return
        # Hosts are children of the holder, because the processes that started them have exited.
        children = (_read(f"/proc/{pid}/task/{pid}/children") or "").split()
        if not any(_is_running(child) for child in children):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
            polling.wait(lambda: not Path(f"/proc/{pid}").exists(), START_TIMEOUT, 0.01)

    def _start(self) -> int:
        """Fork the process that holds the cluster's namespaces, and return its PID."""
        ranges = _ranges()
        reading, writing = os.pipe()
        going, go = os.pipe()
        pid = os.fork()
        if pid == 0:
            os.close(reading)
            os.close(go)
            _run_intermediate(self.path, ranges is not None, writing, going)
        os.close(writing)
        os.close(going)
        try:
            with os.fdopen(reading, "rb", buffering=0) as report:
                if report.read(1) == b"u" and ranges is not None:
                    _map_ranges(pid, ranges)
                os.write(go, b"g")
                problem = report.read(4000).decode(errors="replace")
        except BrokenPipeError:
            problem = "its first process died"
        finally:
            os.close(go)
            os.waitpid(pid, 0)
        found = self.holder()
        if problem != "ready" or not found:
            raise RootlessError(f"cannot start the rootless cluster: {problem or 'its first process died'}")
        return found


def _is_running(pid: str) -> bool:
    """Return True if the process exists and is not a zombie."""
    about = _read(f"/proc/{pid}/stat")
    return about is not None and about.rpartition(")")[2].split()[0] not in ("Z", "X")


def _run_intermediate(lock: Path, mapped: bool, report: int, going: int) -> None:
    """Run the intermediate process, which creates the namespaces, forks the holder and exits."""
    try:
        os.setsid()
        uid, gid = os.geteuid(), os.getegid()
        linux.unshare(linux.CLONE_NEWUSER)
        os.write(report, b"u")
        os.read(going, 1)
        if not mapped:
            _write_maps(uid, gid)
        linux.unshare(linux.CLONE_NEWNS | linux.CLONE_NEWPID | linux.CLONE_NEWIPC)
        if os.fork() == 0:
            _hold(lock, report)
    except BaseException as error:
        os.write(report, f"{error}".encode()[:4000])
    finally:
        os._exit(0)


def below(top: Path, needed: Iterable[Path]) -> list[Path]:
    """Return the paths below `top` that the `needed` paths depend on, following symbolic links.

    For a file, its whole folder is returned, because programs replace files by renaming.
    """
    parts: set[Path] = set()
    for path in needed:
        for _ in range(MAX_LINKS):
            path = path.parent.resolve() / path.name
            if path.parent.is_relative_to(top) and os.access(path, os.R_OK):
                parts.add(path if path.is_dir() or path.parent == top else path.parent)
            if not os.path.islink(path):  # noqa: PTH114 - pathlib raises an error below an unreadable folder
                break
            path = path.parent / path.readlink()
    return sorted(each for each in parts if not any(other in each.parents for other in parts))


def _cover_run(needed: Iterable[Path]) -> None:
    """Mount a private /run for the cluster, and bind-mount the needed parts of the machine's /run into it."""
    kept = {path: os.open(path, os.O_PATH | os.O_CLOEXEC) for path in below(RUN, needed)}
    folders = [path for path in kept if path.is_dir()]
    linux.mount("tmpfs", RUN, "tmpfs", linux.MS_NOSUID | linux.MS_NODEV, "mode=755")
    for path, descriptor in kept.items():
        if path in folders:
            path.mkdir(parents=True)
        else:
            path.touch()
        linux.bind(f"/proc/self/fd/{descriptor}", path)


def _hold(lock: Path, report: int) -> None:
    """Run the holder process: set up the mounts, take the lock, and then reap orphaned processes."""
    try:
        linux.mount("none", "/", flags=linux.MS_REC | linux.MS_SLAVE)
        linux.mount("proc", "/proc", "proc", linux.MS_NOSUID | linux.MS_NODEV | linux.MS_NOEXEC)
        _cover_run([RESOLV_CONF, lock.parent, ROOT, Path(sys.prefix), Path(sys.base_prefix), Path.cwd()])
        # Do this before locking, because closing any descriptor of a file releases the process's locks.
        for number in map(int, os.listdir("/proc/self/fd")):  # noqa: PTH208 - numbers, not paths
            if number > 2 and number != report:
                with contextlib.suppress(OSError):
                    os.close(number)
        held = os.open(lock, os.O_RDWR | os.O_CLOEXEC)
        fcntl.lockf(held, fcntl.LOCK_EX | fcntl.LOCK_NB)
        linux.set_process_name("hardway-rootless")
        null = os.open("/dev/null", os.O_RDWR)
        os.chdir("/")
        os.write(report, b"ready")
        for number in (0, 1, 2):
            os.dup2(null, number)
        os.close(report)
        signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGCHLD})
        while True:
            signal.sigwaitinfo({signal.SIGCHLD})
            with contextlib.suppress(ChildProcessError):
                while os.waitpid(-1, os.WNOHANG)[0]:
                    pass
    except BaseException as error:
        with contextlib.suppress(OSError):
            os.write(report, f"{error}".encode()[:4000])
    finally:
        os._exit(1)


def _enter(pid: int) -> None:
    """Join the holder's namespaces. A child forked afterwards is in its PID namespace. Raises OSError."""
    kinds = ("user", "mnt", "ipc", "pid")
    descriptors = [os.open(f"/proc/{pid}/ns/{kind}", os.O_RDONLY | os.O_CLOEXEC) for kind in kinds]
    here = Path.cwd()
    for descriptor in descriptors:
        linux.setns(descriptor)
        os.close(descriptor)
    os.chdir(here)  # setns(2) into a mount namespace changes the working directory to its root


def run(state: Path, action: Callable[[], int]) -> int:
    """Run `action` as root inside the rootless cluster, and return its exit code. Raises RootlessError."""
    if not Handle(state).holder() and (problem := forbidden()):
        raise RootlessError(problem)
    with Handle(state).using() as holder, Forwarder() as forwarder:
        return forwarder.fork(lambda: _run_inside(holder, action))


def _run_inside(holder: int, action: Callable[[], int]) -> int:
    os.environ[WHO] = str(os.getuid())
    with contextlib.suppress(OSError):  # only the local registry needs it
        _made_outside.append(accounts.new_socket())
    try:
        with Forwarder() as forwarder:
            _enter(holder)
            linux.control(linux.PR_SET_PDEATHSIG, signal.SIGKILL)
            return forwarder.fork(lambda: _until_caller_dies(action))
    except OSError as error:
        print(f"hardway: cannot enter the rootless cluster: {error}", file=sys.stderr)
        return 1


def _until_caller_dies(action: Callable[[], int]) -> int:
    """Run `action`, and send it SIGTERM if the user's process outside the cluster is killed."""
    linux.control(linux.PR_SET_PDEATHSIG, signal.SIGTERM)
    return action()


def accounts_outside() -> socket.socket | None:
    """Return the socket for `componentbase.accounts` that was opened before entering the user namespace.

    It reports the machine's user IDs. Returns None outside a rootless cluster.
    """
    return _made_outside[0].dup() if _made_outside else None


def user_outside() -> str:
    """Return the user's real UID, as seen from outside the rootless cluster."""
    return os.environ.get(WHO, str(os.getuid()))
