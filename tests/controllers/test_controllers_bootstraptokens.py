"""Bootstrap tokens: signatures of the cluster-info ConfigMap, and removal of expired tokens."""

from __future__ import annotations

import base64
import hmac
from typing import Any

import jwt
import pytest

from apimachinery import objects as o
from apimachinery.objects import Object
from controllers import bootstraptokens as bt
from kubeclient import resources as r
from tests.controllers import make
from tests.controllers.bench import Bench
from tests.controllers.bootstraptokens import KUBECONFIG, VALUE, token
from tests.controllers.conftest import run
from tests.controllers.world import World


@pytest.mark.filterwarnings("ignore::jwt.warnings.InsecureKeyLengthWarning")  # 16 characters, by their format
def test_the_signature_is_a_detached_jws_over_the_content() -> None:
    """Another implementation (PyJWT) checks the signature in the same way as kubeadm's discovery."""
    read = bt.parse(token())
    assert read is not None
    header, nothing, signature = bt.sign(KUBECONFIG, read).split(".")
    assert nothing == ""
    payload = base64.urlsafe_b64encode(KUBECONFIG.encode()).rstrip(b"=").decode()
    whole = f"{header}.{payload}.{signature}"
    assert jwt.get_unverified_header(whole) == {"alg": "HS256", "kid": "abcdef"}
    found = jwt.api_jws.PyJWS().decode(whole, jwt.Key.load(VALUE, "HS256"))
    assert found == KUBECONFIG.encode()
    with pytest.raises(jwt.InvalidSignatureError):
        jwt.api_jws.PyJWS().decode(whole, jwt.Key.load("another" * 5, "HS256"))


@pytest.mark.parametrize(
    "bad",
    [
        {"token_id": "other1"},  # not the name of the Secret
        {"token_secret": ""},
        {"token_id": ""},
    ],
)
def test_a_malformed_token_is_none(bad: dict[str, str]) -> None:
    assert bt.parse(token(**bad)) is None
    assert bt.parse({**token(), "type": "Opaque"}) is None


@pytest.mark.parametrize(
    ("text", "left"),
    [("2026-01-01T01:00:00Z", 3600.0), ("2026-01-01T02:00:00+01:00", 3600.0), ("tomorrow", None)],
)
def test_when_a_token_expires(text: str, left: float | None) -> None:
    now = o.parse_time(make.START)
    read = bt.parse(token(expiration=text))
    assert read is not None
    found = read.seconds_left(now)
    assert found is not None and (found == left if left is not None else found < 0)


def test_who_signs() -> None:
    now = o.parse_time(make.START)
    data = {"kubeconfig": KUBECONFIG, "jws-kubeconfig-gone00": "old", "else": "kept"}
    secrets = [
        token("aaaaaa"),
        token("bbbbbb", usage_bootstrap_signing="false"),
        token("cccccc", expiration="2025-12-31T00:00:00Z"),
    ]
    signed = bt.compute_signatures(data, secrets, now)
    assert sorted(signed) == ["else", "jws-kubeconfig-aaaaaa", "kubeconfig"]
    assert bt.compute_signatures(signed, secrets, now) == signed
    assert bt.compute_signatures({"jws-kubeconfig-aaaaaa": "x"}, secrets, now) == {}


def test_signatures_follow_the_tokens_until_they_expire() -> None:
    async def scenario() -> None:
        world = World()
        info = {"metadata": make.meta("cluster-info", "kube-public"), "data": {"kubeconfig": KUBECONFIG}}
        world.api.put(r.CONFIGMAPS, info)
        world.api.put(r.SECRETS, token("aaaaaa"))
        soon = o.format_time(world.clock.now() + 30)
        world.api.put(r.SECRETS, token("bbbbbb", expiration=soon))

        def signers() -> set[str]:
            found: dict[str, Any] = (world.api.get(r.CONFIGMAPS, "cluster-info", "kube-public") or {})["data"]
            return {name[-6:] for name in found if name.startswith(bt.SIGNATURE)}

        async with world.running(bt.BootstrapSigner, bt.TokenCleaner):
            await world.until(lambda: signers() == {"aaaaaa", "bbbbbb"})
            await world.pass_time(29)
            assert signers() == {"aaaaaa", "bbbbbb"}
            await world.until(lambda: signers() == {"aaaaaa"})
            assert [o.name(s) for s in world.api.all(r.SECRETS)] == ["bootstrap-token-aaaaaa"]
            world.api.drop(r.SECRETS, "bootstrap-token-aaaaaa", "kube-system")
            await world.until(lambda: signers() == set())

    run(scenario())


