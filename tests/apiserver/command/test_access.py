"""The flags for authentication, authorization and the tokens of service accounts."""

from __future__ import annotations

import asyncio
import base64
import time
from pathlib import Path
from typing import Any

import grpc.aio
import jwt
import orjson
import pytest
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from apimachinery.objects import Object
from apiserver.auth.pb import externaljwt_pb2_grpc
from componentbase import tlsutil
from componentbase.health import respond
from tests.apiserver.auth.signer import Signer
from tests.apiserver.command.server import CONFIG, ApiServer
from tests.apiserver.harness import CONFIG_MAPS, DEFAULT_ACCOUNT, PODS, pod
from tests.support.ports import free_port
from tests.support.wholedaemon import clients

pytestmark = pytest.mark.medium
ISSUER, ACCOUNTS = "https://issuer.test", "/api/v1/namespaces/default/serviceaccounts"


async def status_of(server: ApiServer, token: str, path: str) -> int:
    return (await server.call("GET", path, token=token)).status_code


def test_client_certificates_and_front_proxies(listening: ApiServer) -> None:
    files, headers = (
        listening.files,
        {"x-user": "ann", "x-uid": "7", "x-group": "team", "x-extra-scope": "all"},
    )

    async def scenario() -> None:
        await listening.ready()
        assert (await listening.user_of(pair=files.pair("etcd-client"), headers=headers))[
            "username"
        ] == "root"
        user = await listening.user_of(pair=files.pair("scheduler"), headers=headers)
        assert (user["username"], user["uid"], user["groups"][0]) == ("ann", "7", "team")
        assert user["extra"]["scope"] == ["all"]
        assert not await listening.user_of(pair=files.pair("kube-proxy"), headers=headers)

    flags = (
        f"--client-ca-file={files.pem('etcd-ca')}",
        f"--requestheader-client-ca-file={files.pem('ca')}",
        "--requestheader-allowed-names=system:kube-scheduler",
        "--requestheader-username-headers=x-user",
        "--requestheader-uid-headers=x-uid,x-remote-uid",
        "--requestheader-group-headers=x-group",
        "--requestheader-extra-headers-prefix=x-extra-",
    )
    listening.run(scenario, *flags, real_time=True)


@pytest.mark.parametrize(("is_on", "anonymous", "bootstrapping"), [("true", 403, 403), ("false", 401, 401)])
def test_anonymous_users_and_bootstrap_tokens(
    is_on: str, anonymous: int, bootstrapping: int, server: ApiServer
) -> None:
    data = {"token-id": "abcdef", "token-secret": "0" * 16, "usage-bootstrap-authentication": "true"}
    secret = {"metadata": {"name": "bootstrap-token-abcdef"}, "type": "bootstrap.kubernetes.io/token"}

    async def scenario() -> None:
        await server.ready()
        await server.ok("POST", "/api/v1/namespaces/kube-system/secrets", secret | {"stringData": data})
        await asyncio.sleep(1)
        assert await status_of(server, "", CONFIG_MAPS) == anonymous
        assert await status_of(server, f"abcdef.{'0' * 16}", CONFIG_MAPS) == bootstrapping

    flags = (
        f"--anonymous-auth={is_on}",
        f"--enable-bootstrap-token-auth={is_on}",
        "--authorization-mode=RBAC",
    )
    server.run(scenario, *flags)


def test_the_configuration_files(server: ApiServer) -> None:
    anonymous = {"enabled": True, "conditions": [{"path": "/api"}]}
    users = {"apiVersion": CONFIG, "kind": "AuthenticationConfiguration", "anonymous": anonymous}
    modes = [{"type": "RBAC", "name": "rbac"}]
    access = {"apiVersion": CONFIG, "kind": "AuthorizationConfiguration", "authorizers": modes}

    async def scenario() -> None:
        await server.ready()
        assert [await status_of(server, "", path) for path in ("/api", "/version")] == [403, 401]

    flags = (
        f"--authentication-config={server.files.write('users.yaml', users)}",
        f"--authorization-config={server.files.write('access.yaml', access)}",
    )
    server.run(scenario, *flags)


@pytest.mark.parametrize(
    ("flag", "asked_again"),
    [
        ("--authentication-token-webhook-cache-ttl=1ns", [("users.test", "ann"), ("users.test", "bob")]),
        ("--authorization-webhook-cache-authorized-ttl=1ns", [("access.test", "ann")]),
        ("--authorization-webhook-cache-unauthorized-ttl=1ns", [("access.test", "bob")]),
    ],
)
def test_a_webhook_is_asked_again_when_its_response_has_expired(
    flag: str, asked_again: list[tuple[str, str]], server: ApiServer
) -> None:
    async def scenario() -> None:
        await server.ready()
        for _ in range(2):
            server.webhooks.calls.clear()
            assert [await status_of(server, user, "/apis") for user in ("ann", "bob")] == [200, 403]
            await asyncio.sleep(1)

    flags = (
        f"--authentication-token-webhook-config-file={server.files.kubeconfig('users', 'http://users.test')}",
        "--authentication-token-webhook-version=v1",
        "--api-audiences=audience",
        "--authorization-mode=Webhook",
        f"--authorization-webhook-config-file={server.files.kubeconfig('access', 'http://access.test')}",
        "--authorization-webhook-cache-unauthorized-ttl=1h",
        "--authorization-webhook-version=v1",
    )
    server.run(scenario, *flags, flag)
    calls = [(host, review["spec"], review["apiVersion"]) for _, host, review in server.webhooks.calls]
    assert [(host, spec.get("token") or spec["user"]) for host, spec, _ in calls] == asked_again
    assert all(version.endswith("/v1") for _, _, version in calls)
    assert all(spec["audiences"] == ["audience"] for _, spec, _ in calls if "token" in spec)


