"""Reads the server blocks and plugins of a Corefile. What is not supported is refused by name and line."""

from __future__ import annotations

import contextlib
import ipaddress
import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import dns.rdatatype

from clusterdns import caddyfile, querylog, template
from clusterdns.caddyfile import CorefileError, Directive
from clusterdns.config import Block, Caching, Forward, Hosts, Kubernetes, Template, ZoneFile, Zones, absolute
from clusterdns.forward import parse_upstream
from clusterdns.rewrite import NameRule, Replacement, Rule, TypeRule
from componentbase.flags import parse_duration

# The flag of each page, and its address if the plugin has no argument.
PAGES = {
    "health": ("health-listen", ":8080"),
    "ready": ("ready-listen", ":8181"),
    "prometheus": ("metrics-listen", "localhost:9153"),
}
ONCE = ("cache", "hosts", "kubernetes", "loop")
MAX_ZONE_FILE = 256 * 1024  # characters
RCODES = ("NOERROR", "FORMERR", "SERVFAIL", "NXDOMAIN", "NOTIMP", "REFUSED", "NOTAUTH", "NOTZONE")
_OTHER_PLUGINS = """
    acl any auto azure chaos clouddns dns64 dnssec dnstap erratic etcd geoip grpc header k8s_external local
    metadata nsid on pprof root route53 secondary sign tls trace transfer tsig view whoami
"""
# Plugins and options that change no name's records. They are accepted, and a note says what holds instead.
_TUNING_PLUGINS = {
    "autopath": "clients try their search domains themselves",
    "bufsize": "a response over UDP has at most 1232 bytes",
    "cancel": "a forwarded query has a deadline anyway",
    "debug": "the plugins `log` and `errors` show all there is",
    "minimal": "additional records are left out only if they do not fit",
    "multisocket": "each address has one socket",
    "timeouts": "the timeouts are fixed",
}
_TUNING_OPTIONS = {
    ("cache", "keepttl"): "the TTLs of a cached response count down",
    ("cache", "prefetch"): "a response is fetched again when it has expired",
    ("cache", "serve_stale"): "an expired response is never served",
    ("cache", "servfail"): "failures are not cached",
    ("errors", "consolidate"): "a repeated error is logged once in 10 seconds",
    ("errors", "stacktrace"): "an error is logged in one line",
    ("file", "reload_by_mtime"): "each change of the file counts",
    ("file", "upstream"): "the target of a CNAME is always resolved",
    ("forward", "expire"): "each query has a connection of its own",
    ("forward", "max_connect_attempts"): "the attempts are fixed",
    ("forward", "max_idle_conns"): "each query has a connection of its own",
    ("forward", "read_timeout"): "the timeouts are fixed",
    ("kubernetes", "apiserver_burst"): "the server only lists and watches",
    ("kubernetes", "apiserver_max_inflight"): "the server only lists and watches",
    ("kubernetes", "apiserver_qps"): "the server only lists and watches",
    ("kubernetes", "startup_timeout"): "the server listens at once",
    ("ready", "monitor"): "each request checks anew",
    ("template", "ederror"): "a response has no extended error",
    ("template", "upstream"): "the target of a CNAME is always resolved",
}


@dataclass
class Settings:
    """`flags` are those of the whole process. `reload` is the seconds between two reads of the file, or 0.

    `source` is the file after imports and variables, and `text` before. `notes` are for the log.
    """

    source: list[Directive]
    flags: dict[str, str]
    blocks: list[Block] = field(default_factory=list, compare=False)
    zone_files: list[ZoneFile] = field(default_factory=list)
    reload: float = 0.0
    notes: list[str] = field(default_factory=list)
    text: str = field(default="", compare=False)


