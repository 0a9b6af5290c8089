"""Prints this host's actual network state as one line of JSON: `python3 inspection.py REQUEST`.

The script reads routes, rules, settings, processes and mounts, and attempts the connections listed in the
request. It does not change any settings. `hardway.probes` evaluates the result. The script needs only the
standard library, so it starts quickly and can be sent to a machine over ssh.

REQUEST is JSON. `attempts` lists connections, DNS lookups and HTTP requests, each with the fields of
`Attempt`. `pods` lists the addresses of pods to describe. `network` names a network namespace to enter first.
If `address` is set, the script fails on a host that does not have this address, because the pods there would
belong to another cluster.
"""

from __future__ import annotations

import contextlib
import ctypes
import errno
import json
import os
import re
import select
import shutil
import socket
import struct
import subprocess
import sys
import threading
import time
from collections.abc import Iterable
from pathlib import Path
from typing import Any, NamedTuple

CONNECT_TIMEOUT = 2.5  # seconds; long enough for TCP to retransmit a lost packet at least once
RESPONSE_TIMEOUT = 10.0  # seconds; the ingress proxy takes 8 s to give up on a pod that drops packets
MAX_RESPONSE = 4096
DNS_TRIES = 3
A, AAAA = 1, 28  # the types of DNS records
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
# A line of mountinfo for a `VOLUME` of an image, under containerd or the embedded runtime.
IMAGE_VOLUME = re.compile(r"(?m)^(?:\S+ ){3}\S*/containers/(\w+)/(?:volumes/\w+|volume-\d+) (\S+) ")
# The outcomes of an attempt. Any other value is an error message.
OK, REFUSED, TIMED_OUT, NO_SUCH_NAME = "ok", "refused", "timed out", "no such name"
NOT_TRIED, QUERY_REFUSED = "not tried", "response code 5"
SO_ATTACH_FILTER, SO_MEMINFO = 26, 55
# A classic BPF program that drops a TCP segment if it has the SYN flag: load the flags, test, drop, accept.
DROP_SYN = ((0x30, 0, 0, 13), (0x45, 0, 1, 0x02), (0x06, 0, 0, 0), (0x06, 0, 0, 0xFFFF))


class Attempt(NamedTuple):
    """A connectivity test from the pod or host with the address `source`.

    By default it tests a TCP port, and completes the connection only if there is a `request` to send. With a
    `name` it is a DNS query. Without an `address`, the name is resolved as a program in the pod would do it,
    with its /etc/hosts and /etc/resolv.conf. A name that ends with a dot skips the search list.
    """

    source: str
    address: str
    port: int
    name: str = ""
    uid: str = ""  # identifies a hostNetwork pod
    request: str = ""
    tls_name: str = ""  # if set, the request is sent over TLS with this server name


class Reply(NamedTuple):
    """The result of an `Attempt`. For an HTTP request, `outcome` only says whether the connection worked."""

    outcome: str
    server: str = ""  # the DNS server that was queried, or /etc/hosts
    name: str = ""  # including the search domain
    address: str = ""
    text: str = ""  # the first bytes of a response, as Latin-1
    error: str = ""  # why no response was received
    seconds: float = 0.0


def _output(*argv: str) -> str | None:
    """Run a program and return its output, or None if it is missing or fails."""
    try:
        done = subprocess.run(argv, capture_output=True, timeout=PROGRAM_TIMEOUT, check=True)
    except (OSError, subprocess.SubprocessError):
        return None
    return done.stdout.decode(errors="replace")


def _ip(*words: str) -> Any:
    text = _output("ip", "-json", *words)
    if text is None:
        sys.exit(f"`ip {' '.join(words)}` failed")
    return json.loads(text or "[]")


def _text(path: Path) -> str:
    """Return a file's text, or "" if it cannot be read, as when a process in /proc has just exited."""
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
    """Group the process folders in /proc by network namespace, with the host's own namespace first."""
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


