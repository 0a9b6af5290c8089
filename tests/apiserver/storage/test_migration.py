"""The objects of earlier releases are converted, however often the server is killed meanwhile.

tests/released/test_objects.py does the same with what a release has stored.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
from collections.abc import AsyncIterator
from itertools import product

import pytest

from apimachinery.objects import Object
from apiserver import encryptionconfig, options
from apiserver.app import Server, key_transformer
from apiserver.kinds import SCHEME
from apiserver.storage import codec
from apiserver.storage.cacher import Cacher
from apiserver.storage.interface import PREFIX, Refused, Stored, WriteOutcomeUnknown
from apiserver.storage.migration import COPIED_KEY, FORMAT_KEY, MAX_INT32, Migration, NewerFormat
from componentbase import virtualtime
from tests.apiserver.harness import FLAGS, ByHeader, Harness, harness, pod, run, run_on_virtual_time
from tests.apiserver.storage.memory import MemoryStore

REMOVED = {"pod.beta.kubernetes.io/init-containers": "[]"}
OLD_CLASS, CLASS = "ingressclass/a", "ingressclasses/a"
SCALARS = {"properties": {"a": {"items": "string"}, "b": {"anyOf": [{"additionalProperties": "true"}]}}}
UNIONS = {"properties": {"a": {}, "b": {"anyOf": [{"additionalProperties": True}]}}}
# Each key has the fields that a release stored, and those after the migration.
CHANGES: dict[str, tuple[Object, Object]] = {
    "apiextensions.k8s.io/customresourcedefinitions/a": (
        {"spec": {"versions": [{"subresources": {"status": True}}]}},
        {"spec": {"versions": [{"subresources": {"status": {}}}]}},
    ),
    "apiextensions.k8s.io/customresourcedefinitions/b": (
        {"spec": {"versions": [{"schema": {"openAPIV3Schema": SCALARS}}]}},
        {"spec": {"versions": [{"schema": {"openAPIV3Schema": UNIONS}}]}},
    ),
    "configmaps/n/a": ({"binaryData": {"k": "YW\r\nJj"}}, {"binaryData": {"k": "YWJj"}}),
    "controllers/n/a": ({"spec": {"replicas": 3 << 30}}, {"spec": {"replicas": MAX_INT32}}),
    "deployments/n/a": ({"spec": {"replicas": 3 << 30}}, {"spec": {"replicas": MAX_INT32}}),
    "poddisruptionbudgets/n/a": (
        {"status": {"disruptedPods": {"a": ""}}},
        {"status": {"disruptedPods": {"a": None}}},
    ),
    "replicasets/n/a": (
        {"spec": {"template": {"metadata": {"annotations": REMOVED}}}},
        {"spec": {"template": {"metadata": {}}}},
    ),
    "secrets/n/a": ({"data": {"k": "YWJj\n"}}, {"data": {"k": "YWJj"}}),
    "statefulsets/n/a": ({"spec": {"replicas": 3 << 30}}, {"spec": {"replicas": MAX_INT32}}),
}


def value(fields: Object) -> bytes:
    return codec.encode({"metadata": {"name": "a"}, **fields})


BEFORE = {key: value(old) for key, (old, _) in CHANGES.items()} | {OLD_CLASS: value({})}
CONVERTED = {key: value(new) for key, (_, new) in CHANGES.items()} | {CLASS: value({})}
AFTER = CONVERTED | {OLD_CLASS: value({}), COPIED_KEY.removeprefix(PREFIX): b"{}"}
WRITES = len(CONVERTED) + 1


class Killed(BaseException):
    """The end of the server's process."""


class FailingStore(MemoryStore):
    """Raises `error` in place of the write with the number `fails_at`, or after it if `has_effect`."""

    def __init__(self) -> None:
        super().__init__()
        self.writes, self.fails_at, self.has_effect = 0, -1, False
        self.error: BaseException = Killed()

    def _write(self, key: str, value: bytes) -> Stored:
        self.writes += 1
        if self.writes == self.fails_at:
            if self.has_effect:
                super()._write(key, value)
            raise self.error
        return super()._write(key, value)


async def old_store(values: dict[str, bytes] = BEFORE) -> FailingStore:
    store = FailingStore()
    for key, each in values.items():
        await store.create(PREFIX + key, each)
    store.writes = 0
    return store


