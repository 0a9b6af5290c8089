"""HTTP/1.1 endpoints of a member: /health, /version and /metrics, and on client URLs the JSON gateway."""

from __future__ import annotations

import json
import resource
import sys
from collections.abc import Mapping, Sequence
from typing import Final
from urllib.parse import parse_qs, urlsplit

from componentbase import debugflags
from etcdlite import measures
from etcdlite.mvcc.errors import StoreError
from etcdlite.pb import rpc_pb2 as rpc
from etcdlite.server import errors, metrics
from etcdlite.server.context import Member
from etcdlite.server.gateway import PREFIXES, Gateway, Receive, Scope, Send
from etcdlite.server.v2 import V2
from etcdlite.server.watch import WatchService
from etcdlite.version import CLUSTER_VERSION, SERVER_VERSION

HttpResponse = tuple[int, str, str]

_NOT_FOUND: Final = (404, "text/plain", "404 page not found\n")


class Probes:
    """An ASGI application for probes and Prometheus."""

    def __init__(self, member: Member, watch: WatchService) -> None:
        self._member, self._watch = member, watch

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve one request."""
        if scope["method"] in ("GET", "HEAD"):
            query = parse_qs(scope["query_string"].decode("latin-1"), keep_blank_values=True)
            response = await _respond(self._member, self._watch, scope["path"], query)
        else:
            response = 405, "text/plain", "Method Not Allowed\n"
        await _send(scope, send, response)


class ClientHandler:
    """The ASGI application of client URLs: the probes, and the APIs that are turned on."""

    def __init__(self, member: Member, watch: WatchService, gateway: Gateway | None, v2: V2 | None) -> None:
        self._member, self._gateway, self._v2 = member, gateway, v2
        self._probes = Probes(member, watch)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve one request."""
        path = scope["path"]
        if not _is_for_allowed_host(scope, self._member.settings.host_whitelist):
            await _send(scope, send, (421, "text/plain", "the request's host is not in --host-whitelist\n"))
        elif path.startswith(PREFIXES) and self._gateway is not None:
            await self._gateway(scope, receive, send)
        elif path.startswith("/v2/") and self._v2 is not None:
            await self._v2(scope, receive, send)
        elif path.startswith((*PREFIXES, "/v2/")):
            await _send(scope, send, _NOT_FOUND)
        elif path == debugflags.ETCD_PATH:
            await debugflags.serve(scope, receive, send, debugflags.set_etcd_level)
        elif path == "/debug/vars" and scope["method"] in ("GET", "HEAD"):
            await _send(scope, send, (200, "application/json; charset=utf-8", _debug_vars(self._member)))
        else:
            await self._probes(scope, receive, send)


def _is_for_allowed_host(scope: Scope, whitelist: Sequence[str]) -> bool:
    """Check the header Host against DNS rebinding. With TLS, the browser has checked the name already."""
    if not whitelist or scope["scheme"] == "https":
        return True
    header = dict(scope["headers"]).get(b"host", b"").decode("latin-1")
    try:
        host = urlsplit(f"//{header}").hostname
    except ValueError:  # half an IPv6 address
        return False
    return host in [allowed.lower() for allowed in whitelist]


async def _send(scope: Scope, send: Send, response: HttpResponse) -> None:
    status, kind, body = response
    encoded = body.encode()
    headers = [(b"content-type", kind.encode()), (b"content-length", b"%d" % len(encoded))]
    await send({"type": "http.response.start", "status": status, "headers": headers})
    await send({"type": "http.response.body", "body": b"" if scope["method"] == "HEAD" else encoded})


def _debug_vars(member: Member) -> str:
    """etcd's variables, without Go's memory statistics, the vote and the progress of followers."""
    status = member.requests.consensus.status()
    raft = {
        "id": f"{status.member_id:x}",
        "term": status.term,
        "commit": status.commit_index,
        "lead": f"{status.leader_id:x}",
        "raftState": "State" + "".join(filter(str.isalpha, status.role.title())),
        "applied": status.applied_index,
    }
    open_files, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    return json.dumps({"cmdline": sys.argv, "file_descriptor_limit": open_files, "raft.status": raft})


