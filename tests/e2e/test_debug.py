"""`hardway debug` at a real terminal, on a cluster in which other instances could take the work."""

from __future__ import annotations

import itertools
import json
import os
import signal
import socket
import termios
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from tests.e2e import workbench
from tests.e2e.cluster import eventually
from tests.e2e.workbench import PROMPT, Workbench
from tests.support.ports import free_port
from tests.support.seeds import sample

pytestmark = [pytest.mark.needs("containerd", "kubectl>=1.25"), pytest.mark.minutes(6)]
SHORT_HOLD = 17.0  # seconds: longer than a leader's lease
LONG_HOLD = 62.0  # longer than the nodes' grace period, and than the API server's limit for a request
# For each daemon: a file, a function on a pod's way, the pod there, and its name.
PLACES = {
    "scheduler": ("scheduler/binding.py", "bind_pod", "pod", "pod.name"),
    "kubelet": ("kubelet/sync/executor.py", "create_sandbox", "pod", "pod['metadata']['name']"),
    "apiserver": ("apiserver/registry/registry.py", "create", "obj", "obj.get('metadata', {}).get('name')"),
}
HELD_LONG = sample(PLACES, 1)


@pytest.fixture(scope="module")
def bench() -> Iterator[Workbench]:
    with workbench.running(controllers=3, workers=2) as bench:
        yield bench


def is_as_before(bench: Workbench) -> bool:
    bench.cluster.hardway("status")
    assert "/etc/haproxy/haproxy.cfg" in bench.cluster.on_host("balancer", "pgrep", "-a", "haproxy")
    return not any(node["spec"].get("taints") for node in bench.cluster.get("nodes")["items"])


@pytest.mark.parametrize("daemon", PLACES)
def test_a_pod_waits_at_a_breakpoint(bench: Workbench, daemon: str) -> None:
    file, function, pod, its_name = PLACES[daemon]
    name = f"held-by-{daemon}"
    is_the_pod = f"{its_name} == {name!r} and 'busybox' in str({pod})"
    with (
        ThreadPoolExecutor() as pool,
        bench.inserted(file, function, f"if {is_the_pod}: breakpoint()"),
        bench.terminal("debug", daemon) as terminal,
    ):
        terminal.until("in this terminal")
        eventually("the API", lambda: bench.cluster.kubectl("get", "--raw=/readyz"))
        creation = pool.submit(bench.create_pod, name)
        terminal.until(PROMPT)
        time.sleep(LONG_HOLD if daemon in HELD_LONG else SHORT_HOLD)
        terminal.type(f"p {pod}\n")
        terminal.until(f"(?s)'{name}'.*busybox:1.35.*{PROMPT}")
        terminal.type("continue\n")
        ending = pool.submit(terminal.until, "The cluster is back to normal", 300)  # it also reads the log
        creation.result()
        bench.wait_for_pod(name)
        assert not ending.done()
        terminal.type("\x03")
        ending.result()
        assert os.waitpid(terminal.pid, 0)[1] == 0
    assert "NodeNotReady" not in bench.cluster.kubectl("get", "events", "-A")
    eventually("the cluster as before", lambda: is_as_before(bench))


@pytest.mark.parametrize("daemon", ["apiserver", "kubelet"])
def test_a_killed_command_leaves_the_cluster_as_before(bench: Workbench, daemon: str) -> None:
    with (
        bench.inserted(f"{daemon}/app.py", "main", "breakpoint()"),
        bench.terminal("debug", daemon) as terminal,
    ):
        terminal.until(PROMPT)
        assert "in use by `hardway debug`" in bench.cluster.hardway("debug", daemon, code=1)
        os.killpg(terminal.pid, signal.SIGKILL)
        eventually("the cluster as before", lambda: is_as_before(bench))


@pytest.mark.parametrize("keys", ["quit\n", "\x03"])
def test_the_end_at_the_prompt(bench: Workbench, keys: str) -> None:
    with (
        bench.inserted("kubeclient/manager/process.py", "run", "breakpoint()"),
        bench.terminal("debug", "controller-1", "controllers") as terminal,
    ):
        terminal.until(PROMPT)
        terminal.type("p __import__('socket').gethostname()\n")
        terminal.until(f"(?s)'controller-1'.*{PROMPT}")
        terminal.type(keys)
        terminal.until("The cluster is back to normal")
        assert termios.tcgetattr(terminal.master)[3] & termios.ECHO


def test_a_member_of_etcd_becomes_the_leader(bench: Workbench) -> None:
    def leads() -> bool:
        status = json.loads(bench.cluster.etcdctl("controller-2", "endpoint", "status", "-w", "json"))[0][
            "Status"
        ]
        return bool(status["leader"] == status["header"]["member_id"])

    with ThreadPoolExecutor() as pool, bench.terminal("debug", "controller-2", "etcd") as terminal:
        terminal.until("in this terminal")
        ending = pool.submit(terminal.until, "The cluster is back to normal")
        eventually("the leadership", leads)
        terminal.type("\x03")
        ending.result()


class Editor:
    """A client of the Debug Adapter Protocol."""

    def __init__(self, connection: socket.socket) -> None:
        self._stream = connection.makefile("rwb")
        self._numbers = itertools.count(1)

    def send(self, command: str, **arguments: object) -> None:
        request = {"seq": next(self._numbers), "type": "request", "command": command, "arguments": arguments}
        body = json.dumps(request).encode()
        self._stream.write(b"Content-Length: %d\r\n\r\n%s" % (len(body), body))
        self._stream.flush()

    def receive(self, event_or_command: str) -> Any:
        while True:
            length = int(self._stream.readline().partition(b":")[2])
            self._stream.readline()
            message = json.loads(self._stream.read(length))
            assert message.get("success", True), message
            if event_or_command in (message.get("event"), message.get("command")):
                return message.get("body")

    def call(self, command: str, **arguments: object) -> Any:
        self.send(command, **arguments)
        return self.receive(command)


def test_an_editor_attaches(bench: Workbench) -> None:
    file, function, _, its_name = PLACES["scheduler"]
    port = free_port()
    with bench.terminal("debug", "scheduler", "--debugpy", f"--port={port}") as terminal:
        terminal.until("Waiting for your editor")
        with socket.create_connection(("127.0.0.1", port), timeout=90) as browser:
            browser.sendall(b"P")
            assert browser.recv(1) == b""
        with socket.create_connection(("127.0.0.1", port), timeout=90) as connection:
            editor = Editor(connection)
            editor.call("initialize", adapterID="debugpy", linesStartAt1=True, pathFormat="path")
            editor.send("attach", justMyCode=True)
            editor.receive("initialized")
            line = bench.first_statement(file, function).lineno
            editor.call(
                "setBreakpoints", source={"path": str(bench.root / file)}, breakpoints=[{"line": line}]
            )
            editor.call("configurationDone")
            bench.create_pod("seen")
            thread = editor.receive("stopped")["threadId"]
            frame = editor.call("stackTrace", threadId=thread)["stackFrames"][0]
            name = editor.call("evaluate", expression=its_name, frameId=frame["id"])
            assert name["result"] == "'seen'"
            editor.call("continue", threadId=thread)
            bench.wait_for_pod("seen")
            terminal.type("\x03")
            terminal.until("The cluster is back to normal")
    eventually(
        "debugpy's exit", lambda: "debugpy" not in bench.cluster.on_host("controller-0", "ps", "-efww")
    )


def test_smoke_passes_afterwards(bench: Workbench) -> None:
    assert ", 0 failed" in bench.cluster.hardway("smoke", timeout=400)
