"""Leader election over a Lease (client-go `tools/leaderelection`).

Clocks of different hosts are never compared. A candidate records on its own monotonic clock when it last saw
the lease change. If that is longer ago than the lease's duration, it takes over. A leader that could not
renew for `renew_deadline` seconds stops leading. That is shorter than `lease_duration`, so it has stopped
before another one may start, provided that the clocks run at about the same speed.

A frozen or starved machine needs no new leader: restarts and first lists would only add to its work. So a
candidate does not count a time in which it stood still, and a leader that stood still gets a new deadline.
Its fence stops its work meanwhile (`kubeclient.fence`). It goes on only if nobody else has had the lease.

A retry period above Kubernetes' default of 2 s saves requests while all is well. Unlike in client-go, it
slows nothing else: a failed request is repeated after 2 s, and a candidate wakes up when the lease expires.
"""

from __future__ import annotations

import asyncio
import logging
import random
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Self

from apimachinery import objects as o
from apimachinery.api import Lease, LeaseSpec
from apimachinery.errors import StatusError, is_conflict, is_not_found
from componentbase import metrics
from componentbase.clock import RealClock, Timer, TimerClock, until_beat
from componentbase.flags import Flags, Values
from componentbase.stalls import StallMeter
from componentbase.tasks import Exit, until_one_returns
from kubeclient.fence import Fence
from kubeclient.resources import LEASES, path_segment
from kubeclient.rest import ConnectionFailed, RestClient, retry_on_conflict

log = logging.getLogger(__name__)

LEASE_DURATION, RENEW_DEADLINE, RETRY_PERIOD = 15.0, 10.0, 2.0  # seconds; the defaults of every daemon
NAMESPACE = "kube-system"
JITTER = 1.2
_RELEASE_TIMEOUT = 5.0
_SHORTEST_DELAY = 0.01
_STALL_INTERVAL = 0.25
_STALLED = 0.1  # share of the renew deadline; if the process stood still for longer, the machine is to blame

_status = metrics.gauge(
    "leader_election_master_status", "Whether this process is the leader: 1 or 0.", ["name"]
)


class BadTiming(OSError, ValueError):
    """The durations of the election, from the flags or a configuration file, do not fit together."""


class LeaseLost(Exit):
    """Terminates a daemon that has lost the lease. Its supervisor starts it again as a normal candidate."""

    def __str__(self) -> str:
        return f"{super().__str__()}: leaderelection lost"


@dataclass(slots=True)
class Observation:
    """The lease as this candidate last saw it, and the time of its last change on the own monotonic clock.

    Pure.
    """

    spec: LeaseSpec = field(default_factory=LeaseSpec)
    seen_at: float = float("-inf")

    def see(self, spec: LeaseSpec, now: float) -> None:
        """Record the lease's state; only a change counts as a sign of life."""
        if spec != self.spec:
            self.spec = spec
            self.seen_at = now

    @property
    def holder(self) -> str:
        return str(self.spec.get("holderIdentity") or "")

    @property
    def expires_at(self) -> float:
        return self.seen_at + float(self.spec.get("leaseDurationSeconds") or 0)

    def expired(self, now: float) -> bool:
        """Tell whether the holder has given no sign of life for the duration of the lease."""
        return not self.holder or self.expires_at <= now

    def claim(self, identity: str, duration: int, wall: str) -> LeaseSpec:
        """Make the spec that makes `identity` the holder, or keeps it."""
        transitions = int(self.spec.get("leaseTransitions") or 0)
        acquired = self.spec.get("acquireTime") or wall
        if self.holder != identity:
            transitions += 1
            acquired = wall
        return {
            "holderIdentity": identity,
            "leaseDurationSeconds": duration,
            "acquireTime": acquired,
            "renewTime": wall,
            "leaseTransitions": transitions,
        }


