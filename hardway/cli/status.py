"""`hardway status`, and the diagnosis that other commands print when the API fails."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from http import HTTPStatus

from deploy.access.api import Api, APIError, Unreachable
from deploy.advice import hardway
from deploy.bringup import diagnostics, pressure
from hardway.cli import output
from hardway.cli.context import Context
from hardway.status.inspector import Inspector

MAX_CAUSES = 4
# The exit codes of `status`. `systemctl status` also exits with 3 for a service that is down.
EXIT_CODES = {"healthy": 0, "unknown": 1, "down": 3, "degraded": 4}


def status(context: Context) -> int:
    found = inspector(context).report()
    sections = {each.key: output.records(each.header, each.rows) for each in found.sections()}
    data = {
        "name": found.name,
        "state": found.state,
        "cause": found.cause or None,
        **sections,
        "troubles": [each.data() for each in found.ranked],
    }
    output.show(context.arguments, found.text(), data)
    return EXIT_CODES[found.state]


def inspector(context: Context) -> Inspector:
    return Inspector(context.topology, context.state, context.chooser)


@contextlib.contextmanager
def explained_api(context: Context) -> Iterator[Api]:
    """Yield an API client, and add the likely cause and fix to the error if the API server is unavailable."""
    looker = inspector(context)
    with contextlib.closing(looker.api()) as api:
        try:
            yield api
        except (Unreachable, APIError) as error:
            code = error.code if isinstance(error, APIError) else HTTPStatus.SERVICE_UNAVAILABLE
            if code < HTTPStatus.INTERNAL_SERVER_ERROR and code != HTTPStatus.UNAUTHORIZED:
                raise
            lines = [line for each in looker.api_problems()[:MAX_CAUSES] for line in (f"{each}.", each.fix)]
            verb = "fails" if isinstance(error, APIError) else "does not respond"
            cause = f"Cause: {lines[0]}" if lines else f"`{hardway('status')}` shows what is down."
            first = f"the API {verb} ({str(error).rstrip(': ')}). {cause}"
            raise Unreachable("\n".join(filter(None, [first, *lines[1:], *machine_notes(context)]))) from None


def machine_notes(context: Context) -> list[str]:
    """Return a message for each local resource shortage, such as disk space, that may affect the cluster."""
    if not inspector(context).layout.is_local:
        return []
    state = context.state
    disk = diagnostics.disk(state.root, diagnostics.free_space(state.root))
    causes = [*([disk] if disk.fatal and not disk.ok else ()), *pressure.found(state.cgroup)]
    return [f"The machine may be the cause: {each}." for each in causes]
