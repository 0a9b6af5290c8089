"""The signer of pod certificates, with the permissions of its manifest, on a whole API server."""

import asyncio
import dataclasses
import time
from pathlib import Path
from typing import Any

import pytest
import yaml
from cryptography import x509
from cryptography.x509.verification import PolicyBuilder, Store, VerificationError

from apimachinery import objects as o
from apimachinery.objects import Object
from componentbase import virtualtime
from controllers.podsigner import app, issuing
from controllers.podsigner.controller import CA_NAME, ensure_authority
from kubeclient import resources as r
from kubeclient.http1.message import Request, Response
from kubeclient.rest import RestClient
from tests.controllers.faults.stage import TARGET, Stage, stage
from tests.support import podpki

MANIFEST = Path(__file__).resolve().parents[2] / "deploy/addons/optional/pod-signer.yaml"
AS_SIGNER = (b"x-test-user", b"system:serviceaccount:pod-signer:pod-signer")


def request(name: str, **spec: Any) -> Object:
    return podpki.request(name, signerName=issuing.SIGNER_NAME, **spec)


class SignerTransport:
    """Sends each request as the signer's service account."""

    def __init__(self, on: Stage) -> None:
        self._wire, self.aclose = on.wire, on.wire.aclose

    async def send(self, request: Request) -> Response:
        return await self._wire.send(dataclasses.replace(request, headers=[*request.headers, AS_SIGNER]))


async def run_signers(count: int) -> None:
    """Run signers at the same time, until they have nothing left to do."""
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(app.run(app.declare_flags().parse([]))) for _ in range(count)]
        await asyncio.sleep(5)
        for task in tasks:
            task.cancel()


def test_signers_share_one_ca_and_decide_only_their_own_requests(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario() -> None:
        async with stage() as on:
            transport = SignerTransport(on)
            monkeypatch.setattr(
                RestClient, "connect", lambda *_, **__: RestClient(TARGET, transport=transport)
            )
            for obj in yaml.safe_load_all(MANIFEST.read_text()):
                kind = next(each for each in r.BUILT_IN if each.kind == obj["kind"])
                await on.admin.create(kind, obj, "pod-signer")
            annotated = request("annotated", unverifiedUserAnnotations={"example.com/name": "admin"})
            for obj in (request("early", maxExpirationSeconds=3600), annotated, podpki.request("foreign")):
                await on.admin.create(r.PODCERTIFICATEREQUESTS, obj)
            await run_signers(2)
            [bundle] = await on.admin.all(r.CLUSTERTRUSTBUNDLES)
            await on.admin.create(r.PODCERTIFICATEREQUESTS, request("late"))
            await run_signers(1)
            assert await on.admin.all(r.CLUSTERTRUSTBUNDLES) == [bundle]
            found = {o.name(each): each["status"] for each in await on.admin.all(r.PODCERTIFICATEREQUESTS)}
            assert found["foreign"] == {} and found["annotated"]["conditions"][0]["type"] == "Denied"
            ca = x509.load_pem_x509_certificate(bundle["spec"]["trustBundle"].encode())
            for name in ("early", "late"):
                leaf = x509.load_pem_x509_certificate(found[name]["certificateChain"].encode())
                leaf.verify_directly_issued_by(ca)

    virtualtime.run(scenario())


@pytest.mark.parametrize(("wanted", "lifetime"), [(3600, 3600), (91 * 86400, 86400)])
def test_a_certificate_has_only_the_identity_of_the_service_account(wanted: int, lifetime: int) -> None:
    authority = podpki.new_authority()
    asked = request("a", serviceAccountName="kubernetes.default.svc", maxExpirationSeconds=wanted)
    status = issuing.decide(asked, authority, time.time())
    leaf = x509.load_pem_x509_certificate(status["certificateChain"].encode())
    assert (leaf.not_valid_after_utc - leaf.not_valid_before_utc).total_seconds() == lifetime
    assert leaf.subject.rfc4514_string() == "CN=default/kubernetes.default.svc"
    policy = PolicyBuilder().store(Store([authority.certificate]))
    uri, name = policy.build_client_verifier().verify(leaf, []).subjects
    assert uri.value == "spiffe://cluster.local/ns/default/sa/kubernetes.default.svc"
    assert name.value == "kubernetes.default.svc.default.serviceaccount.internal"
    policy.build_server_verifier(name).verify(leaf, [])
    with pytest.raises(VerificationError):
        policy.build_server_verifier(x509.DNSName("kubernetes.default.svc")).verify(leaf, [])


def test_a_secret_without_a_key_is_named_and_kept() -> None:
    async def scenario() -> None:
        async with stage() as on:
            stored = await on.admin.create(r.SECRETS, {"metadata": {"name": CA_NAME}})
            with pytest.raises(ValueError, match="default/ca has no private key"):
                await ensure_authority(on.admin.client, "default")
            assert await on.admin.get(r.SECRETS, CA_NAME) == stored

    virtualtime.run(scenario())
