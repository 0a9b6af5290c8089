"""The contract of the informer, with an apiserver that breaks watches and deletes history."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
from collections.abc import AsyncIterator
from typing import Any

import pytest

from apimachinery.errors import StatusError
from apimachinery.objects import key
from componentbase import virtualtime
from kubeclient.informer import Informer, InformerFactory
from kubeclient.resources import NODES, PODS
from kubeclient.rest import RestClient, WatchEvent
from kubeclient.store import CacheMutatedError, Store
from tests.kubeclient.loops import eventually, on_loop
from tests.support.fakeapi.api import running

ROOT = "/api/v1/namespaces/a/pods"


def pod(name: str, **labels: str) -> dict[str, Any]:
    return {"metadata": {"name": name, "namespace": "a", "labels": labels}}


def stored(name: str, uid: str, version: str) -> dict[str, Any]:
    return {"metadata": {"name": name, "namespace": "a", "uid": uid, "resourceVersion": version}}


class Journal:
    """Records the calls of the handlers, in order."""

    def __init__(self, informer: Informer) -> None:
        self.entries: list[str] = []
        informer.add_handler(
            lambda obj: self.entries.append(f"+{obj['metadata']['name']}"),
            lambda old, new: self.entries.append(f"~{new['metadata']['name']}"),
            lambda obj: self.entries.append(f"-{obj['metadata']['name']}"),
        )


@contextlib.asynccontextmanager
async def informing(client: RestClient, **options: Any) -> AsyncIterator[tuple[Informer, Journal]]:
    informer = Informer(client, PODS, rng=lambda: 0.0, **options)
    journal = Journal(informer)
    async with asyncio.TaskGroup() as group:
        task = group.create_task(informer.run())
        try:
            await informer.wait_synced(5)
            yield informer, journal
        finally:
            task.cancel()


def test_lists_in_pages_then_follows(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("kubeclient.reflector.PAGE_SIZE", 2)

    async def test() -> None:
        async with running() as (api, client):
            for name in "abcde":
                api.store(ROOT, pod(name))
            async with informing(client) as (informer, journal):
                assert api.lists == 3
                assert sorted(informer.store.keys()) == [f"a/{name}" for name in "abcde"]
                first = informer.store.get("a/a")
                assert first is not None
                assert (first["kind"], first["apiVersion"]) == ("Pod", "v1")
                api.store(ROOT, pod("f"))
                api.store(ROOT, pod("a", touched="yes"))
                api.remove(f"{ROOT}/b")
                await eventually(lambda: journal.entries[5:] == ["+f", "~a", "-b"])
                assert informer.resource_version == str(api.revision)
                assert api.lists == 3

    on_loop(test)


def test_a_cut_watch_is_resumed_without_listing_again() -> None:
    async def test() -> None:
        async with running() as (api, client):
            api.store(ROOT, pod("a"))
            async with informing(client) as (_, journal):
                for name in "bcd":
                    await eventually(lambda: api.watchers == 1)
                    api.cut()
                    api.store(ROOT, pod(name))
                    await eventually(lambda name=name: f"+{name}" in journal.entries)  # type: ignore[misc]
                assert journal.entries == ["+a", "+b", "+c", "+d"]
                assert api.lists == 1

    on_loop(test)


def test_after_compaction_deletions_that_were_missed_are_reported() -> None:
    async def test() -> None:
        async with running() as (api, client):
            api.store(ROOT, pod("gone"))
            api.store(ROOT, pod("again"))
            api.store(ROOT, pod("stays"))
            async with informing(client) as (informer, journal):
                await eventually(lambda: api.watchers == 1)
                del journal.entries[:]
                del api.objects[f"{ROOT}/gone"]
                del api.objects[f"{ROOT}/again"]
                api.revision += 1
                api.compact()
                api.objects[f"{ROOT}/again"] = stored("again", "another", str(api.revision))
                api.cut()
                await eventually(lambda: api.lists == 2 and len(journal.entries) >= 3)
                assert sorted(journal.entries[:2]) == ["-again", "-gone"]
                assert journal.entries[2:] == ["+again"]
                assert sorted(informer.store.keys()) == ["a/again", "a/stays"]

    on_loop(test)


def test_an_error_event_in_the_stream_leads_to_a_new_list() -> None:
    async def test() -> None:
        async with running() as (api, client):
            api.store("/api/v1/nodes", {"metadata": {"name": "other"}})
            async with informing(client) as (_, journal):
                await eventually(lambda: api.watchers == 1)
                api.revision += 5
                api.compact()
                api.objects[f"{ROOT}/b"] = stored("b", "u", str(api.revision))
                await eventually(lambda: journal.entries == ["+b"])
                assert api.lists == 2

    on_loop(test)


def test_lists_back_off_while_each_watch_expires() -> None:
    """Each watch delivers an event first, so it seems to work."""
    listed_at: list[float] = []

    class Expiring:
        async def list(self, *_: Any, **__: Any) -> Any:
            listed_at.append(asyncio.get_running_loop().time())
            await asyncio.sleep(0.001)
            return {"metadata": {"resourceVersion": "1"}, "items": []}

        async def watch(self, *_: Any, **__: Any) -> AsyncIterator[WatchEvent]:
            yield WatchEvent("BOOKMARK", {"metadata": {"resourceVersion": "2"}})
            raise StatusError({"kind": "Status", "code": 410, "reason": "Expired"})

    async def test() -> None:
        client: Any = Expiring()
        async with informing(client):
            await asyncio.sleep(20)

    virtualtime.run(test())
    pauses = [round(later - earlier, 1) for earlier, later in itertools.pairwise(listed_at)]
    assert pauses == [0.0, 0.2, 0.4, 0.8, 1.6, 3.2, 5.0, 5.0]


def test_failing_lists_are_tried_again() -> None:
    async def test() -> None:
        async with running() as (api, client):
            api.store(ROOT, pod("a"))
            api.responses.extend([(500, {}, b"boom"), (403, {}, b"{}")])
            async with informing(client) as (_, journal):
                assert journal.entries == ["+a"]

    on_loop(test)


def test_a_handler_that_raises_disturbs_nobody() -> None:
    async def test() -> None:
        async with running() as (api, client):
            informer = Informer(client, PODS)

            def broken(obj: Any) -> None:
                raise RuntimeError("handler bug")

            informer.add_handler(on_add=broken)
            journal = Journal(informer)
            api.store(ROOT, pod("a"))
            async with asyncio.TaskGroup() as group:
                task = group.create_task(informer.run())
                await informer.wait_synced(5)
                assert journal.entries == ["+a"]
                late = Journal(informer)
                assert late.entries == ["+a"]
                task.cancel()

    on_loop(test)


def test_changing_a_cached_object_is_detected() -> None:
    async def test() -> None:
        async with running() as (api, client):
            api.store(ROOT, pod("a"))
            with pytest.raises(ExceptionGroup) as caught:
                async with informing(client) as (informer, _):
                    cached = informer.store.get("a/a")
                    assert cached is not None
                    cached["metadata"]["labels"]["oops"] = "changed"
                    api.store(ROOT, pod("a"))
                    await asyncio.Event().wait()  # the informer's failure stops it
            assert caught.group_contains(CacheMutatedError, match="a/a was changed")

    on_loop(test)


def test_a_factory_shares_informers_and_starts_late_ones() -> None:
    async def test() -> None:
        async with running() as (api, client):
            api.store(ROOT, pod("a"))
            api.store("/api/v1/nodes", {"metadata": {"name": "n"}})
            factory = InformerFactory(client)
            pods = factory.informer(PODS)
            assert factory.informer(PODS) is pods
            async with asyncio.TaskGroup() as group:
                task = group.create_task(factory.run())
                await factory.wait_synced(5)
                nodes = factory.informer(NODES)
                assert not factory.synced
                await factory.wait_synced(5)
                assert nodes.store.keys() == ["n"]
                task.cancel()

    on_loop(test)


def test_waiting_names_what_is_missing() -> None:
    async def test() -> None:
        async with running() as (_, client):
            factory = InformerFactory(client)
            factory.informer(PODS)
            with pytest.raises(TimeoutError, match="sync of pods"):
                await factory.wait_synced(0.01)

    on_loop(test)


@pytest.mark.parametrize(
    ("before", "after", "expected"),
    [
        ([], [("a", "1", "5")], ["+a"]),
        ([("a", "1", "5")], [], ["-a"]),
        ([("a", "1", "5")], [("a", "1", "5")], []),
        ([("a", "1", "5")], [("a", "1", "6")], ["~a"]),
        ([("a", "1", "5")], [("a", "2", "6")], ["-a", "+a"]),
        ([("a", "1", "5"), ("b", "2", "5")], [("c", "3", "6"), ("b", "2", "5")], ["-a", "+c"]),
    ],
)
def test_replacing_the_content(before: Any, after: Any, expected: list[str]) -> None:
    store = Store()
    for each in before:
        store.put(stored(*each))
    seen = []
    for change in store.replace([stored(*each) for each in after]):
        sign = "-" if change.new is None else "+" if change.old is None else "~"
        seen.append(sign + (change.new or change.old or {})["metadata"]["name"])
    assert seen == expected
    assert sorted(store.keys()) == sorted(f"a/{each[0]}" for each in after)


def test_indexes_follow_changes() -> None:
    store = Store()
    store.put(pod("a", app="x"))
    store.add_index("app", lambda obj: [obj["metadata"]["labels"].get("app", "")])
    store.put(pod("b", app="x"))
    assert [key(obj) for obj in store.by_index("app", "x")] == ["a/a", "a/b"]
    store.put(pod("a", app="y"))
    assert [key(obj) for obj in store.by_index("app", "x")] == ["a/b"]
    assert [key(obj) for obj in store.by_index("app", "y")] == ["a/a"]
    store.remove("a/b")
    assert store.by_index("app", "x") == []
    with pytest.raises(KeyError):
        store.by_index("unknown", "x")


def test_a_server_that_closes_watches_at_once_is_not_hammered() -> None:
    """While the clock stands still, only one watch is opened. The next one waits for the back-off."""

    async def test() -> None:
        clock = virtualtime.running_clock()
        async with running() as (api, client):
            api.responses.append((200, {}, {"metadata": {"resourceVersion": "1"}, "items": []}))
            api.responses.extend((200, {}, b"") for _ in range(50))
            informer = Informer(client, PODS, clock=clock, rng=lambda: 0.0)
            async with asyncio.TaskGroup() as group:
                task = group.create_task(informer.run())
                await eventually(lambda: len(api.requests) == 2)
                await asyncio.sleep(0.1)
                assert len(api.requests) == 2
                clock.advance(0.2)
                await eventually(lambda: len(api.requests) == 3)
                task.cancel()

    virtualtime.run(test())


def test_a_slow_first_list_is_logged_and_waited_for(caplog: pytest.LogCaptureFixture) -> None:
    async def test() -> None:
        async with running() as (_, client), asyncio.TaskGroup() as group:
            factory = InformerFactory(client)
            factory.informer(PODS)
            waiting = group.create_task(factory.until_synced("scheduler"))
            await asyncio.sleep(61)
            assert "not started yet: sync of pods" in caplog.text and not waiting.done()
            informers = group.create_task(factory.run())
            await waiting
            assert factory.synced
            informers.cancel()

    virtualtime.run(test())


@pytest.mark.parametrize(
    "status",
    [
        {"code": 504, "details": {"causes": [{"reason": "ResourceVersionTooLarge"}]}},
        {"code": 404, "reason": "NotFound"},
    ],
)
def test_after_a_restore_it_lists_again_and_awaits_no_lost_write(status: dict[str, Any]) -> None:
    async def test() -> None:
        async with running() as (api, client):
            before = api.store(ROOT, pod("a"))
            async with informing(client) as (informer, journal):
                await eventually(lambda: api.watchers == 1)
                lost = informer.expect(stored("b", "u", "999"))
                assert not informer.has_seen(lost)
                api.objects[f"{ROOT}/a"] = {**before, "spec": {"nodeName": "under the same version"}}
                api.responses.append((status["code"], {}, {"kind": "Status", **status}))
                api.cut()
                await eventually(lambda: journal.entries == ["+a", "~a"])
                assert informer.has_seen(lost)
                assert not informer.has_seen(informer.expect(stored("b", "u", "999")))

    on_loop(test)


def test_a_list_decides_about_an_overdue_write(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("kubeclient.informer.WRITE_TIMEOUT", -1)

    async def test() -> None:
        async with running() as (api, client), informing(client) as (informer, _):
            lost = informer.expect(stored("b", "u", "999"))
            assert not informer.has_seen(lost)
            api.store(ROOT, pod("a"))
            await eventually(lambda: informer.has_seen(lost))
            assert api.lists == 2

    on_loop(test)


def test_an_informer_stops_with_its_last_user() -> None:
    async def test() -> None:
        async with running() as (api, client), asyncio.TaskGroup() as group:
            shared = InformerFactory(client)
            task = group.create_task(shared.run())
            first, second = InformerFactory(client, parent=shared), InformerFactory(client, parent=shared)
            informer = first.informer(PODS)
            assert second.informer(PODS) is informer
            await eventually(lambda: api.watchers == 1)
            first.release(informer)
            api.store(ROOT, pod("a"))
            await eventually(lambda: len(informer.store) == 1)
            second.release(informer)
            await eventually(lambda: api.watchers == 0)
            assert first.informer(PODS) is not informer
            await first.wait_synced(5)
            task.cancel()

    on_loop(test)


def test_an_object_that_an_index_cannot_read_is_stored_all_the_same() -> None:
    store = Store()
    store.add_index("node", lambda pod: [pod["spec"]["nodeName"]])
    store.replace([{"metadata": {"name": "bad"}}, {"metadata": {"name": "good"}, "spec": {"nodeName": "n"}}])
    assert (len(store), store.count("node", "n")) == (2, 1)
    assert store.remove("bad") is not None