async def content(store: MemoryStore) -> dict[str, bytes]:
    return {item.key.removeprefix(PREFIX): item.value for item in (await store.list(PREFIX)).items}


async def migrate(store: MemoryStore) -> dict[str, bytes]:
    """Run one migration, and return the values that the cacher would get."""
    one = Migration()
    items = [one.convert(item) for item in (await store.list(PREFIX)).items]
    await asyncio.sleep(0)  # other servers list before this one writes
    items += await one.finish(store, is_read_only=False)
    return {item.key.removeprefix(PREFIX): item.value for item in items}


@contextlib.asynccontextmanager
async def caching(store: MemoryStore) -> AsyncIterator[Cacher]:
    cacher = Cacher(store, SCHEME)
    async with asyncio.TaskGroup() as group:
        task = group.create_task(cacher.run())
        await cacher.watching.wait()
        yield cacher
        task.cancel()


def has_converted_objects(cacher: Cacher) -> bool:
    caches = {kind.resource: cache for kind, cache in cacher.all_caches()}
    secret = caches["secrets"].get("n/a")
    return bool(caches["ingressclasses"].get("a") and secret and secret.decoded()["data"] == {"k": "YWJj"})


@pytest.mark.parametrize(("step", "has_effect"), [*product(range(1, WRITES + 1), (False, True))])
def test_the_next_start_completes_a_killed_migration(step: int, has_effect: bool) -> None:
    async def test() -> None:
        store = await old_store()
        store.fails_at, store.has_effect = step, has_effect
        with pytest.raises(Killed):
            await migrate(store)
        assert CONVERTED.items() <= (await migrate(store)).items()
        assert await content(store) == AFTER
        revision = store.revision
        assert await migrate(store) == AFTER and store.revision == revision

    virtualtime.run(test())


def test_three_servers_write_each_object_once() -> None:
    async def test() -> None:
        store = await old_store()
        for seen in await asyncio.gather(migrate(store), migrate(store), migrate(store)):
            assert CONVERTED.items() <= seen.items()
        assert (await content(store), store.writes) == (AFTER, WRITES)

    virtualtime.run(test())


def test_a_write_after_the_list_is_not_lost() -> None:
    async def test() -> None:
        store, one = await old_store(), Migration()
        listed = {item.key.removeprefix(PREFIX): one.convert(item) for item in (await store.list("/")).items}
        changed, deleted = listed["secrets/n/a"], listed["configmaps/n/a"]
        await store.update(changed.key, b"newer", changed.revision)
        await store.delete(deleted.key, deleted.revision)
        await one.finish(store, is_read_only=False)
        expected = {key: each for key, each in AFTER.items() if key != "configmaps/n/a"}
        assert await content(store) == expected | {"secrets/n/a": b"newer"}

    virtualtime.run(test())


@pytest.mark.parametrize("error", [Refused("database space exceeded"), WriteOutcomeUnknown("no response")])
def test_a_server_that_cannot_write_serves_the_converted_objects(error: Exception) -> None:
    async def test() -> None:
        store = await old_store()
        store.fails_at, store.error = 1, error
        async with caching(store) as cacher:
            assert has_converted_objects(cacher) and await content(store) == BEFORE
        async with caching(store):
            assert await content(store) == AFTER

    virtualtime.run(test())


def test_a_read_only_server_converts_only_in_memory() -> None:
    async def test() -> None:
        store = await old_store({key: BEFORE[key] for key in ("secrets/n/a", OLD_CLASS)})
        server = Server(options.parse([*FLAGS, "--read-only"]), store, ByHeader())
        async with server.running():
            await server.cacher.watching.wait()
            assert has_converted_objects(server.cacher) and store.writes == 0

    virtualtime.run(test())


def test_an_old_snapshot_that_is_restored_under_a_running_server_is_migrated() -> None:
    async def test() -> None:
        store = await old_store()
        snapshot = store.revision
        async with caching(store) as cacher:
            await cacher.wait_for(store.revision, 10)
            store.restore(snapshot)
            assert await content(store) == BEFORE
            store.break_watches()
            await asyncio.sleep(10)
            assert has_converted_objects(cacher) and await content(store) == AFTER

    virtualtime.run(test())


