"""Generates the haproxy configuration for the load balancer in front of the API servers.

haproxy forwards TCP connections to the API servers that are ready. TLS terminates at the API server.

A server that reports "not ready" gets no new connections but keeps its existing ones, because it closes its
watches itself when it stops. If a server does not respond at all, its connections are closed, so that watches
move to another server instead of hanging. This takes two consecutive failed checks, because a busy machine
may delay a single one. `inter` is the timeout for a check's TLS handshake, and `timeout check` is the timeout
for its response. The API server responds within 5 seconds, even without etcd. A single server is not checked,
because there is no other server to use.

Only failed connections are logged.

Checks use TLS 1.2, which resumes a session without a key exchange. Full handshakes would account for much of
an idle cluster's load.

On a busy machine, all servers may fail their checks. New connections then go to any of them, because a late
response is better than none. Such a connection is closed like any other if its server fails later.
"""

from __future__ import annotations

from collections.abc import Sequence

from deploy.plan.units import OUTSIDE_FD_VARIABLE, PKI
from deploy.topology import API_PORT, Host, Topology

GENERAL = """\
global
    maxconn 4096
    nbthread 1

defaults
    mode tcp
    timeout connect 3s
    timeout client 1h
    timeout server 1h
    timeout tunnel 24h
    timeout check 10s
    retries 3
    option redispatch
    option clitcpka
    option srvtcpka
"""


def haproxy_config(topology: Topology, host: Host, *, only: Host | None = None) -> str:
    """Render haproxy.cfg for the load balancer `host`, with all API servers as backends, or just `only`."""
    controllers = (only,) if only else topology.by_role("controller")
    check = " check" if len(controllers) > 1 else ""
    servers = "\n".join(
        f"    server {controller.name} {controller.address}:{API_PORT}{check}" for controller in controllers
    )
    # In a local cluster, `up` opens a socket on the machine and passes it to haproxy. That socket does not
    # exist when you run `haproxy -c` in a shell.
    bind = f".if defined({OUTSIDE_FD_VARIABLE})\n    bind fd@${{{OUTSIDE_FD_VARIABLE}}}\n.endif\n"
    handed = "" if host.machine else bind
    fallback = _fallback([controller.name for controller in controllers]) if check else ""
    resumed = "" if _needs_tls_13(topology) else " ssl-max-ver TLSv1.2"
    return f"""\
{GENERAL}
frontend kubernetes
    bind {host.address}:{API_PORT}
{handed}    log stderr format iso daemon
    log-format "no response for %ci from %b/%s at %si:%sp, termination state %ts"
    default_backend apiservers

backend apiservers
    balance leastconn
    tcp-response content set-log-level silent
    option httpchk
    http-check send meth GET uri /readyz ver HTTP/1.1 hdr Host kubernetes
    http-check expect ! status 500 error-status L7OKC
    http-check expect status 200
    default-server check-ssl verify required verifyhost kubernetes ca-file {PKI}/ca.pem{resumed}
    default-server inter 3s fastinter 250ms downinter 500ms fall 2 rise 1 on-marked-down shutdown-sessions
{servers}
{fallback}"""


def _fallback(names: Sequence[str]) -> str:
    """Return haproxy rules that pick a random server if none is ready. `persist` allows one that is down."""
    rules = (
        f"    use-server {name} if {{ nbsrv() eq 0 }} {{ rand({len(names) - index}) eq 0 }}\n"
        for index, name in enumerate(names)
    )
    return "    option persist\n" + "".join(rules)


def _needs_tls_13(topology: Topology) -> bool:
    changed = topology.units.get("apiserver")
    return changed is not None and changed.flags.get("tls-min-version") == "VersionTLS13"
