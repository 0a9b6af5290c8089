"""The add-on manager: its plan and its reading of files by tables, then the loop against an API in memory."""

from __future__ import annotations

import asyncio
import json
import os
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock, patch

import pytest

from apimachinery import errors, yamldoc
from apimachinery.objects import Object
from componentbase import virtualtime
from componentbase.tasks import until_one_returns
from componentbase.virtualtime import VirtualClock
from controllers.addons import folder as files
from controllers.addons.controller import LOOK, QUIET, TICK, AddonController
from controllers.addons.folder import BadManifest
from controllers.addons.plan import (
    DATA,
    ENSURE_EXISTS,
    FIELD_MANAGER,
    MODE_LABEL,
    RECONCILE,
    Applied,
    Desired,
    Key,
    Verb,
    Write,
    compute_plan,
)
from kubeclient import resources as r
from kubeclient.rest import ConnectionFailed, RestClient
from kubeclient.transport import Target
from tests.support.fakeapi.api import FakeApi
from tests.support.fakeapi.server import Call

OURS = [{"manager": FIELD_MANAGER, "operation": "Apply"}]
THEIRS = [{"manager": "kubectl", "operation": "Apply"}, {"manager": FIELD_MANAGER, "operation": "Update"}]
KEY = Key("configmaps", "default", "settings")


def manifest(mode: str | None = RECONCILE, name: str = "settings", **data: str) -> Object:
    labels = {} if mode is None else {MODE_LABEL: mode}
    return {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": name, "labels": labels},
        "data": data,
    }


def stored(mode: str = RECONCILE, version: str = "5", fields: Any = OURS, **meta: Any) -> Object:
    labels = {MODE_LABEL: mode}
    return {"metadata": {"resourceVersion": version, "labels": labels, "managedFields": fields, **meta}}


# -- the plan ------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("want", "live", "applied", "verb"),
    [
        (manifest(), None, None, Verb.APPLY),
        (manifest(), None, Applied(manifest(), "5"), Verb.APPLY),  # deleted since
        (manifest(), stored(), None, Verb.APPLY),  # a new leader has applied nothing yet
        (manifest(), stored(), Applied(manifest(), "5"), None),
        (manifest(), stored(version="6"), Applied(manifest(), "5"), Verb.APPLY),  # changed by someone
        (manifest(a="2"), stored(), Applied(manifest(a="1"), "5"), Verb.APPLY),  # a new manifest
        (manifest(ENSURE_EXISTS), None, None, Verb.CREATE),
        (manifest(ENSURE_EXISTS), stored(ENSURE_EXISTS), None, None),
        (manifest(ENSURE_EXISTS), stored(ENSURE_EXISTS, "6"), Applied(manifest(), "5"), None),
        (manifest(ENSURE_EXISTS), stored(RECONCILE), None, Verb.RELABEL),
        (None, stored(), None, Verb.DELETE),
        (None, stored(ENSURE_EXISTS), None, None),
        (None, stored(fields=THEIRS), None, None),  # labelled by a user, or a copied label
        (None, stored(fields=None), None, None),
        (None, stored(deletionTimestamp="now"), None, None),
    ],
)
def test_the_write_for_one_object(
    want: Object | None, live: Object | None, applied: Applied | None, verb: Verb | None
) -> None:
    wanted = {KEY: Desired(r.CONFIGMAPS, want)} if want else {}
    there = {KEY: live} if live else {}
    done = {KEY: applied} if applied else {}
    assert compute_plan(wanted, there, done, prune=True) == ([Write(verb, KEY)] if verb else [])
    kept = compute_plan(wanted, there, done, prune=False)
    assert kept == ([Write(verb, KEY)] if verb and verb is not Verb.DELETE else [])


def test_keys_do_not_depend_on_how_a_manifest_names_the_namespace() -> None:
    assert Desired(r.CONFIGMAPS, manifest()).key == KEY
    explicit = manifest()
    explicit["metadata"]["namespace"] = "default"
    assert Desired(r.CONFIGMAPS, explicit).key == KEY
    assert Desired(r.NAMESPACES, explicit).key == Key("namespaces", "", "settings")


