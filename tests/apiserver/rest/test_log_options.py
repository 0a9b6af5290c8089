"""Options of pods/log: some are passed to the kubelet, invalid ones are refused."""

from __future__ import annotations

import pytest

from apimachinery.errors import StatusError
from apiserver.request.info import parse_query
from apiserver.rest import logoptions


def test_options_go_on_and_the_rest_does_not() -> None:
    query = parse_query(b"tailLines=5&timeout=3&follow=true&container=c&sinceTime=")
    assert logoptions.read("p", query) == [("tailLines", "5"), ("follow", "true")]


@pytest.mark.parametrize(
    ("query", "code", "field"),
    [
        (b"tailLines=x", 400, None),
        (b"sinceTime=yesterday", 400, None),
        (b"tailLines=-1", 422, "tailLines"),
        (b"limitBytes=0", 422, "limitBytes"),
        (b"sinceSeconds=0", 422, "sinceSeconds"),
        (b"stream=Both", 422, "stream"),
        (b"sinceSeconds=5&sinceTime=2026-01-01T00:00:00Z", 422, ""),
        (b"stream=Stdout&tailLines=1", 422, ""),
    ],
)
def test_what_is_refused(query: bytes, code: int, field: str | None) -> None:
    with pytest.raises(StatusError) as caught:
        logoptions.read("p", parse_query(query))
    causes = caught.value.status.get("details", {}).get("causes", [])
    assert caught.value.code == code
    assert [cause.get("field", "") for cause in causes] == ([] if field is None else [field])
