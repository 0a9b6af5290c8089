"""The program that runs one container: `shim <bundle>`. Standard library only.

It mounts the root file system, lets runc start the container, writes the output to the log, and stores the
exit status. It outlives the kubelet. Its settings are those of `bundle.shim_settings`.

Its socket takes one line of JSON, and responds with the line "ok":

  {"signal": n}                                   the connection closes when the container has exited
  {"reopen": true}                                after a rotation of the log
  {"attach": true}                                the frames of `relay` follow
  {"exec": [...], "tty": false, "stdin": false}   the same, with a new process. It dies with the connection
"""

from __future__ import annotations

import contextlib
import functools
import json
import os
import select
import signal
import socket
import sys
import time
from typing import Any, NoReturn

from componentbase import linux
from kubelet.embedded import detach, rootfs, runc
from kubelet.embedded.child import SCRATCH, Child, scratch_file
from kubelet.embedded.crilog import Lines
from kubelet.embedded.relay import CHUNK, STDERR, STDOUT, Client, Relay, handle_events

SOCKET = "shim.sock"
OK = b"ok\n"
START_ERROR = 128  # the exit code of a container that could not start, as in containerd
KILL_ROUNDS = 100


class Log:
    """The container's log file. A full disk must not stop the container, so errors of writes are ignored."""

    def __init__(self, path: str) -> None:
        self._path = path or os.devnull
        self._lines = {STDOUT: Lines("stdout"), STDERR: Lines("stderr")}
        self._descriptor = self._open()

    def _open(self) -> int:
        os.makedirs(os.path.dirname(self._path), exist_ok=True)
        return os.open(self._path, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o640)

    def reopen(self) -> None:
        """Go on in a new file. If that cannot be created, the old one stays in use."""
        with contextlib.suppress(OSError):
            fresh = self._open()
            os.close(self._descriptor)
            self._descriptor = fresh

    def write(self, channel: int, data: bytes) -> None:
        """Log the output of a channel. Empty data is its end."""
        lines, now = self._lines[channel], time.time_ns()
        text = b"".join(lines.feed(data, now) if data else lines.finish(now))
        with contextlib.suppress(OSError):
            while text:
                text = text[os.write(self._descriptor, text) :]


