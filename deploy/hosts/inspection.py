"""Prints what is in force on this host, as one line of JSON: `python3 inspection.py REQUEST`.

It reads routes, rules, settings and processes, makes the connections that the request names, and changes
nothing. `hardway.probes` judges the result. It needs only the standard library, so it starts quickly, and
ssh can send it to a machine.

REQUEST is JSON. `attempts` lists `[source, address, port, name]`: a TCP connection, or with a name a DNS
query. `pods` lists the addresses of pods to describe. `network` names a network namespace to enter first.
With `address`, it refuses a host that lacks this address: the pods there would be those of another cluster.
"""

from __future__ import annotations

import contextlib
import ctypes
import errno
import json
import os
import re
import shutil
import socket
import struct
import subprocess
import sys
import threading
from pathlib import Path
from typing import Any

CONNECT_TIMEOUT = 2.5  # seconds, in which TCP repeats a lost packet at least once
DNS_TRIES = 3
PROGRAM_TIMEOUT = 10.0
MAX_FILE = 1 << 16
CLONE_NEWNET = 0x40000000
OWN = Path("/proc/self")
CNI_FOLDER = Path("/etc/cni/net.d")
SYSCTLS = (
    "net/ipv4/ip_forward",
    "net/ipv4/conf/*/forwarding",
    "net/ipv6/conf/all/forwarding",
    "net/bridge/bridge-nf-call-ip*tables",
)
# The outcomes of an attempt. Any other is the text of an error.
OK, REFUSED, TIMED_OUT, NO_SUCH_NAME = "ok", "refused", "timed out", "no such name"
NOT_TRIED = "not tried"


def _output(*argv: str) -> str | None:
    """Run a program. Returns None if it is missing or fails, which differs from an empty list of rules."""
    try:
        done = subprocess.run(argv, capture_output=True, timeout=PROGRAM_TIMEOUT, check=True)
    except (OSError, subprocess.SubprocessError):
        return None
    return done.stdout.decode(errors="replace")


def _ip(*words: str) -> Any:
    text = _output("ip", "-json", *words)
    if text is None:
        sys.exit(f"`ip {' '.join(words)}` has failed")
    return json.loads(text or "[]")


def _text(path: Path) -> str:
    """Read a file. It counts as empty if it is gone, as that of a process that has just exited."""
    try:
        return path.read_text(errors="replace")
    except OSError:
        return ""


def _enter(namespace: Path) -> None:
    """Move this thread into a network namespace. Raises OSError."""
    with namespace.open("rb") as file:
        if ctypes.CDLL(None, use_errno=True).setns(file.fileno(), CLONE_NEWNET):
            raise OSError(ctypes.get_errno(), f"cannot enter {namespace}")


# -- processes and their networks ----------------------------------------------------------------------------


def _processes_by_network() -> list[list[Path]]:
    """Group the folders in /proc by network namespace. The host's own group is the first."""
    groups = {(OWN / "ns/net").readlink(): [OWN]}
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            groups.setdefault((process / "ns/net").readlink(), []).append(process)
    return list(groups.values())


def _addresses(process: Path) -> list[str]:
    found = re.findall(r"-- (\S+)\n\s+/32 host LOCAL", _text(process / "net/fib_trie"))
    for line in _text(process / "net/if_inet6").splitlines():
        found.append(socket.inet_ntop(socket.AF_INET6, bytes.fromhex(line.split()[0])))
    return found


def _listeners(process: Path) -> dict[str, tuple[str, int]]:
    """List the listening TCP sockets in the network of a process, by their names in /proc/PID/fd."""
    found = {}
    for file, family in (("net/tcp", socket.AF_INET), ("net/tcp6", socket.AF_INET6)):
        for line in _text(process / file).splitlines()[1:]:
            fields = line.split()
            if fields[3] == "0A":  # TCP_LISTEN
                digits, port = fields[1].split(":")
                # The kernel prints each 32 bits of an address as a number in the machine's byte order.
                packed = b"".join(struct.pack("=I", int(word, 16)) for word in re.findall(".{8}", digits))
                found[f"socket:[{fields[9]}]"] = socket.inet_ntop(family, packed), int(port, 16)
    return found


def _describe_process(process: Path, listeners: dict[str, tuple[str, int]]) -> dict[str, Any]:
    """Raises OSError if it has exited."""
    before, _, after = (process / "stat").read_text(errors="replace").rpartition(")")
    state, _, _, session = after.split()[:4]
    ports = []
    for descriptor in (process / "fd").iterdir():
        with contextlib.suppress(OSError, KeyError):
            ports.append(listeners[str(descriptor.readlink())][1])
    return {
        "pid": int(process.name),
        "session": int(session),
        "name": before.partition("(")[2],
        "is_stopped": state == "T",
        "ports": sorted(set(ports)),
    }


def _nameserver(processes: list[Path]) -> str:
    """Find the first DNS server in the resolv.conf of a pod's containers."""
    for process in reversed(processes):
        with contextlib.suppress(OSError):
            if (process / "root/etc").samefile("/etc"):  # it is the runtime's, and sees the host's files
                continue
            # The file is the pod's. It may be a link, a pipe or endless.
            descriptor = os.open(process / "root/etc/resolv.conf", os.O_NOFOLLOW | os.O_NONBLOCK)
            with os.fdopen(descriptor, "rb", buffering=0) as file:
                content = file.read(MAX_FILE) or b""
            if found := re.search(rb"(?m)^nameserver\s+(\d+(?:\.\d+){3}|[\da-f]*:[\da-f:]+)\s", content):
                return found[1].decode()
    return ""