def _listeners(process: Path, protocol: str = "tcp") -> dict[str, tuple[str, int]]:
    """Return the listening sockets in a process's network namespace, keyed by their /proc/PID/fd link."""
    found = {}
    listening = "0A" if protocol == "tcp" else "07"  # the kernel's states LISTEN and, for UDP, CLOSE
    for file, family in ((f"net/{protocol}", socket.AF_INET), (f"net/{protocol}6", socket.AF_INET6)):
        for line in _text(process / file).splitlines()[1:]:
            fields = line.split()
            if fields[3] == listening:
                digits, port = fields[1].split(":")
                # The kernel prints each 32 bits of an address as a number in the machine's byte order.
                packed = b"".join(struct.pack("=I", int(word, 16)) for word in re.findall(".{8}", digits))
                found[f"socket:[{fields[9]}]"] = socket.inet_ntop(family, packed), int(port, 16)
    return found


def _describe_process(process: Path, listeners: dict[str, tuple[str, int]]) -> dict[str, Any]:
    """Return a process's pid, session, name, state and listening ports. Raises OSError if it has exited."""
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


def _belongs_to(process: Path, uid: str) -> bool:
    """Return True if the process belongs to the hostNetwork pod with this UID."""
    in_cgroup = f"pod{uid}" in _text(process / "cgroup").replace("_", "-")
    return in_cgroup or f"/{uid}/etc-hosts /etc/hosts " in _text(process / "mountinfo")


def _file_of_pod(processes: list[Path], name: str) -> str:
    """Read a file from /etc in one of the pod's containers. Returns "" if none has the file."""
    for process in reversed(processes):
        with contextlib.suppress(OSError):
            if (process / "root/etc").samefile("/etc"):  # a runtime process, which sees the host's files
                continue
            # The pod controls this file, so it may be a symlink, a pipe or infinitely long.
            descriptor = os.open(process / "root/etc" / name, os.O_NOFOLLOW | os.O_NONBLOCK)
            with os.fdopen(descriptor, "rb", buffering=0) as file:
                if content := file.read(MAX_FILE):
                    return content.decode(errors="replace")
    return ""


def _describe_pod(processes: list[Path]) -> dict[str, Any]:
    routes = [line.split() for line in _text(processes[0] / "net/route").splitlines()]
    return {
        "listeners": list(_listeners(processes[0]).values()),
        "udp_listeners": list(_listeners(processes[0], "udp").values()),
        "has_default_route": any(route[1] == "00000000" for route in routes),
    }


def image_volumes(processes: Iterable[Path]) -> list[tuple[str, str, bool]]:
    """Return the container ID and the path of each mounted `VOLUME` of an image, and whether it has files."""
    found = {}
    for process in processes:
        for container, escaped in IMAGE_VOLUME.findall(_text(process / "mountinfo")):
            path = re.sub(r"\\([0-7]{3})", lambda code: chr(int(code[1], 8)), escaped)
            if (container, path) not in found:
                with contextlib.suppress(OSError), os.scandir(f"{process}/root{path}") as entries:
                    found[container, path] = any(entries)
    return [(*key, has_files) for key, has_files in found.items()]


def _in_containers() -> Iterable[Path]:
    """Return one process of each mount namespace other than the host's."""
    found: dict[Path, Path] = {}
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            found.setdefault((process / "ns/mnt").readlink(), process)
    found.pop((OWN / "ns/mnt").readlink(), None)
    return found.values()


# -- attempts ------------------------------------------------------------------------------------------------


def _connect(address: str, port: int, kind: socket.SocketKind) -> socket.socket:
    """Open a TCP or UDP socket that is connected to the address and port. Raises OSError."""
    with contextlib.ExitStack() as stack:
        sock = stack.enter_context(socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, kind))
        sock.settimeout(CONNECT_TIMEOUT)
        sock.connect((address, port))
        stack.pop_all()
    return sock


def try_port(address: str, port: int) -> Reply:
    """Start a TCP handshake without completing it, so the server's program sees nothing. Raises OSError.

    A socket filter discards the server's SYN-ACK, and the socket's count of dropped packets shows that it has
    arrived. The kernel handles resets, ICMP errors and retransmissions as for any other connection.
    """
    program = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *each) for each in DROP_SYN))
    with socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET) as sock:
        try:
            description = struct.pack("HP", len(DROP_SYN), ctypes.addressof(program))
            sock.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, description)
        except OSError:
            return Reply(NOT_TRIED)
        sock.setblocking(False)
        with contextlib.suppress(BlockingIOError):
            sock.connect((address, port))
        poller, deadline = select.poll(), time.monotonic() + CONNECT_TIMEOUT
        poller.register(sock, select.POLLERR)
        while True:
            is_late = time.monotonic() > deadline
            if code := sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR) if poller.poll(5) else 0:
                raise OSError(code, os.strerror(code))
            *_, drops = struct.unpack("9I", sock.getsockopt(socket.SOL_SOCKET, SO_MEMINFO, 36))
            if drops or is_late:
                return Reply(OK if drops else TIMED_OUT)


