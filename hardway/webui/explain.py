"""The page's way to the rules of `why`. Pure.

The page posts objects and the API's responses so far. It gets the paths that it must read next, or the
result. So the server needs no credentials, and the result has only what the page's user may read.
"""

from __future__ import annotations

import orjson

from apimachinery.errors import StatusError
from hardway.why import rules
from hardway.why.clusterstate import ClusterState, Reply

PATH = "why"
MAX_BODY = 8 << 20


def respond(body: bytes) -> bytes:
    """The explanation as JSON. Raises ValueError if the body is no question about API objects."""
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
