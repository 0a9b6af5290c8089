"""An external signer of tokens: the bounds of its responses, and when its keys are fetched."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import json
import time
from typing import Any

import pytest
from cryptography.hazmat.primitives.asymmetric import ec, ed25519
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from apimachinery.objects import Object
from apiserver.auth.externalsigner import RETRY, ExternalSigner, SignerFailure
from apiserver.auth.pb import externaljwt_pb2 as messages
from apiserver.auth.pending import decided
from componentbase import virtualtime
from tests.support.damage import damage

ECDSA, ED25519 = (
    key.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    for key in (ec.generate_private_key(ec.SECP256R1()), ed25519.Ed25519PrivateKey.generate())
)
HEADER = {"alg": "ES256", "typ": "JWT", "kid": "a"}


class Plugin:
    """The other process. Its first key is "a"; `key` changes its second one."""

    def __init__(self, key: Object | None = None, header: object = HEADER, refresh: int = 100) -> None:
        self.keys = [{"key_id": "a", "key": ECDSA}, {"key_id": "b", "key": ECDSA, **(key or {})}]
        self.header = base64.urlsafe_b64encode(json.dumps(header).encode()).rstrip(b"=").decode()
        self.refresh = refresh
        self.is_down = False
        self.fetches = 0

    async def call(self, method: str, *_: object) -> Any:
        if method == "Metadata":
            return messages.MetadataResponse(max_token_expiration_seconds=600)
        if method == "Sign":
            return messages.SignJWTResponse(header=self.header, signature="signature")
        self.fetches += 1
        await asyncio.sleep(0)  # other requests run meanwhile
        if self.is_down:
            raise SignerFailure("down")
        return messages.FetchKeysResponse(
            keys=self.keys, refresh_hint_seconds=self.refresh, data_timestamp={"seconds": 1}
        )

    async def connect(self) -> ExternalSigner:
        signer = ExternalSigner(self.call, time.monotonic)
        await signer.start(wanted=600)
        return signer


@pytest.mark.parametrize(
    ("changes", "refusal"),
    [
        ({"refresh": 1}, ""),
        ({"key": {"key_id": ""}}, "invalid public key id"),
        ({"key": {"key_id": "k" * 1024}}, ""),
        ({"key": {"key_id": "k" * 1025}}, "invalid public key id"),
        ({"key": {"key": ED25519}}, "neither RSA nor ECDSA"),
        ({"key": {"exclude_from_oidc_discovery": True}}, ""),
        ({"header": HEADER | {"kid": "k" * 1024}}, ""),
        ({"header": HEADER | {"kid": "k" * 1025}}, "longer than 1 kb"),
        ({"header": HEADER | {"kid": None}}, "key id missing"),
        ({"header": list(HEADER)}, "header"),
    ],
)
def test_bounds_of_responses(changes: Object, refusal: str) -> None:
    async def scenario() -> None:
        plugin = Plugin(**changes)
        signer = await plugin.connect()
        assert await signer.sign({}) == f"{plugin.header}.e30.signature"  # "e30" is `{}` in base64

    with pytest.raises(SignerFailure, match=refusal) if refusal else contextlib.nullcontext():
        virtualtime.run(scenario())


@pytest.mark.parametrize(("key_id", "found"), [("new", 1), ("unknown", 0)])
def test_requests_for_the_same_missing_key_share_a_fetch(key_id: str, found: int) -> None:
    async def scenario() -> None:
        plugin = Plugin()
        signer = await plugin.connect()
        plugin.keys[1]["key_id"] = "new"
        results = await asyncio.gather(*(decided(signer.named, key_id) for _ in range(3)))
        assert [len(keys) for keys in results] == [found] * 3
        assert plugin.fetches == 2

    virtualtime.run(scenario())


@pytest.mark.parametrize(("is_down", "interval"), [(False, 100), (True, RETRY)])
def test_keys_are_refreshed_as_the_signer_hints_and_outlast_a_failure(is_down: bool, interval: float) -> None:
    async def scenario() -> None:
        plugin, clock = Plugin(), virtualtime.running_clock()
        signer = await plugin.connect()
        plugin.is_down = is_down
        async with asyncio.TaskGroup() as tasks:
            refreshing = tasks.create_task(signer.run())
            for seconds, fetches in ((0, 1), (99, 1), (2, 2), (interval - 1, 2), (2, 3)):
                clock.advance(seconds)
                await clock.settle()
                assert (plugin.fetches, len(signer.all())) == (fetches, 2)
            refreshing.cancel()

    virtualtime.run(scenario())


@pytest.mark.parametrize(("age", "seconds_fresh"), [(39.5, 60), (200, 0)])
def test_clients_may_cache_keys_until_the_next_refresh(age: float, seconds_fresh: int) -> None:
    async def scenario() -> None:
        signer = await Plugin().connect()
        virtualtime.running_clock().advance(age)
        assert signer.seconds_fresh == seconds_fresh

    virtualtime.run(scenario())


def test_a_damaged_header_is_refused_unless_a_client_reads_it_rightly() -> None:
    async def scenario() -> None:
        plugin = Plugin()
        signer = await plugin.connect()
        for seed in range(40):
            damaged = damage(HEADER, seed)
            plugin.header = base64.urlsafe_b64encode(damaged.body).rstrip(b"=").decode()
            with contextlib.suppress(SignerFailure):
                await signer.sign({})
                header = json.loads(damaged.body)
                assert header == HEADER | {"kid": str(header["kid"])}, damaged.description

    virtualtime.run(scenario())


def test_a_new_key_that_is_hidden_signs_nothing() -> None:
    async def scenario() -> None:
        plugin = Plugin(header=HEADER | {"kid": "new"})
        signer = await plugin.connect()
        plugin.keys[1] |= {"key_id": "new", "exclude_from_oidc_discovery": True}
        await signer.sign({})

    with pytest.raises(SignerFailure, match="excluded from OIDC discovery"):
        virtualtime.run(scenario())
