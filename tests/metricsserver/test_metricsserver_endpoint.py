"""The EndpointSlice of the Service names the leader, even if another server overwrites it."""

from __future__ import annotations

import asyncio

from apimachinery.objects import Object
from metricsserver.endpoint import Endpoint, leads_alike, owned, slice_of
from tests.kubeclient.loops import eventually, on_loop
from tests.support.fakeapi.api import FakeApi, running
from tests.support.fakeapi.server import Call

SLICES = "/apis/discovery.k8s.io/v1/namespaces/kube-system/endpointslices"
PATH = f"{SLICES}/metrics-server"
SERVICES = "/api/v1/namespaces/kube-system/services"
SERVICE = {"metadata": {"name": "metrics-server", "namespace": "kube-system", "uid": "ours"}, "spec": {}}


class Applying(FakeApi):
    """Checks the options of each apply patch."""

    def _handle(self, call: Call) -> Object:
        if call.method == "PATCH":
            assert (call.query["fieldManager"], call.query["force"]) == ("metrics-server", "true")
        return super()._handle(call)

    def addresses(self) -> list[str]:
        found = self.objects.get(PATH, {}).get("endpoints", [])
        return [address for each in found for address in each["addresses"]]

    def patches(self) -> int:
        return sum(method == "PATCH" for method, _ in self.requests)


def of(address: str) -> Object:
    return slice_of("kube-system", "metrics-server", address, 4443)


FORMER = owned(of("10.240.0.12"), SERVICE) or {}


def test_the_slice_leads_to_one_server_of_the_service() -> None:
    made = of("10.240.0.11")
    assert made["metadata"]["labels"]["kubernetes.io/service-name"] == "metrics-server"
    assert (made["addressType"], made["ports"][0]["port"]) == ("IPv4", 4443)
    assert [each["addresses"] for each in made["endpoints"]] == [["10.240.0.11"]]
    assert of("fd00::1")["addressType"] == "IPv6"


def test_slices_are_alike_when_they_lead_alike() -> None:
    wanted = of("10.240.0.11")
    stored = {**wanted, "metadata": {**wanted["metadata"], "resourceVersion": "7", "generation": 1}}
    assert leads_alike(stored, wanted)
    assert not leads_alike(None, wanted)
    assert not leads_alike(of("10.240.0.12"), wanted)
    assert not leads_alike({**wanted, "endpoints": None}, wanted)
    assert not leads_alike({**wanted, "ports": [{"name": "https", "port": 1}]}, wanted)
    assert not leads_alike({**wanted, "metadata": {"name": "metrics-server", "labels": {}}}, wanted)


def test_the_slice_goes_with_our_service_and_leaves_another_alone() -> None:
    released = of("10.240.0.11")
    wanted = owned(released, SERVICE)
    assert wanted and wanted["metadata"]["ownerReferences"][0]["uid"] == "ours"
    assert not leads_alike(released, wanted), "a slice without an owner gets one"
    assert owned(released, None) is None
    assert owned(released, SERVICE | {"spec": {"selector": {"k8s-app": "metrics-server"}}}) is None


def test_what_a_leader_of_the_past_writes_does_not_stay() -> None:
    async def scenario() -> None:
        async with running(Applying()) as (api, client):
            assert isinstance(api, Applying)
            api.store(SERVICES, SERVICE)
            async with asyncio.TaskGroup() as group:
                keeping = group.create_task(Endpoint(client, of("10.240.0.11")).keep())
                await eventually(lambda: api.addresses() == ["10.240.0.11"])
                await eventually(lambda: api.watchers == 2)
                api.store(SLICES, FORMER)
                await eventually(lambda: api.addresses() == ["10.240.0.11"])
                api.remove(PATH)
                await eventually(lambda: api.addresses() == ["10.240.0.11"])
                keeping.cancel()

    on_loop(scenario)


def test_a_slice_that_is_right_is_not_written_and_a_refusal_is_tried_again() -> None:
    async def scenario() -> None:
        async with running(Applying()) as (api, client):
            assert isinstance(api, Applying)
            api.store(SERVICES, SERVICE)
            api.responses.append((503, {}, {"kind": "Status", "code": 503, "reason": "ServiceUnavailable"}))
            async with asyncio.TaskGroup() as group:
                keeping = group.create_task(Endpoint(client, of("10.240.0.11")).keep())
                await eventually(lambda: api.addresses() == ["10.240.0.11"] and api.watchers == 2)
                written = api.patches()
                api.objects[PATH]["metadata"]["annotations"] = {"seen": "yes"}
                api.store(SLICES, api.objects[PATH])
                api.store(SLICES, FORMER)
                await eventually(lambda: api.addresses() == ["10.240.0.11"])
                assert api.patches() == written + 1, "the annotation alone changes nothing"
                keeping.cancel()

    on_loop(scenario)