def settings(text: str, port: int = 53, file: str = "") -> Settings:
    """Parse a Corefile. `port` is for a server block that names none. Raises CorefileError."""
    importer = caddyfile.Importer()
    servers = importer.expand(caddyfile.parse(text, file))
    if not servers:
        raise Directive(file, 1).error("there is no server block")
    flags = {flag: "" for flag, _ in PAGES.values()} | {"lameduck": "0s", "domain": ""}
    result = Settings(servers, flags, notes=importer.notes, text=text)
    taken: set[tuple[str, int, str]] = set()
    for server in servers:
        with _errors_of(server, "server block"):
            block = Block([address for word in server.words for address in _addresses(server, word, port)])
        for plugin in server.block:
            _BlockReader(result, block, plugin).read()
        for key in ((zone, number, host) for zone, number in block.addresses for host in block.bind):
            if key in taken:
                raise server.error(f"cannot serve dns://{key[0]}:{key[1]} - it is already defined")
            taken.add(key)
        result.blocks.append(block)
    return result


@contextlib.contextmanager
def _errors_of(directive: Directive, subject: str) -> Iterator[None]:
    try:
        yield
    except CorefileError:
        raise
    except ValueError as error:
        raise directive.error(f"{subject}: {error}") from None


def _addresses(server: Directive, word: str, default_port: int) -> list[tuple[str, int]]:
    address = re.fullmatch(r"(?:dns://)?(.*?)(?::([0-9]+))?,?", word, re.DOTALL)
    if address is None or "://" in address[1]:
        raise server.refused()
    port = _number(address[2], 1, 65535) if address[2] else default_port
    return [(zone, port) for zone in _zones([address[1] or "."])]