@pytest.mark.parametrize("secret", [b"ShortOne", b"\xff not text \n"])
def test_any_secret_signs(secret: bytes) -> None:
    stored = token()
    stored["data"]["token-secret"] = base64.b64encode(secret).decode()
    _, signed = bt.compute_signatures({"kubeconfig": "abc"}, [stored], 0).values()
    header, _, signature = signed.split(".")
    assert base64.urlsafe_b64decode(f"{signature}=") == hmac.digest(
        secret, f"{header}.YWJj".encode(), "sha256"
    )


INFO = {"metadata": make.meta("cluster-info", "kube-public"), "data": {"kubeconfig": KUBECONFIG}}


def expiring(seconds: int, name: str = "abcdef", **data: str) -> Object:
    return token(name, expiration=make.at(seconds), **data)


@pytest.mark.parametrize(
    ("configs", "secrets", "wait", "verbs"),
    [
        ([], [token()], None, ""),
        ([make.deleted(INFO)], [token()], None, ""),
        ([INFO | {"data": {"jws-kubeconfig-abcdef": "old"}}], [token()], None, ""),
        ([INFO], [token()], None, "update"),
        ([INFO], [token("short")], None, ""),
        ([INFO], [expiring(0)], None, ""),
        ([INFO], [expiring(9, "aaaaaa"), expiring(1)], 1, "update"),
        ([INFO], [expiring(1)], 1, "update"),
        ([INFO], [expiring(9, usage_bootstrap_signing="false")], None, ""),
        ([INFO], [token(expiration="2999-01-01T00:00:00")], None, ""),  # RFC 3339 requires a time zone
    ],
)
def test_the_signer_returns_when_the_first_token_expires(
    configs: list[Object], secrets: list[Object], wait: int | None, verbs: str
) -> None:
    bench = Bench(bt.BootstrapSigner, configmaps=configs, secrets=secrets)
    assert (bench.sync(bt.CLUSTER_INFO), bench.verbs()) == (wait, verbs)


@pytest.mark.parametrize(
    ("secrets", "wait", "verbs"),
    [
        ([], None, ""),
        ([token()], None, ""),
        ([expiring(1)], 1, ""),
        ([expiring(0)], None, "delete"),
        ([expiring(0) | {"type": "Opaque"}], None, ""),
        ([make.deleted(expiring(0))], None, ""),
    ],
)
def test_the_cleaner_deletes_only_expired_tokens(secrets: list[Object], wait: int | None, verbs: str) -> None:
    bench = Bench(bt.TokenCleaner, secrets=secrets)
    assert (bench.sync("kube-system/bootstrap-token-abcdef"), bench.verbs()) == (wait, verbs)


@pytest.mark.parametrize("build", [bt.BootstrapSigner, bt.TokenCleaner])
def test_only_tokens_of_kube_system_count(build: Any) -> None:
    secrets = token(), token() | {"type": "Opaque"}, make.changed(token(), metadata={"namespace": "other"})
    bench = Bench(build)
    assert [bool(bench.woken("secrets", each, each)) for each in secrets] == [True, False, False]


def test_no_other_config_map_is_signed() -> None:
    other = make.changed(INFO, metadata={"name": "other"})
    assert Bench(bt.BootstrapSigner).woken("configmaps", other, other) == ""