def _outcome(error: OSError) -> str:
    if isinstance(error, TimeoutError):
        return TIMED_OUT
    return REFUSED if error.errno == errno.ECONNREFUSED else str(error.strerror or error).lower()


def _skip_name(message: bytes, at: int) -> int:
    """Return the offset after a name in a DNS message. A name ends with an empty label or a pointer."""
    while 0 < message[at] < 0xC0:
        at += 1 + message[at]
    return at + (2 if message[at] else 1)


def first_address(message: bytes) -> str:
    """Find the first address among the answers of a DNS response (RFC 1035, section 4.1)."""
    with contextlib.suppress(IndexError, ValueError, struct.error):
        at = _skip_name(message, 12) + 4
        for _ in range(int.from_bytes(message[6:8], "big")):
            at = _skip_name(message, at) + 10
            kind, _, _, length = struct.unpack_from("!HHIH", message, at - 10)
            if kind in (A, AAAA):
                family = socket.AF_INET if kind == A else socket.AF_INET6
                return socket.inet_ntop(family, message[at : at + length])
            at += length
    return ""


def _exchange(sock: socket.socket, name: str, kind: int) -> bytes:
    """Send a DNS query, retrying on timeouts, and return the response. Raises OSError."""
    header = struct.pack("!6H", os.getpid() & 0xFFFF, 0x0100, 1, 0, 0, 0)
    labels = b"".join(bytes([len(label)]) + label for label in name.encode().split(b"."))
    sock.settimeout(CONNECT_TIMEOUT / DNS_TRIES)
    for _ in range(DNS_TRIES):
        sock.send(header + labels + struct.pack("!BHH", 0, kind, 1))
        with contextlib.suppress(TimeoutError):
            return sock.recv(MAX_RESPONSE)
    raise TimeoutError


def _query(server: str, port: int, name: str) -> Reply:
    """Query a DNS server for a name's IPv4 address, falling back to its IPv6 address. Raises OSError."""
    for kind in (A, AAAA):
        with _connect(server, port, socket.SOCK_DGRAM) as sock:
            response = _exchange(sock, name, kind)
        if code := int.from_bytes(response[3:4], "big") & 0xF:
            return Reply(NO_SUCH_NAME if code == 3 else f"response code {code}", server, name)
        if address := first_address(response):
            return Reply(OK, server, name, address)
    return Reply(NO_SUCH_NAME, server, name)


def candidates(name: str, configuration: str) -> list[str]:
    """Return the names that a resolver with this resolv.conf would try, in order."""
    if name.endswith("."):
        return [name[:-1]]
    domains = "".join(re.findall(r"(?m)^search\s(.*)", configuration)[-1:]).split()[:32]
    ndots = re.findall(r"(?m)^options\s.*\bndots:(\d{1,2})", configuration) or ["1"]
    searched = [f"{name}.{each.strip('.')}" for each in domains if re.fullmatch(r"\w[\w.-]{0,252}", each)]
    return [name, *searched] if name.count(".") >= int(ndots[-1]) else [*searched, name]


def resolve(name: str, port: int, hosts: str, configuration: str) -> Reply:
    """Resolve a name as the C library does, given the texts of /etc/hosts and /etc/resolv.conf."""
    for line in hosts.splitlines():
        address, *names = line.partition("#")[0].split() or [""]
        if name in names and re.fullmatch(r"[\da-f.:]+", address):
            return Reply(OK, "/etc/hosts", name, address)
    servers = re.findall(r"(?m)^nameserver\s+(\d+(?:\.\d+){3}|[\da-f]*:[\da-f:]+)\s", configuration)
    failures = []
    for server in servers[:3] or ["127.0.0.1"] * bool(configuration):  # the C library's default
        reply: Reply | None = None
        try:
            for candidate in candidates(name, configuration):
                answer = _query(server, port, candidate)
                # A server without an upstream refuses the last candidate, which hides the real answer.
                reply = reply if reply and answer.outcome == QUERY_REFUSED else answer
                if reply.outcome == OK:
                    break
        except OSError as error:  # if the server has already responded once, only its upstream has failed
            failures.append(Reply(_outcome(error), server, name))
        if reply is not None:
            return reply
    return failures[0] if failures else Reply(NOT_TRIED)


