"""An operator's three webhooks together, set up as envtest does it.

The CA bundle is the serving certificate itself, and the URLs of admission have two slashes before their path.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import re
from pathlib import Path

import orjson

from apimachinery.objects import Object
from componentbase import tlsutil
from tests.apiserver.admission.webhooks import HOOKS, credentials
from tests.apiserver.extensions.conversionwebhook import NAME, V1, V2, Webhook, endpoint, new_crd
from tests.apiserver.extensions.crds import CRDS, condition
from tests.apiserver.harness import harness


def default(request: Object) -> Object:
    patch = (
        [] if request["object"]["spec"].get("port") else [{"op": "add", "path": "/spec/port", "value": "80"}]
    )
    return {
        "allowed": True,
        "patchType": "JSONPatch",
        "patch": base64.b64encode(orjson.dumps(patch)).decode(),
    }


def validate(request: Object) -> Object:
    allowed = request["object"]["spec"]["port"].isdigit()
    return {"allowed": allowed, "status": {"code": 403, "reason": "Forbidden", "message": "not a port"}}


async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    routes = {b"/mutate": default, b"/validate": validate, b"/convert": Webhook().respond}
    with contextlib.closing(writer), contextlib.suppress(asyncio.IncompleteReadError, ConnectionError):
        while True:
            head = re.match(
                rb"POST ([^?]*).*content-length: (\d+)", await reader.readuntil(b"\r\n\r\n"), re.S | re.I
            )
            assert head is not None
            review = orjson.loads(await reader.readexactly(int(head[2])))
            request = review.pop("request")
            body = orjson.dumps({**review, "response": {"uid": request["uid"], **routes[head[1]](request)}})
            writer.write(b"HTTP/1.1 200 OK\r\ncontent-length: %d\r\n\r\n%b" % (len(body), body))


def admission(client: Object) -> Object:
    rule = {"apiGroups": ["stable.example.com"], "apiVersions": ["v2"], "resources": ["endpoints"]}
    hook = {
        "name": "endpoint.kb.io",
        "clientConfig": client,
        "rules": [{**rule, "operations": ["CREATE", "UPDATE"]}],
        "admissionReviewVersions": ["v1"],
        "sideEffects": "None",
    }
    return {"metadata": {"name": "operator"}, "webhooks": [hook]}


def test_objects_of_both_versions_are_defaulted_validated_and_converted(tmp_path: Path) -> None:
    cert, key, _ = credentials(tmp_path)
    bundle = base64.b64encode(cert.read_bytes()).decode()

    async def main() -> None:
        server = await asyncio.start_server(serve, "127.0.0.1", 0, ssl=tlsutil.server_context(cert, key))
        url = f"https://127.0.0.1:{server.sockets[0].getsockname()[1]}"
        async with server, harness() as api:
            await api.ok("POST", CRDS, new_crd({"url": f"{url}/convert", "caBundle": bundle}))
            await condition(api, NAME, "Established")
            for kind, path in (("mutating", "/mutate"), ("validating", "/validate")):
                body = admission({"url": f"{url}/{path}", "caBundle": bundle})
                await api.ok("POST", f"{HOOKS}/{kind}webhookconfigurations", body)

            assert (await api.ok("POST", V2, endpoint("new", host="a")))["spec"]["port"] == "80"
            assert (await api.ok("GET", f"{V1}/new"))["spec"]["hostPort"] == "a:80"
            old = await api.ok("POST", V1, endpoint("old", "v1", hostPort="b"))
            assert old["spec"]["hostPort"] == "b:80"
            old["spec"]["hostPort"] = "b:web"
            for call in (("PUT", f"{V1}/old", old), ("POST", V2, endpoint("bad", host="c", port="web"))):
                assert "not a port" in (await api.fails(403, "Forbidden", *call))["message"]

    asyncio.run(main())
