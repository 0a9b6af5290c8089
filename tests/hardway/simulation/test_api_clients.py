"""The judges' clients of the API find each kind of wrong response, and accuse no correct server."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections import Counter
from random import Random
from types import SimpleNamespace

import orjson
import pytest

from apimachinery import errors
from apimachinery import objects as o
from componentbase import tasks, virtualtime
from hardway.simulation.changes import Change
from hardway.simulation.judges.apiclients import ApiClients
from hardway.simulation.judges.history import History
from hardway.simulation.judges.responses import Query
from hardway.simulation.judges.rules.lifecycle import PROBE
from kubeclient.rest import ConnectionFailed, WatchEvent
from tests.hardway.simulation.states import make, merged

WINDOW = 6  # revisions in the watch cache


class Server:
    """An API server that serves from the history itself. It is correct, but for one `bug`."""

    def __init__(self, history, bug):
        self.history, self.bug, self.asked = history, bug, Counter()

    def store(self, old, new):
        revision = self.history.revision + 1
        new = merged(new, metadata={"resourceVersion": str(revision)})
        self.history.apply(Change(time.time(), revision, old, new))
        return new

    async def create(self, resource, obj, namespace):
        self.asked["create"] += 1
        return self.store(None, make("ConfigMap", o.name(obj)))

    async def update(self, resource, obj):
        self.asked["update"] += 1
        return await self._write(obj, o.revision_of(obj))

    async def patch(self, resource, name, patch, namespace):
        self.asked["conditional patch" if o.revision_of(patch) else "patch"] += 1
        return await self._write(patch, o.revision_of(patch))

    async def _write(self, body, replaces):
        await asyncio.sleep(0.01)
        old = self.history.get("ConfigMap", PROBE, "default")
        if replaces not in (0, o.revision_of(old)) and self.bug != "ignores conflicts":
            raise errors.conflict("", "configmaps", PROBE, "the object has been modified")
        return self.store(old, merged(old, **body))

    async def delete(self, resource, name, namespace, options):
        self.asked[f"delete {options}"] += 1
        raise ConnectionFailed("lost")

    async def get(self, resource, name, namespace):
        self.asked["get"] += 1
        if self.bug == "loses the object":
            raise errors.not_found("", "configmaps", name)
        if self.bug == "fails reads":
            raise errors.bad_request("no")
        revision = self.history.revision - (self.bug == "gets from the past")
        return self.history.state_at("ConfigMap", revision)[f"default/{name}"]

    @staticmethod
    def _query(kind, namespace, labels, fields):
        return Query(
            kind, namespace, "", dict([labels.split("=")] if labels else []), fields.partition("=")[2]
        )

    async def list(self, resource, namespace, *, label_selector, field_selector, limit, continue_):
        self.asked[f"list {resource.kind}"] += 1
        revision, first = continue_ or (self.history.revision - (self.bug == "lists the past"), 0)
        at = self.history.revision if self.bug == "pages through the present" else revision
        items = self._query(resource.kind, namespace, label_selector, field_selector).select(self.history, at)
        token = (revision, first + limit) if limit and first + limit < len(items) else None
        metadata = {"resourceVersion": str(revision), "continue": token}
        return {"metadata": metadata, "items": items[first:][: limit or None]}

    def _events(self, query, after):
        for change in self.history.changes_between(query.kind, after, self.history.revision):
            matches = (query.matches(change.old), query.matches(change.new))
            if any(matches):
                kind = {(True, True): "MODIFIED", (True, False): "DELETED", (False, True): "ADDED"}[matches]
                yield WatchEvent(kind, change.new)

    async def watch(
        self, resource, *, resource_version, timeout_seconds, label_selector="", field_selector=""
    ):
        query, position = (
            self._query(resource.kind, "", label_selector, field_selector),
            int(resource_version),
        )
        is_plain, oldest = not (label_selector or field_selector), self.history.revision - WINDOW
        if position < oldest - (is_plain and self.bug == "has a gap at the edge of its cache"):
            self.asked["too old"] += 1
            raise errors.gone(f"too old resource version: {position} ({oldest})")
        self.asked[f"watch {query}"] += 1
        position = max(position, oldest)
        for _ in range(timeout_seconds):
            for event in list(self._events(query, position))[self.bug == "skips events" and not is_plain :]:
                position = o.revision_of(event.object)
                yield event
            await asyncio.sleep(1)

    async def raw(self, method, path, params=None):
        if params is None:
            return SimpleNamespace(status=200 if self.bug == "serves widgets" else 404)
        if self.bug == "fails reads":
            return SimpleNamespace(status=500, content=b"no JSON")
        kinds = {
            "configmaps": "ConfigMap",
            "pods": "Pod",
            "leases": "Lease",
            "endpointslices": "EndpointSlice",
        }
        selectors = params["labelSelector"], params["fieldSelector"]
        query = self._query(
            kinds[path.rpartition("/")[2]], "default" if "default" in path else "", *selectors
        )
        content = await self._stream(query) if "watch" in params else self._list_at(query, params)
        return SimpleNamespace(status=200, content=content)

    def _list_at(self, query, params):
        self.asked[params["resourceVersionMatch"]] += 1
        is_exact = params["resourceVersionMatch"] == "Exact" and self.bug != "ignores Exact"
        revision = params["resourceVersion"] if is_exact else self.history.revision
        assert revision >= self.history.oldest_revision
        items = query.select(self.history, revision)
        return orjson.dumps({"metadata": {"resourceVersion": str(revision)}, "items": items})

    async def _stream(self, query):
        self.asked["streaming list"] += 1
        revision = self.history.revision
        events = [("ADDED", each) for each in query.select(self.history, revision)]
        if self.bug == "streams too little":
            events = events[1:]
        events.append(("BOOKMARK", {"metadata": {"resourceVersion": str(revision)}}))
        await asyncio.sleep(5)
        later = list(self._events(query, revision))[self.bug == "skips an event after the stream" :]
        events += [*((each.type, each.object) for each in later), ("ERROR", {"metadata": {}})]
        return b"\n".join(orjson.dumps({"type": kind, "object": obj}) for kind, obj in events)


class Bench:
    def __init__(self, bug=""):
        maps = [make("ConfigMap", f"map-{number}") for number in range(6)]
        pods = [make("Pod", name, spec={"nodeName": name}) for name in ("worker-0", "worker-1")]
        self.history = History([*maps, *pods, make("Secret", "secret")], 1)
        self.good, self.bad = Server(self.history, ""), Server(self.history, bug)
        self.violations, self.judged = [], Counter()
        self.clients = ApiClients({"good": self.good, "bad": self.bad}, self.history, Random(1), self)

    def report(self, violation):
        self.violations.append(violation)

    def count(self, rule):
        self.judged[rule] += 1

    def run(self, seconds, *, is_idle=False):
        async def judge():
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(seconds):
                    while not self.violations:
                        await asyncio.sleep(2)
                        self.clients.judge_responses()

        virtualtime.run(tasks.until_one_returns(self.clients.run(lambda: is_idle), judge()))
        return self


def test_correct_servers_get_every_kind_of_request_and_no_blame():
    bench = Bench("fails reads").run(400)
    assert bench.violations == []
    assert set(bench.judged) == {"API reads", "API writes", "API watches"}
    asked = bench.good.asked + bench.bad.asked
    assert asked["create"] == 1
    assert set(asked) >= {
        *(
            "update",
            "patch",
            "conditional patch",
            "get",
            "Exact",
            "NotOlderThan",
            "streaming list",
            "too old",
        ),
        *("list Lease", "list EndpointSlice", "watch ConfigMap", "watch ConfigMap parity=0"),
        *("watch Pod tier=front", "watch Pod worker-0", "delete {'dryRun': ['All']}"),
    }
    assert len([each for each in asked if each.startswith("delete")]) == 3


def test_an_idle_cluster_gets_fewer_requests():
    def rounds(is_idle):
        bench = Bench().run(41, is_idle=is_idle)
        asked = bench.good.asked + bench.bad.asked
        return (asked["update"] + asked["patch"] + asked["conditional patch"]) / 2

    assert (rounds(False), rounds(True)) == (10, 2)


@pytest.mark.parametrize(
    ("bug", "rule", "text"),
    [
        ("ignores conflicts", "API writes", "was meant for revision"),
        ("loses the object", "API reads", "returned nothing, which differs from default/judges"),
        ("gets from the past", "API reads", "a read of ConfigMap default judges, not older than revision"),
        ("lists the past", "API reads", "which differs from"),
        ("pages through the present", "API reads", "a read of ConfigMap default, not older"),
        ("ignores Exact", "API reads", "which differs from"),
        ("streams too little", "API reads", "returned nothing"),
        ("skips events", "API watches", "a watch of ConfigMap parity=0 went from revision"),
        ("skips an event after the stream", "API watches", "instead of"),
        ("has a gap at the edge of its cache", "API watches", "a watch of ConfigMap went from revision"),
    ],
)
def test_a_wrong_response_is_found(bug, rule, text):
    first, *_ = Bench(bug).run(3000).violations
    assert (first.rule, text in first.what) == (rule, True), first
    assert first.objects[0].partition(" ")[0] in ("ConfigMap", "Pod")
    assert first.daemon == "bad/apiserver" or bug == "pages through the present"


@pytest.mark.parametrize(("bug", "blamed"), [("", 0), ("serves widgets", 6)])
def test_the_last_reads_cover_each_stored_kind_at_each_server(bug, blamed):
    bench = Bench(bug)
    virtualtime.run(bench.clients.read_everything())
    assert bench.good.asked == bench.bad.asked == {"list ConfigMap": 1, "list Pod": 1, "list Secret": 1}
    assert ["returns 200, which contradicts the CRD" in each.what for each in bench.violations] == [
        True
    ] * blamed


def test_a_response_waits_for_the_history_and_is_dropped_once_that_has_moved_on():
    bench = Bench()
    virtualtime.run(bench.clients.read_everything())
    bench.history.revision = 0
    bench.clients.judge_responses()
    assert not bench.judged
    bench.history.revision = 1
    bench.clients.judge_responses()
    assert bench.judged == {"API reads": 6}
    virtualtime.run(bench.clients.read_everything())
    bench.history.begin([], 2)
    bench.clients.judge_responses()
    assert (bench.judged, bench.violations) == ({"API reads": 6}, [])
