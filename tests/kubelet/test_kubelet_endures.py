"""The kubelet keeps running with all its parts if the machine has no free disk, threads or processes."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import json
from collections.abc import Callable
from itertools import pairwise
from pathlib import Path
from typing import Any

import pytest

from componentbase import linux, virtualtime
from componentbase.clock import RealClock
from kubeclient.store import CacheMutatedError
from kubelet.base.supervisor import supervise
from kubelet.cri.fake import FakeRuntime
from kubelet.cri.interface import RuntimeFailure, Unavailable, instrumented
from kubelet.cri.pb import api_pb2 as pb
from kubelet.embedded import detach
from kubelet.runtime.cache import RuntimeCache
from kubelet.runtime.interrupted import Interrupted
from kubelet.sync.probeworkers import Probes
from tests.kubelet.builders import container, pod, sandbox, seen, view
from tests.kubelet.criconfigs import sandbox_config
from tests.kubelet.mounts import in_own_mounts
from tests.kubelet.world import NODE, World

FAILURES = [
    RuntimeError("can't start new thread"),
    OSError(errno.ENOSPC, "No space left on device"),
    BlockingIOError(errno.EAGAIN, "Resource temporarily unavailable"),
    ValueError("a bug"),
]


class Impatient(RealClock):
    """A clock on which sleeping takes no time."""

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(0)


def test_work_is_begun_again_until_it_returns() -> None:
    attempts = iter([*FAILURES, ExceptionGroup("tasks", [OSError("one")]), None])
    done: list[object] = []

    async def work() -> None:
        failure = next(attempts)
        done.append(failure)
        if failure is not None:
            raise failure

    asyncio.run(supervise("work", work, Impatient()))
    assert len(done) == 6

    async def mutates() -> None:
        raise ExceptionGroup("informer", [CacheMutatedError("a test must see this")])

    with pytest.raises(ExceptionGroup):
        asyncio.run(supervise("informer", mutates, Impatient()))


@pytest.mark.parametrize("failure", FAILURES, ids=lambda each: type(each).__name__)
def test_a_pod_starts_once_the_machine_has_capacity_again(
    play: Callable[..., None], monkeypatch: pytest.MonkeyPatch, failure: Exception
) -> None:
    """Everything that needs a thread or the disk fails for a while. Then nodes and pods recover."""
    working, refused = asyncio.to_thread, 0
    bad = False

    async def to_thread(function: Callable[..., Any], *args: Any, **named: Any) -> Any:
        nonlocal refused
        if bad:
            refused += 1
            raise failure
        return await working(function, *args, **named)

    monkeypatch.setattr(asyncio, "to_thread", to_thread)

    async def scenario(world: World) -> None:
        nonlocal bad
        await world.pod("old")
        await world.until_ready("old")
        bad = True
        await world.pod("new", volumes=[{"name": "v", "emptyDir": {}}])
        await world.api.delete_pod("old", 0)
        await world.api.until(lambda: refused > 5)
        bad = False
        assert world.kubelet is not None
        for uid in world.kubelet.workers.known_uids():
            world.kubelet.workers.retry_failed_starts(uid)
        await world.until_ready("new")
        await world.api.until(lambda: world.api.pod("old") is None)
        await world.api.until(lambda: world.condition(NODE, "Ready") == "True")

    play(scenario)


def test_a_pod_that_cannot_be_read_hides_no_other(tmp_path: Path) -> None:
    class Half(FakeRuntime):
        async def sandbox_status(
            self, sandbox_id: str, *, verbose: bool = False
        ) -> pb.PodSandboxStatusResponse:
            if sandbox_id == broken:
                raise RuntimeFailure("metadata is gone")
            return await super().sandbox_status(sandbox_id, verbose=verbose)

    broken = ""
    reported: list[str] = []

    async def scenario() -> None:
        nonlocal broken
        runtime = Half(RealClock().now)
        runtime.add_images(["busybox:1.36"])
        cache = RuntimeCache(
            runtime, RealClock(), reported.append, lambda *_: tmp_path / "none", Interrupted(tmp_path)
        )
        for name in ("a", "b", "c"):
            made = await runtime.run_sandbox(sandbox_config(tmp_path, name))
            broken = made if name == "b" else broken
        await cache.relist()
        assert sorted(reported) == ["uid-a", "uid-c"]
        assert cache.relisted_at is not None
        assert cache.uids() == {"uid-a", "uid-b", "uid-c"}  # what it has on the disk is not an orphan's
        with pytest.raises(RuntimeFailure, match="metadata is gone"):
            cache.raise_if_unreadable("uid-b")
        broken = ""
        await cache.relist()
        cache.raise_if_unreadable("uid-b")
        assert sorted(reported) == ["uid-a", "uid-b", "uid-c"]

    asyncio.run(scenario())


def test_a_probe_that_cannot_be_carried_out_is_tried_again() -> None:
    asked = 0

    async def ask(*_: object) -> Any:
        nonlocal asked
        asked += 1
        raise FAILURES[0]

    async def scenario() -> None:
        from componentbase.tasks import Background

        async with asyncio.timeout(5), Background("test") as tasks:
            probes = Probes(FakeRuntime(RealClock().now), Impatient(), tasks, print, print, ask)
            made = pod(container(livenessProbe={"exec": {}}))
            probes.sync(made, view(sandbox(), seen()), "10.0.0.1")
            while asked < 3:  # noqa: ASYNC110
                await asyncio.sleep(0)
            assert probes.probed()["c-0"].live is None

    asyncio.run(scenario())


@pytest.mark.parametrize("failure", FAILURES[:3], ids=lambda each: type(each).__name__)
def test_a_runtime_fails_in_the_words_of_its_port(failure: Exception) -> None:
    @instrumented
    class Poor:
        async def version(self) -> None:
            raise failure

        async def status(self) -> None:
            raise Unavailable("gone")

    with pytest.raises(RuntimeFailure, match="version: "):
        asyncio.run(Poor().version())
    with pytest.raises(Unavailable, match=r"^gone$"):
        asyncio.run(Poor().status())


def test_how_a_container_exited_is_known_on_a_full_disk(tmp_path: Path) -> None:
    exited = {"code": 3, "reason": "Error", "message": "", "at": 1}

    def work() -> None:
        linux.mount("tmpfs", tmp_path, "tmpfs", data="size=64k")
        detach.reserve(f"{tmp_path}/exited.json")
        with contextlib.suppress(OSError), (tmp_path / "rest").open("wb", 0) as rest:
            while rest.write(bytes(1024)):
                pass
        with pytest.raises(OSError, match="No space left"):
            detach.write_whole(f"{tmp_path}/other.json", exited)
        detach.write_whole(f"{tmp_path}/exited.json", exited)
        assert json.loads((tmp_path / "exited.json").read_text()) == exited

    in_own_mounts(work)


def test_an_odd_manifest_hides_no_other(play: Callable[..., None]) -> None:
    async def scenario(world: World) -> None:
        directory = world.root / "manifests"
        directory.mkdir()
        (directory / "a.yaml").write_text(
            "apiVersion: v1\nkind: Pod\nmetadata: {name: a}\nspec: {containers: 5}\n"
        )
        (directory / "b.yaml").write_text(
            "apiVersion: v1\nkind: Pod\nmetadata: {name: b}\n"
            "spec: {containers: [{name: c, image: 'busybox:1.36'}]}\n"
        )
        await world.until_ready("b-worker-0")

    play(scenario)


@pytest.mark.parametrize(("lasts", "pauses"), [(59, [0.5, 1, 2]), (61, [0.5, 0.5, 0.5])])
def test_the_back_off_starts_again_after_a_steady_minute(lasts: float, pauses: list[float]) -> None:
    async def scenario() -> None:
        clock = virtualtime.running_clock()
        starts: list[float] = []

        async def work() -> None:
            starts.append(clock.monotonic())
            if len(starts) <= len(pauses):
                await clock.sleep(lasts)
                raise OSError

        await supervise("work", work, clock)
        waited = [later - earlier - lasts for earlier, later in pairwise(starts)]
        assert waited == pytest.approx(pauses, rel=0.25)  # the jitter is a fifth

    virtualtime.run(scenario())
