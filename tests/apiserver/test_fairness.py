"""Large work leaves the event loop to others, and a changed CRD costs only its own share."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable
from typing import Any

import pytest

from apiserver.auth.authorize import Union
from apiserver.rest import operations, render, swagger
from apiserver.storage.watchcache import Entry
from componentbase import pacing
from componentbase.cel import timeouts
from tests.apiserver.admission.policies import install, policy, refused
from tests.apiserver.extensions.crds import CRDS, WIDGETS, condition, define, new_crd
from tests.apiserver.harness import CONFIG_MAPS, Harness, config_map, run

META = ";g=meta.k8s.io;v=v1"
LISTS = [
    ("", "application/yaml"),
    ("", "application/vnd.kubernetes.protobuf"),
    ("", f"application/json;as=Table{META}"),
    ("", f"application/vnd.kubernetes.protobuf;as=PartialObjectMetadataList{META}"),
    ("?pretty=1", "application/json"),
    ("?watch=1", f"application/json;as=Table{META}"),
]


def spy(monkeypatch: pytest.MonkeyPatch, owner: Any, name: str, note: Callable[..., Any]) -> list[Any]:
    """Record the result of `note` at each call of a function."""
    calls, original = [], getattr(owner, name)

    def noted(*arguments: Any) -> Any:
        calls.append(note(*arguments))
        return original(*arguments)

    monkeypatch.setattr(owner, name, noted)
    return calls


def test_the_loop_turns_between_the_items_of_a_list(monkeypatch: pytest.MonkeyPatch) -> None:
    async def test(api: Harness) -> None:
        for name in "abcde":
            await api.ok("POST", CONFIG_MAPS, config_map(name))
        await api.ok("GET", CONFIG_MAPS)
        api.server.watches.stopping, turn = True, 0

        async def count() -> None:
            nonlocal turn
            while True:
                turn += 1
                await asyncio.sleep(0)

        monkeypatch.setattr(pacing, "SLICE", 0)
        turns = spy(monkeypatch, render.orjson, "loads", lambda data: turn)  # type: ignore[attr-defined]
        async with asyncio.TaskGroup() as tasks:
            counting = tasks.create_task(count())
            for query, media in LISTS:
                turns.clear()
                assert (await api.call("GET", CONFIG_MAPS + query, headers={"accept": media})).is_success
                assert len(set(turns)) == len(turns) == 5, media
            counting.cancel()

    run(test)


def test_a_slow_policy_goes_on_in_a_thread_until_its_time_is_over(monkeypatch: pytest.MonkeyPatch) -> None:
    allowed = "authorizer.group('').resource('pods').check('get').allowed()"

    async def test(api: Harness) -> None:
        await install(api, policy(f"object.data.all(k, k != 'bad') && {allowed}"))
        monkeypatch.setattr(timeouts, "ON_LOOP", 0)
        threads = spy(monkeypatch, Union, "authorize", lambda *_: threading.current_thread())
        await api.ok("POST", CONFIG_MAPS, config_map("a", good="1"))
        assert threads == [threading.main_thread()] * 2, "for the request, and for the expression"
        assert "failed expression" in await refused(api, config_map("b", bad="1"))
        monkeypatch.setattr(timeouts, "IN_THREAD", 0)
        assert "time limit exceeded" in await refused(api, config_map("c", good="1"))

    run(test)


def test_slow_rules_go_on_in_a_thread_until_their_time_is_over(monkeypatch: pytest.MonkeyPatch) -> None:
    size = {"type": "integer", "x-kubernetes-validations": [{"rule": "self < 5"}]}
    schema = {"openAPIV3Schema": {"type": "object", "properties": {"size": size}}}
    body = {"apiVersion": "stable.example.com/v1", "kind": "Widget", "metadata": {"name": "w"}}

    async def test(api: Harness) -> None:
        await define(api, new_crd(schema=schema, subresources={}, selectableFields=[]))
        monkeypatch.setattr(timeouts, "ON_LOOP", 0)
        made = await api.ok("POST", WIDGETS, {**body, "size": 1})
        status = await api.fails(422, "Invalid", "PUT", f"{WIDGETS}/w", {**made, "size": 9})
        assert "failed rule: self < 5" in status["message"]
        monkeypatch.setattr(timeouts, "IN_THREAD", 0)
        status = await api.fails(422, "Invalid", "PUT", f"{WIDGETS}/w", {**made, "size": 2})
        assert "time limit exceeded" in status["message"]

    run(test)


def test_a_new_crd_renews_only_its_own_parts(monkeypatch: pytest.MonkeyPatch) -> None:
    async def add(api: Harness, letter: str) -> None:
        body = new_crd(f"{letter}s", letter.upper())
        body["spec"]["names"].pop("shortNames")
        body["spec"]["group"], body["metadata"]["name"] = (
            f"{letter}.example.com",
            f"{letter}s.{letter}.example.com",
        )
        await api.ok("POST", CRDS, body)
        await condition(api, body["metadata"]["name"], "Established")
        await api.ok("GET", f"/apis/{letter}.example.com/v1/{letter}s")
        assert f"{letter}.example.com" in (await api.call("GET", "/openapi/v3")).text
        await api.ok("GET", f"/openapi/v3/apis/{letter}.example.com/v1")
        binary = await api.call("GET", "/openapi/v2", headers={"accept": swagger.PROTOBUF})
        assert f"com.example.{letter}.v1".encode() in binary.content

    async def test(api: Harness) -> None:
        for letter in "ab":
            await add(api, letter)
        decoded = spy(monkeypatch, Entry, "decoded", lambda entry: entry.name)
        described = spy(
            monkeypatch, operations, "of_kind", lambda kind: (kind.kind, threading.current_thread())
        )
        await add(api, "c")
        assert {name for name in decoded if name.endswith("example.com")} - {"v1.c.example.com"} == {
            "cs.c.example.com"
        }
        assert [(kind, thread is threading.main_thread()) for kind, thread in described] == [("C", False)] * 2
        await api.ok("DELETE", f"{CRDS}/as.a.example.com")
        while "a.example.com" in (await api.call("GET", "/openapi/v3")).text:
            await api.ok("GET", CRDS)
        assert "com.example.a.v1.A" not in (await api.ok("GET", "/openapi/v2"))["definitions"]

    run(test)