# -- files ---------------------------------------------------------------------------------------------------

GOOD = f"""\
apiVersion: v1
kind: ConfigMap
metadata:
  name: settings
  labels: {{{MODE_LABEL}: Reconcile}}
data: {{since: "2024-01-01"}}
"""


@pytest.mark.parametrize(
    ("text", "names"),
    [
        (GOOD, ["settings"]),
        ("\ufeff" + GOOD.replace("\n", "\r\n"), ["settings"]),
        (
            f"# only a comment\n---\n{GOOD}---\n---\n{GOOD.replace('settings', 'other')}...\n",
            ["settings", "other"],
        ),
        (
            json.dumps({"apiVersion": "v1", "kind": "List", "items": [yamldoc.parse(GOOD.encode())[0]]}),
            ["settings"],
        ),
        ("", []),
        ("# nothing yet\n", []),
    ],
)
def test_files_are_read_as_people_save_them(text: str, names: list[str]) -> None:
    assert [obj["metadata"]["name"] for obj in files.parse(text.encode())] == names


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("a: [1", "line 1: not YAML: "),
        ("just words", "'just words' is not an object"),
        ("kind: ConfigMap", "line 1: apiVersion: required"),
        ("apiVersion: v1", "line 1: kind: required"),
        ("apiVersion: v1\nkind: ConfigMap", "metadata.name: required"),
        ("apiVersion: v1\nkind: ConfigMap\nmetadata: {name: 5}", "line 3: metadata.name: must be text"),
        (
            GOOD.replace("Reconcile", "Always"),
            f"{MODE_LABEL}: is 'Always', must be Reconcile or EnsureExists",
        ),
        (GOOD.replace(MODE_LABEL, "app"), f"ConfigMap settings has no label {MODE_LABEL}"),
        (GOOD.replace("Reconcile", "true"), f"metadata.labels.{MODE_LABEL}: must be text"),
        (GOOD + "kind: Secret\n", "kind: appears twice, first in line 2"),
        (GOOD + "---\n" + GOOD, "ConfigMap settings is defined twice"),
    ],
)
def test_a_bad_file_says_what_is_wrong(text: str, why: str) -> None:
    with pytest.raises(BadManifest, match=why):
        files.parse(text.encode())


def test_each_bad_file_is_named_and_the_others_are_read(tmp_path: Path) -> None:
    (tmp_path / "below").mkdir()
    (tmp_path / "a.yaml").write_text(GOOD)
    (tmp_path / "b.yml").write_text("a: [1")
    (tmp_path / "below" / "c.json").write_text(GOOD)
    for ignored in (".a.yaml.new", ".hidden.yaml", "a.yaml~", "README.md"):
        (tmp_path / ignored).write_text("kind: [")
    contents = files.read(tmp_path)
    assert list(contents.addons) == ["a.yaml"]
    assert contents.flaws.keys() == {"b.yml", "below/c.json"}
    assert contents.flaws["below/c.json"] == "ConfigMap settings is also in a.yaml"


def test_the_stamp_shows_every_change(tmp_path: Path) -> None:
    folder = tmp_path / "addons"
    assert files.stamp(folder) is None
    folder.mkdir()
    seen = [files.stamp(folder)]

    def changed(how: Callable[[], object]) -> None:
        how()
        seen.append(files.stamp(folder))
        assert seen.count(seen[-1]) == 1

    file = folder / "a.yaml"
    changed(lambda: file.write_text("a"))
    changed(lambda: os.utime(file, ns=(1, 1)))
    changed(lambda: file.rename(folder / "b.yaml"))
    changed(lambda: (folder / "b.yaml").write_text("abc"))


# -- the loop ------------------------------------------------------------------------------------------------


