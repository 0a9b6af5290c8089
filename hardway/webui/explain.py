"""Runs the diagnosis rules of `hardway why` for the web UI. Does no I/O.

The browser posts the objects and the API responses that it has so far, and gets back either the result or the
API paths to fetch next. This way the server needs no credentials, and the result contains only what the user
may read.
"""

from __future__ import annotations

import orjson

from apimachinery.errors import StatusError
from hardway.why import rules
from hardway.why.clusterstate import ClusterState, Reply

PATH = "why"
MAX_BODY = 8 << 20


def respond(body: bytes) -> bytes:
    """Return JSON with the explanations for the posted objects, or the API paths that are still needed.

    Raises ValueError if the request body is malformed.
    """
    try:
        question = orjson.loads(body)
        replies = {path: Reply(*reply) for path, reply in question["replies"].items()}
        cluster = ClusterState(replies, float(question["now"]), rules.rule)
        explanations = [rules.explain(cluster, each).data() for each in question["objects"]]
        return orjson.dumps(
            {"needs": list(cluster.needs), "explanations": None if cluster.needs else explanations}
        )
    except (LookupError, TypeError, AttributeError, ArithmeticError, StatusError) as error:
        raise ValueError(f"{type(error).__name__}: {error}") from error
