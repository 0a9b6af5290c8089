"""Lets another process sign service account tokens (`--service-account-signing-endpoint`).

Only that process has the private keys. Its public keys are fetched at the interval that it names, and when a
token names an unknown key.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import logging
import re
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from typing import Any

import orjson
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa

from apimachinery.field import quote
from apimachinery.schema import responses
from apimachinery.schema.responses import MapOf
from apiserver.auth.pending import Pending, SingleFlight, decided, own_responses
from apiserver.auth.tokens import ALGORITHMS, EC_ALGORITHMS, KnownKey
from componentbase import metrics

logger = logging.getLogger("apiserver.auth")

KEYS_SECONDS, METADATA_SECONDS, SIGN_SECONDS = 60.0, 10.0, 30.0
RETRY = 10.0  # seconds after keys could not be fetched
LONGEST_ID = 1024
MIN_SECONDS = 600

DURATION = metrics.histogram(
    "apiserver_externaljwt_request_duration_seconds", "Time of calls to the signer.", ("method", "code")
)
DATA = metrics.gauge(
    "apiserver_externaljwt_fetch_keys_data_timestamp", "Unix time at which the signer learnt its keys."
)
FETCHED = metrics.gauge(
    "apiserver_externaljwt_fetch_keys_success_timestamp", "Unix time of the last successful fetch of keys."
)

Call = Callable[[str, Mapping[str, Any], float], Awaitable[Any]]
"""Calls a method with the fields of its request and a time limit. Raises SignerFailure."""


class SignerFailure(OSError):
    """The error for a signer that did not respond, or whose response cannot be used."""


class ExternalSigner:
    """Signs tokens with an external program. `start` must succeed first. `run` keeps the keys fresh."""

    def __init__(self, call: Call, clock: Callable[[], float] = time.monotonic) -> None:
        self._call, self._clock = call, clock
        self._keys: tuple[KnownKey, ...] = ()
        self._fresh_until = 0.0
        self._fetching: SingleFlight[None] = SingleFlight()
        self.longest = 0  # lifetime of a token in seconds

    async def start(self, wanted: int = 0) -> None:
        """Fetch the keys and the largest lifetime, which must allow the `wanted` one.
        Raises SignerFailure.
        """
        await self.fetch()
        metadata = await self._call("Metadata", {}, METADATA_SECONDS)
        self.longest = metadata.max_token_expiration_seconds
        if self.longest < MIN_SECONDS:
            raise SignerFailure(
                f"max token life supported by external-jwt-signer ({self.longest}s) is less than "
                f"acceptable (min {MIN_SECONDS}s)"
            )
        if wanted > self.longest:
            raise SignerFailure(
                "--service-account-max-token-expiration cannot be longer than the token expiration supported "
                f"by --service-account-signing-endpoint: {wanted}s > {self.longest}s"
            )

    async def run(self) -> None:
        """Fetch the keys again and again. The old ones stay valid while the signer does not respond."""
        while True:
            await asyncio.sleep(max(self._fresh_until - self._clock(), 0.0))
            await self._refresh()

    async def _refresh(self) -> None:
        """Concurrent callers share one call, so that older keys never replace newer ones."""
        await self._fetching.run("keys", self._fetch_or_log)

    async def _fetch_or_log(self) -> None:
        try:
            await self.fetch()
        except SignerFailure as error:
            logger.error("the keys of the external signer cannot be fetched: %s", error)
            self._fresh_until = self._clock() + RETRY

    async def fetch(self) -> None:
        response = await self._call("FetchKeys", {}, KEYS_SECONDS)
        if response.refresh_hint_seconds <= 0:
            raise SignerFailure(f"found invalid refresh hint ({response.refresh_hint_seconds}s)")
        if not response.keys:
            raise SignerFailure("found no keys")
        if not response.HasField("data_timestamp"):
            raise SignerFailure("invalid data timestamp")
        self._keys = tuple(_known(each) for each in response.keys)
        self._fresh_until = self._clock() + response.refresh_hint_seconds
        DATA.set(response.data_timestamp.seconds + response.data_timestamp.nanos / 1e9)
        FETCHED.set_to_current_time()

    # -- keys that verify tokens

    def all(self) -> Sequence[KnownKey]:
        return self._keys

    def named(self, name: str) -> Sequence[KnownKey]:
        """The keys with this id. Raises Pending if there is none, because the signer may have a new key."""
        found = [each for each in self._keys if each.name == name]
        if not found and self not in own_responses():
            raise Pending(self._wait_for_keys)
        return found

    async def _wait_for_keys(self) -> None:
        await self._refresh()
        own_responses()[self] = None

    @property
    def seconds_fresh(self) -> int:
        """Seconds for which others may keep the published keys."""
        return max(int(self._fresh_until - self._clock()), 0)

    # -- signatures

    async def sign(self, claims: Mapping[str, Any]) -> str:
        """The token with these claims. Raises SignerFailure."""
        payload = base64.urlsafe_b64encode(orjson.dumps(claims)).rstrip(b"=").decode()
        response = await self._call("Sign", {"claims": payload}, SIGN_SECONDS)
        try:
            await self._check_header(response.header)
        except SignerFailure as error:
            raise SignerFailure(f"while validating header: {error}") from None
        if not response.signature:
            raise SignerFailure("empty signature returned")
        return f"{response.header}.{payload}.{response.signature}"

    async def _check_header(self, text: str) -> None:
        header = _decode_header(text)
        name = header.get("kid", "")
        if header.get("typ") != "JWT":
            raise SignerFailure("bad type")
        if not 0 < len(name) <= LONGEST_ID:
            raise SignerFailure("key id missing or longer than 1 kb")
        if header.get("alg") not in ALGORITHMS:
            raise SignerFailure(f"bad signing algorithm {quote(header.get('alg', ''))}")
        if any(key.hidden for key in await decided(self.named, name)):
            raise SignerFailure(
                f"key used for signing JWT (kid: {name}) is excluded from OIDC discovery docs"
            )


def _decode_header(text: str) -> dict[str, str]:
    if not re.fullmatch(r"[A-Za-z0-9_-]*", text):
        raise SignerFailure("while parsing header: it is not in base64url without padding")
    try:
        header: dict[str, str] = responses.decode(base64.urlsafe_b64decode(text + "=="), MapOf("string"))
    except ValueError as error:
        raise SignerFailure(f"while parsing header: {error}") from None
    if not header.keys() <= {"alg", "kid", "typ"}:
        raise SignerFailure("the header may only have alg, kid and typ")
    return header


def _known(sent: Any) -> KnownKey:
    if not 0 < len(sent.key_id) <= LONGEST_ID:
        raise SignerFailure(f"found invalid public key id {sent.key_id!r}")
    try:
        key = serialization.load_der_public_key(sent.key)
    except (ValueError, UnsupportedAlgorithm) as error:
        raise SignerFailure(f"while parsing external public keys: {error}") from None
    if not isinstance(key, ec.EllipticCurvePublicKey | rsa.RSAPublicKey):
        raise SignerFailure(f"the public key {sent.key_id!r} is neither RSA nor ECDSA")
    if isinstance(key, ec.EllipticCurvePublicKey) and key.curve.key_size not in EC_ALGORITHMS:
        raise SignerFailure(f"the public key {sent.key_id!r} has the unsupported curve {key.curve.name}")
    return KnownKey(sent.key_id, key, sent.exclude_from_oidc_discovery)


def _grpc_target(path: str) -> str:
    """As in Go, `@name` is an abstract socket, which has no file."""
    if path.startswith("@"):
        return f"unix-abstract:{path[1:]}"
    return f"unix:{path.removeprefix('unix://')}"


@contextlib.asynccontextmanager
async def over_socket(path: str) -> AsyncIterator[Call]:
    """Calls the signer that listens at a Unix socket. It waits until the socket is there."""
    import grpc.aio
    from google.protobuf.message import DecodeError

    from apiserver.auth.pb import externaljwt_pb2 as messages
    from componentbase import grpcio

    options = [("grpc.default_authority", "localhost"), ("grpc.enable_http_proxy", 0)]
    options.append(("grpc.max_reconnect_backoff_ms", 1000))
    service = messages.DESCRIPTOR.services_by_name["ExternalJWTSigner"]
    types: dict[str, tuple[Any, Any]] = {
        "Sign": (messages.SignJWTRequest, messages.SignJWTResponse),
        "FetchKeys": (messages.FetchKeysRequest, messages.FetchKeysResponse),
        "Metadata": (messages.MetadataRequest, messages.MetadataResponse),
    }

    async def call(method: str, fields: Mapping[str, Any], seconds: float) -> Any:
        request, response = types[method]
        stub: Any = channel.unary_unary(f"/{service.full_name}/{method}")
        started, code = time.monotonic(), "OK"
        try:
            with grpcio.keeping_cancellation():
                body = await stub(request(**fields).SerializeToString(), timeout=seconds, wait_for_ready=True)
            return response.FromString(body)
        except DecodeError as error:
            code = "INTERNAL"
            raise SignerFailure(f"external signer at {path}: {method}: {error}") from None
        except grpc.aio.AioRpcError as error:
            code = error.code().name
            raise SignerFailure(f"external signer at {path}: {method}: {code}: {error.details()}") from None
        finally:
            DURATION.labels(method, code).observe(time.monotonic() - started)

    async with grpc.aio.insecure_channel(_grpc_target(path), options=options) as channel:
        yield call