class ApplyingApi(FakeApi):
    """The API in memory, which notes the field manager of an apply patch."""

    def _handle(self, call: Call) -> Object:
        if "apply" in call.content_type:
            assert call.query == {"fieldManager": FIELD_MANAGER, "force": "true"}
            call.body["metadata"]["managedFields"] = OURS
        return super()._handle(call)


class Cluster:
    """One leader at work on a folder."""

    def __init__(self, folder: Path) -> None:
        self.folder, self.api, self.clock = folder, ApplyingApi(), VirtualClock()

    def save(self, name: str, *objects: Object) -> None:
        (self.folder / name).write_bytes(b"---\n".join(map(yamldoc.write, objects)))

    def data(self, name: str = "settings") -> Any:
        found = self.api.get(r.CONFIGMAPS, name, "default")
        return None if found is None else found["data"]

    def change(self, name: str = "settings", **data: str) -> None:
        found = self.api.get(r.CONFIGMAPS, name, "default")
        assert found is not None
        self.api.put(r.CONFIGMAPS, {**found, "data": data})

    def run(self, scenario: Callable[[], Awaitable[None]]) -> None:
        """Run a manager, and start the scenario after the manager's first comparison."""

        async def delayed() -> None:
            await asyncio.sleep(TICK / 2)
            await scenario()

        async def work() -> None:
            async with RestClient(Target("http://api"), transport=self.api, clock=self.clock) as client:
                await until_one_returns(AddonController(client, self.folder, self.clock).run(), delayed())

        virtualtime.run(work(), self.clock)


@pytest.fixture
def cluster(tmp_path: Path) -> Cluster:
    return Cluster(tmp_path)


@pytest.mark.parametrize(("discovery", "wait"), [(1, 0), (3, 45)])
def test_a_new_leader_gives_way_if_the_api_is_slow(tmp_path: Path, discovery: int, wait: int) -> None:
    clock = VirtualClock()
    controller = AddonController(Mock(), tmp_path, clock)
    slow, tick = AsyncMock(side_effect=lambda _: clock.advance(discovery)), AsyncMock()

    async def scenario() -> None:
        async with asyncio.TaskGroup() as group:
            running = group.create_task(controller.run())
            await clock.settle()
            assert tick.called is (wait == 0)
            clock.advance(wait)
            await clock.settle()
            assert tick.called
            running.cancel()

    with patch("controllers.addons.controller.discover", slow), patch.object(controller, "_tick", tick):
        virtualtime.run(scenario(), clock)


def test_objects_are_made_restored_and_removed(cluster: Cluster) -> None:
    cluster.save("a.yaml", manifest(a="1"), manifest(ENSURE_EXISTS, "once", a="1"))

    async def scenario() -> None:
        assert (cluster.data(), cluster.data("once")) == ({"a": "1"}, {"a": "1"})
        cluster.change(a="2")
        cluster.change("once", a="2")
        await asyncio.sleep(LOOK)
        assert (cluster.data(), cluster.data("once")) == ({"a": "1"}, {"a": "2"})
        for name in ("settings", "once"):
            cluster.api.drop(r.CONFIGMAPS, name, "default")
        await asyncio.sleep(LOOK)
        assert (cluster.data(), cluster.data("once")) == ({"a": "1"}, {"a": "1"})
        (cluster.folder / "a.yaml").unlink()
        await asyncio.sleep(QUIET + TICK)
        assert (cluster.data(), cluster.data("once")) == (None, {"a": "1"})

    cluster.run(scenario)


def of_kind(gvr: r.GVR, name: str, **fields: object) -> Object:
    metadata = {"name": name, "labels": {MODE_LABEL: RECONCILE}}
    return {"apiVersion": gvr.api_version, "kind": gvr.kind, "metadata": metadata, **fields}


@pytest.mark.parametrize("gvr", DATA, ids=lambda gvr: gvr.kind)
def test_an_object_with_data_outlives_its_manifest(gvr: r.GVR) -> None:
    assert compute_plan({}, {Key(gvr.qualified, "", "data"): stored()}, {}, prune=True) == []


