"""ClusterTrustBundles and PodCertificateRequests: validation, admission and authorization."""

import contextlib
import time
from collections.abc import Callable

import pytest

from apimachinery import objects as o
from apimachinery.protobuf import encode, envelope, wire
from apiserver.storage.interface import PREFIX
from tests.apiserver.harness import Harness, run
from tests.apiserver.podpkisteps import BUNDLES, NODE, REQUESTS, SCRIPTS, Material, Script
from tests.support import podpki

TABLE = {"accept": "application/json;as=Table;v=v1;g=meta.k8s.io"}


@pytest.mark.parametrize("script", SCRIPTS)
def test_each_request_gets_its_response(script: Callable[[Material], Script]) -> None:
    async def test(api: Harness) -> None:
        steps = script(Material(time.time()))
        step = next(steps)
        with contextlib.suppress(StopIteration):
            while True:
                headers = {"content-type": "application/merge-patch+json"} if step.method == "PATCH" else {}
                response = await api.call(step.method, step.path, step.body, user=step.user, headers=headers)
                assert step.expected in f"{response.status_code} {response.json().get('message', '')}", step
                step = steps.send(response.json())

    run(test)


def test_the_tables_show_the_signer_and_the_state() -> None:
    async def test(api: Harness) -> None:
        await api.ok("POST", BUNDLES, podpki.bundle("a", podpki.pem_of(podpki.new_authority())))
        stored = await api.ok("POST", REQUESTS, podpki.request(unverifiedUserAnnotations={"a.io/b": "c"}))
        await api.ok("PUT", f"{REQUESTS}/req/status", o.with_status(stored, podpki.decided("Denied")))
        rows = [
            (await api.ok("GET", path, headers=TABLE))["rows"][0]["cells"] for path in (BUNDLES, REQUESTS)
        ]
        assert rows == [["a", "<none>"], ["req", "web", "web", "own", podpki.SIGNER, "Denied", "a.io/b=c"]]

    run(test)


def test_a_bundle_that_the_real_server_stored_as_v1beta1_is_served() -> None:
    async def test(api: Harness) -> None:
        bundle = podpki.bundle("a", podpki.pem_of(podpki.new_authority()), uid="1")
        fields = encode.message(bundle, envelope.definition_of(bundle["apiVersion"], bundle["kind"]))
        kind = wire.delimited(1, b"certificates.k8s.io/v1beta1") + wire.delimited(2, b"ClusterTrustBundle")
        value = envelope.MAGIC + wire.delimited(1, kind) + wire.delimited(2, fields)
        await api.store.create(f"{PREFIX}clustertrustbundles/a", value)
        served = await api.ok("GET", f"{BUNDLES}/a")
        assert (served["apiVersion"], served["spec"]) == (bundle["apiVersion"], bundle["spec"])

    run(test)


def test_an_emulated_version_has_neither_the_kinds_nor_their_roles() -> None:
    async def test(api: Harness) -> None:
        for path in (BUNDLES, REQUESTS):
            assert (await api.call("GET", path)).status_code == 404
            assert (await api.call("POST", path, {}, user=NODE)).status_code == 403
        for resource in ("clusterroles", "clusterrolebindings"):
            text = (await api.call("GET", f"/apis/rbac.authorization.k8s.io/v1/{resource}")).text
            assert "system:node" in text and "trust" not in text and "podcertificate" not in text

    run(test, "--emulated-version=1.36")
