"""Real clients and servers of gRPC meet through the real HAProxy."""

from __future__ import annotations

import contextlib
import queue
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import grpc
import pytest

from apimachinery.objects import Object
from tests.ingress import make
from tests.ingress.make import call, gateway, grpc_route, ingress, pairs, rule
from tests.ingress.running import Served
from tests.support.ports import free_port

pytestmark = pytest.mark.slow

DIRECT = (("grpc.enable_http_proxy", 0), ("grpc.use_local_subchannel_pool", 1))
TIMEOUT = 30


class Named(grpc.GenericRpcHandler):
    """Returns each message with its name before it. The method Fail returns a status alone."""

    def __init__(self, name: str) -> None:
        self._name = name.encode()

    def service(self, details: Any) -> Any:
        def reply(messages: Iterator[bytes], context: Any) -> Iterator[bytes]:
            if details.method.endswith("/Fail"):
                context.abort(grpc.StatusCode.NOT_FOUND, "as wished")
            return (self._name + each for each in messages)

        return grpc.stream_stream_rpc_method_handler(reply)


@pytest.fixture(scope="module")
def pods() -> Iterator[list[Object]]:
    """The slices of two servers."""
    with contextlib.ExitStack() as stack:
        slices = []
        for name in "ab":
            server = grpc.server(stack.enter_context(ThreadPoolExecutor(2)), [Named(name)])
            slices.append(
                make.slice_of(name, server.add_insecure_port(f"127.0.0.1:{free_port()}"), "127.0.0.1")
            )
            server.start()
            stack.callback(server.stop, None)
        yield slices


def plain(served: Served) -> grpc.Channel:
    return grpc.insecure_channel(f"127.0.0.1:{served.ports[80]}", DIRECT)


def outcome(channel: grpc.Channel, method: str, **metadata: str) -> str:
    """The name of the server, or of the status."""
    try:
        return channel.unary_unary(method)(b"", TIMEOUT, tuple(metadata.items())).decode()
    except grpc.RpcError as error:
        return error.code().name


def test_the_matches_of_a_route(served: Served, pods: list[Object]) -> None:
    rules = [
        rule("a", call("shop.Cart")),
        rule("b", call("shop.Cart", "Pay"), call("shop.Cart", headers=pairs(beta="1"))),
        rule("gone", call("shop.Old")),
    ]
    served.serve(gateway(), grpc_route("one", *rules), *pods)
    wanted = {"/shop.Cart/Add": "a", "/shop.Cart/Pay": "b", "/shop.Cart/Fail": "NOT_FOUND"}
    wanted |= {"/shop.Carts/Add": "UNIMPLEMENTED", "/shop.Old/Add": "UNAVAILABLE"}
    with plain(served) as channel:
        assert {method: outcome(channel, method) for method in wanted} == wanted
        assert outcome(channel, "/shop.Cart/Add", beta="1") == "b"


def test_an_ingress_with_tls(served: Served, pods: list[Object]) -> None:
    shop = ingress("one", ("shop", "Prefix", "/", "a"), tls=[{"secretName": "shop"}])
    served.serve(shop, make.secret("shop"), make.service("a", appProtocol="grpc"), *pods)
    credentials = grpc.ssl_channel_credentials(make.pair("shop")[0])
    options = (*DIRECT, ("grpc.ssl_target_name_override", "shop"))
    with grpc.secure_channel(f"127.0.0.1:{served.ports[443]}", credentials, options) as channel:
        assert outcome(channel, "/shop.Cart/Add") == "a"


def test_a_stream_outlives_a_reload(served: Served, pods: list[Object]) -> None:
    served.serve(gateway(), grpc_route("one", rule("a")), *pods)
    messages: queue.Queue[bytes | None] = queue.Queue()
    with plain(served) as channel:
        replies = channel.stream_stream("/shop.Cart/Add")(iter(messages.get, None), TIMEOUT)
        messages.put(b"1")
        assert next(replies) == b"a1"
        served.serve(gateway(), grpc_route("one", rule("b")), *pods)
        messages.put(b"2")
        assert (next(replies), outcome(channel, "/shop.Cart/Add")) == (b"a2", "b")
        messages.put(None)
        assert list(replies) == []


@pytest.mark.parametrize(("method", "wanted"), [("/shop.Cart/Add", "b"), ("/shop.Cart/Fail", "NOT_FOUND")])
def test_an_idle_channel_follows_the_new_rules(
    served: Served, pods: list[Object], method: str, wanted: str
) -> None:
    served.serve(gateway(), grpc_route("one", rule("a")), *pods)
    with plain(served) as channel:
        assert outcome(channel, "/shop.Cart/Add") == "a"
        served.serve(gateway(), grpc_route("one", rule("b")), *pods)
        assert outcome(channel, method) == wanted