def test_no_claim_goes_with_its_owner(cluster: Cluster) -> None:
    policy = {"persistentVolumeClaimRetentionPolicy": {"whenDeleted": "Delete"}}
    cluster.save("a.yaml", of_kind(r.STATEFULSETS, "db", spec=policy), manifest(), manifest(name="of-a-pod"))

    def owned(gvr: r.GVR, name: str, owner_kind: r.GVR, owner: str) -> None:
        uid = cluster.api.get(owner_kind, owner, "default")["metadata"]["uid"]
        reference = {"apiVersion": owner_kind.api_version, "kind": owner_kind.kind, "name": owner, "uid": uid}
        cluster.api.put(
            gvr, {"metadata": {"name": name, "namespace": "default", "ownerReferences": [reference]}}
        )

    async def scenario() -> None:
        owned(r.PERSISTENTVOLUMECLAIMS, "data-db-0", r.STATEFULSETS, "db")
        owned(r.SECRETS, "between", r.CONFIGMAPS, "settings")
        owned(r.PERSISTENTVOLUMECLAIMS, "indirect", r.SECRETS, "between")
        owned(r.PODS, "worker", r.CONFIGMAPS, "of-a-pod")
        owned(r.PERSISTENTVOLUMECLAIMS, "ephemeral", r.PODS, "worker")
        (cluster.folder / "a.yaml").unlink()
        await asyncio.sleep(QUIET + 3 * LOOK)
        assert cluster.api.get(r.STATEFULSETS, "db", "default") is None
        claim = cluster.api.get(r.PERSISTENTVOLUMECLAIMS, "data-db-0", "default")
        assert not claim["metadata"].get("ownerReferences")
        assert (cluster.data(), cluster.data("of-a-pod")) == ({}, None)

    cluster.run(scenario)


def test_an_object_without_a_mode_is_taken_over(cluster: Cluster) -> None:
    cluster.api.put(
        r.CONFIGMAPS, {**manifest(None, a="1"), "metadata": {"name": "settings", "namespace": "default"}}
    )
    cluster.save("a.yaml", manifest(ENSURE_EXISTS, a="2"))
    cluster.run(lambda: asyncio.sleep(LOOK))
    found = cluster.api.get(r.CONFIGMAPS, "settings", "default")
    assert found is not None
    assert (found["data"], found["metadata"]["labels"]) == ({"a": "1"}, {MODE_LABEL: ENSURE_EXISTS})


def test_a_quiet_cluster_gets_no_requests(cluster: Cluster) -> None:
    cluster.save("a.yaml", manifest(a="1"))

    async def scenario() -> None:
        await asyncio.sleep(3 * QUIET)
        cluster.api.writes.clear()
        reads = []
        send = cluster.api.send
        cluster.api.send = lambda request: (reads.append(request.target), send(request))[1]  # type: ignore
        await asyncio.sleep(6 * LOOK)
        assert not cluster.api.writes
        assert reads == []
        cluster.change(a="2")
        await asyncio.sleep(TICK)
        assert cluster.data() == {"a": "1"}

    cluster.run(scenario)


@pytest.mark.parametrize("error", [errors.bad_request("no"), ConnectionFailed("no")])
def test_a_failed_write_is_repeated_although_nothing_changes(cluster: Cluster, error: Exception) -> None:
    def refuse(method: str, path: str) -> None:
        raise error

    cluster.api.before = refuse
    cluster.save("a.yaml", manifest(a="1"))

    async def scenario() -> None:
        await asyncio.sleep(6 * LOOK)
        assert cluster.data() is None
        cluster.api.before = lambda method, path: None
        await asyncio.sleep(LOOK)
        assert cluster.data() == {"a": "1"}

    cluster.run(scenario)


