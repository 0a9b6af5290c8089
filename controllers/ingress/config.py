"""Writes frontends as a configuration of HAProxy. Text from objects goes through `syntax.py`. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import accumulate

from controllers.ingress import (
    accessconfig,
    backends,
    forwarding,
    htpasswd,
    limitconfig,
    model,
    paths,
    syntax,
)
from controllers.ingress.model import Backend, DirectResponse, Frontend, Host, Match, Rule, Upstream
from controllers.ingress.syntax import Files, compared

FILE, MASTER = "haproxy.cfg", "master.sock"
GRACE = 5  # seconds in which a replaced process still takes commands. Its requests retry for less time
MOST_EXCLUDED = 200  # names in a line of the list of certificates, which may have 64 KiB
NOT_FOUND = Backend(DirectResponse(404))
DICE = 1_000_000  # each request draws a number below this, which chooses among weighted backends

HEAD = """\
# Written by the ingress controller, which replaces it at every change.
global
    grace {grace}s
    log stdout format raw daemon
    nbthread 1
    maxconn 4000
    no strict-limits
    tune.bufsize 65536
    tune.http.maxhdr 256

defaults
    mode http
    option idle-close-on-response
    balance roundrobin
    retries 3
    retry-on conn-failure empty-response
    option redispatch 1
    timeout connect 2s
    timeout http-request 30s
    timeout http-keep-alive 75s
    timeout client {timeout}
    timeout server {timeout}
    timeout tunnel {tunnel_timeout}

frontend health
    bind {address}:{health_port}
    monitor-uri /ready
"""
# An upgrade to HTTP/2 would be a tunnel to one pod, in which no rule sees the next requests.
# A process that a reload has replaced hands the requests of its open connections to its successor.
# gRPC needs HTTP/2 on that way too, or a response without a message loses its status.
FRONTEND = """
frontend port_{target}
    bind {address}:{target}{tls}
    bind {folder}/{target}.sock accept-proxy
    log global
    option httplog
    option dontlognull
    http-request disable-l7-retry unless {{ method GET HEAD OPTIONS }}
    http-request del-header Upgrade if {{ req.fhdr(upgrade) -i -m sub h2 }}
{preparation}    http-request set-var(txn.domain) var(txn.host),field(2,.,0)
    http-request set-var(txn.slashed) var(txn.path),concat(/)
    http-request set-var(txn.dice) rand({dice})
    acl is_grpc req.hdr(content-type) -m beg application/grpc
    use_backend grpc_successor_{target} if {{ stopping }} !{{ fc_rcvd_proxy }} is_grpc
    use_backend successor_{target} if {{ stopping }} !{{ fc_rcvd_proxy }}
{rules}    default_backend {not_found}

backend successor_{target}
    option http-server-close
    timeout server {longest}
    server next {folder}/{target}.sock send-proxy-v2

backend grpc_successor_{target}
    http-reuse never
    timeout server {longest}
    server next {folder}/{target}.sock send-proxy-v2 proto h2
"""


@dataclass(frozen=True)
class Settings:
    """The folder of the proxy's files and sockets, and where it listens."""

    folder: str
    address: str = "0.0.0.0"
    health_port: int = 8404


@dataclass(frozen=True)
class Section:
    """One backend: its text without servers, its servers as `address:port`, and their options."""

    text: str
    servers: tuple[str, ...] = ()
    options: str = ""
    has_cookies: bool = False


@dataclass(frozen=True)
class Config:
    """A whole configuration of HAProxy. `files` are those that the text names, such as certificates."""

    head: str
    backends: Mapping[str, Section]
    files: Mapping[str, bytes]
    hashing_seconds: float = 0.0  # the longest that HAProxy needs for the passwords when it loads this

    @property
    def text(self) -> str:
        """Write the content of the configuration file."""
        return self.head + "".join(
            each.text
            + "".join(f"    server {_name_of(server)} {server}{each.options}\n" for server in each.servers)
            for each in self.backends.values()
        )

    def commands_after(self, old: Config) -> list[str] | None:
        """Write the commands that turn a running `old` into this. None if more than servers has changed."""
        if self.head != old.head:  # it names all backends, and their names cover all but their servers
            return None
        return self.server_commands(old)

    def server_commands(self, old: Config) -> list[str]:
        """Write the commands that give the backends of `old` the servers that they have here."""
        added, gone = [], []
        for name, section in self.backends.items():
            before, now = set(old.backends.get(name, section).servers), set(section.servers)
            for server in sorted(now - before):
                added += [
                    f"add server {name}/{_name_of(server)} {server}{section.options}",
                    f"enable server {name}/{_name_of(server)}",
                ]
            if section.has_cookies and now - before:  # this computes the cookies of the new servers
                added.append(f"enable dynamic-cookie backend {name}")
            gone += [f"disable server {name}/{_name_of(server)}" for server in sorted(before - now)]
        return [*added, *gone]


def _name_of(server: str) -> str:
    """Name a server by its address and port. HAProxy allows no brackets in a name."""
    return server.replace("[", "").replace("]", "")


