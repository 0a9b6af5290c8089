"""Sends writes to one server. It has at most one object under test at a time."""

from __future__ import annotations

import http.client
import json
import ssl
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple
from urllib.parse import quote

import orjson

from apimachinery import objects
from apimachinery.errors import StatusError
from apimachinery.objects import Object
from apimachinery.protobuf import MEDIA_TYPE, encode, envelope, wire
from apimachinery.schema.decode import decode
from apimachinery.scheme import Kind
from apiserver.kinds import SCHEME
from tests.apiserver.devserver import Running
from tests.real.writes import edits
from tests.real.writes.edits import ABSENT, Edit

NO_RESPONSE = 599
JSON = "application/json"
TABLE = "application/json;as=Table;v=v1;g=meta.k8s.io"
PATCH_TYPES = {
    "merge": "application/merge-patch+json",
    "strategic": "application/strategic-merge-patch+json",
    "json": "application/json-patch+json",
    "apply": "application/apply-patch+yaml",
}
KINDS = {(kind.api_version, kind.kind): kind for kind in SCHEME}


@dataclass(frozen=True)
class Write:
    verb: str  # create, update, or a key of PATCH_TYPES
    edits: Sequence[Edit] = ()
    subresource: str = ""
    protobuf: bool = False

    def __str__(self) -> str:
        how = [self.verb, self.subresource, "protobuf" if self.protobuf else ""]
        changes = {edits.dotted(path): value for path, value in self.edits}
        return " ".join([*filter(None, how), json.dumps(changes)])


class Response(NamedTuple):
    code: int
    body: Object
    warnings: list[str]

    @property
    def ok(self) -> bool:
        return self.code < 300


def kind_of(obj: Object) -> Kind:
    return KINDS[obj["apiVersion"], obj["kind"]]


def group_path(kind: Kind) -> str:
    return f"/apis/{kind.api_version}" if kind.group else "/api/v1"


class Server:
    def __init__(self, running: Running) -> None:
        tls = ssl.create_default_context(cafile=running.inventory.path("ca.pem"))
        tls.load_cert_chain(running.inventory.path("admin.pem"), running.inventory.path("admin-key.pem"))
        self._connection = http.client.HTTPSConnection("127.0.0.1", running.port, context=tls, timeout=60)
        self._url = ""  # of the object under test

    def close(self) -> None:
        self._connection.close()

    def request(
        self, method: str, url: str, body: Any = None, content: str = JSON, accept: str = JSON
    ) -> Response:
        # The real server compares raw JSON by its bytes, so the body has the form that Go would give it.
        data = (
            body
            if body is None or isinstance(body, bytes)
            else orjson.dumps(body, option=orjson.OPT_SORT_KEYS)
        )
        self._connection.request(method, url, data, {"Content-Type": content, "Accept": accept})
        try:
            response = self._connection.getresponse()
        except http.client.RemoteDisconnected:  # the next request connects again
            return Response(NO_RESPONSE, {"message": "no response"}, [])
        text = response.read().decode()
        document = json.loads(text) if text.startswith("{") else {"message": text}
        return Response(response.status, document, response.headers.get_all("Warning", []))

    def create(self, obj: Object, *, protobuf: bool = False) -> Response:
        """Replace the object under test."""
        self.remove()
        kind = kind_of(obj)
        namespace = f"/namespaces/{objects.namespace(obj) or 'default'}" if kind.namespaced else ""
        collection = f"{group_path(kind)}{namespace}/{kind.resource}"
        response = self.request("POST", collection, *_encode(obj, protobuf=protobuf))
        if response.ok:
            self._url = f"{collection}/{quote(objects.name(response.body))}"
        return response

    def read(self, accept: str = JSON) -> Response:
        return self.request("GET", self._url, accept=accept)

    def change(self, write: Write) -> Response:
        """A conflict is retried, because the server itself writes the status of some kinds."""
        url = f"{self._url}/{write.subresource}".removesuffix("/") + "?fieldManager=test"
        for _ in range(5):
            stored = self.request("GET", url).body if write.subresource == "scale" else self.read().body
            old = edits.put(stored, ("metadata", "managedFields"), ABSENT)
            response = self._send_change(write, url, old, edits.apply(old, write.edits))
            if response.code != 409:
                break
        return response

    def _send_change(self, write: Write, url: str, old: Object, new: Object) -> Response:
        if write.verb == "update":
            return self.request("PUT", url, *_encode(new, protobuf=write.protobuf))
        if write.verb == "apply":
            return self.request("PATCH", f"{url}&force=true", new, PATCH_TYPES["apply"])
        patch = edits.json_patch(old, new) if write.verb == "json" else edits.merge_patch(old, new)
        return self.request("PATCH", url, patch, PATCH_TYPES[write.verb])

    def delete(self, query: str = "") -> Response:
        return self.request("DELETE", self._url + query)

    def remove(self) -> None:
        """Delete the object under test at once. No controller runs that would remove its finalizers."""
        if not self._url:
            return
        self.delete("?gracePeriodSeconds=0&propagationPolicy=Background")
        left = self.request("PATCH", self._url, {"metadata": {"finalizers": None}}, PATCH_TYPES["merge"])
        if left.body.get("kind") == "Namespace":
            self.request("PUT", f"{self._url}/finalize", left.body | {"spec": {}})
        self._url = ""


def _encode(obj: Object, *, protobuf: bool) -> tuple[Any, str]:
    """A body and its type. An object that does not fit its schema can only be sent as JSON."""
    definition = envelope.definition_of(obj["apiVersion"], obj["kind"])
    if not protobuf or definition is None:
        return obj, JSON
    try:
        typed, _ = decode(definition, obj)
    except StatusError:
        return obj, JSON
    type_meta = wire.delimited(1, obj["apiVersion"].encode()) + wire.delimited(2, obj["kind"].encode())
    fields = wire.delimited(1, type_meta) + wire.delimited(2, encode.message(typed, definition))
    return envelope.MAGIC + fields, MEDIA_TYPE