def test_an_object_is_created_when_its_kind_appears_later(cluster: Cluster) -> None:
    widgets = r.GVR("example.com", "v1", "widgets", True, "Widget")
    cluster.save("a.yaml", {**manifest(), "apiVersion": "example.com/v1", "kind": "Widget"})

    async def scenario() -> None:
        await asyncio.sleep(6 * LOOK)
        cluster.api.kinds["example.com", "v1", "widgets"] = widgets
        await asyncio.sleep(LOOK)
        assert cluster.api.get(widgets, "settings", "default") is not None

    cluster.run(scenario)


def test_a_file_that_turns_bad_keeps_its_objects(cluster: Cluster) -> None:
    cluster.save("a.yaml", manifest(a="1"))
    cluster.save("b.yaml", manifest(name="other"))

    async def scenario() -> None:
        await asyncio.sleep(2 * QUIET)
        (cluster.folder / "a.yaml").write_text("kind: [")
        (cluster.folder / "b.yaml").unlink()
        await asyncio.sleep(2 * LOOK)
        assert cluster.data() == {"a": "1"} and cluster.data("other") == {}
        cluster.save("a.yaml", manifest(a="2"))
        await asyncio.sleep(2 * LOOK)
        assert cluster.data() == {"a": "2"} and cluster.data("other") is None

    cluster.run(scenario)


def test_a_file_that_is_away_for_a_moment_costs_nothing(cluster: Cluster) -> None:
    cluster.save("a.yaml", manifest(a="1"))

    async def scenario() -> None:
        await asyncio.sleep(2 * QUIET)
        before = cluster.api.get(r.CONFIGMAPS, "settings", "default")
        (cluster.folder / "a.yaml").rename(cluster.folder / "a.yaml~")
        await asyncio.sleep(QUIET - TICK)
        (cluster.folder / "a.yaml~").rename(cluster.folder / "a.yaml")
        await asyncio.sleep(2 * QUIET)
        assert cluster.api.get(r.CONFIGMAPS, "settings", "default") == before

    cluster.run(scenario)


def test_without_its_folder_the_manager_does_nothing(cluster: Cluster) -> None:
    cluster.save("a.yaml", manifest())

    async def scenario() -> None:
        cluster.folder.rename(cluster.folder.with_name("away"))
        await asyncio.sleep(2 * LOOK)
        assert cluster.data() == {}

    cluster.run(scenario)


def test_a_new_leader_removes_what_the_last_one_applied(cluster: Cluster) -> None:
    cluster.save("a.yaml", manifest(), manifest(name="copied"))
    cluster.run(lambda: asyncio.sleep(0))
    copy = cluster.api.get(r.CONFIGMAPS, "copied", "default")
    assert copy is not None
    cluster.api.put(r.CONFIGMAPS, {**copy, "metadata": {**copy["metadata"], "managedFields": THEIRS}})
    (cluster.folder / "a.yaml").unlink()
    cluster.run(lambda: asyncio.sleep(QUIET + TICK))
    assert cluster.data() is None and cluster.data("copied") == {}


def test_a_kind_that_comes_later_and_a_refused_write_do_not_stop_the_others(cluster: Cluster) -> None:
    widget = {**manifest(), "apiVersion": "example.com/v1", "kind": "Widget"}
    refused = manifest(name="refused")

    def before(method: str, path: str) -> None:
        if path.endswith("/refused"):
            raise errors.bad_request("no")

    cluster.api.before = before
    cluster.save("a.yaml", widget, refused, manifest(a="1"))
    cluster.save("b.yaml", manifest(name="other"))

    async def scenario() -> None:
        assert cluster.data() == {"a": "1"}
        (cluster.folder / "b.yaml").unlink()
        await asyncio.sleep(QUIET + TICK)
        assert cluster.data("other") is None

    cluster.run(scenario)


@pytest.mark.parametrize(("gvr", "text"), [(r.CONFIGMAPS, "configmaps own/a"), (r.NODES, "nodes a")])
def test_the_key_has_a_namespace_only_for_a_namespaced_kind(gvr: r.GVR, text: str) -> None:
    assert str(Desired(gvr, {"metadata": {"name": "a", "namespace": "own"}}).key) == text