def test_what_an_old_server_writes_later_is_migrated_and_a_deleted_class_stays_deleted() -> None:
    async def test() -> None:
        store = await old_store({"ingressclass/changed": b"1", "ingressclass/deleted": b"1"})
        await migrate(store)
        found = {item.key.removeprefix(PREFIX): item for item in (await store.list(PREFIX)).items}
        deleted, changed = found["ingressclasses/deleted"], found["ingressclass/changed"]
        await store.delete(deleted.key, deleted.revision)
        await store.update(changed.key, b"2", changed.revision)
        await store.create(f"{PREFIX}secrets/n/a", BEFORE["secrets/n/a"])
        await migrate(store)
        now = await content(store)
        assert now["ingressclasses/changed"] == b"2" and "ingressclasses/deleted" not in now
        assert now["secrets/n/a"] == AFTER["secrets/n/a"]

    virtualtime.run(test())


def test_a_value_whose_encryption_key_is_missing_is_left_for_a_later_list() -> None:
    async def test() -> None:
        store, one = await old_store(), Migration()
        for item in (await store.list(PREFIX)).items:
            one.convert(Stored(item.key, b"", item.revision, "no configured key matches"))
        assert await one.finish(store, is_read_only=False) == [] and store.writes == 0
        await migrate(store)
        assert await content(store) == AFTER

    virtualtime.run(test())


def test_the_old_key_of_a_class_has_the_same_encryption() -> None:
    keys = [{"name": "key1", "secret": base64.b64encode(bytes(32)).decode()}]
    entry = {"resources": ["*.*"], "providers": [{"aesgcm": {"keys": keys}}]}
    of_key = key_transformer(encryptionconfig.from_configuration({"resources": [entry]}))
    assert of_key(PREFIX + OLD_CLASS) is of_key(PREFIX + CLASS) and of_key(PREFIX + CLASS).writer


@pytest.mark.parametrize(
    ("key", "other"),
    [
        ("secrets/n/a", b"not JSON"),
        ("secrets/n/a", value({"data": {"k": "YWJj\n", "damaged": "a"}})),
        ("deployments/n/a", BEFORE["deployments/n/a"] + b"\n"),
        ("horizontalpodautoscalers/n/a", value({"apiVersion": "autoscaling/v1", "spec": {"other": 1}})),
    ],
)
def test_the_values_of_other_programs_stay_as_they_are(key: str, other: bytes) -> None:
    async def test() -> None:
        store = await old_store({key: other})
        assert await migrate(store) == {key: other} and store.writes == 0

    virtualtime.run(test())


def test_the_store_of_a_later_version_is_refused_and_left_unchanged() -> None:
    async def test() -> None:
        store = await old_store(BEFORE | {FORMAT_KEY.removeprefix(PREFIX): b"2"})
        with pytest.RaisesGroup(NewerFormat, flatten_subgroups=True):
            async with harness(store=store):
                pass
        assert store.writes == 0

    run_on_virtual_time(test())


def test_the_objects_of_this_version_need_no_migration() -> None:
    labels = {"a": "b"}
    template = {"metadata": {"labels": labels, "annotations": REMOVED}, "spec": pod("a")["spec"]}
    workload = {"spec": {"selector": {"matchLabels": labels}, "template": template}}
    target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "a"}
    autoscaler = {"spec": {"maxReplicas": 2, "scaleTargetRef": target}}
    created = {
        "/apis/apps/v1/namespaces/default/deployments": workload,
        "/apis/apps/v1/namespaces/default/replicasets": workload,
        "/apis/autoscaling/v1/namespaces/default/horizontalpodautoscalers": autoscaler,
        "/apis/autoscaling/v2/namespaces/default/horizontalpodautoscalers": autoscaler,
        "/apis/policy/v1/namespaces/default/poddisruptionbudgets": {},
        "/api/v1/namespaces/default/secrets": {"data": {"k": "YWJj\n"}},
        "/api/v1/namespaces/default/configmaps": {"binaryData": {"k": "YWJj\n"}},
    }

    async def test(api: Harness) -> None:
        for path, fields in created.items():
            made = await api.ok("POST", path, {"metadata": {"generateName": "a"}, **fields})
            if "spec" in fields:
                emptied = {**made, "status": None}
                await api.ok("PUT", f"{path}/{made['metadata']['name']}/status", emptied)
        for item in (await api.store.list(PREFIX)).items:
            assert Migration().convert(item) == item

    run(test)
