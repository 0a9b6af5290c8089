"""CoreDNS' `hosts`: the records of a text in the format of /etc/hosts. Pure."""

from __future__ import annotations

import ipaddress

from clusterdns import config
from clusterdns.records import Record, Result, Status, reverse_address


class HostsTable:
    """The entries of the file's text, and then those of the Corefile.

    A line without an address is skipped.
    """

    def __init__(self, options: config.Hosts, text: str = "") -> None:
        self._ttl = options.ttl
        self._addresses: dict[str, list[tuple[str, str]]] = {}  # with their types
        self._names: dict[str, list[str]] = {}
        for line in (*text.splitlines(), *options.lines):
            try:
                first, *names = line.partition("#")[0].split()
                address = ipaddress.ip_address(first.partition("%")[0])
            except ValueError:
                continue
            for name in map(config.absolute, names):
                if not config.zone_of(name, options.zones):
                    continue
                self._addresses.setdefault(name, []).append(
                    ("A" if address.version == 4 else "AAAA", str(address))
                )
                if options.reverse:
                    self._names.setdefault(str(address), []).append(name)

    def resolve(self, name: str, kind: str) -> Result | None:
        """None if the name has no entry."""
        if kind == "PTR":
            address = reverse_address(tuple(name.rstrip(".").split("."))) or ""
            values = self._names.get(address)
        elif name in self._addresses:
            values = [address for its_kind, address in self._addresses[name] if its_kind == kind]
        else:
            values = None
        if values is None:
            return None
        return Result(Status.FOUND, tuple(Record(name, kind, value, self._ttl) for value in values))
