"""Builds the section of a test failure report that shows the namespace's objects, events and requests."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

from hardway.testing.http import ApiError
from hardway.testing.leftovers import Found, objects
from hardway.testing.operators.client import Client
from hardway.testing.operators.process import Operator
from hardway.testing.waiting import Died, tail

if TYPE_CHECKING:
    from hardway.testing.namespace import Namespace

MAX_LINES = 30


def text(namespace: Namespace) -> str:
    """Describe a namespace's objects, events, requests and clients, to help debug a failed test."""
    try:
        requests = namespace.trace.latest()  # read these first, to exclude this report's own requests
        parts = {
            "objects": [_described(each) for each in objects(namespace.cluster.fixture_api, namespace.name)],
            "events": events(namespace),
            "latest requests": requests,
            "open watches": namespace.trace.open_watches(),
        }
        for number, client in enumerate(namespace.clients, 1):
            who = client.title if isinstance(client, Operator) else f"client {number}"
            parts |= {f"{title} of {who}": lines for title, lines in _client_sections(client).items()}
    except Died as error:
        return str(error)
    except (ApiError, OSError) as error:
        return f"the API did not respond: {error}"
    return "\n".join(line for title, lines in parts.items() if lines for line in _part(title, lines))


def _client_sections(client: Client) -> dict[str, list[str]]:
    log = tail(client.log_file) if isinstance(client, Operator) else ""
    return {
        "faults": [f"{fault}: matched {count} times" for fault, count in client.faults.counts()],
        "writes and faults": [str(each) for each in client.requests() if each.wrote or each.fault],
        "missing rules": client.missing_rules(),
        "log": [line.removeprefix("  ") for line in log.splitlines()],
    }


def _part(title: str, lines: list[str]) -> Iterator[str]:
    yield f"{title}:"
    if len(lines) > MAX_LINES:
        yield f"  ({len(lines) - MAX_LINES} more)"
    yield from (f"  {line}" for line in lines[-MAX_LINES:])


def _described(found: Found) -> str:
    return ": ".join(part for part in (found.title, found.state, found.held) if part)


def events(namespace: Namespace) -> list[str]:
    """Return one line for each Event in the namespace, oldest first."""

    def moment(event: Any) -> str:
        last = (event.get("series") or {}).get("lastObservedTime") or event.get("lastTimestamp")
        return str(last or event.get("eventTime") or "")

    out = []
    for event in sorted(namespace.list("v1", "Event"), key=moment):
        about = event["involvedObject"]
        often = (event.get("series") or event).get("count") or 1
        times = f" ({often} times)" if often > 1 else ""
        out.append(
            f"{event['type']} {event.get('reason', '')} {about.get('kind')} {about.get('name')}: "
            f"{event.get('message', '')}{times}"
        )
    return out