class Shim:
    """Runs the container of the bundle that is the working directory."""

    def __init__(self, settings: dict[str, Any]) -> None:
        self.settings = settings
        self.bundle = os.getcwd()
        self.runc = runc.Runc(settings["runc"], self.bundle, has_cgroups=settings["has_cgroups"])
        self.log = Log(settings["log"])
        self.container = Child(Relay(stdin_once=settings["stdin_once"], on_output=self.log.write))
        self.listener = socket.socket(socket.AF_UNIX)
        self.requests: dict[socket.socket, bytes] = {}  # what each unattached connection has sent so far

    # -- the container's life

    def start(self) -> None:
        """Start the container. Raises OSError."""
        settings = self.settings
        # Once the container runs, a full disk must not keep us from recording that.
        detach.reserve(detach.EXITED)
        detach.reserve(detach.STARTED)
        self._mount()
        self.listener.bind(SOCKET)
        self.listener.listen(128)
        self.listener.setblocking(False)
        self.container.start(
            self.runc.run, [], tty=settings["tty"], stdin=settings["stdin"], owner=settings["owner"]
        )
        detach.write_whole(detach.STARTED, {"pid": self.container.pid, "at": time.time_ns()})

    def _mount(self) -> None:
        users = self.settings["users"]
        rootfs.prepare_for_runc(
            self.bundle, has_cgroups=self.settings["has_cgroups"], has_user_namespace=users is not None
        )
        os.mkdir(SCRATCH)
        linux.mount("tmpfs", SCRATCH, "tmpfs", data="mode=700")
        rootfs.mount_image(self.bundle, self.settings["image"], users)
        if users is not None:
            for source, target in users["mounts"].items():
                rootfs.mount_idmapped(source, target, users["namespace"])

    def serve(self) -> int:
        """Serve until the container has exited. Returns its exit code."""
        while self.container.code is None:
            watches = self.container.watches()
            watches[self.listener.fileno()] = (select.POLLIN, self._accept)
            for sock in self.requests:
                watches[sock.fileno()] = (select.POLLIN, functools.partial(self._read_request, sock))
            handle_events(watches)
        return self.container.code

    def clean_up(self) -> None:
        """Kill the container's other processes, and remove its cgroups."""
        if self.settings["shares_pids"] and not self.settings["has_cgroups"]:
            _kill_processes_in(rootfs.ROOTFS)
        with contextlib.suppress(OSError):  # the kubelet tries again when it removes the container
            self.runc.delete()

    def close(self) -> None:
        """Take no more requests."""
        for sock in (self.listener, *self.requests):
            sock.close()

    # -- requests

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            sock, _ = self.listener.accept()
            sock.setblocking(False)
            self.requests[sock] = b""

    def _read_request(self, sock: socket.socket) -> None:
        with contextlib.suppress(OSError):
            if data := sock.recv(CHUNK):
                self.requests[sock] += data
                if data.endswith(b"\n"):
                    self._respond(sock, json.loads(self.requests[sock]))
                return
        del self.requests[sock]
        sock.close()

    def _respond(self, sock: socket.socket, request: dict[str, Any]) -> None:
        if "signal" in request:
            self.container.signal(request["signal"])
        elif "reopen" in request:
            self.log.reopen()
        sock.send(OK)
        if "attach" in request:
            del self.requests[sock]
            self.container.relay.clients.append(Client(sock))
        elif "exec" in request:
            # A fork serves it, so that the container's output flows on while runc works.
            if os.fork() == 0:
                detach.exit_after(lambda: self._serve_exec(sock, request))
            del self.requests[sock]
            sock.close()

    # -- exec, in a fork of the shim

    def _serve_exec(self, sock: socket.socket, request: dict[str, Any]) -> None:
        signal.set_wakeup_fd(-1)
        detach.forget_descriptors(keep={sock.fileno()})  # above all the lock and the container's input
        relay = Relay(stdin_once=True)
        command = Child(relay)
        try:
            self._start_exec(command, request)
        except OSError as error:
            relay.drain()  # runc has printed the error too
            relay.clients.append(Client(sock))
            relay.finish({"error": f"OCI runtime exec failed: {error}"})
            return
        relay.clients.append(Client(sock))
        while relay.clients and (command.code is None or relay.outputs):
            handle_events(command.watches())
        command.signal(signal.SIGKILL)  # it still runs only if the client has gone
        relay.finish({"code": command.code})

    def _start_exec(self, command: Child, request: dict[str, Any]) -> None:
        """The command gets the user, capabilities and environment of the container's first process."""
        with open(runc.CONFIG) as file:
            process = json.load(file)["process"]
        process["args"] = request["exec"]
        process["terminal"] = request["tty"]
        if request["tty"]:
            process["env"].append("TERM=xterm")
        path = scratch_file("json")
        with open(path, "w") as file:
            json.dump(process, file)
        try:
            options, owner = [f"--process={path}"], self.settings["owner"]
            command.start(self.runc.exec, options, tty=request["tty"], stdin=request["stdin"], owner=owner)
        finally:
            os.unlink(path)


def _kill_processes_in(root: str) -> None:
    """Kill the processes that have this root directory.

    Usually the kernel kills a container's processes with their PID namespace, or runc finds them in the
    cgroup. This is for a container that has neither of its own.
    """
    for _ in range(KILL_ROUNDS):  # a process may fork meanwhile
        found = False
        for name in filter(str.isdigit, os.listdir("/proc")):
            # The handle comes first, so the signal cannot hit a later process with the same id.
            with contextlib.suppress(OSError), os.fdopen(linux.open_process(int(name)), "rb") as handle:
                if os.path.samefile(f"/proc/{name}/root", root):
                    linux.signal_process(handle.fileno(), signal.SIGKILL)
                    found = True
        if not found:
            return
        time.sleep(0.01)


def _live(settings: dict[str, Any], lock: int, report: int) -> None:
    linux.set_process_name("embedded-shim")
    shim = Shim(settings)
    try:
        shim.start()
    except OSError as error:
        shim.clean_up()
        _write_exit(START_ERROR, "StartError", str(error))
        detach.send_report(report, f"{error}\n".encode())
        return
    detach.send_report(report, detach.STARTED_LINE)
    code = shim.serve()
    reason = "Completed" if code == 0 else "Error"
    if _out_of_memory(settings["memory_events"]):
        reason = "OOMKilled"
    shim.clean_up()
    shim.container.relay.drain()
    _write_exit(code, reason, "")
    # The kubelet need not wait for a slow client.
    os.close(lock)
    shim.close()
    shim.container.relay.finish({"code": code})


def _write_exit(code: int, reason: str, message: str) -> None:
    exited = {"code": code, "reason": reason, "message": message, "at": time.time_ns()}
    detach.write_whole(detach.EXITED, exited)


def _out_of_memory(file: str) -> bool:
    """True if the kernel has killed a process of this cgroup because of memory (either cgroup version)."""
    try:
        with open(file) as lines:
            counts = dict(line.split() for line in lines)
    except OSError, ValueError:
        return False
    return counts.get("oom_kill", "0") != "0"


def main() -> NoReturn:
    """Run the shim. The argument is the bundle."""
    os.chdir(sys.argv[1])
    detach.detached(_live)
