"""Turns an HTTPRoute or a GRPCRoute into rules that have no host yet, and collects its errors. Pure.

A match that is not supported is dropped. A rule with a filter or a backend that cannot be served stays, and
returns 500: a request must not get around a filter. For gRPC it returns 503, which clients read as
UNAVAILABLE.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from apimachinery import objects as o
from apimachinery.objects import Object
from controllers.ingress import conditions, filters, grants
from controllers.ingress.cache import Cache
from controllers.ingress.model import (
    Backend,
    Broken,
    Choice,
    DirectResponse,
    Host,
    Match,
    Ref,
    Rule,
    Unsupported,
    Upstream,
)

RULE_FIELDS = frozenset({"name", "matches", "filters", "backendRefs", "timeouts"})


@dataclass
class Route:
    """One route. `whole` counts its rules that are served as they are written."""

    cache: Cache
    obj: Object
    rules: list[Rule] = field(default_factory=list)
    unsupported: list[Broken] = field(default_factory=list)
    unresolved: list[Broken] = field(default_factory=list)
    whole: int = 0

    def __post_init__(self) -> None:
        self.kind: str = self.obj["kind"]
        self._grpc = self.kind == "GRPCRoute"
        rules: list[Object] = o.spec(self.obj).get("rules") or [{}]
        for number, rule in enumerate(rules):
            for match in rule.get("matches") or [{}]:
                self._add(f"spec.rules[{number}]", rule, match)

    def _add(self, place: str, rule: Object, entry: Object) -> None:
        match = None
        try:
            match = filters.match_of(filters.as_http_match(entry) if self._grpc else entry)
            choices = self._choices(place, rule, match)
            self.whole += 1
        except Unsupported as error:
            self.unsupported.append(Unsupported(f"{place}: {error}"))
            choices = (Choice(self._error(str(error))),)
        if match is not None:
            self.rules.append(Rule(Ref.of(self.obj), place, Host(), match, choices))

    def _choices(self, place: str, rule: Object, match: Match) -> tuple[Choice, ...]:
        """Raises Unsupported."""
        if others := sorted(rule.keys() - RULE_FIELDS):
            raise Unsupported(f"the field {others[0]} is not supported")
        common, timeout = rule.get("filters") or [], filters.timeout_of(rule)
        changes, redirect = filters.read(common, match)
        if redirect is not None:
            return (Choice(Backend(redirect, changes)),)
        choices = []
        for reference in rule.get("backendRefs") or ():
            changes, redirect = filters.read([*common, *(reference.get("filters") or ())], match)
            try:
                key = grants.target(self.cache, self.obj, reference, "Service", "InvalidKind")
                upstream = self.cache.upstream(key, reference.get("port", 0))
                self._refuse_tls(upstream)
                upstream = upstream._replace(http2=upstream.http2 or self._grpc)
                backend = Backend(redirect or upstream, changes._replace(timeout=timeout))
            except Broken as error:
                self.unresolved.append(Broken(error.reason, f"{place}: {error}"))
                backend = self._error(str(error))
            if (weight := reference.get("weight", 1)) > 0:
                choices.append(Choice(backend, weight))
        return tuple(choices) or (Choice(self._error("the rule has no backend with a weight")),)

    def _refuse_tls(self, upstream: Upstream) -> None:
        """Raises Broken if the pods expect TLS. Their requests must never travel in plain text."""
        if policy := self.cache.tls_policy(upstream):
            cause = f"the BackendTLSPolicy {policy}"
        elif upstream.tls:
            cause = "an appProtocol with TLS"
        else:
            return
        message = f"port {upstream.port} of Service {upstream.service} has {cause}"
        raise Broken("UnsupportedProtocol", f"{message}, but routes do not support TLS to pods")

    def _error(self, why: str) -> Backend:
        return Backend(DirectResponse(503 if self._grpc else 500, why))

    def conditions(self, refused: Broken | None) -> list[Object]:
        """The conditions for one parent. `refused` is the reason why no listener of it takes the route."""
        problems = [refused] if refused else [] if self.whole else self.unsupported
        found = [
            conditions.unless(self.obj, "Accepted", problems),
            conditions.unless(self.obj, "ResolvedRefs", self.unresolved),
        ]
        if self.unsupported and not problems:
            message = f"Dropped Rule {conditions.summary(self.unsupported)}"
            found.append(
                conditions.condition(self.obj, "PartiallyInvalid", True, "UnsupportedValue", message)
            )
        return found
