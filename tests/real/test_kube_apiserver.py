"""Checks that need only the real kube-apiserver. They share one, so each writes only objects of its own."""

from __future__ import annotations

import asyncio
import contextlib
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from apimachinery.schema import enums
from kubeclient.resources import CONFIGMAPS, NAMESPACES
from kubeclient.rest import RestClient
from tests.apiserver.devserver import Running
from tests.apiserver.extensions.crds import CRDS
from tests.apiserver.kinds.devicesteps import STEPS
from tests.apiserver.storage.foreignvalues import CASES, CRD, PEARS
from tests.e2e.cluster import eventually
from tests.real import servers
from tests.real.access.client import Client

pytestmark = pytest.mark.needs("kube-apiserver", "etcdctl")
GATES = "--feature-gates=DRADeviceTaints=true,DRAPartitionableDevices=true"  # off in 1.34


@pytest.fixture(scope="module")
def real(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Running]:
    with servers.real(tmp_path_factory.mktemp("real"), GATES) as running:
        yield running


def test_we_have_each_enumerated_value_of_its_openapi_document(real: Running) -> None:
    """The real server may be older, so we may have more."""
    with servers.client_of(real.admin) as client:
        definitions = client.get("/openapi/v2").json()["definitions"]
    theirs = {
        f"{owner}.{name}": set(values)
        for owner, schema in definitions.items()
        for name, field in schema.get("properties", {}).items()
        if (values := (field.get("items") or field.get("additionalProperties") or field).get("enum"))
    }
    missing = {path: values - set(enums.load().get(path, ())) for path, values in theirs.items()}
    assert theirs and {path: values for path, values in missing.items() if values} == {}


def test_slices_and_claims_have_the_outcomes_that_the_quick_tests_expect(
    real: Running, tmp_path: Path
) -> None:
    with contextlib.closing(Client(real, tmp_path / "unused")) as api:
        for step in STEPS:
            response, document = api.send(step.method, step.path, step.body)
            step.check(response.status, document)


def test_each_watch_of_our_client_gets_more_than_its_http2_window(real: Running) -> None:
    names = ["a", "b", "c"]

    async def seen(client: RestClient) -> list[str]:
        events = client.watch(CONFIGMAPS, "watched", resource_version="0", bookmarks=False)
        async with contextlib.aclosing(events):
            return sorted([(await anext(events)).object["metadata"]["name"] for _ in names])

    async def main() -> None:
        async with RestClient.from_kubeconfig(real.admin) as client:
            await client.create(NAMESPACES, {"metadata": {"name": "watched"}})
            for name in names:
                body = {"metadata": {"name": name}, "data": {"key": "x" * 700_000}}
                await client.create(CONFIGMAPS, body, "watched")
            assert await asyncio.gather(*(seen(client) for _ in range(5))) == [names] * 5

    asyncio.run(main())


def test_it_serves_foreign_values_in_etcd_as_the_quick_tests_expect(real: Running) -> None:
    served = {}
    with servers.client_of(real.admin) as client:
        client.post(CRDS, json=CRD).raise_for_status()
        eventually("the CRD is served", lambda: client.get(PEARS).is_success)
        for name, case in CASES.items():
            put = [*servers.etcdctl(real), "put", case.key]
            subprocess.run(put, input=case.value, check=True, timeout=60)
            served[name] = case.fields_of(client.get(case.path).raise_for_status().json())
    assert served == {name: case.expected for name, case in CASES.items()}