def signing_key(file: Path) -> jwt.Key:
    return jwt.Key.load(load_pem_private_key(file.read_bytes(), None), "ES256")


def test_an_issuer_of_openid_connect(listening: ApiServer) -> None:
    port, files = free_port(), listening.files
    url, key = f"https://127.0.0.1:{port}", files.pem("admin-key")
    public = load_pem_private_key(key.read_bytes(), None).public_key()
    documents = {
        "/.well-known/openid-configuration": {"issuer": url, "jwks_uri": f"{url}/keys"},
        "/keys": {"keys": [jwt.algorithms.ECAlgorithm.to_jwk(public, as_dict=True)]},
    }
    claims = {"iss": url, "aud": "client", "exp": int(time.time()) + 3600, "team": "a"}
    claims |= {"name": "ann", "roles": ["ops"]}

    async def issuer(scope: Any, _: Any, send: Any) -> None:
        await respond(send, 200, orjson.dumps(documents[scope["path"]]), "application/json")

    async def scenario() -> None:
        async with clients.serving(issuer, port, tlsutil.server_context(*files.pair("apiserver"))):
            await listening.ready()
            user = await listening.user_of(jwt.encode(claims, signing_key(key)))
            assert (user["username"], user["groups"][0]) == ("user:ann", "group:ops")
            assert not await listening.user_of(jwt.encode(claims | {"team": "b"}, signing_key(key)))

    flags = (
        f"--oidc-issuer-url={url}",
        "--oidc-client-id=client",
        f"--oidc-ca-file={files.pem('ca')}",
        "--oidc-signing-algs=ES256",
        "--oidc-username-claim=name",
        "--oidc-username-prefix=user:",
        "--oidc-groups-claim=roles",
        "--oidc-groups-prefix=group:",
        "--oidc-required-claim=team=a",
    )
    listening.run(scenario, *flags, real_time=True)


async def token_with(server: ApiServer, **spec: Any) -> tuple[str, Object]:
    """A new token of the default account, and its claims."""
    token = (await server.ok("POST", f"{ACCOUNTS}/default/token", {"spec": spec}))["status"]["token"]
    return token, orjson.loads(base64.urlsafe_b64decode(token.split(".")[1] + "=="))


def test_the_tokens_of_service_accounts(server: ApiServer) -> None:
    files = server.files

    async def scenario() -> None:
        await server.ready()
        await server.ok("POST", ACCOUNTS, DEFAULT_ACCOUNT)
        await server.ok("POST", PODS, pod("p"))
        token, claims = await token_with(server, expirationSeconds=10_000)
        assert (claims["iss"], claims["aud"], claims["exp"] - claims["iat"]) == (ISSUER, ["audience"], 7200)
        assert (await server.user_of(token))["username"] == "system:serviceaccount:default:default"
        bound = {"apiVersion": "v1", "kind": "Pod", "name": "p"}
        _, claims = await token_with(server, expirationSeconds=3607, boundObjectRef=bound)
        assert claims["exp"] - claims["iat"] == 3607
        assert (await server.ok("GET", "/.well-known/openid-configuration"))["jwks_uri"] == f"{ISSUER}/keys"
        assert len((await server.ok("GET", "/openid/v1/jwks"))["keys"]) == 2

    flags = (
        f"--service-account-issuer={ISSUER}",
        f"--service-account-signing-key-file={files.pem('service-account-key')}",
        f"--service-account-key-file={files.pem('service-account-key')}",
        f"--service-account-key-file={files.pem('admin')}",
        f"--service-account-jwks-uri={ISSUER}/keys",
        "--service-account-max-token-expiration=2h",
        "--service-account-extend-token-expiration=false",
        "--api-audiences=audience",
    )
    server.run(scenario, *flags)


@pytest.mark.parametrize(("longest", "is_accepted"), [("2h", True), ("3h", False)])
def test_another_process_signs_tokens_for_at_most_two_hours(
    longest: str, is_accepted: bool, server: ApiServer, short_path: Path
) -> None:
    async def scenario() -> None:
        signer = grpc.aio.server()
        externaljwt_pb2_grpc.add_ExternalJWTSignerServicer_to_server(Signer(), signer)
        signer.add_insecure_port(f"unix:{short_path}/signer")
        await signer.start()
        try:
            await server.ready()
            await server.ok("POST", ACCOUNTS, DEFAULT_ACCOUNT)
            assert await server.user_of((await token_with(server))[0])
        finally:
            await signer.stop(None)

    flags = (
        f"--service-account-issuer={ISSUER}",
        f"--service-account-signing-endpoint={short_path}/signer",
        f"--service-account-max-token-expiration={longest}",
    )
    if is_accepted:
        server.run(scenario, *flags, real_time=True)
    else:
        assert server.exit_status(*flags, scenario=scenario, real_time=True) == 1
