"""client-go reads our protobuf as it reads our JSON, and we read its protobuf as we read its JSON."""

from __future__ import annotations

import base64

import orjson
import pytest

from apiserver.request import protobuf
from tests.apimachinery.protobuf.filled import VARIANTS, filled, kinds
from tests.real.protobuf.comparing import ClientGo, misread
from tests.real.protobuf.gap import is_in_client_go

pytestmark = [pytest.mark.needs("client-go"), pytest.mark.fork_group("client-go"), pytest.mark.minutes(5)]


@pytest.mark.parametrize(
    "kind", [each for each in kinds() if is_in_client_go(*each[:2])], ids=lambda kind: "/".join(kind[:2])
)
def test_every_field_in_both_directions(client_go: ClientGo, kind: tuple[str, str, str]) -> None:
    for variant in VARIANTS:
        sent = filled(*kind, variant)
        result = client_go.same(orjson.dumps(sent), protobuf.write(sent))
        assert misread(result["FromJSON"], base64.b64decode(result["Protobuf"])) == []


def test_no_kind_that_client_go_has_is_left_out(client_go: ClientGo) -> None:
    for version, kind, _ in kinds():
        result = client_go.decode(orjson.dumps({"apiVersion": version, "kind": kind}), b"")
        assert result["Unknown"] != is_in_client_go(version, kind), (version, kind)


@pytest.mark.parametrize("text", [b"\xff\xfe\xfd", "a名".encode()[:-1], b"\xed\xa0\x80"])
def test_a_string_that_is_not_utf_8(client_go: ClientGo, text: bytes) -> None:
    """The real kubelet sends such a termination message if a container wrote one, or if it cuts one."""
    sent = {"apiVersion": "v1", "kind": "Event", "message": "???"}
    body = protobuf.write(sent).replace(b"???", text)
    theirs = client_go.decode(orjson.dumps(sent), body)["FromProtobuf"]
    assert protobuf.read(body)["message"] == theirs["message"]
