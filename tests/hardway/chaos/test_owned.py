"""A run knows its own objects, also if a response is lost, and touches no others."""

from __future__ import annotations

import pytest

from apimachinery import errors
from apimachinery import objects as o
from componentbase import virtualtime
from hardway.chaos.owned import Owned
from kubeclient.http1.message import Request, Response
from kubeclient.resources import CONFIGMAPS
from kubeclient.rest import ConnectionFailed, RestClient, Target
from tests.support.fakeapi.server import Server

SETTINGS = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "settings", "namespace": "shop"}}


class LosingFirstResponse(Server):
    has_lost = False

    async def send(self, request: Request) -> Response:
        response = await super().send(request)
        if not self.has_lost:
            self.has_lost = True
            raise ConnectionFailed("the response is lost")
        return response


@pytest.mark.parametrize("server_side", [False, True])
def test_an_object_whose_response_was_lost_is_ours(server_side: bool) -> None:
    async def scenario() -> None:
        api = LosingFirstResponse()
        async with RestClient(Target("http://api"), transport=api) as client:
            owned = Owned(client)
            owned.server_side = server_side
            made = await owned.create(CONFIGMAPS, SETTINGS)
            assert [o.uid(each) for each in api.objects.values()] == [o.uid(made)]
            assert (await owned.remove_all(), api.objects) == ([], {})

    virtualtime.run(scenario())


@pytest.mark.parametrize("server_side", [False, True])
def test_an_object_that_was_there_before_stays_as_it_is(server_side: bool) -> None:
    async def scenario() -> None:
        api = Server()
        async with RestClient(Target("http://api"), transport=api) as client:
            foreign = await client.create(CONFIGMAPS.untyped, SETTINGS)
            owned = Owned(client)
            owned.server_side = server_side
            with pytest.raises(errors.StatusError):
                await owned.create(CONFIGMAPS, SETTINGS)
            assert (await owned.remove_all(), list(api.objects.values())) == ([], [foreign])

    virtualtime.run(scenario())