def render(
    frontends: Sequence[Frontend], endpoints: Mapping[Upstream, tuple[str, ...]], settings: Settings
) -> Config:
    """Write the configuration that serves these frontends."""
    used = (choice.backend for frontend in frontends for rule in frontend.rules for choice in rule.choices)
    names = {backend: backends.name_of(backend) for backend in dict.fromkeys((NOT_FOUND, *used))}
    files = Files(settings.folder)
    times = {"grace": GRACE, "timeout": model.TIMEOUT, "tunnel_timeout": backends.TUNNEL_TIMEOUT}
    parts = [HEAD.format(**vars(settings), **times)]
    if any(each.filters.max_body for each in names):
        parts.append(files.add_lua(backends.TOO_LARGE))
    parts += accessconfig.sections(filter(None, (each.filters.access for each in names)), files)
    parts += limitconfig.sections(filter(None, (each.filters.limits for each in names)))
    parts += [_frontend(frontend, names, settings, files) for frontend in frontends]
    sections = {name: _section(name, backend, endpoints, files) for backend, name in names.items()}
    user_lists = {backend.filters.access.users for backend in names if backend.filters.access}
    hashing_seconds = sum(map(htpasswd.cost_of, user_lists)) * htpasswd.SECONDS_PER_COST
    return Config("".join(parts), sections, files.contents, hashing_seconds)


def _section(
    name: str, backend: Backend, endpoints: Mapping[Upstream, tuple[str, ...]], files: Files
) -> Section:
    text = f"\nbackend {name}\n{syntax.indented(backends.lines(backend, files))}"
    if not isinstance(to := backend.destination, Upstream):
        return Section(text)
    return Section(
        text, endpoints[to], backends.server_options(to, files), backend.filters.affinity is not None
    )


def _frontend(frontend: Frontend, names: Mapping[Backend, str], settings: Settings, files: Files) -> str:
    tls = f" ssl crt-list {_certificates(frontend, files)} alpn h2,http/1.1" if frontend.fallback else ""
    lines = [*forwarding.lines(frontend), *paths.lines_to_normalize()]
    if any(rule.match.spelling for rule in frontend.rules):
        lines.append(paths.SET_LOOSE)
    rules = (line for number, rule in enumerate(frontend.rules) for line in _rule(number, rule, names))
    values = {
        "target": frontend.target,
        "tls": tls,
        "preparation": syntax.indented(lines),
        "rules": syntax.indented(rules),
        "not_found": names[NOT_FOUND],
    }
    return FRONTEND.format(**vars(settings), **values, dice=DICE, longest=backends.LONGEST)


def _certificates(frontend: Frontend, files: Files) -> str:
    """Add a frontend's certificates and their list to `files`. Returns the list's path."""
    lines = [f"{files.add(frontend.fallback, 'pem')} !*"]  # the first is for all other names
    named_first = sorted(frontend.certificates, key=lambda each: not each.name)
    covered: dict[str, list[str]] = {}
    for each in named_first:
        if each.name and not each.name.startswith("*"):
            covered.setdefault(f"*.{each.name.partition('.')[2]}", []).append(f"!{each.name}")
    # HAProxy prefers the type of a key to the fit of a name. So a wildcard leaves out names with their own.
    lines += [
        " ".join([files.add(each.pem, "pem"), each.name, *covered.get(each.name, ())[:MOST_EXCLUDED]])
        for each in named_first
    ]
    return files.add_list(lines)


def _host(host: Host) -> str:
    if not host.is_wild:
        return compared("var(txn.host)", "str", host.name)
    if host.deep:
        return compared("var(txn.host)", "end", host.name[1:])
    return compared("var(txn.domain)", "str", host.name[2:])


def _path(match: Match) -> list[str]:
    if match.pattern:
        return [f"{{ {paths.NORMALIZED} -m reg {syntax.expression(match.pattern)} }}"]
    path = paths.decode(match.path)
    if match.exact:
        return [f"{{ {compared(paths.NORMALIZED, 'str', path, 'latin-1')} }}"]
    # In hexadecimal, the whole of a long path would not fit into HAProxy's buffer.
    beginning = f"var(txn.slashed),bytes(0,{len(path) + 1})"
    return [f"{{ {compared(beginning, 'str', f'{path}/', 'latin-1')} }}"] if path else []


def _spellings(match: Match) -> list[list[str]]:
    """Conditions of which one must hold. The double negation also holds if the engine gives up."""
    if not match.spelling:
        return [[]]
    mismatch = syntax.expression(f"^(?!{match.spelling})")
    return [[f"!{{ {sample} -m reg {mismatch} }}"] for sample in (paths.NORMALIZED, paths.LOOSE)]


def _rule(number: int, rule: Rule, names: Mapping[Backend, str]) -> Iterator[str]:
    """Write one rule as lines of the configuration.

    A line has at most 64 words, so the tests of headers and parameters have lines of their own.
    """
    match = rule.match
    words = [f"{{ {_host(rule.host)} }}"] if rule.host.name else []
    words += _path(match)
    if match.method:
        words.append(f"{{ method {match.method} }}")
    tests = [compared(f"req.fhdr({name})", "str", value) for name, value in match.headers]
    tests += [compared(f"url_param({name}),url_dec(1)", "str", value) for name, value in match.query]
    tests += [compared(f"req.cook({name})", "str", value) for name, value in match.cookies]
    tests += [f"req.fhdr({name}) -m reg {syntax.expression(each)}" for name, each in match.header_patterns]
    for index, test in enumerate(tests):
        words.append(f"rule{number}_{index}")
        yield f"acl {words[-1]} {test}"
    limits = list(accumulate(choice.weight for choice in rule.choices))
    for choice, limit in zip(rule.choices, limits, strict=True):
        share = [f"{{ var(txn.dice) -m int lt {limit * DICE // limits[-1]} }}"] if limit < limits[-1] else []
        for spelling in _spellings(match):
            condition = " ".join([*words, *spelling, *share]) or "TRUE"
            yield f"use_backend {names[choice.backend]} if {condition}  # {syntax.literal(rule.origin.key)}"
