"""Today's API server migrates the objects that a release's server has stored. These tests need no cluster."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from apimachinery.objects import Object
from apiserver.storage.interface import PREFIX
from apiserver.storage.migration import MAX_INT32
from deploy.access.api import MERGE
from etcdlite.client import EtcdClient
from tests.etcdlite.server import members
from tests.released import stored
from tests.released.version import TODAY, Version

pytestmark = pytest.mark.slow
IMMUTABLE = "/api/v1/namespaces/default/secrets/old"
CLASS = "/apis/networking.k8s.io/v1/ingressclasses/old"
DEPLOYMENT = "/apis/apps/v1/namespaces/default/deployments/old"
TEMPLATE = {"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [{"name": "c", "image": "i"}]}}
OBJECTS: dict[str, Object] = {
    IMMUTABLE: {"immutable": True, "data": {"k": "YWJj\n"}},
    CLASS: {"spec": {"controller": "example.com/old"}},
    DEPLOYMENT: {"spec": {"selector": {"matchLabels": {"a": "b"}}, "template": TEMPLATE}},
}


async def value_in(etcd: str, key: str) -> bytes:
    async with EtcdClient([etcd], timeout=60) as client:
        return bytes((await client.range(f"{PREFIX}{key}".encode())).kvs[0].value)


@pytest.mark.parametrize("program", ["etcdlite", pytest.param("etcd", marks=pytest.mark.needs("etcd"))])
@pytest.mark.parametrize("release", ["c2e36aa"], indirect=True)
def test_they_are_written_back_once(release: Version, program: str, tmp_path: Path) -> None:
    with members.serving(program, tmp_path / "store") as etcd:
        with stored.apiserver(release, etcd, tmp_path) as api:
            for path, fields in OBJECTS.items():
                api.request("POST", path.removesuffix("/old"), {"metadata": {"name": "old"}, **fields})
            api.request("PATCH", f"{DEPLOYMENT}/scale", {"spec": {"replicas": 3 << 30}}, MERGE)
            before = {path: api.get(path) for path in OBJECTS}
        assert (
            before[IMMUTABLE]["data"] == {"k": "YWJj\n"} and before[DEPLOYMENT]["spec"]["replicas"] == 3 << 30
        )

        with stored.apiserver(TODAY, etcd, tmp_path) as api:
            after = {path: api.get(path) for path in OBJECTS}
        assert (
            after[IMMUTABLE]["data"] == {"k": "YWJj"} and after[DEPLOYMENT]["spec"]["replicas"] == MAX_INT32
        )
        for path in OBJECTS:
            assert after[path]["metadata"]["uid"] == before[path]["metadata"]["uid"]
            assert after[path]["metadata"]["resourceVersion"] != before[path]["metadata"]["resourceVersion"]
        assert asyncio.run(value_in(etcd, "secrets/default/old")).startswith(b"k8s:enc:")
        assert b"example.com/old" in asyncio.run(value_in(etcd, "ingressclasses/old"))

        with stored.apiserver(TODAY, etcd, tmp_path) as api:
            assert {path: api.get(path) for path in OBJECTS} == after
            api.request("PATCH", IMMUTABLE, {"metadata": {"labels": {"a": "b"}}}, MERGE)
