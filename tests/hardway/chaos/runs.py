"""A chaos run without violations. Tests add one error at a time."""

from __future__ import annotations

from dataclasses import replace

from hardway.chaos.catalogue import SCHEDULABLE
from hardway.chaos.checks import deployments
from hardway.chaos.checks.counters import Counters, Seen
from hardway.chaos.checks.deployments import Look, Rollout
from hardway.chaos.checks.etcd.history import Batch, Call, Event, History, Watch
from hardway.chaos.checks.etcd.model import Get, KeyValue, Put, Request, Response
from hardway.chaos.checks.record import Backup, Run, Sample, Strike
from hardway.chaos.scenarios.schema import ASKED, Scenario, Step

MEMBERS = ("c0", "c1", "c2")
WORKERS = ("w0", "w1")
SECONDS = range(30)
BASE = 100


def put(second: int, *, client: str = "a") -> Call:
    """A put at `second`, acknowledged 0.1 seconds later, at revision BASE + second + 1."""
    request = Request((Put("k", f"v{second}"),))
    response = Response(BASE + second + 1, (None,))
    return Call(client=client, request=request, invoked=second, returned=second + 0.1, response=response)


def refused_puts(start: int, end: int) -> list[Call]:
    """One attempt a second."""
    return [replace(put(second), response=None, refused="no leader") for second in range(start, end)]


def value(second: int) -> KeyValue:
    return KeyValue("k", f"v{second}", BASE + 1, BASE + second + 1, second + 1, 0)


def etcd() -> History:
    """One put a second, a final read with the last value, and a watch with all events."""
    events = tuple(Event(BASE + second + 1, "k", value(second)) for second in SECONDS)
    last = SECONDS[-1]
    read = Call(
        client="b",
        request=Request((Get("k"),)),
        invoked=last + 0.5,
        returned=last + 0.6,
        response=Response(BASE + last + 1, ((value(last),),)),
    )
    batches = tuple(Batch(event.revision - BASE, event.revision, (event,)) for event in events)
    final = BASE + last + 1
    watch = Watch(name="watch", key="k", end="", start=BASE + 1, batches=batches, complete=final)
    calls = [*(put(second) for second in SECONDS), read]
    return History(calls=calls, watches=[watch], log=list(events), base=BASE, final=final, whole=False)


def counters() -> Counters:
    made = Counters()
    for second in SECONDS:
        made.acknowledge("w0-k0", second, float(second), second + 0.2)
        made.reads.append(Seen("w0-k0", second, second + 0.3, second + 0.4))
        made.watched.append(("w0-k0", second))
    return made


def seen() -> deployments.Seen:
    nodes = {"p0": "w0", "p1": "w1", "p2": "w0"}
    return deployments.Seen(
        looks=[Look(float(second), 3, dict(nodes)) for second in SECONDS],
        responses=[(float(second), worker, True) for second in SECONDS for worker in WORKERS],
    )


def fault(
    run: Run,
    name: str,
    targets: str,
    began: float,
    ended: float,
    *,
    until: str | None = None,
    **values: object,
) -> Strike:
    """Add a fault to the scenario and to its record. `targets` are separated by spaces."""
    step = Step(began, name, targets, ended - began, SCHEDULABLE[name].values(values), until=until)
    strike = Strike(len(run.scenario.steps), name, tuple(targets.split()), began, began, ended, undone=ended)
    run.scenario = replace(run.scenario, steps=(*run.scenario.steps, step))
    run.strikes.append(strike)
    return strike


def quiet(seconds: float = 300.0) -> Run:
    """A run in which nothing has happened yet."""
    scenario = Scenario("quiet", "Quiet", "", seconds, ())
    return Run(scenario, 1, 0.0, seconds, members=MEMBERS, workers=WORKERS, balancers=("lb",))


def good(*, expect: tuple[str, ...] = tuple(ASKED)) -> Run:
    """A run of 30 seconds. A follower is cut off from second 5 to second 10, which has no effect."""
    step = Step(5.0, "partition", "follower", 5.0, SCHEDULABLE["partition"].values({}))
    return Run(
        scenario=Scenario("good", "Good", "It is.", 20.0, (step,), expect),
        seed=7,
        start=0.5,
        end=29.5,
        strikes=[Strike(0, "partition", ("c0",), 4.9, 5.0, 10.0, met=None)],
        counters=counters(),
        backups=[Backup("partition c0", 7.5, {"w0-k0": 7})],
        stored={"w0-k0": SECONDS[-1]},
        etcd=etcd(),
        samples=[
            Sample(float(second), host, int(host == "c1"), 3, second)
            for second in SECONDS
            for host in MEMBERS
        ],
        bindings=[(101, "p0", "w0"), (102, "p1", "w1"), (103, "p0", "w0")],
        service=seen(),
        rollout=Rollout(0.0, 0.0),
        members=MEMBERS,
        workers=WORKERS,
        balancers=("lb",),
    )
