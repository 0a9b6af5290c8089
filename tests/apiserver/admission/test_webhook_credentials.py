"""The API server authenticates itself to admission webhooks."""

from __future__ import annotations

import asyncio
import base64
import json
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.asymmetric import ec

from apimachinery.objects import Object
from apiserver.admission import plugins
from apiserver.registry.webhookcredentials import user_for
from componentbase import tlsutil
from pki.ca import Authority, certificate_pem, key_pem
from pki.kubeconfig import Kubeconfig, load_users
from pki.profile import Profile
from tests.apiserver.admission.webhooks import credentials, register
from tests.apiserver.harness import CONFIG_MAPS, Harness, config_map, run

KEY = ec.generate_private_key(ec.SECP256R1())
NAMES = ["hook.web.svc:443", "*.web.svc:443", "*.svc:443", "hook.web.svc", "*.web.svc", "*.svc", "*"]


def write_kubeconfig(folder: Path, users: dict[str, Object], **fields: object) -> Path:
    entries = [{"name": name, "user": user} for name, user in users.items()]
    file = folder / "kubeconfig"
    file.write_text(json.dumps({"users": entries, **fields}))
    return file


def write_admission_file(folder: Path, plugin: str, **fields: str) -> Path:
    version = {"apiVersion": "apiserver.config.k8s.io/v1"}
    entry = {"name": plugin, "configuration": {**version, "kind": "WebhookAdmissionConfiguration", **fields}}
    file = folder / "admission"
    file.write_text(json.dumps({**version, "kind": "AdmissionConfiguration", "plugins": [entry]}))
    return file


def token_for(url: str, names: list[str]) -> str | None:
    user = user_for(url, {name: Kubeconfig("", token=name) for name in names})
    return user.token if user else None


@pytest.mark.parametrize("first", range(len(NAMES)))
def test_the_most_exact_name_counts(first: int) -> None:
    assert token_for("https://hook.web.svc/check", NAMES[first:]) == NAMES[first]


def test_a_name_without_a_port_is_only_for_port_443() -> None:
    assert token_for("https://hook.web.svc:8443", NAMES[:-1]) is None
    assert token_for("https://[::1]:8443", ["[::1]:8443"]) == "[::1]:8443"


def test_the_user_of_the_current_context_is_the_last_resort(tmp_path: Path) -> None:
    current = {"contexts": [{"name": "c", "context": {"user": "ann"}}], "current-context": "c"}
    users = {"ann": {"token": "of-ann"}}
    loaded = load_users(write_kubeconfig(tmp_path, users, **current))
    assert loaded["*"] == loaded["ann"]
    users["*"] = {"token": "of-all"}
    loaded = load_users(write_kubeconfig(tmp_path, users, **current))
    assert loaded["*"] != loaded["ann"]


@pytest.mark.parametrize(
    ("user", "fields", "message"),
    [
        ({}, {"kubeConfigFile": "relative"}, "must be an absolute file path"),
        ({}, {"staticManifestsDir": "relative"}, "must be an absolute file path"),
        ({}, {"kind": "Other"}, "kind must be WebhookAdmissionConfiguration"),
        ({"username": "ann"}, {}, "username: not supported"),
        ({"client-certificate-data": "eA==", "client-key-data": "eA=="}, {}, "cannot load the certificate"),
    ],
)
def test_a_mistake_is_found_at_the_start(
    tmp_path: Path, user: Object, fields: dict[str, str], message: str
) -> None:
    fields = {"kubeConfigFile": str(write_kubeconfig(tmp_path, {"*": user})), **fields}
    file = write_admission_file(tmp_path, "MutatingAdmissionWebhook", **fields)
    with pytest.raises(ValueError, match=message):
        plugins.read_settings([], [], str(file))


@pytest.mark.parametrize("phase", ["Mutating", "Validating"])
def test_a_webhook_gets_the_token_and_the_certificate(tmp_path: Path, phase: str) -> None:
    authority = Authority.create("callers", KEY)
    certificate = certificate_pem(authority.issue(Profile(common_name="apiserver"), KEY))
    user = {
        "token": "secret",
        "client-certificate-data": base64.b64encode(certificate).decode(),
        "client-key-data": base64.b64encode(key_pem(KEY)).decode(),
    }
    kubeconfig = write_kubeconfig(tmp_path, {"*": user})
    file = write_admission_file(tmp_path, f"{phase}AdmissionWebhook", kubeConfigFile=str(kubeconfig))
    serving_certificate, serving_key, bundle = credentials(tmp_path)
    context = tlsutil.server_context(serving_certificate, serving_key, authority.pem, require_client=True)
    heads: list[bytes] = []

    async def hang_up(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        heads.append(await reader.readuntil(b"\r\n\r\n"))
        writer.close()

    async def body(api: Harness) -> None:
        async with await asyncio.start_server(hang_up, "127.0.0.1", 0, ssl=context) as server:
            url = f"https://127.0.0.1:{server.sockets[0].getsockname()[1]}"
            await register(api, f"{phase}WebhookConfiguration", url, bundle, failurePolicy="Ignore")
            await api.ok("POST", CONFIG_MAPS, config_map("a"))

    run(body, f"--admission-control-config-file={file}")
    assert b"authorization: Bearer secret\r\n" in heads[0]
