"""CoreDNS' `template`: makes the records of a response from its question. Pure."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from dns.rdatatype import CNAME
from dns.rrset import RRset

from clusterdns import zonefile
from clusterdns.config import Template, zone_of
from clusterdns.wire import Query, Response
from componentbase import gotemplate

_FIELDS_OF_ANY_QUESTION = {".Class", ".Name", ".Question.Name", ".Zone"}
_FIELDS = {*_FIELDS_OF_ANY_QUESTION, ".", ".Group", ".Match", ".Regex", ".Type"}
_FUNCTIONS = {"eq", "index", "len", "ne", "not", "parseInt"}


def check(text: str) -> None:
    """Raise ValueError for the template of a record that no query could use."""
    names = gotemplate.names_in(text)
    for name in sorted(names - _FIELDS - _FUNCTIONS):
        if not name.startswith(".Group."):
            raise ValueError(f"'{name}' is not supported by clusterdns")
    if names <= _FIELDS_OF_ANY_QUESTION:  # then one example shows a mistake, such as a wrong address
        _records([text], _fields("a.example.", "example."))


def respond(templates: Iterable[Template], query: Query) -> Response | None:
    """Return the response of the first template that matches. None leaves the query to the next plugin.

    Raises ValueError if the template gives no valid record.
    """
    name = query.name.lower()
    for template in templates:
        zone = zone_of(name, template.zones)
        has_type = template.type == query.type or "ANY" in (template.type, query.type)
        if not zone or not has_type:
            continue
        for pattern in template.patterns:
            if matched := pattern.search(name):
                return _response(template, query, zone, matched)
        if not zone_of(name, template.fallthrough):
            return Response("SERVFAIL", authoritative=False)
    return None


def _fields(name: str, zone: str) -> dict[str, Any]:
    return {"Class": "IN", "Name": name.lower(), "Question": {"Name": name}, "Zone": zone}


def _response(template: Template, query: Query, zone: str, matched: Any) -> Response:
    if template.rcode == "SERVFAIL":
        return Response("SERVFAIL", authoritative=False)
    groups = [matched.group(0), *matched.groups("")]
    fields = _fields(query.name, zone) | {
        "Group": {str(number): text for number, text in enumerate(groups)} | matched.groupdict(""),
        "Match": groups,
        "Regex": matched.re.pattern,
        "Type": template.type if query.type == "ANY" else query.type,
    }
    answers = _records(template.answer, fields)
    aliases = [str(each[0].target) for each in answers if each.rdtype == CNAME]
    target = aliases[-1] if aliases and query.type in ("A", "AAAA") else ""
    authority, additional = _records(template.authority, fields), _records(template.additional, fields)
    return Response(template.rcode, answers, authority, additional, target)


def _records(texts: Iterable[str], fields: dict[str, Any]) -> list[RRset]:
    """Each text gives at most one record, as in CoreDNS."""
    return [record for text in texts for record in zonefile.parse(gotemplate.render(text, fields))[:1]]
