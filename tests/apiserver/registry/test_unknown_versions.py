"""Writes of objects whose managedFields name a version that their kind lacks, on both API servers."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import httpx
import pytest

from apimachinery.objects import Object
from componentbase import tlsutil
from tests.apiserver.devserver import Running
from tests.apiserver.harness import Harness, run
from tests.real import servers
from tests.support.needs import version_of
from tests.support.polling import poll_async

CRDS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"
CORE_EVENTS = "/api/v1/namespaces/default/events"
NEW_EVENTS = "/apis/events.k8s.io/v1/namespaces/default/events"
CURRENT, UNSERVED, REMOVED = "example.com/v1", "example.com/v1beta1", "example.com/v1alpha1"
THINGS = f"/apis/{CURRENT}/things"
APPLY = {"content-type": "application/apply-patch+yaml"}
MERGE = {"content-type": "application/merge-patch+json"}
REFUSED = f"500 request to convert CR to an invalid group/version: {REMOVED}"
UNCHANGED = ["current", "old"]  # before 1.37, these writes dropped all managers

# The error of each write, or the managers after it. Before it, a thing has the managers `old` and `current`.
EXPECTED: dict[str, str | list[str]] = {
    "apply": REFUSED,
    "apply-by-force": REFUSED,
    "apply-by-the-old-manager": REFUSED,
    "apply-status": REFUSED,
    "apply-scale": ["current", "new"],
    "apply-with-an-unserved-version": ["current", "new", "old"],
    "update": UNCHANGED,
    "update-without-a-change": UNCHANGED,
    "update-that-removes-the-entry": ["current"],
    "patch": UNCHANGED,
    "patch-status": UNCHANGED,
    "patch-scale": ["current", "new"],
    "create": [],
    "built-in-create": ["new"],
    "built-in-update-without-a-change": ["current"],
    "core-event-in-the-new-group": ["new"],
    "new-event-in-the-core-group": ["new"],
}


def version(api_version: str, *, served: bool = True) -> Object:
    scale = {"specReplicasPath": ".spec.replicas", "statusReplicasPath": ".status.replicas"}
    return {
        "name": api_version.partition("/")[2],
        "served": served,
        "storage": api_version == CURRENT,
        "subresources": {"status": {}, "scale": scale},
        "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}},
    }


def thing(name: str, api_version: str = CURRENT, **parts: Any) -> Object:
    return {"apiVersion": api_version, "kind": "Thing", "metadata": {"name": name}, **parts}


def entry(api_version: str) -> Object:
    fields: Object = {"f:metadata": {"f:labels": {"f:old": {}}}}
    identity = {"manager": "old", "operation": "Update", "apiVersion": api_version}
    return {**identity, "fieldsType": "FieldsV1", "fieldsV1": fields}


async def wait_for_code(client: httpx.AsyncClient, api_version: str, code: int) -> None:
    async def has_the_code() -> bool:
        return (await client.get(f"/apis/{api_version}/things")).status_code == code

    await poll_async(has_the_code, pause=0.02)


async def prepare(client: httpx.AsyncClient) -> None:
    """Make one thing for each write, and then take the version of its manager `old` away."""
    versions = [version(CURRENT), version(UNSERVED), version(REMOVED)]
    names = {"plural": "things", "kind": "Thing"}
    spec = {"group": "example.com", "scope": "Cluster", "names": names, "versions": versions}
    definition = {"metadata": {"name": "things.example.com"}, "spec": spec}
    (await client.post(CRDS, json=definition)).raise_for_status()
    await wait_for_code(client, REMOVED, 200)
    for name in EXPECTED:
        old_version = UNSERVED if "unserved" in name else REMOVED
        for manager, body in (
            ("old", thing(name, old_version, spec={"old": 1})),
            ("current", thing(name, spec={"current": 1, "replicas": 1})),
        ):
            path = f"/apis/{body['apiVersion']}/things/{name}?fieldManager={manager}"
            (await client.patch(path, json=body, headers=APPLY)).raise_for_status()
    fewer = {"spec": {"versions": [version(CURRENT), version(UNSERVED, served=False)]}}
    (await client.patch(f"{CRDS}/things.example.com", json=fewer, headers=MERGE)).raise_for_status()
    await wait_for_code(client, REMOVED, 404)
    await wait_for_code(client, CURRENT, 200)


class Writes:
    """Sends the writes, and notes their outcomes."""

    def __init__(self, client: httpx.AsyncClient) -> None:
        self.client = client
        self.outcomes: dict[str, str | list[str]] = {}

    async def note(self, name: str, response: httpx.Response, path: str) -> None:
        if response.is_error:
            self.outcomes[name] = f"{response.status_code} {response.json()['message']}"
        else:
            entries = (await self.client.get(path)).json()["metadata"].get("managedFields", ())
            self.outcomes[name] = sorted(entry["manager"] for entry in entries)

    async def patch(self, name: str, body: Object, subresource: str = "", **options: str) -> None:
        path = f"{THINGS}/{name}"
        headers = APPLY if name.startswith("apply") else MERGE
        query = {"fieldManager": "new", **options}
        response = await self.client.patch(path + subresource, json=body, params=query, headers=headers)
        await self.note(name, response, path)

    async def put(self, name: str, path: str, body: Object) -> None:
        await self.note(name, await self.client.put(f"{path}?fieldManager=new", json=body), path)

    async def create(self, name: str, collection: str, body: Object, api_version: str) -> None:
        metadata = {"name": "copy", "labels": {"old": "1"}, "managedFields": [entry(api_version)]}
        response = await self.client.post(
            f"{collection}?fieldManager=new", json={**body, "metadata": metadata}
        )
        await self.note(name, response, f"{collection}/copy")

    async def patch_things(self) -> None:
        for name in ("apply", "apply-with-an-unserved-version", "patch"):
            await self.patch(name, thing(name, spec={"new": 1}))
        await self.patch("apply-by-force", thing("apply-by-force", spec={"old": 2}), force="true")
        await self.patch("apply-by-the-old-manager", thing("apply-by-the-old-manager"), fieldManager="old")
        for name in ("apply-status", "patch-status"):
            await self.patch(name, thing(name, status={"new": 1}), "/status")
        scale = thing("apply-scale", "autoscaling/v1", kind="Scale", spec={"replicas": 1})
        await self.patch("apply-scale", scale, "/scale")
        await self.patch("patch-scale", {"spec": {"replicas": 2}}, "/scale")

    async def update_things(self) -> None:
        for name in ("update", "update-without-a-change", "update-that-removes-the-entry"):
            path = f"{THINGS}/{name}"
            body = (await self.client.get(path)).json()
            if name == "update":
                body["spec"]["new"] = 1
            if name == "update-that-removes-the-entry":
                entries = body["metadata"]["managedFields"]
                entries[:] = [entry for entry in entries if entry["apiVersion"] == CURRENT]
            await self.put(name, path, body)
        await self.create("create", THINGS, thing("copy"), REMOVED)

    async def write_config_maps(self) -> None:
        await self.create("built-in-create", CONFIG_MAPS, {"data": {"new": "1"}}, "v9")
        body: Object = {"metadata": {"name": "kept", "labels": {"old": "1"}}}
        body = (await self.client.post(f"{CONFIG_MAPS}?fieldManager=current", json=body)).json()
        body["metadata"]["managedFields"].append(entry("v9"))
        await self.put("built-in-update-without-a-change", f"{CONFIG_MAPS}/kept", body)

    async def write_events(self) -> None:
        """Events are served in two groups, and neither knows the version of the other."""
        pod = {"kind": "Pod", "namespace": "default", "name": "web"}
        core = {"involvedObject": pod}
        new = {"regarding": pod, "type": "Normal", "reason": "Started", "action": "Start"}
        new |= {"eventTime": "2026-01-01T00:00:00.000000Z"}
        new |= {"reportingController": "example.com/test", "reportingInstance": "test"}
        for name, first, second, body in (
            ("core-event-in-the-new-group", CORE_EVENTS, NEW_EVENTS, core),
            ("new-event-in-the-core-group", NEW_EVENTS, CORE_EVENTS, new),
        ):
            event = {"metadata": {"name": name}, **body}
            (await self.client.post(f"{first}?fieldManager=old", json=event)).raise_for_status()
            event = (await self.client.get(f"{second}/{name}")).json()
            event["metadata"]["labels"] = {"new": "1"}
            await self.put(name, f"{second}/{name}", event)


async def play(client: httpx.AsyncClient) -> dict[str, str | list[str]]:
    await prepare(client)
    writes = Writes(client)
    await writes.patch_things()
    await writes.update_things()
    await writes.write_config_maps()
    await writes.write_events()
    return writes.outcomes


def test_our_server() -> None:
    async def check(api: Harness) -> None:
        assert await play(api.client) == EXPECTED

    run(check)


@pytest.mark.slow
@pytest.mark.needs("etcd", "kube-apiserver")
def test_the_real_server(tmp_path: Path) -> None:
    async def check(server: Running) -> None:
        tls = tlsutil.client_context(*map(server.inventory.path, ("ca.pem", "admin.pem", "admin-key.pem")))
        url = f"https://127.0.0.1:{server.port}"
        async with httpx.AsyncClient(base_url=url, verify=tls, trust_env=False, timeout=60) as client:
            outcomes = await play(client)
        dropped = {name: [] for name, managers in EXPECTED.items() if managers is UNCHANGED}
        assert outcomes == (EXPECTED | dropped if version_of("kube-apiserver") < (1, 37) else EXPECTED)

    with servers.real(tmp_path) as server:
        asyncio.run(check(server))