class LeaderElector:
    """One candidate for one lease."""

    def __init__(
        self,
        client: RestClient,
        *,
        namespace: str,
        name: str,
        identity: str,
        lease_duration: float = LEASE_DURATION,
        renew_deadline: float = RENEW_DEADLINE,
        retry_period: float = RETRY_PERIOD,
        clock: TimerClock | None = None,
        rng: Callable[[], float] = random.random,
    ) -> None:
        if not lease_duration > renew_deadline > retry_period * JITTER:
            raise BadTiming(
                f"leader election: the lease duration ({lease_duration:g}s) must be greater than the renew "
                f"deadline ({renew_deadline:g}s), which must be greater than {JITTER:g} times the retry "
                f"period ({retry_period:g}s)"
            )
        if lease_duration < 1 or retry_period <= 0:
            raise BadTiming(
                "leader election: the lease duration must be at least 1s, and the retry period above 0"
            )
        if not identity:
            raise ValueError("leader election needs an identity")
        self._client = client
        self._namespace = namespace
        self._name = name
        self._identity = identity
        self._duration = lease_duration
        self._renew_deadline = renew_deadline
        self._retry_period = retry_period
        self._error_period = min(retry_period, RETRY_PERIOD)  # between attempts after a failure
        self._clock = clock or RealClock()
        self._rng = rng
        self._observed = Observation()
        self._lease: Lease = {}
        self._stalls = StallMeter(self._clock, _STALL_INTERVAL)
        self._looked_at, self._stalled_then = self._clock.monotonic(), 0.0  # when it last saw the lease
        self.fence = Fence(f"{namespace}/{name}", identity, int(lease_duration), self._clock)
        self.is_leader = False

    @staticmethod
    def add_flags(flags: Flags, lease: str, *, default: bool = True) -> None:
        flags.boolean("leader-elect", default, "Work only while holding the lease.")
        flags.duration(
            "leader-elect-lease-duration", LEASE_DURATION, "Time after which a silent leader is replaced."
        )
        flags.duration(
            "leader-elect-renew-deadline", RENEW_DEADLINE, "Time for which a leader tries to renew the lease."
        )
        flags.duration("leader-elect-retry-period", RETRY_PERIOD, "Time between attempts.")
        flags.string("leader-elect-resource-lock", "leases", "Kind of lock.", choices=("leases",))
        flags.string("leader-elect-resource-name", lease, "Name of the lease.", check=path_segment)
        flags.string(
            "leader-elect-resource-namespace", NAMESPACE, "Namespace of the lease.", check=path_segment
        )

    @classmethod
    def from_flags(cls, client: RestClient, values: Values, identity: str) -> Self:
        return cls(
            client,
            namespace=values.leader_elect_resource_namespace,
            name=values.leader_elect_resource_name,
            identity=identity,
            lease_duration=values.leader_elect_lease_duration,
            renew_deadline=values.leader_elect_renew_deadline,
            retry_period=values.leader_elect_retry_period,
        )

    @property
    def leader(self) -> str:
        """Return the holder of the lease, as last seen."""
        return self._observed.holder

    async def run(self, lead: Callable[[], Awaitable[None]]) -> None:
        """Wait for the lease and run `lead` while holding it.

        Returns when `lead` has returned or the lease is lost. `lead` is cancelled, and has finished, before
        the lease is released. Its errors are raised here. It must act only while `fence` is open.
        """
        await self._acquire()
        self._become_leader()
        try:
            await self._lead_until_lost(lead)
        finally:
            holds = self.is_leader
            self._become_follower()
            if holds:
                await self._release()

    async def _acquire(self) -> None:
        extra = {"lease": f"{self._namespace}/{self._name}"}
        log.info("waiting for the lease", extra=extra)
        while not await self._try_acquire_or_renew():
            await self._stalls.sleep(self._standby_delay())
        log.info("lease acquired", extra=extra)

    def _standby_delay(self) -> float:
        """Return the seconds until a candidate reads the lease again."""
        now, short = self._clock.monotonic(), self._error_period
        if self._lease and self._retry_period > short:
            # A leader on this machine renews on the beat, so a read shortly after it sees the renewal early.
            after_renewal = until_beat(now - short, self._retry_period)
            return max(min(after_renewal, self._observed.expires_at - now), _SHORTEST_DELAY)
        delay = short * (1 + JITTER * self._rng())
        return max(delay - (now + delay) % (short / 2), short)  # see `until_beat`

    async def _lead_until_lost(self, lead: Callable[[], Awaitable[None]]) -> None:
        failures: list[Exception] = []

        async def leading() -> None:
            try:
                await lead()
            except Exception as error:
                failures.append(error)
            renewing.cancel()

        async with asyncio.TaskGroup() as group:
            renewing = group.create_task(self._renew(), name=f"renew/{self._name}")
            work = group.create_task(leading(), name=f"lead/{self._name}")
            renewing.add_done_callback(lambda _: work.cancel())
        if failures:
            raise failures[0]

    async def _renew(self) -> None:
        """Renew the lease periodically. Returns when it is lost."""
        while self.is_leader:
            await until_one_returns(self._renew_once(), self._give_up_at_deadline())
        log.error("lease lost", extra={"lease": self._name, "holder": self._observed.holder})

    async def _renew_once(self) -> None:
        """Try to renew the lease until that succeeds, or another has taken it.

        All leaders of a machine renew at the same moment, so etcd can commit their writes together.
        """
        tried_at, period = self._clock.monotonic(), self._retry_period
        while not self._taken_by_other():
            now = self._clock.monotonic()
            if now - tried_at < period:  # else the last try has taken the time of the pause
                await self._stalls.sleep(until_beat(now, period))
            tried_at, period = self._clock.monotonic(), self._error_period
            if await self._try_acquire_or_renew():
                return
        self.is_leader = False

    async def _give_up_at_deadline(self) -> None:
        while True:
            stalled = self._stalls.seconds
            await self._clock.sleep(self._renew_deadline)
            if not self._stood_still(stalled):
                self.is_leader = False
                return
            log.warning("lease not renewed yet: this process stood still", extra={"lease": self._name})

    def _stood_still(self, stalled_before: float) -> bool:
        return self._stalls.seconds - stalled_before > _STALLED * self._renew_deadline

    def _taken_by_other(self) -> bool:
        """Tell whether another candidate holds the lease, or may have held it.

        A leader whose lease has run out and has no holder must assume that a successor came and went.
        """
        holder = self._observed.holder
        return holder != self._identity and (bool(holder) or (self.is_leader and not self.fence.is_open))

    async def _try_acquire_or_renew(self) -> bool:
        try:
            with self._stalls:
                return await self._attempt()
        except (StatusError, ConnectionFailed, OSError) as error:
            log.warning("lease: %s", error, extra={"lease": self._name})
            # The stored state is unknown now, so the next attempt reads it first.
            self._lease = {}
            return False

    async def _attempt(self) -> bool:
        # A leader knows its last write and need not read it. If another one wrote since, there is a conflict.
        if self.is_leader and self._lease:
            try:
                return await self._claim()
            except StatusError as error:
                if not is_conflict(error):
                    raise
                self._lease = {}
        try:
            await self._look()
        except StatusError as error:
            if not is_not_found(error):
                raise
            self._see({})
        return await self._claim()

    async def _claim(self) -> bool:
        """Write the lease, unless it is another one's."""
        now = self._clock.monotonic()
        if self._taken_by_other() and (self.is_leader or not self._observed.expired(now)):
            return False
        if self._lease:
            wall = o.format_micro_time(self._clock.now())
            spec = self._observed.claim(self._identity, int(self._duration), wall)
            self._see(await self._in_time(self._client.update(LEASES, {**self._lease, "spec": spec})))
        else:
            self._see(await self._in_time(self._client.create(LEASES, self._new_lease())))
        self.fence.renewed(now)
        return True

    async def _look(self) -> None:
        """Read the lease.

        A waiting candidate reads the apiserver's cache, which costs etcd nothing. If the
        cache is behind, the candidate waits longer, or its claim fails and it then reads the
        store. Older versions are ignored.
        """
        if not self._lease:
            self._see(await self._in_time(self._client.get(LEASES, self._name, self._namespace)))
            return
        found = await self._in_time(
            self._client.get(LEASES, self._name, self._namespace, params={"resourceVersion": "0"})
        )
        if _revision(found) >= _revision(self._lease):
            self._see(found)

    async def _in_time(self, request: Awaitable[Lease]) -> Lease:
        """Await a request with a timeout that leaves time for a second try. Raises ConnectionFailed."""
        extra_rest = self._retry_period - self._error_period
        seconds = max(1.0, (self._renew_deadline - extra_rest) / 2)
        timer: Timer

        def expire(stalled_before: float) -> None:
            nonlocal timer
            if self._stood_still(stalled_before):  # a new connection would only add to the machine's work
                timer = self._clock.call_later(seconds, partial(expire, self._stalls.seconds))
            else:
                deadline.reschedule(0)

        timer = self._clock.call_later(seconds, partial(expire, self._stalls.seconds))
        try:
            async with asyncio.timeout(None) as deadline:
                return await request
        except TimeoutError:
            raise ConnectionFailed(f"no response from {self._client.server} within {seconds:g}s") from None
        finally:
            timer.cancel()

    def _new_lease(self) -> Lease:
        wall = o.format_micro_time(self._clock.now())
        spec = Observation().claim(self._identity, int(self._duration), wall) | {"leaseTransitions": 0}
        return {
            "apiVersion": LEASES.api_version,
            "kind": LEASES.kind,
            "metadata": {"name": self._name, "namespace": self._namespace},
            "spec": spec,
        }

    def _see(self, lease: Lease) -> None:
        now = self._clock.monotonic()
        if self._stood_still(self._stalled_then):
            self._observed.seen_at += now - self._looked_at
        self._lease, self._looked_at, self._stalled_then = lease, now, self._stalls.seconds
        self._observed.see(lease.get("spec") or {}, now)

    def _become_leader(self) -> None:
        self.is_leader = True
        _status.labels(self._name).set(1)

    def _become_follower(self) -> None:
        self.is_leader = False
        _status.labels(self._name).set(0)

    async def _release(self) -> None:
        """Release the lease, so that the next leader need not wait for its expiry."""
        wall = o.format_micro_time(self._clock.now())
        spec = {
            "holderIdentity": "",
            "leaseDurationSeconds": 1,
            "acquireTime": wall,
            "renewTime": wall,
            "leaseTransitions": int(self._observed.spec.get("leaseTransitions") or 0),
        }

        async def release() -> None:
            """Give up the lease, if this candidate still holds it.

            A renewal that was cancelled may have been written, or may still be. So this reads first.
            """
            self._see(await self._client.get(LEASES, self._name, self._namespace))
            if self._observed.holder == self._identity:
                await self._client.update(LEASES, {**self._lease, "spec": spec})

        try:
            async with asyncio.timeout(_RELEASE_TIMEOUT):
                await retry_on_conflict(release)
        except (StatusError, ConnectionFailed, OSError, TimeoutError) as error:
            log.warning("lease not released: %s", error, extra={"lease": self._name})


def _revision(lease: Lease) -> int:
    return int(lease["metadata"]["resourceVersion"])