class _BlockReader:
    """Adds one plugin to a server block. Its methods raise ValueError."""

    def __init__(self, result: Settings, block: Block, plugin: Directive) -> None:
        self._result = result
        self._block = block
        self._plugin = plugin
        self._name, *self._arguments = plugin.words
        self._line = plugin  # the one that is being read

    def read(self) -> None:
        readers: dict[str, Callable[[], None]] = {
            **dict.fromkeys(("bind", "errors", "loadbalance", "loop", "reload"), self._without_options),
            **dict.fromkeys(PAGES, self._page),
            "cache": self._cache,
            "file": self._file,
            "forward": self._forward,
            "hosts": self._hosts,
            "kubernetes": self._kubernetes,
            "log": self._log,
            "rewrite": self._rewrite,
            "template": self._template,
        }
        if self._name in _TUNING_PLUGINS:
            self._note(_TUNING_PLUGINS[self._name])
            return
        if self._name in _OTHER_PLUGINS.split():
            raise self._plugin.refused()
        if self._name not in readers:
            raise self._plugin.error(f"Unknown directive '{self._name[:200]}'")
        try:
            if self._name in ONCE and self._name in self._block.plugins:
                raise ValueError("this plugin can only be used once per Server Block")
            readers[self._name]()
        except CorefileError:
            raise
        except ValueError as error:
            raise self._line.error(f"plugin/{self._name}: {error}") from None
        self._block.plugins.append(self._name)

    def _options(self) -> Iterator[list[str]]:
        for option in self._plugin.block:
            self._line = option
            if reason := _TUNING_OPTIONS.get((self._name, option.words[0])):
                self._note(reason)
            else:
                yield option.words
        self._line = self._plugin

    def _note(self, reason: str, part: str = "") -> None:
        option = "" if self._line is self._plugin else f": {part or self._line.words[0]}"
        self._result.notes.append(f"plugin/{self._name}{option} has no effect: {reason}")

    def _without_options(self) -> None:
        if any(self._options()):
            raise self._line.refused()
        match self._plugin.words:
            case ["errors"] | ["errors", "stdout"] | ["loadbalance"] | ["loadbalance", "round_robin"]:
                pass  # its name in the list of plugins switches it on
            case ["loop"]:
                self._block.on_loop = "exit"
            case ["bind", *addresses] if addresses:
                earlier = self._block.bind if "bind" in self._block.plugins else ()
                self._block.bind = (*earlier, *(str(ipaddress.ip_address(text)) for text in addresses))
            case ["reload", *interval_and_jitter] if len(interval_and_jitter) <= 2:
                interval, *_ = map(parse_duration, interval_and_jitter or ["30s"])
                self._result.reload = max(2.0, interval)  # the minimum of CoreDNS
            case _:
                raise self._line.refused()

    def _page(self) -> None:
        flag, default = PAGES[self._name]
        address = " ".join(self._arguments) or default
        if not re.fullmatch(r"[\w.:%\[\]-]*:[0-9]{1,5}", address, re.ASCII):
            raise self._line.refused()
        _number(address.rpartition(":")[2], 0, 65535)
        self._set_flag(flag, address)
        for words in self._options():
            if self._name != "health" or words[:-1] != ["lameduck"]:
                raise self._line.refused()
            parse_duration(words[1])
            self._result.flags["lameduck"] = words[1]

    def _set_flag(self, flag: str, value: str) -> None:
        if self._result.flags.get(flag) not in (None, "", value):
            raise ValueError(
                f"clusterdns has one for all server blocks, and that is {self._result.flags[flag]}"
            )
        self._result.flags[flag] = value

    def _kubernetes(self) -> None:
        options = self._block.kubernetes = Kubernetes(_zones(self._arguments) or self._block.zones)
        if not options.domains or "." in options.domains:
            raise ValueError("non-reverse zone name must be used, and not the root")
        self._result.flags["domain"] = self._result.flags["domain"] or options.domains[0].rstrip(".")
        for words in self._options():
            match words:
                case ["pods", "disabled" | "insecure" | "verified" as mode]:
                    options.pods = mode
                case ["ttl", seconds]:
                    options.ttl = _number(seconds, 0, 3600)
                case ["fallthrough", *zones]:
                    options.fallthrough = _zones(zones or ["."])
                case ["endpoint_pod_names"]:
                    options.endpoint_pod_names = True
                case ["kubeconfig", file]:
                    self._set_flag("kubeconfig", file)
                case _:
                    raise self._line.refused()

    def _hosts(self) -> None:
        options = self._block.hosts = Hosts(_zones(self._arguments[1:]) or self._block.zones)
        if self._arguments:
            options.file = self._arguments[0]
        for words in self._options():
            match words:
                case ["fallthrough", *zones]:
                    options.fallthrough = _zones(zones or ["."])
                case ["ttl", seconds]:
                    options.ttl = _number(seconds, 1, 65535)
                case ["reload", interval]:
                    options.reload = parse_duration(interval)
                case ["no_reverse"]:
                    options.reverse = False
                case _ if options.fallthrough:
                    raise ValueError(f"unknown property '{words[0]}': entries must precede fallthrough")
                case _:
                    options.lines.append(" ".join(words))

    def _template(self) -> None:
        if len(self._arguments) < 2:
            raise ValueError("Wrong argument count: it needs a class and a type")
        query_class, kind, *zones = self._arguments
        if query_class not in ("IN", "ANY"):
            raise self._line.refused()
        options = Template(_record_type(kind), _zones(zones) or self._block.zones)
        for words in self._options():
            match words:
                case ["match", *patterns] if patterns:
                    options.patterns += map(_expression, patterns)
                case ["answer" | "authority" | "additional" as section, *records] if records:
                    for record in records:
                        template.check(record)
                    getattr(options, section).extend(records)
                case ["rcode", rcode] if rcode in RCODES:
                    options.rcode = rcode
                case ["fallthrough", *zones]:
                    options.fallthrough = _zones(zones or ["."])
                case _:
                    raise self._line.refused()
        options.patterns = options.patterns or [_expression(".*")]
        self._block.templates.append(options)

    def _file(self) -> None:
        """The text becomes a part of the settings, so a change of it is a reload."""
        if not self._arguments:
            raise ValueError("Wrong argument count: it needs a file")
        path, *origins = self._arguments
        options = ZoneFile(path, _read_zone_file(path))
        for words in self._options():
            match words:
                case ["reload", interval]:
                    options.reload = parse_duration(interval)
                case ["fallthrough", *zones]:
                    options.fallthrough = _zones(zones or ["."])
                case _:
                    raise self._line.refused()
        self._block.files |= dict.fromkeys(_zones(origins) or self._block.zones, options)
        self._result.zone_files.append(options)

    def _forward(self) -> None:
        if len(self._arguments) < 2:
            raise ValueError("Wrong argument count: it needs a zone and a server")
        servers = tuple(text.removeprefix("dns://") for text in self._arguments[1:])
        for server in servers:
            if "://" in server:
                raise self._line.refused()
            if "/" not in server:
                parse_upstream(server)
        options = Forward(_zones(self._arguments[:1])[0], servers, policy="random")
        self._block.forward.append(options)
        for words in self._options():
            self._forward_option(options, words)

    def _forward_option(self, options: Forward, words: list[str]) -> None:
        match words:
            case ["except", *zones] if zones:
                options.excepted += _zones(zones)
            case ["force_tcp"]:
                options.protocol = "tcp"
            case ["prefer_udp"]:
                options.protocol = options.protocol or "udp"
            case ["policy", "random" | "round_robin" | "sequential" as policy]:
                options.policy = policy
            case ["max_concurrent", count]:
                options.max_concurrent = _number(count)
            case ["max_fails", count]:
                options.max_fails = _number(count)
            case ["health_check", interval]:
                options.health_check = max(0.01, parse_duration(interval))
            case ["health_check", interval, "no_rec" | "domain" as part, *_]:
                self._forward_option(options, ["health_check", interval])
                self._note("any response counts as healthy", part)
            case _:
                raise self._line.refused()

    def _cache(self) -> None:
        zones = self._arguments
        kinds = self._block.cache = {"success": Caching(3600), "denial": Caching(1800)}
        if zones and re.fullmatch("-?[0-9]+", zones[0]):
            kinds["success"].max_ttl = kinds["denial"].max_ttl = _number(zones.pop(0))
        self._block.cache_zones = _zones(zones) or self._block.zones
        for words in self._options():
            match words:
                case ["disable", "success" | "denial" as kind, *zones]:
                    kinds[kind].disabled = _zones(zones or ["."])
                case ["success" | "denial" as kind, capacity]:
                    kinds[kind].capacity = _number(capacity)
                case ["success" | "denial" as kind, capacity, seconds, *least] if len(least) <= 1:
                    kinds[kind].capacity = _number(capacity)
                    kinds[kind].max_ttl = _number(seconds)
                    if least and _number(least[0]):
                        self._note("no response is kept longer than its own TTL", "the least TTL")
                case _:
                    raise self._line.refused()

    def _log(self) -> None:
        line_format = querylog.COMMON
        if len(self._arguments) > 1 and "{" in self._arguments[-1]:
            line_format = self._arguments.pop().replace("{common}", querylog.COMMON)
            line_format = line_format.replace("{combined}", querylog.COMBINED)
        if "{local}" in line_format:
            raise ValueError("{local} is not supported by clusterdns")
        classes: list[str] = []
        for name, *values in self._options():
            if name != "class" or not values or not set(values) <= set(querylog.CLASSES):
                raise self._line.refused()
            classes += values
        rule = querylog.LogRule(line_format, tuple(classes or ["all"]))
        self._block.log.append((_zones(self._arguments or ["."]), rule))

    def _rewrite(self) -> None:
        """A rule may be spread over the lines of a block."""
        words = [*self._arguments, *(word for option in self._options() for word in option)]
        mode = words.pop(0) if words[:1] in (["stop"], ["continue"]) else "stop"
        rule: Rule
        match words:
            case ["type", old, new]:
                rule = TypeRule(_record_type(old), _record_type(new))
            case ["name", old, new]:
                rule = NameRule(_replacement("exact", old, new))
            case ["name", "exact" | "prefix" | "suffix" | "substring" | "regex" as kind, old, new, *answers]:
                rule = NameRule(_replacement(kind, old, new))
                _read_answers(rule, answers)
            case _:
                raise Directive(self._line.file, self._line.line, ["rewrite", *words]).refused()
        rule.stop = mode == "stop"
        self._block.rewrite.append(rule)


