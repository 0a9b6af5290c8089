"""A case is a schema with some writes. This makes one from a seed, plays it on a server, and shrinks it."""

from __future__ import annotations

import asyncio
import itertools
import json
from collections.abc import Iterator
from random import Random
from typing import Any

import httpx

from apimachinery.objects import Object
from tests.real.crds import schemas, values

CRDS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
STRICT = "v1"
LOOSE = "v1alpha1"  # has no checks of values
VERBS = ("update", "update", "update status", "patch", "apply", "apply", "apply status")
_NUMBERS = itertools.count()


def generate(seed: int) -> Object:
    random = Random(seed)
    schema = schemas.Generator(random).root()
    careless = values.Generator(random, mistakes=0.03)
    stored = values.Generator(random, mistakes=0).object(schema)
    steps = [
        {"verb": "create", "name": "first", "body": careless.object(schema)},
        {"verb": "apply", "name": "second", "body": careless.object(schema)},
        {"verb": "create", "version": LOOSE, "body": stored},
        {"verb": "update status", "version": LOOSE, "body": stored},
    ]
    for verb in random.choices(VERBS, k=8):
        part = "status" if verb.endswith("status") else "spec"
        body = {**stored, part: careless.changed(stored.get(part), schema["properties"][part])}
        steps.append({"verb": verb, "body": body, "force": random.random() < 0.7})
    return {"schema": schema, "steps": steps}


def _definition(group: str, case: Object) -> Object:
    loose = case.get("loose") or schemas.without_value_checks(case["schema"])
    versions = [
        {
            "name": name,
            "served": True,
            "storage": name == STRICT,
            "subresources": {"status": {}},
            "schema": {"openAPIV3Schema": its_schema},
        }
        for name, its_schema in ((STRICT, case["schema"]), (LOOSE, loose))
    ]
    names = {"plural": "things", "kind": "Thing"}
    return {
        "metadata": {"name": f"things.{group}"},
        "spec": {"group": group, "scope": "Cluster", "names": names, "versions": versions},
    }


async def play(client: httpx.AsyncClient, case: Object) -> list[Object]:
    """The response to the CRD, and to each step if the CRD was accepted."""
    group = f"g{next(_NUMBERS)}.example.com"
    created = await client.post(CRDS, json=_definition(group, case))
    if created.is_error:
        return [_recorded(created, group)]
    pause = 0.005
    async with asyncio.timeout(120):
        while (await client.get(f"/apis/{group}/{STRICT}/things/none")).text.count('"none"') == 0:
            await asyncio.sleep(pause)
            pause = min(pause * 10, 2)
    responses: list[Object] = [{"code": created.status_code, "body": {}, "warnings": _warnings(created)}]
    resource_version = "1"
    for step in case["steps"]:
        response = await _send(client, group, step, resource_version)
        async with asyncio.timeout(120):
            while response.status_code == 503:  # the real server is replacing the handler of this CRD
                await asyncio.sleep(0.5)
                response = await _send(client, group, step, resource_version)
        if response.is_success:
            resource_version = response.json()["metadata"]["resourceVersion"]
        responses.append(_recorded(response, group))
    await client.delete(f"{CRDS}/things.{group}")
    return responses


async def _send(client: httpx.AsyncClient, group: str, step: Object, resource_version: str) -> httpx.Response:
    verb, _, subresource = step["verb"].partition(" ")
    api_version = f"{group}/{step.get('version', STRICT)}"
    name = step.get("name", "kept")
    body = {"apiVersion": api_version, "kind": "Thing", "metadata": {}, **step["body"]}
    body["metadata"] = {**body["metadata"], "name": name}
    collection = f"/apis/{api_version}/things"
    path = f"{collection}/{name}/{subresource}".rstrip("/")
    query = {"fieldManager": verb}
    if verb == "create":
        return await client.post(collection, json=body, params=query)
    if verb == "update":
        body["metadata"]["resourceVersion"] = resource_version
        return await client.put(path, json=body, params=query)
    if verb == "apply" and step.get("force"):
        query["force"] = "true"
    media = "application/apply-patch+yaml" if verb == "apply" else "application/merge-patch+json"
    return await client.patch(path, json=body, params=query, headers={"Content-Type": media})


def _warnings(response: httpx.Response) -> list[str]:
    return response.headers.get_list("Warning")


def _recorded(response: httpx.Response, group: str) -> Object:
    body = json.loads(response.text.replace(group, "example.com"))
    return {"code": response.status_code, "body": body, "warnings": _warnings(response)}


def smaller(case: Object) -> Iterator[Object]:
    """The cases that lack one step, one field or one keyword of the schema."""
    steps = case["steps"]
    for index in reversed(range(len(steps))):
        yield {**case, "steps": steps[:index] + steps[index + 1 :]}
    for name in (*schemas.FIELDS, "spec", "status", "default", "nullable", *sorted(schemas.VALUE_CHECKS)):
        if (without := _without(case, name)) != case:
            yield without


def _without(value: Any, name: str) -> Any:
    if isinstance(value, dict):
        return {key: _without(part, name) for key, part in value.items() if key != name}
    if isinstance(value, list):
        return [_without(item, name) for item in value if item != name]
    return value
