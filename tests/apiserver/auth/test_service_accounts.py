"""Service account tokens: their claims, audiences and keys, and the objects that they are bound to."""

from __future__ import annotations

import time
from datetime import UTC, datetime
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import jwt
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, PublicFormat

from apimachinery.objects import Object
from apiserver.auth import tokens
from apiserver.auth.pending import decided
from apiserver.request.user import User
from componentbase import virtualtime

OLD_KEY, KEY = (ec.generate_private_key(ec.SECP256R1()) for _ in range(2))
ACCOUNT = {"name": "account", "uid": "1"}
POD, SECRET, NODE = {"name": "pod", "uid": "2"}, {"name": "secret", "uid": "3"}, {"name": "node", "uid": "4"}
GONE = {"name": "gone", "uid": "5"}
UIDS = {
    ("serviceaccounts", "ns", "account"): "1",
    ("pods", "ns", "pod"): "2",
    ("secrets", "ns", "secret"): "3",
    ("nodes", "", "node"): "4",
}
USERNAME = "system:serviceaccount:ns:account"


def token(bound: Object | None = None, key_id: str = "", **changes: Any) -> str:
    private = {"namespace": "ns", "serviceaccount": ACCOUNT, **(bound or {})}
    claims = {"iss": "issuer", "sub": USERNAME, "aud": ["api"], "exp": 2**33, "kubernetes.io": private}
    return jwt.encode(claims | changes, jwt.Key.load(KEY, "ES256"), headers={"kid": key_id} if key_id else {})


def verifier(**options: Any) -> tokens.Verifier:
    keys = tokens.FixedKeys([OLD_KEY.public_key(), KEY.public_key()])
    return tokens.Verifier(["issuer", "former"], keys, ["api"], lambda *key: UIDS.get(key, ""), **options)


@pytest.mark.parametrize(
    ("changes", "valid"),
    [
        ({"iss": "former"}, True),
        ({"iss": "other"}, False),
        ({"key_id": tokens.key_id(KEY.public_key())}, True),
        ({"key_id": tokens.key_id(OLD_KEY.public_key())}, False),
        ({"kubernetes.io": None}, False),
        ({"bound": {"serviceaccount": {"name": "gone"}}}, False),
        ({"bound": {"namespace": "other"}}, False),
        ({"bound": {"secret": SECRET}}, True),
        ({"bound": {"secret": GONE}}, False),
        ({"bound": {"node": NODE}}, True),
        ({"bound": {"node": GONE}}, False),
        ({"bound": {"pod": POD, "node": GONE}}, True),
        ({"bound": {"pod": GONE, "node": NODE}}, False),
    ],
)
def test_which_tokens_are_valid(changes: Object, valid: bool) -> None:
    assert (verifier().user(token(**changes)) is not None) is valid


@pytest.mark.parametrize(
    ("claim", "seconds", "valid"),
    [("exp", -30, True), ("exp", -61, False), ("nbf", 59, True), ("nbf", 90, False)],
)
def test_clocks_may_differ_by_a_minute(claim: str, seconds: int, valid: bool) -> None:
    assert (verifier().user(token(**{claim: int(time.time()) + seconds})) is not None) is valid


@pytest.mark.parametrize(("now", "uid"), [(60, "1"), (60.001, "")])
def test_an_object_holds_its_tokens_for_a_full_minute_of_its_deletion(now: float, uid: str) -> None:
    assert tokens.uid_of({"metadata": {"uid": "1", "deletionTimestamp": "1970-01-01T00:00:00Z"}}, now) == uid


@pytest.mark.parametrize(
    ("changes", "extra"),
    [
        ({"bound": {"secret": SECRET}}, {}),
        ({"jti": "7"}, {"credential-id": "JTI=7"}),
        ({"bound": {"node": NODE}}, {"node-name": "node", "node-uid": "4"}),
        (
            {"bound": {"pod": POD, "node": {"name": "n"}}},
            {"pod-name": "pod", "pod-uid": "2", "node-name": "n"},
        ),
    ],
)
def test_the_extra_fields_of_the_user(changes: Object, extra: dict[str, str]) -> None:
    user = verifier().user(token(**changes))
    assert user.extra == {f"authentication.kubernetes.io/{key}": [value] for key, value in extra.items()}


@pytest.mark.parametrize(
    ("claim", "audiences", "accepted"),
    [(["b", "c", "d"], ["b", "c", "d"], ["b", "c"]), ("ab", ["ab"], ["ab"])],
)
def test_a_review_gets_the_shared_audiences(claim: Any, audiences: list[str], accepted: list[str]) -> None:
    assert verifier().audiences_of(token(aud=claim)) == audiences
    assert verifier().accepted_audiences(token(aud=claim), ["a", "ab", "b", "c"]) == accepted


