"""Which credential of a request names its user: a front proxy's headers, a certificate or a static token."""

from __future__ import annotations

import base64
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.oid import ExtendedKeyUsageOID

from apimachinery import objects as o
from apimachinery.errors import StatusError
from apimachinery.objects import Object
from apiserver.auth import statictokens
from apiserver.auth.authenticate import Authenticator, FrontProxy
from apiserver.request.user import ANONYMOUS, AUTHENTICATED, User

KEY = ec.generate_private_key(ec.SECP256R1())
CLIENT, SERVER = ExtendedKeyUsageOID.CLIENT_AUTH, ExtendedKeyUsageOID.SERVER_AUTH


def certificate(
    subject: str, issuer: str, *usages: x509.ObjectIdentifier, encoding: Encoding = Encoding.DER
) -> bytes:
    names = map(x509.Name.from_rfc4514_string, (issuer, subject))
    dates = datetime(2000, 1, 1, tzinfo=UTC), datetime(2200, 1, 1, tzinfo=UTC)
    draft = x509.CertificateBuilder(*names, KEY.public_key(), 1, *dates)
    if usages:
        draft = draft.add_extension(x509.ExtendedKeyUsage(usages), critical=False)
    return draft.sign(KEY, hashes.SHA256()).public_bytes(encoding)


CERTIFICATES = {
    "none": None,
    "alice": certificate("CN=alice", "CN=users"),
    "for both ends": certificate("CN=alice", "CN=users", SERVER, CLIENT),
    "for servers": certificate("CN=alice", "CN=users", SERVER),
    "nameless": certificate("O=group", "CN=users"),
    "unknown authority": certificate("CN=alice", "CN=others"),
    "proxy": certificate("CN=proxy", "CN=proxies"),
    "other proxy": certificate("CN=other", "CN=proxies"),
    "user named proxy": certificate("CN=proxy", "CN=users"),
}
PROXY = FrontProxy(certificate("CN=proxies", "CN=proxies", encoding=Encoding.PEM), ["first", "proxy"])
USERS_CA = certificate("CN=users", "CN=users", encoding=Encoding.PEM)
AUTHENTICATOR = Authenticator(USERS_CA, PROXY, {"good": User("bob")}.get)
GOOD_TOKEN, BAD_TOKEN = {"authorization": "Bearer good"}, {"authorization": "Bearer bad"}
FORWARDED = {"x-remote-user": "carol"}


def name_or_code(authenticator: Authenticator, holder: str, headers: dict[str, str]) -> str | int:
    try:
        return authenticator.authenticate(CERTIFICATES[holder], headers).name
    except StatusError as error:
        return error.code


@pytest.mark.parametrize(
    ("holder", "headers", "expected"),
    [
        ("none", {"authorization": "bEARER good"}, "bob"),
        ("none", {"authorization": "Basic good"}, ANONYMOUS),
        ("none", {"authorization": "Bearer "}, ANONYMOUS),
        ("none", BAD_TOKEN, 401),
        ("alice", GOOD_TOKEN, "alice"),
        ("alice", BAD_TOKEN, "alice"),
        ("for both ends", {}, "alice"),
        ("for servers", {}, 401),
        ("nameless", GOOD_TOKEN, "bob"),
        ("unknown authority", GOOD_TOKEN, "bob"),
        ("proxy", FORWARDED | GOOD_TOKEN, "carol"),
        ("proxy", GOOD_TOKEN, "bob"),
        ("proxy", {}, 401),
        ("other proxy", FORWARDED, 401),
        ("user named proxy", FORWARDED, "proxy"),
    ],
)
def test_the_first_valid_credential_counts(holder: str, headers: dict[str, str], expected: str | int) -> None:
    assert name_or_code(AUTHENTICATOR, holder, headers) == expected


@pytest.mark.parametrize(
    ("settings", "holder", "headers", "expected"),
    [
        ({"anonymous": False}, "none", {}, 401),
        ({"tokens": None}, "none", GOOD_TOKEN, 401),
        ({"client_ca_pem": None}, "alice", GOOD_TOKEN, "bob"),
        ({"front_proxy": None}, "proxy", FORWARDED, 401),
        ({"front_proxy": replace(PROXY, allowed_names=())}, "other proxy", FORWARDED, "carol"),
        ({"front_proxy": FrontProxy(USERS_CA)}, "alice", FORWARDED, "alice"),
        ({"front_proxy": FrontProxy(USERS_CA + PROXY.ca_pem)}, "alice", FORWARDED, "alice"),
        ({"front_proxy": FrontProxy(USERS_CA + PROXY.ca_pem)}, "proxy", FORWARDED, "carol"),
        ({"front_proxy": FrontProxy(USERS_CA, ["proxy"])}, "user named proxy", FORWARDED, "carol"),
    ],
)
def test_settings_that_are_off(
    settings: Object, holder: str, headers: dict[str, str], expected: str | int
) -> None:
    assert name_or_code(replace(AUTHENTICATOR, **settings), holder, headers) == expected


