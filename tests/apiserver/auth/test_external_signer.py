"""Tokens that another process signs, over its real protocol and with invalid responses."""

from __future__ import annotations

import asyncio
import time
from pathlib import Path

import grpc.aio
import pytest

from apimachinery.objects import Object
from apiserver import options
from apiserver.auth.externalsigner import ExternalSigner, SignerFailure, over_socket
from apiserver.auth.pb import externaljwt_pb2_grpc as services
from apiserver.auth.pending import decided
from tests.apiserver.auth.signer import Signer
from tests.apiserver.harness import DEFAULT_ACCOUNT, Harness, harness

ISSUER = "https://accounts.test"
ACCOUNTS = "/api/v1/namespaces/default/serviceaccounts"


@pytest.mark.parametrize(("scheme", "mark"), [("unix", ""), ("unix-abstract", "@")])
def test_tokens_are_signed_and_verified_over_a_socket(short_path: Path, scheme: str, mark: str) -> None:
    path = short_path / "signer.sock"
    signer = Signer()

    async def body() -> None:
        server = grpc.aio.server()
        services.add_ExternalJWTSignerServicer_to_server(signer, server)
        server.add_insecure_port(f"{scheme}:{path}")
        await server.start()
        try:
            async with over_socket(f"{mark}{path}") as call:
                known = ExternalSigner(call)
                await known.start()
                async with harness(f"--service-account-issuer={ISSUER}", signer=known) as api:
                    await use(api)
        finally:
            await server.stop(None)

    asyncio.run(body())


async def use(api: Harness) -> None:
    """Request a token, let it be reviewed, and read the published keys."""
    await api.ok("POST", ACCOUNTS, DEFAULT_ACCOUNT)
    response = await api.call("POST", f"{ACCOUNTS}/default/token", {"spec": {"expirationSeconds": 10_000}})
    given = response.json()
    assert "requested expiration of 10000 seconds shortened to 7200" in response.headers["warning"]
    assert given["spec"]["expirationSeconds"] == 7200
    attested = {"spec": {"attestations": {"admissionReviewAPIGroups": ["apps"]}}}
    await api.fails(422, "Invalid", "POST", f"{ACCOUNTS}/default/token", attested)
    review = {"spec": {"token": given["status"]["token"]}}
    found = await api.ok("POST", "/apis/authentication.k8s.io/v1/tokenreviews", review)
    assert found["status"]["user"]["username"] == "system:serviceaccount:default:default"
    published = await api.call("GET", "/openid/v1/jwks")
    assert [key["kid"] for key in published.json()["keys"]] == ["first"]
    assert "max-age=" in published.headers["cache-control"]


def test_an_unknown_key_is_looked_for_once_in_each_request() -> None:
    signer = Signer()
    known = ExternalSigner(signer.call)

    async def names(wanted: str) -> list[str]:
        return [each.name for each in await decided(lambda: known.named(wanted))]

    async def body() -> None:
        await known.start()
        signer.name = "second"
        assert await names("second") == ["second"] and signer.fetched == 2
        assert await names("third") == [] and signer.fetched == 3
        signer.name = "third"
        assert await names("third") == ["third"] and signer.fetched == 4

    asyncio.run(body())


@pytest.mark.parametrize(
    ("wrong", "why"),
    [
        ({"absent": ["refresh_hint_seconds"]}, "invalid refresh hint (0s)"),
        ({"absent": ["keys"]}, "found no keys"),
        ({"absent": ["data_timestamp"]}, "invalid data timestamp"),
        ({"key": b"x"}, "while parsing external public keys"),
        ({"longest": 599}, "(599s) is less than acceptable (min 600s)"),
        ({"longest": 3600}, "3601s > 3600s"),
        ({"header": {"typ": "JOSE"}}, "bad type"),
        ({"header": {"kid": ""}}, "key id missing"),
        ({"header": {"alg": "HS256"}}, 'bad signing algorithm "HS256"'),
        ({"header": {"jku": "https://other.test"}}, "only have alg, kid and typ"),
        ({"signature": ""}, "empty signature"),
    ],
)
def test_responses_that_cannot_be_used(wrong: Object, why: str) -> None:
    async def body() -> None:
        known = ExternalSigner(Signer(**wrong).call)
        await known.start(wanted=3601)
        await known.sign({"exp": int(time.time()) + 600})

    with pytest.raises(SignerFailure) as failure:
        asyncio.run(body())
    assert why in str(failure.value)


def test_a_hidden_key_verifies_but_does_not_sign() -> None:
    signer = Signer()
    signer.hidden = True

    async def body() -> None:
        known = ExternalSigner(signer.call)
        await known.start()
        assert [each.name for each in known.named("first")] == ["first"]
        with pytest.raises(SignerFailure, match="excluded from OIDC discovery"):
            await known.sign({})

    asyncio.run(body())


@pytest.mark.parametrize("other", ["signing-key-file", "key-file"])
def test_a_signer_excludes_key_files(other: str) -> None:
    flags = ["--service-account-signing-endpoint=/s", f"--service-account-{other}=/k"]
    values = options.parse(["--etcd-servers=http://a:2379", f"--service-account-issuer={ISSUER}", *flags])
    wrong = f"--service-account-signing-endpoint and --service-account-{other} are mutually exclusive"
    assert options.check(values) == [wrong]