def _read_answers(rule: NameRule, words: list[str]) -> None:
    while words:
        match words[1:] if words[0] == "answer" else words:
            case ["auto", *rest]:
                rule.auto = True
            case ["name", old, new, *rest]:
                rule.answers.names.append(_replacement("regex", old, new))
            case ["value", old, new, *rest]:
                rule.answers.values.append(_replacement("regex", old, new))
            case _:
                raise ValueError(f"invalid answer rule '{' '.join(words)}'")
        words = rest


def _replacement(kind: str, old: str, new: str) -> Replacement:
    """CoreDNS ends both texts with a dot, even a prefix."""
    new = new.lower().removesuffix(".") + "."
    if kind != "regex":
        return Replacement(kind, old.lower().removesuffix(".") + ".", new)
    compiled = _expression(old)
    if len(set(re.findall(r"\{[0-9]+\}", new))) > compiled.groups:
        raise ValueError(f"{new} uses more subexpressions than {old} has")
    return Replacement(kind, old, new, compiled.search)


def _expression(text: str) -> Any:
    """Compile a regular expression. They are those of Go, which never backtrack."""
    import re2  # few Corefiles have a regular expression, and the import takes 8 ms

    quiet = re2.Options()
    quiet.log_errors = False
    try:
        return re2.compile(text, quiet)
    except re2.error:
        raise ValueError(f"invalid regex matching pattern: {text}") from None