async def _respond(
    member: Member, watch: WatchService, path: str, query: dict[str, list[str]]
) -> HttpResponse:
    match path.removeprefix("/").split("/"):
        case ["livez" | "readyz" as probe, *names] if len(names) <= 1:
            return await probed(member, probe, names, query)
    match path:
        case "/health":
            serializable = query.get("serializable") == ["true"]
            return await health(member, serializable=serializable, excluded=query.get("exclude", []))
        case "/version":
            versions = {
                "etcdserver": SERVER_VERSION,
                "etcdcluster": CLUSTER_VERSION,
                "storage": CLUSTER_VERSION,
            }
            return 200, "application/json", json.dumps(versions, separators=(",", ":"))
        case "/metrics":
            return 200, "text/plain; version=0.0.4", metrics.render(member, watch)
    return _NOT_FOUND


CHECKS: Final[Mapping[str, tuple[str, ...]]] = {
    "livez": ("serializable_read",),
    "readyz": ("data_corruption", "serializable_read", "linearizable_read", "non_learner"),
}


async def probed(
    member: Member, probe: str, names: Sequence[str], query: Mapping[str, Sequence[str]]
) -> HttpResponse:
    """`/livez` and `/readyz`, and each of their checks under its own path."""
    if not {*names} <= {*CHECKS[probe]}:
        return _NOT_FOUND
    lines, failed = [], False
    for name in names or [name for name in CHECKS[probe] if name not in query.get("exclude", ())]:
        error = await _check(member, name)
        measures.PROBE_CHECKS[probe, name].add(passed=not error)
        failed = failed or bool(error)
        lines.append(f"[-]{name} failed: {error}\n" if error else f"[+]{name} ok\n")
    if failed:
        return 503, "text/plain; charset=utf-8", "".join(lines) + "\n"
    return 200, "text/plain; charset=utf-8", "".join(lines) * ("verbose" in query) + "ok\n"


async def _check(member: Member, name: str) -> str:
    """The failure of a check; "" if it passes.

    A serializable read needs only this member, so it always passes.
    """
    if name == "data_corruption":
        found = any(alarm == rpc.CORRUPT for _, alarm in member.state_machine.alarms)
        return "alarm activated: CORRUPT" if found else ""
    if name == "non_learner":
        return "not supported for learner" if member.is_learner else ""
    if name == "linearizable_read":
        try:
            member.readiness.check_lasting(require_leader=True)
            await member.requests.confirm()
        except StoreError as error:
            return error.text
    return ""


async def health(member: Member, *, serializable: bool, excluded: Sequence[str]) -> HttpResponse:
    """The response of `/health`: no alarm (except excluded ones), a leader, and a working read.

    A full disk counts as NOSPACE does: a probe that restarts the member excludes it.
    """
    is_full = member.requests.consensus.status().disk_full and "NOSPACE" not in excluded
    reason = "DISK FULL" if is_full else ""
    for _, alarm in sorted(member.state_machine.alarms):
        name = rpc.AlarmType.Name(alarm)
        if name not in excluded:
            reason = f"ALARM {name}"
    if not reason and not serializable:
        try:
            member.readiness.check_lasting(require_leader=True)
            await member.requests.confirm()
        except errors.NoLeader:
            reason = "RAFT NO LEADER"
        except StoreError as error:
            reason = f"RANGE ERROR:{error.text}"
    measures.HEALTH_CHECKS["failures" if reason else "success"] += 1
    body = json.dumps({"health": str(not reason).lower(), "reason": reason}, separators=(",", ":"))
    return 503 if reason else 200, "application/json", body
