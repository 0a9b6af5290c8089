"""Delays all packets that enter or leave a network namespace through one device.

Many kernels lack the tc-netem(8) module, so iptables sends each packet to a kernel queue (NFQUEUE), and a
helper process releases it after the delay. The helper receives only the packet IDs, not the payloads. When no
helper is running, the queue lets all packets through (`--queue-bypass`), so the fault ends if the helper is
killed.

    python -m hardway.chaos.faults.linux.delay NAMESPACE NAME MILLISECONDS JITTER

starts the helper. The helper exits when a process connects to the abstract Unix socket named after NAME.
"""

from __future__ import annotations

import contextlib
import errno
import heapq
import os
import random
import select
import socket
import struct
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

from deploy.system import external, namespaces
from hardway.chaos.faults.fault import Fault, FaultError
from hardway.chaos.faults.linux.network import delete_table, run_inside

QUEUE = 4711
QUEUE_LENGTH = 1 << 16
BUFFER = 1 << 22
START_TIMEOUT = 20.0

NETLINK_NETFILTER = 12
NLM_F_REQUEST, NLM_F_ACK = 1, 4
NLMSG_ERROR = 2
SUBSYSTEM = 3 << 8  # NFNL_SUBSYS_QUEUE; see <linux/netfilter/nfnetlink_queue.h> for the messages
PACKET, VERDICT, CONFIG = SUBSYSTEM | 0, SUBSYSTEM | 1, SUBSYSTEM | 2
CFG_CMD, CFG_PARAMS, CFG_MAXLEN, CFG_MASK, CFG_FLAGS = 1, 2, 3, 4, 5
PACKET_HDR, VERDICT_HDR = 1, 2
BIND, COPY_META, FLAG_GSO, ACCEPT = 1, 1, 4, 1
HEADER = struct.Struct("=IHHII")  # struct nlmsghdr
GENERIC = struct.Struct(">BBH")  # struct nfgenmsg: family, version, queue


def delayed(namespace: str | Path, milliseconds: float, jitter: float = 0.0, *, name: str) -> Fault:
    """Build a fault that delays each packet on eth0 by `milliseconds`, plus or minus up to `jitter`.

    `name` must be unique on the machine, because another process uses it to undo the fault. Applying the
    fault raises FaultError if the helper does not start.
    """

    def apply() -> None:
        argv = [sys.executable, "-m", "hardway.chaos.faults.linux.delay", os.fspath(namespace), name]
        helper = subprocess.Popen(
            [*argv, str(milliseconds), str(jitter)],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            start_new_session=True,
            env=external.python_environment(),
        )
        _await_ready(helper)
        for rule in _rules(name):
            run_inside(namespace, "iptables", "-w", "-t", "mangle", "-A", *rule)

    def undo() -> None:
        if Path(namespace).exists():
            for rule in _rules(name):
                with contextlib.suppress(FaultError):  # the rule does not exist
                    run_inside(namespace, "iptables", "-w", "-t", "mangle", "-D", *rule)
            # iptables creates the table with its first rule, but never removes it.
            if all(line.startswith("-P ") and line.endswith(" ACCEPT") for line in _mangle_table(namespace)):
                delete_table(namespace, "mangle", "ip")
        _ask_to_exit(name)

    def is_repaired() -> bool:
        return not any(name in line for line in _mangle_table(namespace))

    return Fault(apply, undo, is_repaired)


def _mangle_table(namespace: str | Path) -> list[str]:
    return run_inside(namespace, "iptables", "-w", "-t", "mangle", "-S").splitlines()


def _rules(name: str) -> list[list[str]]:
    tail = ["-m", "comment", "--comment", name, "-j", "NFQUEUE", "--queue-num", str(QUEUE), "--queue-bypass"]
    return [["PREROUTING", "-i", "eth0", *tail], ["POSTROUTING", "-o", "eth0", *tail]]


def _await_ready(helper: subprocess.Popen[bytes]) -> None:
    assert helper.stdout is not None and helper.stderr is not None
    with helper.stdout, helper.stderr:
        ready, _, _ = select.select([helper.stdout], [], [], START_TIMEOUT)
        started = bool(ready) and helper.stdout.readline() == b"ready\n"
        if not started:
            helper.kill()
        said = "" if started else helper.stderr.read().decode(errors="replace").strip().rpartition("\n")[2]
    helper.wait()  # the helper exits after forking the process that serves the queue
    if not started:
        raise FaultError(f"delay: the helper did not start: {said or 'no response'}")


def _socket_name(name: str) -> str:
    return f"\0hardway-delay-{name}"


