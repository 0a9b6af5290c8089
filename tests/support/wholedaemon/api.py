"""The API server of a whole daemon. It records all requests, and also serves reviews, tokens and bindings."""

from __future__ import annotations

import asyncio
import itertools
import time
from collections.abc import Callable, Iterable
from typing import NamedTuple

import orjson

from apimachinery import objects as o
from apimachinery.objects import Object
from kubeclient.http1.message import Request, Response
from kubeclient.resources import PODS
from tests.support.fakeapi.api import FakeApi
from tests.support.fakeapi.server import Call


class Sent(NamedTuple):
    """A request that is no watch."""

    at: float  # monotonic
    host: str
    method: str
    path: str
    body: Object
    authorization: str

    @property
    def is_lease(self) -> bool:
        return "/leases" in self.path

    @property
    def is_event(self) -> bool:
        return "/events" in self.path


class Api(FakeApi):
    """It has no sockets, and stands for every address. A token is the name of its user."""

    def __init__(self) -> None:
        super().__init__()
        self.sent: list[Sent] = []
        self.hangs: Callable[[Sent], bool] = lambda _: False  # such a request gets no response
        self.hanging: list[Sent] = []
        self.allowed_users: set[str] = set()

    def times(self, method: str, part: str) -> list[float]:
        """When the requests arrived that have this method, and this text in their path."""
        return [each.at for each in self.sent if each.method == method and part in each.path]

    def bodies(self, method: str, part: str) -> list[Object]:
        return [each.body for each in self.sent if each.method == method and part in each.path]

    async def send(self, request: Request) -> Response:
        if not request.stream:
            body = orjson.loads(request.body) if request.body else {}
            host, authorization = request.header("host"), request.header("authorization")
            sent = Sent(time.monotonic(), host, request.method, request.path, body, authorization)
            self.sent.append(sent)
            if self.hangs(sent):
                self.hanging.append(sent)
                await asyncio.Event().wait()
        return await super().send(request)

    def _handle(self, call: Call) -> Object:
        *_, namespace, _, name, last = ["", "", *call.path.split("/")]
        match call.method, last:
            case "POST", "tokenreviews":
                user = {"username": call.body["spec"]["token"]}
                return call.body | {"status": {"authenticated": True, "user": user}}
            case "POST", "subjectaccessreviews":
                return call.body | {"status": {"allowed": call.body["spec"]["user"] in self.allowed_users}}
            case "POST", "token":
                expiry = o.format_time(time.time() + 3600)
                return call.body | {"status": {"token": name, "expirationTimestamp": expiry}}
            case "POST", "binding":
                pod = self._get(PODS, namespace, name)
                self._save(PODS, pod | {"spec": pod["spec"] | {"nodeName": call.body["target"]["name"]}})
                return {"kind": "Status", "status": "Success"}
        return super()._handle(call)


def gaps(times: Iterable[float]) -> list[float]:
    """The pauses between moments, to a tenth of a second."""
    return [round(later - earlier, 1) for earlier, later in itertools.pairwise(times)]
