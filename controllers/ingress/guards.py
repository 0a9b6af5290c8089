"""Keeps a restricted path from being reached through another rule. Pure.

A restriction, such as a password, belongs to one Ingress. But the pod behind it does not know which rule a
request came through. Say that one Ingress restricts `/admin` of the Service `shop`, and another publishes the
same Service to all. These are the ways around the restriction, and what closes each:

    the way around                                           closed by
    the open Ingress has `/admin` too, and is older          `overrides_older_path`
    both have a default backend, and the open one is older   `restricted_defaults_first`
    `/admin` is not served, so its requests fall to `/`      `compute_guards`
    the open Ingress has a more specific host                `compute_guards`
    a longer expression, such as `/(.*)(.*)`, ranks higher   `Precedence`
    the pod reads `/x/..;/admin` as `/admin`                 `refuse_dot_segments`
    the pod reads `/ADMIN` as `/admin`                       `spellings.py`
    a restriction of the whole host cannot be enforced       `ClosedHosts`

Invariant: a guard never publishes a path. It adds a check to a request that another rule takes, or refuses
the request.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from controllers.ingress import access, regex
from controllers.ingress.canarypaths import Canaries
from controllers.ingress.ingresses import DEFAULT_BACKEND, Ingress, Path
from controllers.ingress.model import (
    Backend,
    Broken,
    Choice,
    DirectResponse,
    Host,
    Match,
    Ref,
    Rule,
)
from controllers.ingress.paths import DOT_SEGMENT

_DOT_SEGMENT = Match(spelling=regex.ANYWHERE + DOT_SEGMENT, spelling_of="a dot segment")


def overrides_older_path(newer: Path, older: Path) -> bool:
    """True if the older of two equal paths would serve to all what the newer one restricts."""
    # With another Service, anyone could take over a path by putting a password on it.
    return newer.service == older.service and newer.ingress.restricted and not older.ingress.restricted


def restricted_defaults_first(defaults: Sequence[Path]) -> list[Path]:
    """The default backends, with those at the end that would publish the Service of a restricted one."""
    restricted_services = {path.service for path in defaults if path.ingress.restricted}

    def is_a_way_around(path: Path) -> bool:
        return path.service in restricted_services and not path.ingress.restricted

    return sorted(defaults, key=is_a_way_around)


def compute_guards(
    restricted: Iterable[Path], served: Sequence[Path], scheme: str, canaries: Canaries
) -> list[Path]:
    """Copies of restricted paths, for the hosts on which a request could get past the original.

    A guard follows a rule with the same host and path, and then restricts only the other spellings.
    """
    hosts_by_service = _index_hosts_by_service(served, canaries)
    served_origins = {_origin_of(path) for path in served}
    guards = []
    for path in restricted:
        own_host = path.rule.host
        exposing_hosts = _find_exposing_hosts(own_host, canaries.services_of(path), hosts_by_service)
        if not exposing_hosts:
            continue
        guard = _make_guard(path, scheme)
        if _origin_of(path) not in served_origins:
            # The path is invalid, has lost a conflict, or lacks this scheme. Later rules get its requests.
            guards.append(guard)
        for host in exposing_hosts:
            if host.rank < own_host.rank:
                # `/` of shop.example.com is tried before `/admin` of *.example.com.
                rule_on_host = guard.rule._replace(host=Host(host.name))
                guards.append(guard._replace(rule=rule_on_host))
    return guards


def _origin_of(path: Path) -> tuple[Ref, str, Host]:
    return path.ingress.ref, path.rule.place, path.rule.host


def _index_hosts_by_service(served: Iterable[Path], canaries: Canaries) -> dict[str, list[Host]]:
    index: dict[str, list[Host]] = defaultdict(list)
    for path in served:
        for service in canaries.services_of(path):
            index[service].append(path.rule.host)
    return {service: list(dict.fromkeys(hosts)) for service, hosts in index.items()}


def _find_exposing_hosts(
    own_host: Host, services: set[str], hosts_by_service: Mapping[str, list[Host]]
) -> list[Host]:
    """The hosts whose rules can take a request for `own_host` to one of these Services."""
    hosts: list[Host] = []
    for service in sorted(services):
        hosts += hosts_by_service.get(service, [])
    return [host for host in dict.fromkeys(hosts) if host.overlaps(own_host)]


def _make_guard(path: Path, scheme: str) -> Path:
    if scheme in path.ingress.options.schemes:
        return path._replace(guard=True)
    # A path that is only for https must not ask for its password over http.
    not_found = DirectResponse(404, f"{path.ingress.ref} is not served with this scheme")
    rule = path.rule._replace(choices=(Choice(Backend(not_found)),))
    return path._replace(rule=rule, invalid=True, guard=True)


class PathRank(NamedTuple):
    """A sort key for the paths of one host. The lowest is tried first."""

    match_rank: tuple[int, ...]
    just_behind: bool


class Precedence:
    """Ranks the paths within their host.

    The longer path usually comes first, since it is the more specific. An expression breaks that rule:
    `/(.*)(.*)` is longer than `/admin`, and matches everything. So an open expression moves behind each
    restricted path of its Service that is narrower.
    """

    def __init__(self, paths: Iterable[Path], canaries: Canaries) -> None:
        self._canaries = canaries
        self._restricted: dict[tuple[Host, str], list[Match]] = defaultdict(list)  # by host and Service
        for path in paths:
            if path.ingress.restricted and path.rule.place != DEFAULT_BACKEND:
                for service in canaries.services_of(path):
                    self._restricted[path.rule.host, service].append(path.rule.match)

    def rank_of(self, path: Path) -> PathRank:
        match = path.rule.match
        rank = PathRank(match.rank, just_behind=False)
        is_open = not path.ingress.restricted and not path.spellings
        if not (match.pattern and is_open):
            return rank
        for service in self._canaries.services_of(path):
            for restricted in self._restricted.get((path.rule.host, service), ()):
                if _is_broader(match, restricted):
                    rank = max(rank, PathRank(restricted.rank, just_behind=True))
        return rank


def _is_broader(expression: Match, restricted: Match) -> bool:
    """Judges by the literal beginnings. `/a.*` and `/admin/.*` are broader than `/admin`.

    `/admin/(css|js)` is not. It names a part, so its author means it as an exception.
    """
    beginning = _literal_beginning(expression)
    restricted_beginning = _literal_beginning(restricted)
    if beginning != restricted_beginning:
        return restricted_beginning.startswith(beginning)
    rest = expression.path[len(beginning) :]
    return not any(character.isalnum() for character in rest)


def _literal_beginning(match: Match) -> str:
    return regex.literal_prefix(match.path).lower().rstrip("/")


def refuse_dot_segments(
    host: Host, paths: Sequence[Path], catch_all: Sequence[Path], canaries: Canaries
) -> list[Rule]:
    """A rule that refuses hidden dot segments, if one of the host's `paths` is restricted.

    Only some servers see a dot segment in `/..;/`. So we cannot know which path such a request means.
    """
    services = {service for path in paths for service in canaries.services_of(path)}
    # The catch-all gets the host's other paths. Through a shared Service, a dot segment could reach those.
    reachable = [*paths, *(path for path in catch_all if path.service in services)]
    for path in reachable:
        if path.ingress.restricted:
            reason = "the host has a restricted path, and some servers see a dot segment in this path"
            refusal = Choice(Backend(DirectResponse(400, reason)))
            return [path.rule._replace(host=host, match=_DOT_SEGMENT, choices=(refusal,))]
    return []


class ClosedHosts:
    """Hosts with an annotation that may restrict all their paths, and that we cannot enforce.

    Other Ingresses of the host may rely on it. So their paths are not served either.
    """

    def __init__(self, ingresses: Iterable[Ingress]) -> None:
        self._closed_by: dict[str, Ingress] = {}
        for ingress in ingresses:
            if ingress.host_restriction:
                self._closed_by |= dict.fromkeys(ingress.all_hosts, ingress)

    def warn_if_affected(self, ingress: Ingress) -> None:
        if ingress.closed:
            return  # it has a warning already
        for host in ingress.all_hosts:
            if host in self._closed_by:
                ingress.note("", Broken(access.REASON, self._describe_cause(host)))

    def replace_paths(self, paths: Iterable[Path]) -> list[Path]:
        """The paths of the open hosts, and one that returns 503 for each closed host."""
        kept = [path for path in paths if path.rule.host.name not in self._closed_by]
        for host, ingress in self._closed_by.items():
            refusal = Choice(Backend(DirectResponse(503, self._describe_cause(host), closed=True)))
            rule = Rule(ingress.ref, ingress.host_restriction, Host(host), Match(), (refusal,))
            kept.append(Path(ingress, rule, service="", invalid=True))
        return kept

    def _describe_cause(self, host: str) -> str:
        ingress = self._closed_by[host]
        cause = f"{ingress.host_restriction} of {ingress.ref} may restrict the whole host"
        return f"{host or 'a rule without a host'} is not served: {cause}, and cannot be enforced"