def _ask_to_exit(name: str) -> None:
    """Ask the packet delay helper to exit, and wait until it has closed the connection."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as line, contextlib.suppress(OSError):
        line.settimeout(START_TIMEOUT)
        line.connect(_socket_name(name))
        line.recv(1)


# -- the helper ----------------------------------------------------------------------------------------------


def _attribute(kind: int, data: bytes) -> bytes:
    """Encode one netlink attribute (struct nlattr) with its payload, padded to four bytes."""
    return struct.pack("=HH", 4 + len(data), kind) + data + bytes(-len(data) % 4)


def message(kind: int, flags: int, *attributes: tuple[int, bytes]) -> bytes:
    """Encode one netlink message for the netfilter queue."""
    body = GENERIC.pack(socket.AF_UNSPEC, 0, QUEUE) + b"".join(_attribute(*one) for one in attributes)
    return HEADER.pack(HEADER.size + len(body), kind, flags, 0, 0) + body


def messages(data: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield the type and body of each netlink message in `data`."""
    offset = 0
    while offset + HEADER.size <= len(data):
        length, kind, _, _, _ = HEADER.unpack_from(data, offset)
        yield kind, data[offset + HEADER.size : offset + length]
        offset += (length + 3) & ~3


def packet_number(body: bytes) -> int | None:
    """Extract the ID of a queued packet from the body of its netlink message."""
    offset = GENERIC.size
    while offset + 4 <= len(body):
        length, kind = struct.unpack_from("=HH", body, offset)
        if kind & 0x3FFF == PACKET_HDR:
            return int(struct.unpack_from(">I", body, offset + 4)[0])
        offset += max(4, (length + 3) & ~3)
    return None


def _configure(queue: socket.socket, *attributes: tuple[int, bytes]) -> None:
    queue.send(message(CONFIG, NLM_F_REQUEST | NLM_F_ACK, *attributes))
    for kind, body in messages(queue.recv(1 << 16)):
        if kind == NLMSG_ERROR and (code := -struct.unpack_from("=i", body)[0]):
            raise OSError(code, f"nfnetlink_queue: {os.strerror(code)}")


def open_queue(namespace: str) -> socket.socket:
    """Open and configure the netfilter queue in a network namespace. Raises OSError if the kernel refuses."""
    queue = namespaces.socket_in(namespace, socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_NETFILTER)
    queue.bind((0, 0))
    queue.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, BUFFER)
    _configure(queue, (CFG_CMD, struct.pack(">BBH", BIND, 0, 0)))
    _configure(queue, (CFG_PARAMS, struct.pack(">IB", 0, COPY_META)))
    _configure(queue, (CFG_MAXLEN, struct.pack(">I", QUEUE_LENGTH)))
    # Accept large segments whole. The kernel splits them after the queue.
    _configure(queue, (CFG_MASK, struct.pack(">I", FLAG_GSO)), (CFG_FLAGS, struct.pack(">I", FLAG_GSO)))
    return queue


def serve(queue: socket.socket, end: socket.socket, delay: float, jitter: float) -> None:
    """Release each queued packet after its delay, until a process connects to the socket `end`.

    `delay` and `jitter` are in seconds.
    """
    held: list[tuple[float, int]] = []  # a heap
    chance = random.Random()
    while True:
        wait = max(0.0, held[0][0] - time.monotonic()) if held else None
        ready, _, _ = select.select([queue, end], [], [], wait)
        if end in ready:
            return
        if queue in ready:
            for number in _received(queue):
                due = time.monotonic() + max(0.0, delay + chance.uniform(-jitter, jitter))
                heapq.heappush(held, (due, number))
        now = time.monotonic()
        while held and held[0][0] <= now:
            _, number = heapq.heappop(held)
            verdict = struct.pack(">II", ACCEPT, number)
            with contextlib.suppress(OSError):  # the packet's namespace or device no longer exists
                queue.send(message(VERDICT, NLM_F_REQUEST, (VERDICT_HDR, verdict)))


def _received(queue: socket.socket) -> Iterator[int]:
    try:
        data = queue.recv(1 << 16)
    except OSError as error:
        if error.errno != errno.ENOBUFS:  # the kernel dropped a burst, as any full link does
            raise
        return
    for kind, body in messages(data):
        number = packet_number(body) if kind == PACKET else None
        if number is not None:
            yield number


def main(argv: Sequence[str]) -> int:
    """Run the packet delay helper with the arguments NAMESPACE NAME MILLISECONDS JITTER."""
    namespace, name, milliseconds, jitter = argv
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as end:
        end.bind(_socket_name(name))
        end.listen(1)
        with open_queue(namespace) as queue:
            if os.fork() != 0:
                return 0
            os.write(1, b"ready\n")
            os.close(1)
            os.close(2)
            serve(queue, end, float(milliseconds) / 1000, float(jitter) / 1000)
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
