"""The storage version migrator on the real API server. `faults/` and `tests/real/control` have more cases."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable

import orjson
import pytest

from apimachinery import errors
from apimachinery import objects as o
from apimachinery.objects import Object
from controllers.options import Options
from controllers.storagemigration import StorageVersionMigrator, controller, plan
from kubeclient import resources as r
from kubeclient.http1.message import Request, Response
from tests.controllers import migrations
from tests.controllers.conftest import run
from tests.controllers.faults.stage import Stage, stage
from tests.controllers.faults.wire import Fault, failure
from tests.controllers.migrations import CRD, FAILED, SUCCEEDED, conditions, migration, stored_versions

pytestmark = pytest.mark.medium
WIDGETS = "/apis/example.com/v2/widgets"
WIDGET_B = "/apis/example.com/v2/namespaces/default/widgets/b"
RUNNING = {"Running": "True"}


@contextlib.asynccontextmanager
async def migrating(responses: dict[str, Callable[[Request], Response]]) -> AsyncIterator[Stage]:
    """Three widgets in the old version, and a manager that works on the migration `m`."""
    async with stage() as on:
        on.responses = responses
        await migrations.define(on.admin)
        await on.settle()
        await migrations.store_in_the_old_version(on.admin)
        await on.admin.create(r.STORAGEVERSIONMIGRATIONS, migration())
        async with on.running([StorageVersionMigrator], Options(), Fault()):
            await pass_time(on, 2)
            yield on


async def pass_time(on: Stage, seconds: int) -> None:
    for _ in range(seconds):
        await on.settle()
        on.clock.advance(1)
    await on.settle()


async def in_etcd(on: Stage) -> str:
    """The versions in which the widgets are stored."""
    stored = (await on.store.list("/registry/example.com/widgets/")).items
    return " ".join(orjson.loads(each.value)["apiVersion"][-2:] for each in stored)


async def message(on: Stage, condition: str) -> str:
    return o.condition(await on.admin.get(r.STORAGEVERSIONMIGRATIONS, "m"), condition)["message"]


def refusing(error: errors.StatusError) -> dict[str, Callable[[Request], Response]]:
    return {WIDGET_B: lambda _: failure(error)}


BROKEN = errors.internal_error("broken")


def test_all_pages_are_migrated(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario() -> None:
        async with migrating({}) as on:
            assert (await conditions(on.admin), await in_etcd(on)) == (SUCCEEDED, "v2 v2 v2")
            assert await stored_versions(on.admin) == ["v2"]

    monkeypatch.setattr(controller, "PAGE", 2)
    run(scenario())


@pytest.mark.parametrize(
    ("error", "result", "stored", "versions"),
    [
        (errors.conflict("", "widgets", "b", "busy"), RUNNING, "v2 v1 v1", ["v1", "v2"]),
        (errors.not_found("", "widgets", "b"), SUCCEEDED, "v2 v1 v2", ["v2"]),
        (errors.status(404, "NotFound", "no such version"), RUNNING, "v2 v1 v1", ["v1", "v2"]),
        (errors.unauthorized(), RUNNING, "v2 v1 v1", ["v1", "v2"]),
        (errors.forbidden("", "widgets", "b", "x" * 40_000), FAILED, "v2 v1 v1", ["v1", "v2"]),
    ],
    ids=["conflict", "deleted", "not served", "old token", "denied"],
)
def test_a_refused_patch(error: errors.StatusError, result: Object, stored: str, versions: list[str]) -> None:
    async def scenario() -> None:
        async with migrating(refusing(error)) as on:
            assert (await conditions(on.admin), await in_etcd(on)) == (result, stored)
            assert await stored_versions(on.admin) == versions

    run(scenario())


def test_a_transient_error_is_reported_and_retried_with_a_back_off() -> None:
    attempts = []

    def fail_differently(request: Request) -> Response:
        attempts.append(request)
        return failure(errors.internal_error(f"attempt {len(attempts)}"))

    async def scenario() -> None:
        async with migrating({WIDGET_B: fail_differently}) as on:
            await on.admin.create(r.STORAGEVERSIONMIGRATIONS, migration("later"))
            await pass_time(on, 20)
            assert "2/3 objects not yet migrated; transient error: " in await message(on, "Running")
            assert 1 < len(attempts) < 20 and await conditions(on.admin, "later") == {}
            assert sum(each.endswith("/widgets/a") for each in on.manager.writes) == 1
            on.responses.clear()
            await pass_time(on, 60)
            assert [await conditions(on.admin, name) for name in ("m", "later")] == [SUCCEEDED] * 2

    run(scenario())


def test_a_definition_that_has_changed_meanwhile_keeps_its_stored_versions() -> None:
    async def scenario() -> None:
        async with migrating(refusing(BROKEN)) as on:
            await on.admin.patch(r.CUSTOMRESOURCEDEFINITIONS, CRD, migrations.definition("v1"))
            on.responses.clear()
            await pass_time(on, 10)
            assert (await conditions(on.admin), await in_etcd(on)) == (SUCCEEDED, "v2 v1 v1")
            assert await stored_versions(on.admin) == ["v1", "v2"]

    run(scenario())


def test_deleting_a_migration_stops_it(monkeypatch: pytest.MonkeyPatch) -> None:
    rewrite = StorageVersionMigrator._rewrite

    async def slowly(self: StorageVersionMigrator, *arguments: object) -> None:
        await asyncio.sleep(10)
        await rewrite(self, *arguments)

    async def scenario() -> None:
        async with migrating({}) as on:
            await on.admin.delete(r.STORAGEVERSIONMIGRATIONS, "m")
            await pass_time(on, 40)
            assert (await in_etcd(on), await stored_versions(on.admin)) == ("v2 v1 v1", ["v1", "v2"])

    monkeypatch.setattr(StorageVersionMigrator, "_rewrite", slowly)
    run(scenario())


def test_a_resource_without_numeric_versions_fails() -> None:
    page = orjson.dumps({"metadata": {"resourceVersion": "abc"}, "items": []})

    async def scenario() -> None:
        async with migrating({WIDGETS: lambda _: Response(200, {}, page)}) as on:
            assert (await message(on, "Failed")).endswith("resource version is not well formed: abc")

    run(scenario())


def test_an_unknown_resource_fails_after_a_minute() -> None:
    async def scenario() -> None:
        async with stage() as on, on.running([StorageVersionMigrator], Options(), Fault()):
            await on.admin.create(r.STORAGEVERSIONMIGRATIONS, migration(resource="absent"))
            await pass_time(on, 55)
            assert await conditions(on.admin) == RUNNING
            await pass_time(on, 15)
            assert await conditions(on.admin) == FAILED
            assert await message(on, "Failed") == "resource does not exist in discovery"

    run(scenario())


@pytest.mark.parametrize(
    ("states", "chosen"),
    [
        ({"b": "", "a": ""}, "b"),
        ({"a": "", "b": "Running"}, "b"),
        ({"a": "", "b": "Running Failed"}, "b"),
        ({"a": "Succeeded", "b": "Failed", "c": ""}, "c"),
        ({"a": "Succeeded"}, ""),
    ],
)
def test_the_running_migration_comes_before_the_oldest(states: dict[str, str], chosen: str) -> None:
    found = [
        {
            "metadata": {"name": name, "creationTimestamp": o.format_time(age)},
            "status": {"conditions": [{"type": each, "status": "True"} for each in state.split()]},
        }
        for age, (name, state) in enumerate(states.items(), 1)
    ]
    assert o.name(plan.choose_next(reversed(found)) or {}) == chosen
