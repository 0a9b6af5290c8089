"""Messages on a watch stream, tested with the service alone."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from pathlib import Path
from typing import Any

from etcdlite.mvcc.errors import InternalError, StoreError
from etcdlite.pb import rpc_pb2 as rpc
from etcdlite.server.watch import WatchService
from tests.etcdlite.anything.trial import ServerStream, Trial


def test_no_progress_goes_to_a_client_that_knows_a_later_revision(tmp_path: Path) -> None:
    """After a failover to a member that is behind, the client would take an old revision for the latest."""

    async def main() -> None:
        trial = Trial(0, tmp_path)
        service, client = WatchService(trial.member), ServerStream()
        create = rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"k", start_revision=9))
        progress = rpc.WatchRequest(progress_request=rpc.WatchProgressRequest())
        for request in (progress, create, progress):
            client.messages.put_nowait(request.SerializeToString())
        client.messages.put_nowait(None)
        async with asyncio.TaskGroup() as tasks:
            stream = tasks.create_task(service.watch(client, require_leader=False))
            for _ in ("requests", "responses"):
                await asyncio.sleep(0)
            assert stream.cancel(), "a watch goes on after the client's last request"
        responses = [rpc.WatchResponse.FromString(each) for each in client.heard]
        assert [(each.watch_id, each.created) for each in responses] == [(-1, False), (0, True)]
        trial.close()

    asyncio.run(main())


def test_a_stream_that_fails_does_not_hold_up_the_others(tmp_path: Path) -> None:
    class Broken(ServerStream):
        def send(self, message: bytes) -> None:
            raise RuntimeError("a fault of ours")

    async def main() -> None:
        trial = Trial(0, tmp_path)
        service, broken, client = WatchService(trial.member), Broken(), ServerStream()
        for each in (broken, client):
            request = rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"k"))
            each.messages.put_nowait(request.SerializeToString())
        async with asyncio.TaskGroup() as tasks:
            first = tasks.create_task(_outcome(service.watch(broken, require_leader=False)))
            second = tasks.create_task(_outcome(service.watch(client, require_leader=False)))
            assert isinstance(await first, InternalError)
            assert second.cancel()
        assert len(client.heard) == 1
        trial.close()

    asyncio.run(main())


async def _outcome(work: Coroutine[Any, Any, None]) -> StoreError | None:
    try:
        await work
    except StoreError as error:
        return error
    return None
