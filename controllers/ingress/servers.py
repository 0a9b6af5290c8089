"""What ingress-nginx decides for a whole host, from all Ingresses that name it. Pure.

It writes one `server` for each host, and one `location` for each path. If one location needs a regular
expression, all paths of the host become expressions, whatever their type. Upstream: `createServers` and
`updateServerLocations` in ingress-nginx.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import NamedTuple

from controllers.ingress.model import Ref


class Location(NamedTuple):
    """A path as it is written. ingress-nginx reads ImplementationSpecific as Prefix."""

    text: str
    exact: bool


ROOT = Location("/", exact=False)


@dataclass
class Server:
    """One host. Its oldest Ingress is the `creator`, and only that one's default backend counts.

    Requests for unknown hosts go to the server "". Its creator is the oldest Ingress without rules.
    """

    creator: Ref | None = None
    default_needs_regex: bool = False
    locations: set[Location] = field(default_factory=set)
    _a_location_needs_regex: bool = False

    def add(self, location: Location, *, needs_regex: bool) -> None:
        """Call it for the oldest Ingress first. A location that is taken keeps its annotations."""
        if location not in self.locations:
            self.locations.add(location)
            self._a_location_needs_regex |= needs_regex

    @property
    def uses_regex(self) -> bool:
        return self._a_location_needs_regex or (self.default_needs_regex and ROOT not in self.locations)

    def expression_of(self, location: Location, *, needs_regex: bool) -> str:
        """A plain prefix leaves its own text to an exact path with the same text."""
        if location.exact or needs_regex or Location(location.text, exact=True) not in self.locations:
            return location.text
        return location.text.removesuffix("/") + "/"

    def redirects_to(self, location: Location) -> bool:
        """nginx redirects `/shop` to `/shop/`, if only the second is a location."""
        if self.uses_regex or not location.text.endswith("/") or not location.text.strip("/"):
            return False
        shorter = location.text.removesuffix("/")
        return self.locations.isdisjoint([Location(shorter, exact=True), Location(shorter, exact=False)])