def _with_tls(sock: socket.socket, name: str) -> socket.socket:
    """Start TLS without verifying the certificate, like the proxy and the kubelet. Raises OSError."""
    import ssl  # slow to import, and most inspections do not need it

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context.wrap_socket(sock, server_hostname=name)


def _send(sock: socket.socket, attempt: Attempt) -> Reply:
    """Send an HTTP request, and read the response's headers and the first line of its body."""
    start, received, problem = time.monotonic(), b"", ""
    sock.settimeout(RESPONSE_TIMEOUT)
    try:
        with _with_tls(sock, attempt.tls_name) if attempt.tls_name else sock as stream:
            stream.sendall(attempt.request.encode())
            received = stream.recv(MAX_RESPONSE)
            seconds = time.monotonic() - start
            stream.settimeout(0.3)
            with contextlib.suppress(OSError):
                for _ in range(2):  # many servers write the status, the headers and the body separately
                    received += stream.recv(MAX_RESPONSE)
    except OSError as error:
        seconds, problem = time.monotonic() - start, getattr(error, "reason", "") or _outcome(error)
    problem = "" if received else problem or "closed without a response"
    return Reply(OK, text=received[:MAX_RESPONSE].decode("latin-1"), error=problem, seconds=seconds)


def _attempt(processes: list[Path], attempt: Attempt) -> Reply:
    """Enter the network namespace of these processes for good, and run a connectivity test in it."""
    try:
        if processes[0] != OWN:
            _enter(processes[0] / "ns/net")
    except (IndexError, OSError):
        return Reply(NOT_TRIED)
    if not attempt.address:
        own = [each for each in processes if not attempt.uid or _belongs_to(each, attempt.uid)]
        return resolve(
            attempt.name, attempt.port, _file_of_pod(own, "hosts"), _file_of_pod(own, "resolv.conf")
        )
    try:
        if attempt.name:
            return _query(attempt.address, attempt.port, attempt.name.removesuffix("."))
        if not attempt.request:
            return try_port(attempt.address, attempt.port)
        with _connect(attempt.address, attempt.port, socket.SOCK_STREAM) as sock:
            return _send(sock, attempt)
    except OSError as error:
        return Reply(_outcome(error))


def _attempt_all(attempts: list[Attempt], networks: dict[str, list[Path]]) -> list[Reply]:
    """Run all connectivity tests in parallel, each in a new thread that enters the source's namespace."""
    replies = [Reply(NOT_TRIED)] * len(attempts)

    def run(index: int) -> None:
        replies[index] = _attempt(networks.get(attempts[index].source, []), attempts[index])

    threads = [threading.Thread(target=run, args=(index,)) for index in range(len(attempts))]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    return replies


# -- the whole host ------------------------------------------------------------------------------------------


def _iptables(nftables: str | None) -> str | None:
    """Dump the iptables rules of both backends, because a proxy in a pod may not use the host's backend."""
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
    """Read the sysctls that affect the forwarding of pod traffic."""
    files = (file for pattern in SYSCTLS for file in Path("/proc/sys").glob(pattern))
    return {".".join(file.parts[3:]): _text(file).strip() for file in files}


def routes() -> Any:
    """List the IPv4 and IPv6 routes of all routing tables."""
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
    """Collect this host's network state and run the requested connectivity tests. Raises OSError."""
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
    # Container runtimes use the first of these files.
    cni_files = sorted(
        each for each in CNI_FOLDER.glob("*") if each.suffix in (".conf", ".conflist", ".json")
    )
    return {
        **_kernel(),
        "cni_file": str(cni_files[0]) if cni_files else "",
        "cni_text": _text(cni_files[0]) if cni_files else "",
        "processes": processes,
        "pods": {each: _describe_pod(networks[each]) for each in request["pods"] if each in networks},
        "image_volumes": image_volumes(_in_containers()),
        "replies": _attempt_all([Attempt(*each) for each in request["attempts"]], networks),
    }


if __name__ == "__main__":
    print(json.dumps(inspect(json.loads(sys.argv[1]))))
