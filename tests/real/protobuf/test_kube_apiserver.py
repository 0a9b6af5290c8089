"""The real kube-apiserver decodes and encodes the kinds that client-go lacks.

It would refuse a filled object as invalid. So the test writes the object into its etcd, and reads it by API.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator

import orjson
import pytest

from apimachinery.objects import Object
from apiserver.kinds import GATES, SCHEME
from apiserver.request import protobuf
from componentbase import gates
from etcdlite.client.endpoints import Endpoint, read_credentials
from etcdlite.pb import rpc_pb2 as rpc
from kubeclient.rest import RestClient
from tests.apimachinery.protobuf.filled import VARIANTS, filled
from tests.apimachinery.unions import REFUSED
from tests.apiserver.devserver import Running
from tests.apiserver.extensions.crds import new_crd
from tests.real import servers
from tests.real.protobuf.comparing import differences, misread
from tests.real.protobuf.gap import is_in_client_go

pytestmark = pytest.mark.needs("kube-apiserver")
KINDS = {
    each.kind: each
    for each in SCHEME
    if not is_in_client_go(each.api_version, each.kind) and each.api_version == each.stored_version
}
GROUPS_IN_KEYS = ("apiextensions.k8s.io", "apiregistration.k8s.io")


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Running]:
    with servers.real(tmp_path_factory.mktemp("real"), "--watch-cache=false") as running:
        yield running


async def served(server: Running, name: str, stored: bytes) -> tuple[Object, bytes]:
    """The JSON and the protobuf that the server makes of these stored bytes."""
    kind, path = KINDS[name], server.inventory.path
    files = ("etcd-ca.pem", "apiserver-etcd-client.pem", "apiserver-etcd-client-key.pem")
    etcd = Endpoint(f"https://127.0.0.1:{server.etcd_port}", read_credentials(*(str(path(n)) for n in files)))
    group = f"{kind.group}/" if kind.group in GROUPS_IN_KEYS else ""
    key = f"/registry/{group}{kind.resource}/{'default/' * kind.namespaced}filled"
    url = f"/apis/{kind.api_version}/{'namespaces/default/' * kind.namespaced}{kind.resource}/filled"
    put = rpc.PutRequest(key=key.encode(), value=stored)
    await etcd.unary("/etcdserverpb.KV/Put", put.SerializeToString(), timeout=60)
    await etcd.shut()
    async with RestClient.from_kubeconfig(server.inventory.admin_kubeconfig) as client:
        as_json = await client.raw("GET", url)
        as_protobuf = await client.raw("GET", url, headers={"Accept": protobuf.MEDIA_TYPE})
    assert as_json.status == as_protobuf.status == 200, as_json.content
    return orjson.loads(as_json.content), as_protobuf.content


def date_taints(obj: Object) -> None:
    """The server gives a device's taint the time of each read, unless it has one."""
    taints = []
    if obj["kind"] == "DeviceTaintRule":
        taints = [obj.setdefault("spec", {}).setdefault("taint", {})]
    elif obj["kind"] == "ResourceSlice":
        taints = [
            taint for device in obj["spec"].get("devices") or () for taint in device.get("taints") or ()
        ]
    for taint in taints:
        taint["timeAdded"] = taint.get("timeAdded") or "2026-01-01T00:00:00Z"


@pytest.mark.parametrize("name", KINDS)
def test_every_field_in_both_directions(server: Running, name: str) -> None:
    if GATES.get(name) in gates.turned_on_after(servers.minor()):
        pytest.skip("the real server is older than this kind")
    version = KINDS[name].api_version
    for variant in VARIANTS:
        sent = filled(version, name, protobuf.definition_of(version, name) or "", variant)
        sent["metadata"]["name"] = "v1.filled"  # the aggregator panics at another form
        date_taints(sent)
        from_json, theirs = asyncio.run(served(server, name, orjson.dumps(sent)))
        from_protobuf, _ = asyncio.run(served(server, name, protobuf.write(sent)))
        assert misread(from_json, theirs) == []
        from_protobuf["metadata"]["resourceVersion"] = from_json["metadata"]["resourceVersion"]
        assert list(differences(from_json, from_protobuf)) == []
        if name == "APIService" and variant == 0:  # no newer program has this kind
            assert (from_protobuf["spec"], from_protobuf["status"]) == (sent["spec"], sent["status"])


@pytest.mark.parametrize(("schema", "message"), REFUSED)
def test_it_refuses_the_unions_that_we_refuse(server: Running, schema: Object, message: str) -> None:
    crd = new_crd(schema={"openAPIV3Schema": schema})

    async def post() -> tuple[int, bytes]:
        path = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
        headers = {"Content-Type": "application/json"}
        async with RestClient.from_kubeconfig(server.inventory.admin_kubeconfig) as client:
            response = await client.raw("POST", path, body=orjson.dumps(crd), headers=headers)
        return response.status, response.content

    status, body = asyncio.run(post())
    assert (status, message in body.decode()) == (400, True), body
