"""New events reach the connections of all watches at once, over the real HTTP server."""

from __future__ import annotations

import asyncio

import httpx
import orjson

from tests.apiserver.harness import CONFIG_MAPS, Harness, config_map, run
from tests.apiserver.rest.watchers import TABLE, connected

COUNT = 30


async def events(
    client: httpx.AsyncClient, query: str, headers: dict[str, str], begun: asyncio.Semaphore
) -> list[tuple[str, str, bool]]:
    """The type and name of each event up to the deletion of `last`, and whether it has columns."""
    found = []
    async with client.stream("GET", f"{CONFIG_MAPS}?watch=1{query}", headers=headers) as response:
        begun.release()
        async for line in response.aiter_lines():
            event = orjson.loads(line)
            obj = event["object"]
            columns = bool(obj.get("columnDefinitions"))
            obj = obj["rows"][0]["object"] if "rows" in obj else obj
            found.append((event["type"], obj["metadata"]["name"], columns))
            if found[-1][:2] == ("DELETED", "last"):
                break
    return found


def test_every_watch_gets_its_events_in_order() -> None:
    async def test(api: Harness) -> None:
        since = (await api.ok("GET", CONFIG_MAPS))["metadata"]["resourceVersion"]
        start = f"&resourceVersion={since}"
        odd = f"{start}&labelSelector=odd"
        begun = asyncio.Semaphore(0)
        async with connected(api) as client, asyncio.TaskGroup() as group:
            plain = [group.create_task(events(client, start, {}, begun)) for _ in range(3)]
            chosen = [group.create_task(events(client, odd, {}, begun)) for _ in range(2)]
            tables = [group.create_task(events(client, start, TABLE, begun)) for _ in range(2)]
            for _ in (*plain, *chosen, *tables):
                await begun.acquire()
            names = [*(f"m{number:02}" for number in range(COUNT)), "last"]
            for number, name in enumerate(names):
                made = config_map(name)
                made["metadata"]["labels"] = {"odd": "true"} if number % 2 or name == "last" else {}
                await api.ok("POST", CONFIG_MAPS, made)
            await api.ok("DELETE", f"{CONFIG_MAPS}/last")
        whole = [*(("ADDED", name, False) for name in names), ("DELETED", "last", False)]
        assert [task.result() for task in plain] == [whole] * 3
        some = [event for event in whole if event[1] == "last" or int(event[1][1:]) % 2]
        assert [task.result() for task in chosen] == [some] * 2
        first = [(*whole[0][:2], True), *whole[1:]]  # only the first event has the columns
        assert [task.result() for task in tables] == [first] * 2

    run(test)