def test_a_token_that_was_reviewed_for_another_audience_gives_no_access() -> None:
    server, for_vault = verifier(), token(aud=["vault"])
    assert server.user(for_vault, ["vault"]) is not None
    assert server.user(for_vault) is None


def test_a_legacy_token_is_only_for_the_audiences_of_the_server() -> None:
    server = verifier(legacy={"legacy": User("old")}.get)
    assert server.user("legacy") == server.user("legacy", ["vault", "api"]) == User("old")
    assert server.user("legacy", ["vault"]) is None
    assert server.accepted_audiences("legacy", ["vault", "api"]) == ["api"]


def test_a_revoked_token_waits_for_the_watch_cache_only_once() -> None:
    catch_up = AsyncMock()
    server, revoked = verifier(catch_up=catch_up, clock=lambda: 0.0), token({"pod": GONE})
    for _ in range(2):
        assert virtualtime.run(decided(server.user, revoked)) is None
        assert server.user(token()) is not None
    assert catch_up.await_count == 1


@pytest.mark.parametrize(("warned_after", "warning"), [(None, {}), (60, {"warnafter": 1060})])
def test_the_claims_of_a_new_token(warned_after: int | None, warning: Object) -> None:
    issuer = tokens.Issuer("issuer", tokens.signed_with(KEY), lambda: 1000.9)
    account = {"metadata": {"namespace": "ns", **ACCOUNT}}
    issued, expiry = virtualtime.run(issuer.issue(account, ["api"], 600, {"pod": POD}, warned_after))
    claims = jwt.decode(issued, options={"verify_signature": False})
    assert (claims["sub"], claims["iat"], claims["nbf"]) == (USERNAME, 1000, 1000)
    assert claims["exp"] == expiry == 1600
    assert claims["kubernetes.io"] == {"namespace": "ns", "serviceaccount": ACCOUNT, "pod": POD, **warning}


def test_the_published_keys_are_those_that_are_not_hidden() -> None:
    keys = [
        tokens.KnownKey("hidden", KEY.public_key(), hidden=True),
        tokens.KnownKey("a", rsa.RSAPublicNumbers(65537, 2**2048 - 1).public_key()),
        tokens.KnownKey("b", ec.generate_private_key(ec.SECP384R1()).public_key()),
        tokens.KnownKey("c", ec.generate_private_key(ec.SECP521R1()).public_key()),
    ]
    published = [(key["kid"], key["kty"], key["alg"]) for key in tokens.key_set(keys)["keys"]]
    assert published == [("a", "RSA", "RS256"), ("b", "EC", "ES384"), ("c", "EC", "ES512")]


def test_a_key_file_may_hold_a_certificate_and_comments(tmp_path: Path) -> None:
    name, day = x509.Name.from_rfc4514_string("CN=a"), datetime(2000, 1, 1, tzinfo=UTC)
    certificate = x509.CertificateBuilder(name, name, KEY.public_key(), 1, day, day).sign(
        KEY, hashes.SHA256()
    )
    old = OLD_KEY.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo)
    file = tmp_path / "keys.pem"
    file.write_bytes(certificate.public_bytes(Encoding.PEM) + b"# before the rotation\n" + old)
    assert tokens.load_public_keys(str(file)) == [KEY.public_key(), OLD_KEY.public_key()]


@pytest.mark.parametrize("load", [tokens.load_public_keys, tokens.load_private_key])
def test_a_key_file_needs_an_rsa_or_ecdsa_key(load: Any, tmp_path: Path) -> None:
    file, other_type = tmp_path / "keys.pem", ed25519.Ed25519PrivateKey.generate()
    for content in (b"", other_type.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())):
        file.write_bytes(content)
        with pytest.raises(tokens.UnusableKey, match=file.name):
            load(str(file))


def test_a_key_file_may_begin_with_ec_parameters(tmp_path: Path) -> None:
    file = tmp_path / "key.pem"
    parameters = b"-----BEGIN EC PARAMETERS-----\nBggqhkjOPQMBBw==\n-----END EC PARAMETERS-----\n"
    file.write_bytes(
        parameters + KEY.private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, NoEncryption())
    )
    assert tokens.load_public_keys(str(file)) == [tokens.load_private_key(str(file)).public_key()]


@pytest.mark.parametrize(("warn_after", "is_stale"), [(1, True), (2**33, False)])
def test_a_token_that_the_kubelet_has_replaced_is_audited(warn_after: int, is_stale: bool) -> None:
    user = verifier().user(token({"warnafter": warn_after}))
    assert ("authentication.k8s.io/stale-token" in (user.audit_annotations or {})) is is_stale
