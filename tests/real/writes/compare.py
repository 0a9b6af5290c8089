"""What counts as a difference between two responses.

These count: the status code, the returned object, the cells of a table, and the fields that warnings name.
On request, so do the field and reason of each cause. The texts of errors and `managedFields` do not count,
nor does what each server chooses by itself. A field that is null or an empty list equals an absent one.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from typing import Any, NamedTuple

from apimachinery.objects import Object, dig
from tests.real.writes import edits
from tests.real.writes.server import Response

_CHOSEN_FIELDS = ("managedFields", "resourceVersion")
_CHOSEN_VALUES = re.compile(
    r"""[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}  # a UID
    | 20(2[4-9]|[3-9]\d)-[\d-]{5}T[\d:.]+Z        # the present; generated times are earlier
    | (?<=")(\d+m)?\d+s(?=")                      # an age
    | 10\.32\.0\.\d+                              # a cluster IP
    | (?<=X509SHA256=)\w+                         # the client's certificate
    | (?<=kube-api-access-)\w{5}
    | \b3[0-2]\d{3}\b                             # a node port""",
    re.VERBOSE,
)
# A controller in the API server writes their status, at a time of its own.
STATUS_OF_THE_SERVER = ("APIService", "CustomResourceDefinition", "FlowSchema", "ValidatingAdmissionPolicy")


class Difference(NamedTuple):
    where: str  # such as "code", "cause", "warning", or the path of a field
    real: str
    ours: str


def differences(real: Response, ours: Response, *, causes: bool) -> Iterator[Difference]:
    if real.code != ours.code:
        yield Difference("code", _verdict(real), _verdict(ours))
    elif real.ok:
        yield from _of_sets("warning", _warned_fields(real), _warned_fields(ours))
        expected = _comparable(real.body)
        for path, value in edits.between(expected, _comparable(ours.body)):
            yield Difference(edits.dotted(path), str(edits.get(expected, path)), str(value))
    elif causes:
        yield from _of_sets("cause", _causes(real), _causes(ours))


def _of_sets(where: str, real: set[str], ours: set[str]) -> Iterator[Difference]:
    if real != ours:
        yield Difference(
            where, ", ".join(sorted(real - ours)) or "none", ", ".join(sorted(ours - real)) or "none"
        )


def _causes(response: Response) -> set[str]:
    causes = dig(response.body, "details", "causes") or ()
    # Go prints an empty path as `[]`.
    return {
        f"{cause.get('field', '[]')} {cause.get('reason', '').removeprefix('FieldValue')}" for cause in causes
    }


def _verdict(response: Response) -> str:
    if response.ok:
        return str(response.code)
    why = ", ".join(sorted(_causes(response))) if response.code == 422 else response.body.get("message")
    return f"{response.code} {why}"


def _warned_fields(response: Response) -> set[str]:
    return {text.removeprefix('299 - "').partition(": ")[0] for text in response.warnings}


def _comparable(body: Object) -> Any:
    if body.get("kind") == "Table":
        names = (column["name"] for column in body["columnDefinitions"])
        body = {"column": dict(zip(names, map(str, body["rows"][0]["cells"]), strict=False))}
    if body.get("kind") in STATUS_OF_THE_SERVER:
        body = body | {"status": None}
    return json.loads(_CHOSEN_VALUES.sub("0", json.dumps(body)), object_hook=_significant_fields)


def _significant_fields(struct: Object) -> Object:
    return {
        name: value
        for name, value in struct.items()
        if name not in _CHOSEN_FIELDS and value not in (None, [])
    }