def _describe_pod(processes: list[Path]) -> dict[str, Any]:
    routes = [line.split() for line in _text(processes[0] / "net/route").splitlines()]
    return {
        "listeners": list(_listeners(processes[0]).values()),
        "nameserver": _nameserver(processes),
        "has_default_route": any(route[1] == "00000000" for route in routes),
    }


# -- attempts ------------------------------------------------------------------------------------------------


def _query(sock: socket.socket, name: str) -> str:
    """Ask a DNS server for the address of a name (RFC 1035, section 4.1). Raises OSError."""
    header = struct.pack("!6H", os.getpid() & 0xFFFF, 0x0100, 1, 0, 0, 0)
    labels = b"".join(bytes([len(label)]) + label for label in name.encode().split(b"."))
    sock.settimeout(CONNECT_TIMEOUT / DNS_TRIES)
    for _ in range(DNS_TRIES):
        sock.send(header + labels + struct.pack("!BHH", 0, 1, 1))
        with contextlib.suppress(TimeoutError):
            code = int.from_bytes(sock.recv(512)[3:4], "big") & 0xF
            return {0: OK, 3: NO_SUCH_NAME}.get(code, f"response code {code}")
    return TIMED_OUT


def _attempt(processes: list[Path], address: str, port: int, name: str) -> str:
    """Connect or query from the network of these processes. The calling thread stays in that network."""
    address = address or _nameserver(processes)
    if not processes or not address:
        return NOT_TRIED
    try:
        if processes[0] != OWN:
            _enter(processes[0] / "ns/net")
    except OSError:
        return NOT_TRIED
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    try:
        with socket.socket(family, socket.SOCK_DGRAM if name else socket.SOCK_STREAM) as sock:
            sock.settimeout(CONNECT_TIMEOUT)
            sock.connect((address, port))
            return _query(sock, name) if name else OK
    except TimeoutError:
        return TIMED_OUT
    except OSError as error:
        return REFUSED if error.errno == errno.ECONNREFUSED else str(error.strerror).lower()


def _attempt_all(attempts: list[Any], networks: dict[str, list[Path]]) -> list[str]:
    """Make all attempts at once. Each has a new thread, since a thread cannot always leave a namespace."""
    outcomes = [NOT_TRIED] * len(attempts)

    def run(index: int) -> None:
        source, address, port, name = attempts[index]
        outcomes[index] = _attempt(networks.get(source, []), address, port, name)

    threads = [threading.Thread(target=run, args=(index,)) for index in range(len(attempts))]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    return outcomes


# -- the whole host ------------------------------------------------------------------------------------------


def _iptables(nftables: str | None) -> str | None:
    """List the rules of iptables. A proxy in a pod may use another of its two backends than the host."""
    texts = []
    for family in ("ip", "ip6"):
        has_tables = {
            "nft": nftables is None or re.search(rf"(?m)^table {family} (nat|filter|raw|mangle) ", nftables),
            "legacy": _text(OWN / f"net/{family}_tables_names"),
        }
        for backend in filter(has_tables.get, has_tables):
            text = _output(shutil.which(f"{family}tables-{backend}-save") or f"{family}tables-save")
            if text is None:
                return None
            texts.append(text)
    return "".join(texts)


def sysctls() -> dict[str, str]:
    """Read the settings on which the packets of pods depend."""
    files = (file for pattern in SYSCTLS for file in Path("/proc/sys").glob(pattern))
    return {".".join(file.parts[3:]): _text(file).strip() for file in files}


def routes() -> Any:
    """List the routes of both families. Those outside the main table name theirs."""
    return _ip("route", "show", "table", "all")


def _kernel() -> dict[str, Any]:
    nftables = _output("nft", "--numeric-priority", "--stateless", "list", "ruleset")
    return {
        "links": _ip("address"),
        "routes": routes(),
        "sysctls": sysctls(),
        "nftables": nftables,
        "iptables": _iptables(nftables),
        "ipvs": _text(OWN / "net/ip_vs"),
    }


def inspect(request: dict[str, Any]) -> dict[str, Any]:
    """Collect the facts of this host. Raises OSError."""
    if request["network"]:
        _enter(Path(request["network"]))
    if request["address"] and request["address"] not in _addresses(OWN):
        sys.exit(f"it does not have the address {request['address']}")
    groups = _processes_by_network()
    networks = {address: group for group in reversed(groups) for address in _addresses(group[0])}
    listeners, processes = _listeners(OWN), []
    for process in groups[0][1:]:
        with contextlib.suppress(OSError):
            processes.append(_describe_process(process, listeners))
    # A runtime uses the first of these files.
    cni_files = sorted(
        each for each in CNI_FOLDER.glob("*") if each.suffix in (".conf", ".conflist", ".json")
    )
    return {
        **_kernel(),
        "cni_file": str(cni_files[0]) if cni_files else "",
        "cni_text": _text(cni_files[0]) if cni_files else "",
        "processes": processes,
        "pods": {each: _describe_pod(networks[each]) for each in request["pods"] if each in networks},
        "outcomes": _attempt_all(request["attempts"], networks),
    }


if __name__ == "__main__":
    print(json.dumps(inspect(json.loads(sys.argv[1]))))
