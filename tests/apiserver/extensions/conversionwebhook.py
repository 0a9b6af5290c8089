"""A conversion webhook, and a CRD that uses it."""

from __future__ import annotations

import asyncio
import contextlib
import ssl
from collections.abc import AsyncIterator
from pathlib import Path

import orjson

from apimachinery.objects import Object
from tests.apiserver.admission.webhooks import credentials

NAME = "endpoints.stable.example.com"
V1 = "/apis/stable.example.com/v1/namespaces/default/endpoints"
V2 = "/apis/stable.example.com/v2/namespaces/default/endpoints"


def schema(**fields: Object) -> Object:
    spec = {"type": "object", "properties": fields}
    return {"openAPIV3Schema": {"type": "object", "properties": {"spec": spec}}}


TEXT: Object = {"type": "string"}
V1_SCHEMA = schema(hostPort=TEXT, mode={**TEXT, "default": "one"})
V2_SCHEMA = schema(host=TEXT, port=TEXT, mode=TEXT)


def new_crd(client: Object, storage: str = "v1") -> Object:
    versions = [
        {"name": name, "served": True, "storage": name == storage, "schema": given}
        for name, given in (("v1", V1_SCHEMA), ("v2", V2_SCHEMA))
    ]
    webhook = {"clientConfig": client, "conversionReviewVersions": ["v1"]}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": NAME},
        "spec": {
            "group": "stable.example.com",
            "scope": "Namespaced",
            "names": {"plural": "endpoints", "kind": "Endpoint"},
            "versions": versions,
            "conversion": {"strategy": "Webhook", "webhook": webhook},
        },
    }


def convert(obj: Object, api_version: str) -> Object:
    """Convert between versions. `hostPort` is `host:port`, and an annotation records the conversion."""
    out: Object = orjson.loads(orjson.dumps(obj))
    out["apiVersion"] = api_version
    spec = out.get("spec") or {}
    if api_version.endswith("/v2"):
        spec["host"], _, spec["port"] = spec.pop("hostPort", ":").partition(":")
    else:
        spec["hostPort"] = f"{spec.pop('host', '')}:{spec.pop('port', '')}"
    out["spec"] = spec
    annotations = out["metadata"].setdefault("annotations", {})
    annotations["from"] = obj["apiVersion"].rpartition("/")[2]
    out["metadata"]["generation"] = 77  # a webhook may not change it
    return out


class Webhook:
    """A conversion webhook on loopback. `seen` are its requests; `fail` replaces its normal response."""

    def __init__(self) -> None:
        self.seen: list[Object] = []
        self.fail: Object | None = None
        self.url = self.bundle = ""

    @property
    def client(self) -> Object:
        return {"url": self.url, "caBundle": self.bundle}

    @property
    def port(self) -> int:
        return int(self.url.split(":")[2].split("/")[0])

    def respond(self, request: Object) -> Object:
        self.seen.append(request)
        if self.fail is not None:
            return {"uid": request["uid"], "convertedObjects": [], "result": self.fail}
        found = [convert(obj, request["desiredAPIVersion"]) for obj in request["objects"]]
        return {"uid": request["uid"], "convertedObjects": found, "result": {"status": "Success"}}

    @contextlib.asynccontextmanager
    async def running(self, directory: Path) -> AsyncIterator[None]:
        cert, key, self.bundle = credentials(directory)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(cert, key)
        server = await asyncio.start_server(self._handle, "127.0.0.1", 0, ssl=context)
        async with server:
            self.url = f"https://127.0.0.1:{server.sockets[0].getsockname()[1]}/convert"
            yield

    async def _handle(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        lines = (await reader.readuntil(b"\r\n\r\n")).lower().split(b"\r\n")
        length = next(int(line.split(b":")[1]) for line in lines if line.startswith(b"content-length"))
        review = orjson.loads(await reader.readexactly(length))
        body = orjson.dumps({**review, "response": self.respond(review["request"])})
        head = b"HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: %d\r\n\r\n" % len(body)
        writer.write(head + body)
        await writer.drain()
        writer.close()


def endpoint(name: str, version: str = "v2", **spec: str) -> Object:
    return {
        "apiVersion": f"stable.example.com/{version}",
        "kind": "Endpoint",
        "metadata": {"name": name},
        "spec": spec,
    }
