"""A run knows its own objects, also if a response is lost, and touches no others."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Awaitable, Callable

import orjson
import pytest

from apimachinery import errors
from apimachinery import objects as o
from apimachinery.objects import Object
from componentbase import virtualtime
from hardway.chaos.owned import UNFIT_FOR_APPLY, Owned
from hardway.why.chain import Ref
from kubeclient import resources as r
from kubeclient.http1.message import Request, Response
from kubeclient.resources import CONFIGMAPS
from kubeclient.rest import ConnectionFailed, RestClient, Target
from tests.support.fakeapi.api import FakeApi

SETTINGS = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "settings", "namespace": "shop"}}


class LosingFirstResponse(FakeApi):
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
        api = FakeApi()
        async with RestClient(Target("http://api"), transport=api) as client:
            foreign = await client.create(CONFIGMAPS.untyped, SETTINGS)
            owned = Owned(client)
            owned.server_side = server_side
            with pytest.raises(errors.StatusError):
                await owned.create(CONFIGMAPS, SETTINGS)
            assert (await owned.remove_all(), list(api.objects.values())) == ([], [foreign])

    virtualtime.run(scenario())


def manifest(resource: r.GVR, name: str, labels: Object | None = None, **parts: object) -> Object:
    metadata = {"name": name, "labels": labels or {}} | ({"namespace": "shop"} if resource.namespaced else {})
    return {"apiVersion": resource.api_version, "kind": resource.kind, "metadata": metadata, **parts}


def with_owned(scenario: Callable[[FakeApi, Owned], Awaitable[None]]) -> None:
    async def main() -> None:
        api = FakeApi()
        async with RestClient(Target("http://api"), transport=api) as client:
            await scenario(api, Owned(client, "run"))

    virtualtime.run(main())


@pytest.mark.parametrize("server_side", [False, True])
def test_an_update_keeps_what_others_have_added_and_spares_a_successor(server_side: bool) -> None:
    async def scenario(api: FakeApi, owned: Owned) -> None:
        owned.server_side = server_side
        await owned.create(CONFIGMAPS, SETTINGS | {"data": {"size": "1"}})
        await owned.create(r.SECRETS, manifest(r.SECRETS, "settings"))
        created = owned.last_created(Ref.to(SETTINGS))
        assert owned.last_created(Ref("v1", "ConfigMap", "shop", "other")) is None
        await owned.client.patch(CONFIGMAPS, "settings", {"data": {"theirs": "1"}}, "shop")
        for _ in range(2):
            update = await owned.update(created, CONFIGMAPS, SETTINGS | {"data": {"size": "2"}})
        assert (update.old_manifest["data"], api.get(CONFIGMAPS, "settings", "shop")["data"]) == (
            {"size": "2"},
            {"size": "2", "theirs": "1"},
        )
        assert [method for method, _ in api.writes[3:]] == (["PATCH"] * 2 if server_side else ["PUT"])
        api.drop(CONFIGMAPS, "settings", "shop")
        successor = api.put(CONFIGMAPS, created.obj)
        assert await owned.update(created, CONFIGMAPS, SETTINGS) is None
        assert (await owned.remove_all(), list(api.objects.values())) == ([], [successor])

    with_owned(scenario)


def test_a_second_creation_does_not_take_the_first_object_for_its_own() -> None:
    async def scenario(api: FakeApi, owned: Owned) -> None:
        first = await owned.create(CONFIGMAPS, SETTINGS)
        with pytest.raises(errors.StatusError, match="already exists"):
            await owned.create(CONFIGMAPS, SETTINGS)
        assert owned.last_created(Ref.to(SETTINGS)).uid == o.uid(first)

    with_owned(scenario)


@pytest.mark.parametrize(
    ("message", "code", "is_repeated"), [(UNFIT_FOR_APPLY, 400, False), ("the webhook fails", 500, True)]
)
def test_a_write_is_repeated_only_if_it_can_succeed(message: str, code: int, is_repeated: bool) -> None:
    def refuse(method: str, path: str) -> None:
        raise errors.StatusError({"kind": "Status", "code": 500, "message": message})

    async def scenario(api: FakeApi, owned: Owned) -> None:
        api.before, owned.server_side = refuse, True
        with pytest.raises(errors.StatusError, match=message) as raised:
            await owned.create(CONFIGMAPS, SETTINGS)
        assert (raised.value.code, time.monotonic() > 60) == (code, is_repeated)

    with_owned(scenario)


def test_another_process_removes_all_from_the_notes_which_hold_no_data() -> None:
    entries: list[Object] = []
    members = {
        "selector": {"matchLabels": {"app": "db"}},
        "volumeClaimTemplates": [{"metadata": {"name": "data"}}],
    }

    async def save(entry: Object) -> None:
        entries.append(orjson.loads(orjson.dumps(entry)))

    async def scenario(api: FakeApi, owned: Owned) -> None:
        owned.save = save
        api.before = lambda method, path: (
            method == "DELETE" or entries[-1]["uid"] == "" or pytest.fail("no note")
        )
        await owned.create(r.NAMESPACES, manifest(r.NAMESPACES, "shop"))
        await owned.create(r.STATEFULSETS, manifest(r.STATEFULSETS, "db", spec=members))
        await owned.create(r.SECRETS, manifest(r.SECRETS, "password", spec={"selector": "secret"}))
        assert [bool(each["uid"]) for each in entries] == [False, True] * 3
        assert '"secret"' not in orjson.dumps(entries).decode()
        for name, app in (("data-db-0", "db"), ("data-db-1", "other"), ("logs", "db")):
            api.put(r.PERSISTENTVOLUMECLAIMS, manifest(r.PERSISTENTVOLUMECLAIMS, name, {"app": app}))
        api.writes.clear()
        asyncio.get_running_loop().call_later(5, api.drop, r.STATEFULSETS, "db", "shop")  # its pods are gone
        assert await Owned.from_entries(owned.client, "run", entries).remove_all() == []
        assert [path.rpartition("/")[2] for _, path in api.writes] == ["db", "password", "data-db-0", "shop"]
        assert 5 <= time.monotonic() < 6

    with_owned(scenario)


@pytest.mark.parametrize(("volume", "left"), [("theirs", ["shop", "files"]), ("ours", [])])
def test_a_claim_that_has_got_a_foreign_volume_stays_with_its_namespace(volume: str, left: list[str]) -> None:
    async def scenario(api: FakeApi, owned: Owned) -> None:
        owned.foreign_volumes.add("theirs")
        await owned.create(r.NAMESPACES, manifest(r.NAMESPACES, "shop"))
        await owned.create(CONFIGMAPS, SETTINGS | {"spec": {"volumeName": "theirs"}})
        claim = manifest(r.PERSISTENTVOLUMECLAIMS, "files", spec={"volumeName": volume})
        await owned.create(r.PERSISTENTVOLUMECLAIMS, claim)
        assert (
            [ref.name for ref in await owned.remove_all()]
            == left
            == [o.name(each) for each in api.objects.values()]
        )

    with_owned(scenario)


@pytest.mark.parametrize(("code", "is_error"), [(404, False), (409, False), (403, True)])
def test_a_deletion_that_somebody_else_has_won_is_no_error(code: int, is_error: bool) -> None:
    refusals = {
        404: errors.not_found("", "configmaps", "settings"),
        409: errors.conflict("", "configmaps", "settings", "the UID differs"),
        403: errors.forbidden("", "configmaps", "settings", "no"),
    }

    def refuse(method: str, path: str) -> None:
        raise refusals[code]

    async def scenario(api: FakeApi, owned: Owned) -> None:
        await owned.create(CONFIGMAPS, SETTINGS)
        api.before = refuse
        with pytest.raises(errors.StatusError) if is_error else contextlib.nullcontext():
            await owned.delete(owned.last_created(Ref.to(SETTINGS)))

    with_owned(scenario)


def test_the_claims_of_a_stateful_set_that_the_run_could_not_create_stay() -> None:
    async def scenario(api: FakeApi, owned: Owned) -> None:
        database = manifest(
            r.STATEFULSETS, "db", spec={"volumeClaimTemplates": [{"metadata": {"name": "data"}}]}
        )
        api.put(r.STATEFULSETS, database)
        api.put(r.PERSISTENTVOLUMECLAIMS, manifest(r.PERSISTENTVOLUMECLAIMS, "data-db-0"))
        with pytest.raises(errors.StatusError, match="already exists"):
            await owned.create(r.STATEFULSETS, database)
        assert await owned.remove_all() == []
        assert sorted(map(o.name, api.objects.values())) == ["data-db-0", "db"]

    with_owned(scenario)
