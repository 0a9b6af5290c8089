"""Leader election: several candidates with one virtual clock and one Lease."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable
from typing import Any

import pytest

from apimachinery import errors
from apimachinery import objects as o
from componentbase import virtualtime
from componentbase.clock import until_beat
from componentbase.virtualtime import VirtualClock
from kubeclient.leaderelection import LeaderElector, Observation
from kubeclient.resources import GVR
from kubeclient.rest import ConnectionFailed


class LeaseStore:
    """Replaces the client: one Lease with compare-and-swap, and a switch that disconnects it."""

    def __init__(self) -> None:
        self.lease: dict[str, Any] | None = None
        self.version = 0
        self.unreachable = False
        self.writes = 0
        self.requests = 0
        self.consistent_reads = 0
        self.stale: dict[str, Any] | None = None  # what a cache that stands still shows

    def _reach(self) -> None:
        self.requests += 1
        if self.unreachable:
            raise ConnectionFailed("cut off")

    async def get(
        self, gvr: GVR, name: str, namespace: str, *, params: dict[str, str] | None = None
    ) -> dict[str, Any]:
        self._reach()
        if params is None:
            self.consistent_reads += 1
        elif self.stale is not None:
            assert params == {"resourceVersion": "0"}
            return self.stale
        if self.lease is None:
            raise errors.not_found("coordination.k8s.io", "leases", name)
        return self.lease

    async def create(self, gvr: GVR, obj: dict[str, Any]) -> dict[str, Any]:
        self._reach()
        if self.lease is not None:
            raise errors.already_exists("coordination.k8s.io", "leases", "x")
        return self._write(obj)

    async def update(self, gvr: GVR, obj: dict[str, Any]) -> dict[str, Any]:
        self._reach()
        assert self.lease is not None
        if obj["metadata"]["resourceVersion"] != self.lease["metadata"]["resourceVersion"]:
            raise errors.conflict("coordination.k8s.io", "leases", "x", "modified")
        return self._write(obj)

    def _write(self, obj: dict[str, Any]) -> dict[str, Any]:
        self.version += 1
        self.writes += 1
        self.lease = {**obj, "metadata": {**obj["metadata"], "resourceVersion": str(self.version)}}
        return self.lease

    @property
    def holder(self) -> str:
        return str(self.lease["spec"]["holderIdentity"]) if self.lease else ""


class Candidates:
    def __init__(self, clock: VirtualClock) -> None:
        self.clock = clock
        self.leading: set[str] = set()
        self.store = LeaseStore()

    def elector(self, name: str, store: LeaseStore | None = None, **timings: float) -> LeaderElector:
        client: Any = store or self.store
        return LeaderElector(
            client,
            namespace="kube-system",
            name="x",
            identity=name,
            clock=self.clock,
            rng=lambda: 0.0,
            **timings,
        )

    def work(self, name: str) -> Callable[[], Any]:
        async def lead() -> None:
            self.leading.add(name)
            assert len(self.leading) == 1, f"two leaders: {self.leading}"
            try:
                await asyncio.Event().wait()
            finally:
                self.leading.discard(name)

        return lead

    async def pass_time(self, seconds: float) -> None:
        for _ in range(int(seconds * 2)):
            self.clock.advance(0.5)
            await self.clock.settle()


def test_one_leads_and_hands_over_at_once_when_it_stops() -> None:
    async def test() -> None:
        all_ = Candidates(virtualtime.running_clock())
        async with asyncio.TaskGroup() as group:
            first = group.create_task(all_.elector("a").run(all_.work("a")))
            await all_.clock.settle()
            second = group.create_task(all_.elector("b").run(all_.work("b")))
            await all_.pass_time(60)
            assert all_.leading == {"a"}
            assert all_.store.lease is not None
            assert all_.store.lease["spec"]["leaseTransitions"] == 0
            first.cancel()
            await all_.clock.settle()
            assert all_.store.holder == ""
            await all_.pass_time(3)
            assert all_.leading == {"b"}
            assert all_.store.lease["spec"]["leaseTransitions"] == 1
            second.cancel()

    virtualtime.run(test())


@pytest.mark.parametrize(("written_by", "left"), [("a", ""), ("b", "b")])
def test_a_leader_that_stops_during_a_renewal_releases_its_own_lease(written_by: str, left: str) -> None:
    async def test() -> None:
        all_ = Candidates(virtualtime.running_clock())
        async with asyncio.TaskGroup() as group:
            leader = group.create_task(all_.elector("a").run(all_.work("a")))
            await all_.clock.settle()
            lease = all_.store.lease
            assert lease is not None
            # The leader has not seen the response to this write.
            all_.store._write({**lease, "spec": {**lease["spec"], "holderIdentity": written_by}})
            leader.cancel()
        assert all_.store.holder == left

    virtualtime.run(test())


def test_who_waits_reads_a_cache_and_is_not_held_up_by_one_that_stands_still() -> None:
    async def test() -> None:
        all_ = Candidates(virtualtime.running_clock())
        store, clock = all_.store, all_.clock

        def renew() -> None:
            spec = Observation().claim("other", 15, o.format_micro_time(clock.now())) | {
                "leaseTransitions": 0
            }
            store._write({"metadata": {"name": "x", "namespace": "kube-system"}, "spec": spec})

        async def renewed(seconds: int) -> None:
            for _ in range(seconds):
                renew()
                await all_.pass_time(1)

        renew()
        async with asyncio.TaskGroup() as group:
            waiting = group.create_task(all_.elector("b").run(all_.work("b")))
            await renewed(60)
            assert store.consistent_reads == 1
            store.stale = store.lease  # from here on the cache stands still, and the lease does not
            await renewed(60)
            assert not all_.leading
            assert store.consistent_reads > 1
            await all_.pass_time(40)  # the leader is dead
            assert all_.leading == {"b"}
            waiting.cancel()

    virtualtime.run(test())


def test_a_leader_that_is_cut_off_stops_before_another_starts() -> None:
    async def test() -> None:
        all_ = Candidates(virtualtime.running_clock())
        cut = LeaseStore()

        class Shared(LeaseStore):
            """The same Lease through another connection."""

            async def get(self, *args: Any, **options: Any) -> dict[str, Any]:
                self._reach()
                return await all_.store.get(*args)

            async def create(self, *args: Any) -> dict[str, Any]:
                self._reach()
                return await all_.store.create(*args)

            async def update(self, *args: Any) -> dict[str, Any]:
                self._reach()
                return await all_.store.update(*args)

        cut = Shared()
        async with asyncio.TaskGroup() as group:
            first = group.create_task(all_.elector("a", cut).run(all_.work("a")))
            await all_.clock.settle()
            second = group.create_task(all_.elector("b").run(all_.work("b")))
            await all_.pass_time(10)
            cut.unreachable = True
            await all_.pass_time(11)
            assert all_.leading == set()
            assert first.done()
            assert all_.store.holder == "a"
            await all_.pass_time(10)
            assert all_.leading == {"b"}
            second.cancel()

    virtualtime.run(test())


def test_a_dead_leaders_lease_is_taken_after_its_duration() -> None:
    async def test() -> None:
        all_ = Candidates(virtualtime.running_clock())
        await all_.elector("dead")._try_acquire_or_renew()
        # Its own idea of the time is far in the future, and must not matter.
        assert all_.store.lease is not None
        all_.store.lease["spec"]["renewTime"] = "2099-01-01T00:00:00.000000Z"
        async with asyncio.TaskGroup() as group:
            task = group.create_task(all_.elector("b").run(all_.work("b")))
            await all_.pass_time(14)
            assert all_.leading == set()
            await all_.pass_time(4)
            assert all_.leading == {"b"}
            task.cancel()

    virtualtime.run(test())


def test_losing_a_race_is_no_error() -> None:
    async def test() -> None:
        all_ = Candidates(virtualtime.running_clock())
        outcomes = await asyncio.gather(
            *(all_.elector(name)._try_acquire_or_renew() for name in ("a", "b", "c"))
        )
        assert sorted(outcomes) == [False, False, True]

    virtualtime.run(test())


def test_what_the_leader_raises_is_raised_and_the_lease_given_back() -> None:
    async def test() -> None:
        all_ = Candidates(virtualtime.running_clock())

        async def fail() -> None:
            raise ValueError("bug")

        with pytest.raises(ValueError, match="bug"):
            await all_.elector("a").run(fail)
        assert all_.store.holder == ""

    virtualtime.run(test())


def test_run_returns_when_the_work_returns() -> None:
    async def test() -> None:
        all_ = Candidates(virtualtime.running_clock())

        async def brief() -> None:
            with contextlib.suppress(ValueError):
                raise ValueError

        await all_.elector("a").run(brief)
        assert all_.store.holder == ""

    virtualtime.run(test())


def test_observation_counts_changes_by_its_own_clock() -> None:
    seen = Observation()
    assert seen.expired(0)
    spec = {"holderIdentity": "a", "leaseDurationSeconds": 15, "renewTime": "t1"}
    seen.see(spec, 100)
    seen.see(dict(spec), 110)
    assert not seen.expired(114.9)
    assert seen.expired(115)
    seen.see({**spec, "renewTime": "t0"}, 116)
    assert not seen.expired(130)


def test_unusable_timings_are_refused() -> None:
    client: Any = LeaseStore()
    with pytest.raises(ValueError, match="must be greater than the renew deadline"):
        LeaderElector(client, namespace="n", name="x", identity="a", lease_duration=5)


def test_a_leader_renews_on_the_beat_and_gives_up_at_its_deadline() -> None:
    async def test() -> None:
        for unreachable, seconds, writes, leading in ((False, 1.5, 2, {"a"}), (True, 10, 1, set())):
            all_ = Candidates(virtualtime.running_clock())
            all_.clock.advance(0.5)
            async with asyncio.TaskGroup() as group:
                task = group.create_task(all_.elector("a").run(all_.work("a")))
                await all_.clock.settle()
                all_.store.unreachable = unreachable
                await all_.pass_time(seconds)
                assert (all_.store.writes, all_.leading) == (writes, leading)
                task.cancel()

    virtualtime.run(test())


@pytest.mark.parametrize("holder", ["a", "b", "", None], ids=["untouched", "taken", "released", "deleted"])
def test_a_leader_goes_on_after_a_freeze_only_if_nobody_else_had_the_lease(holder: str | None) -> None:
    class Store(LeaseStore):
        async def update(self, gvr: GVR, obj: dict[str, Any]) -> dict[str, Any]:
            await self.get(gvr, "x", "kube-system")
            return await super().update(gvr, obj)

    async def test() -> None:
        world, store = Candidates(virtualtime.running_clock()), Store()
        async with asyncio.TaskGroup() as group:
            leader = group.create_task(world.elector("a", store).run(world.work("a")))
            await world.clock.settle()
            assert store.lease
            changed = {**store.lease, "spec": {"holderIdentity": holder}}
            store.lease, writes = None if holder is None else store._write(changed), store.writes
            world.clock.advance(600)
            await world.pass_time(6)
            assert bool(world.leading) is (store.writes > writes) is (holder == "a")
            leader.cancel()

    virtualtime.run(test())


@pytest.mark.parametrize(("outage", "leading"), [(5, {"a"}), (45, {"b"})])
def test_a_starved_machine_keeps_its_leader_but_a_later_outage_does_not(
    outage: int, leading: set[str]
) -> None:
    async def test() -> None:
        world = Candidates(virtualtime.running_clock())
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(world.elector(n).run(world.work(n))) for n in "ab"]
            await world.clock.settle()
            world.store.unreachable = True
            for _ in range(3):
                world.clock.advance(100)
                await world.clock.settle()
            await world.pass_time(outage)
            world.store.unreachable = False
            await world.pass_time(20)
            assert world.leading == leading
            for task in tasks:
                task.cancel()

    virtualtime.run(test())


def test_a_candidate_does_not_count_the_time_in_which_it_stood_still() -> None:
    async def test() -> None:
        world = Candidates(virtualtime.running_clock())
        await world.elector("a")._try_acquire_or_renew()
        async with asyncio.TaskGroup() as group:
            task = group.create_task(world.elector("b").run(world.work("b")))
            await world.clock.settle()
            world.clock.advance(600)
            await world.pass_time(14)
            assert not world.leading
            await world.pass_time(4)
            assert world.leading == {"b"}
            task.cancel()

    virtualtime.run(test())


def test_the_fence_counts_from_when_a_renewal_was_sent_and_stops_the_work_meanwhile() -> None:
    world = Candidates(VirtualClock())

    class Slow(LeaseStore):
        delay = 0

        async def update(self, gvr: GVR, obj: dict[str, Any]) -> dict[str, Any]:
            await world.clock.sleep(self.delay)
            return await super().update(gvr, obj)

    async def test() -> None:
        elector = world.elector("a", store := Slow())
        async with asyncio.TaskGroup() as group:
            leader = group.create_task(elector.run(lambda: elector.fence.while_open(world.work("a"))))
            await world.clock.settle()
            store.delay = 20
            await world.pass_time(2)
            assert world.leading
            store.delay = 0
            world.clock.advance(20)
            await world.clock.settle()
            assert store.writes == 2 and not world.leading
            await world.pass_time(2)
            assert world.leading and elector.fence.opened_at == 24
            leader.cancel()

    virtualtime.run(test(), world.clock)


@pytest.mark.parametrize("was_written", [False, True])
def test_a_renewal_without_a_response_is_tried_again_in_time(was_written: bool) -> None:
    class Hanging(LeaseStore):
        server = "https://api"

        hangs = True

        async def update(self, gvr: GVR, obj: dict[str, Any]) -> dict[str, Any]:
            if self.hangs:
                self.hangs = False
                if was_written:
                    await super().update(gvr, obj)
                await asyncio.Event().wait()
            return await super().update(gvr, obj)

    async def test() -> None:
        world, store = Candidates(virtualtime.running_clock()), Hanging()
        async with asyncio.TaskGroup() as group:
            leader = group.create_task(world.elector("a", store).run(world.work("a")))
            writes = []
            for _ in range(80):
                await world.clock.settle()
                writes.append(store.writes - was_written)
                world.clock.advance(0.25)
            assert writes.index(2) * 0.25 == 2 + 5
            assert world.leading == {"a"}
            leader.cancel()

    virtualtime.run(test())


RARELY = {"lease_duration": 18.0, "renew_deadline": 16.0, "retry_period": 8.0}


def test_a_long_retry_period_saves_requests() -> None:
    async def test() -> None:
        world = Candidates(virtualtime.running_clock())
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(world.elector(name, **RARELY).run(world.work(name))) for name in "ab"]
            await world.pass_time(9)
            world.store.requests = world.store.writes = 0
            await world.pass_time(80)
            assert (world.leading, world.store.writes, world.store.requests) == ({"a"}, 10, 20)
            for task in tasks:
                task.cancel()

    virtualtime.run(test())


@pytest.mark.parametrize(("outage", "leading"), [(5, {"a"}), (9, set())])
def test_a_failed_renewal_is_repeated_soon_despite_a_long_retry_period(
    outage: int, leading: set[str]
) -> None:
    async def test() -> None:
        world = Candidates(virtualtime.running_clock())
        await world.clock.sleep(until_beat(world.clock.monotonic(), 8))
        async with asyncio.TaskGroup() as group:
            leader = group.create_task(world.elector("a", **RARELY).run(world.work("a")))
            await world.pass_time(7.5)
            world.store.unreachable = True
            await world.pass_time(outage)
            world.store.unreachable, writes = False, world.store.writes
            await world.pass_time(2)
            assert (world.leading, world.store.writes - writes) == (leading, len(leading))
            leader.cancel()

    virtualtime.run(test())


@pytest.mark.parametrize("phase", range(8))
@pytest.mark.parametrize("outage", [0, 8])
def test_a_standby_with_a_long_retry_period_takes_over_when_the_lease_expires(
    phase: int, outage: int
) -> None:
    """A failed read does not postpone the takeover, as long as the standby has seen the last renewal."""

    async def test() -> None:
        world = Candidates(virtualtime.running_clock())
        await world.pass_time(phase)
        await world.elector("dead", **RARELY)._try_acquire_or_renew()
        async with asyncio.TaskGroup() as group:
            standby = group.create_task(world.elector("b", **RARELY).run(world.work("b")))
            await world.clock.settle()
            await world.pass_time(6)
            world.store.unreachable = outage > 0
            await world.pass_time(outage)
            world.store.unreachable = False
            await world.pass_time(11.5 - outage)
            assert not world.leading
            await world.pass_time(0.5)
            assert world.leading == {"b"}
            standby.cancel()

    virtualtime.run(test())