@pytest.mark.parametrize(
    ("headers", "expected"),
    [
        ({"user-1": "first"}, {"name": "first"}),
        ({"user-1": ""}, {}),
        ({"uid-2": "2", "uid-1": "1"}, {"uid": "1"}),
        ({"uid-1": "", "uid-2": "2"}, {"uid": "2"}),
        ({"group-2": "a", "group-1": "b"}, {"groups": ("b", "a", AUTHENTICATED)}),
        ({"group-1": ""}, {}),
        ({"extra-1-a.test%2fb": "1", "extra-2-c": "2"}, {"extra": {"a.test/b": ("1",), "c": ("2",)}}),
    ],
)
def test_headers_of_a_proxy_count_in_the_order_of_their_flag(headers: Object, expected: Object) -> None:
    proxy = replace(
        PROXY,
        username_headers=["user-1", "user-2"],
        uid_headers=["uid-1", "uid-2"],
        group_headers=["group-1", "group-2"],
        extra_prefixes=["extra-1-", "extra-2-"],
    )
    user = proxy.user(CERTIFICATES["proxy"], {"user-2": "second", **headers}, USERS_CA)
    assert user == replace(User("second", (AUTHENTICATED,)), **expected)


NOW = "2030-01-01T00:00:00Z"
BOOTSTRAPPERS = "system:bootstrappers"


def bootstrap_secret(changes: dict[str, str], **fields: object) -> Object:
    data = {"token-id": "abcdef", "token-secret": "0" * 16, "usage-bootstrap-authentication": "true"}
    encoded = {key: base64.b64encode(value.encode()).decode() for key, value in (data | changes).items()}
    return {"metadata": {}, "type": "bootstrap.kubernetes.io/token", "data": encoded, **fields}


@pytest.mark.parametrize(
    ("secret", "extra_groups"),
    [
        (bootstrap_secret({}), []),
        (None, None),
        (bootstrap_secret({}, type="Opaque"), None),
        (bootstrap_secret({}, metadata={"deletionTimestamp": NOW}), None),
        (bootstrap_secret({"token-id": "fedcba"}), None),
        (bootstrap_secret({"expiration": "2029-12-31T23:59:59Z"}), None),
        (bootstrap_secret({"expiration": "2030-01-01T00:00:01Z"}), []),
        (bootstrap_secret({"auth-extra-groups": f"{BOOTSTRAPPERS}:a,system:masters"}), None),
        (
            bootstrap_secret({"auth-extra-groups": f"{BOOTSTRAPPERS}:b,{BOOTSTRAPPERS}:a,{BOOTSTRAPPERS}:b"}),
            [f"{BOOTSTRAPPERS}:a", f"{BOOTSTRAPPERS}:b"],
        ),
    ],
)
def test_the_secret_of_a_bootstrap_token(secret: Object | None, extra_groups: list[str] | None) -> None:
    stored = {("secrets", "kube-system", "bootstrap-token-abcdef"): secret}
    tokens = statictokens.BootstrapTokens(lambda *key: stored[key], lambda: o.parse_time(NOW))
    user = tokens.user(f"abcdef.{'0' * 16}")
    if extra_groups is None:
        assert user is None
    else:
        assert user == User("system:bootstrap:abcdef", (BOOTSTRAPPERS, *extra_groups, AUTHENTICATED))


@pytest.mark.parametrize(
    ("text", "groups"),
    [("t,alice,1", []), ("t,alice,1,a,ignored", ["a"]), ('t,bob,2,c\n\nt,alice,1,"b,a"', ["b", "a"])],
)
def test_a_token_file_has_groups_in_its_fourth_column(text: str, groups: list[str], tmp_path: Path) -> None:
    file = tmp_path / "tokens.csv"
    file.write_text(text)
    assert statictokens.load(str(file)) == {"t": User("alice", (*groups, AUTHENTICATED), "1")}
