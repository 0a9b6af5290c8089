"""The simulated user's mutating webhook, which annotates every pod that it sees.

Simulated containers run no programs, so the webhook runs on the user's host. Network faults affect it too.
"""

from __future__ import annotations

import base64
from dataclasses import replace

import orjson
from starlette.requests import ClientDisconnect, Request
from starlette.responses import JSONResponse
from starlette.types import Receive, Scope, Send

from apimachinery import objects as o
from apimachinery.objects import Object
from componentbase import tlsutil
from componentbase.http import server
from hardway.simulation.machine.processes import USER
from hardway.simulation.user.actions import ADMITTED, WEBHOOK, Action
from pki import selfsigned

PORT = 8443


class Webhook:
    def __init__(self) -> None:
        self._chain, self._key = selfsigned.serving_pair(USER)

    async def run(self) -> None:
        context = tlsutil.server_context(self._chain, self._key)
        await server.serve(_serve, host="0.0.0.0", port=PORT, ssl_context=context)

    def add_certificate(self, action: Action) -> Action:
        """Add the webhook's URL and CA certificate to the action that registers the webhook.

        Other actions are returned unchanged. The plan cannot contain the certificate, because each run
        generates its own.
        """
        if (action.verb, action.name) != ("create", WEBHOOK):
            return action
        address = {"url": f"https://{USER}:{PORT}/", "caBundle": _encode(self._chain)}
        webhooks = [{**webhook, "clientConfig": address} for webhook in action.body["webhooks"]]
        return replace(action, body={"webhooks": webhooks})


def _encode(content: bytes) -> str:
    return base64.b64encode(content).decode()


async def _serve(scope: Scope, receive: Receive, send: Send) -> None:
    try:
        body = await Request(scope, receive).body()
    except ClientDisconnect:
        return
    await JSONResponse(_review(orjson.loads(body)))(scope, receive, send)


def _review(review: Object) -> Object:
    request = review["request"]
    annotations = {**o.annotations_of(request["object"]), ADMITTED: "true"}
    patch = orjson.dumps([{"op": "add", "path": "/metadata/annotations", "value": annotations}])
    response = {"uid": request["uid"], "allowed": True, "patchType": "JSONPatch", "patch": _encode(patch)}
    return {"apiVersion": review["apiVersion"], "kind": review["kind"], "response": response}