def _record_type(word: str) -> str:
    if word.upper() not in set(dns.rdatatype.RdataType.__members__) - {"NONE", "TYPE0"}:
        raise ValueError(f"invalid type {word[:200]!r}")
    return word.upper()


def _read_zone_file(path: str) -> str:
    try:
        with Path(path).open(encoding="utf-8-sig", errors="replace") as file:
            text = file.read(MAX_ZONE_FILE + 1)
    except OSError as error:
        raise ValueError(f"cannot read {path}: {error.strerror}") from None
    if len(text) > MAX_ZONE_FILE:
        raise ValueError(f"{path} has more than {MAX_ZONE_FILE} characters")
    return text


def _zones(words: Sequence[str]) -> Zones:
    zones: list[str] = []
    for word in words:
        if "/" in word:
            zones += _reverse_zones(word)
        elif re.fullmatch(r"\.|(?:[\w*-]{1,63}\.)+", word.removesuffix(".") + ".", re.ASCII) and word:
            zones.append(absolute(word))
        else:
            raise ValueError(
                f"{word[:200]!r} is not a valid domain name" + ": is a variable not set?" * (not word)
            )
    return tuple(zones)


def _reverse_zones(text: str) -> Iterator[str]:
    """The zones for a range of addresses. A label stands for 8 bits, or for 4 in IPv6."""
    network = ipaddress.ip_network(text, strict=False)
    bits = 8 if network.version == 4 else 4
    for subnet in network.subnets(-network.prefixlen % bits):
        labels = subnet.network_address.reverse_pointer.split(".")
        yield absolute(".".join(labels[(subnet.max_prefixlen - subnet.prefixlen) // bits :]))


def _number(text: str, least: int = 0, most: int = 10**9) -> int:
    if not re.fullmatch("[0-9]{1,10}", text) or not least <= int(text) <= most:
        raise ValueError(f"{text[:200]!r} is not a number from {least} to {most}")
    return int(text)
