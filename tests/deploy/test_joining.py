"""Workers that join with a token: their files, who is let in, and which certificates are approved."""

from __future__ import annotations

import base64
import functools
import hashlib
import io
import ipaddress
import json
import os
import platform
import re
import ssl
import subprocess
import sys
import tarfile
import time
import urllib.error
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from deploy.access.api import APIError
from deploy.machines import approval, joined, joining, roster, scripts, tokens
from deploy.machines.installer import machine
from deploy.machines.joining import JoinServer, Refused
from kubelet.config import file as kubelet_config
from pki import layout
from tests.deploy.machinetopology import FAR, GOOD
from tests.support.ports import free_port

TOKEN = "abcdef.0123456789abcdef"  # noqa: S105
TEXT = joined.template(FAR, "the CA", "glibc 2.36")


def _found(**changes: Any) -> dict[str, Any]:
    """The facts of a good machine, with some changes."""
    return {**GOOD, "machine": platform.machine(), "time": time.time(), **changes}


def test_a_worker_that_joins_gets_no_key_and_all_other_files(tmp_path: Path) -> None:
    worker = joined.fill(TEXT, "worker-9", "10.0.0.29", TOKEN)
    content = b"".join(text for text, _ in worker.files.values())
    assert b"PRIVATE KEY" not in content and b"key-data" not in content and b"@NAME@" not in content
    # The kubelet writes its kubeconfig, podnetwork the configuration of CNI.
    written = {"/etc/kubernetes/kubelet.kubeconfig", "/etc/cni/net.d/10-bridge.conflist"}
    named = {word.rpartition("=")[2] for unit in worker.units for word in unit.argv}
    assert {word for word in named if word.startswith("/etc/")} <= {*worker.files, *written}
    assert "--node-ip=10.0.0.29" in next(unit for unit in worker.units if unit.name == "kubelet").argv
    proxy = yaml.safe_load(worker.files["/etc/kubernetes/kube-proxy-config.yaml"][0])
    assert proxy["clientConnection"]["kubeconfig"] == "/etc/kubernetes/kubelet.kubeconfig"

    file = tmp_path / "kubelet.yaml"
    file.write_bytes(worker.files["/etc/kubernetes/kubelet-config.yaml"][0])
    settings = kubelet_config.parse(kubelet_config.decode(kubelet_config.load(file)))
    assert settings.server_tls_bootstrap and settings.rotate_certificates and not settings.tls_cert_file


NODES = [
    {"metadata": {"name": name}, "status": {"addresses": [{"type": "InternalIP", "address": address}]}}
    for name, address in (("worker-9", "10.0.0.29"), ("worker-0", "10.0.0.20"), ("controller-0", "10.0.0.10"))
]


class FakeApi:
    """Knows one token, and the nodes."""

    def request(self, method: str, path: str, body: Any = None) -> Any:
        assert (method, path) == ("POST", joining.REVIEWS)
        known = {"user": {"groups": [joining.GROUP]}}
        return {"status": known if body["spec"]["token"] == TOKEN else {"authenticated": False}}

    def get(self, path: str) -> Any:
        return {"items": NODES}


def _server() -> JoinServer:
    return JoinServer(TEXT, FakeApi)  # type: ignore[arg-type]


@pytest.fixture
def host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A controller's folders, with a small Python and one image."""
    for name in ("HOME", "KEPT", "IMAGES", "INSTALLED"):
        monkeypatch.setattr(machine, name, tmp_path / name)
    (tmp_path / "HOME/1234").mkdir(parents=True)
    (tmp_path / "HOME/1234/python").write_text("the interpreter")
    (tmp_path / "HOME/current").symlink_to("1234")
    (tmp_path / "IMAGES").mkdir()
    (tmp_path / "IMAGES/basic").write_text("an image")
    (tmp_path / "INSTALLED").write_text(json.dumps({"images": {"basic": ["pause:3.9"]}}))
    return tmp_path


@pytest.mark.parametrize(
    ("name", "address", "token", "found", "words"),
    [
        ("worker-8", "10.0.0.28", "abcdef.ffffffffffffffff", {}, "the token is wrong or has expired"),
        ("Worker 8", "10.0.0.28", TOKEN, {}, "'Worker 8' is not a valid node name"),
        ("worker-8", "10.9.0.28", TOKEN, {}, r"10.9.0.28 is not in the machines' subnet 10.0.0.0/24"),
        ("worker-9", "10.0.0.28", TOKEN, {}, "another host already has the name worker-9"),
        ("worker-8", "10.0.0.29", TOKEN, {}, "another host already has the address 10.0.0.29"),
        ("kubernetes", "10.0.0.28", TOKEN, {}, "another host already has the name kubernetes"),
        ("worker-8", "10.0.0.30", TOKEN, {}, "another host already has the address 10.0.0.30"),
        ("worker-8", "10.0.0.28", TOKEN, {"absent": ["runc"]}, "packages are missing: .* runc"),
        ("worker-8", "10.0.0.28", TOKEN, {"libc": "glibc 2.3"}, "its operating system is too old"),
    ],
)
def test_who_may_not_join(
    name: str, address: str, token: str, found: dict[str, Any], words: str, host: Path
) -> None:
    with pytest.raises(Refused, match=words):
        _server().package(name, address, token, _found(**found))


@pytest.mark.parametrize(("name", "address"), [("worker-8", "10.0.0.28"), ("worker-9", "10.0.0.29")])
def test_a_new_worker_and_one_that_joins_again_get_a_package(name: str, address: str, host: Path) -> None:
    package = _server().package(name, address, TOKEN, _found())
    assert package.manifest["images"] == {"basic": ["pause:3.9"]} and not package.manifest["joins"]
    assert package.environment == host / "KEPT/environment/1234"
    with tarfile.open(package.environment) as tar:
        assert "./python" in tar.getnames()


def _request(
    name: str, dns: list[str], ips: list[str], user: str = "", signer: str = approval.SIGNER
) -> dict[str, Any]:
    """A CertificateSigningRequest of the node `user` (default: `name`)."""
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, f"system:node:{name}")])
    others: list[x509.GeneralName] = [x509.DNSName(each) for each in dns]
    others += [x509.IPAddress(ipaddress.ip_address(each)) for each in ips]
    builder = x509.CertificateSigningRequestBuilder().subject_name(subject)
    builder = builder.add_extension(x509.SubjectAlternativeName(others), critical=False)
    pem = builder.sign(ec.generate_private_key(ec.SECP256R1()), hashes.SHA256()).public_bytes(
        serialization.Encoding.PEM
    )
    spec = {"request": base64.b64encode(pem).decode(), "username": f"system:node:{user or name}"}
    return {"metadata": {"name": "csr-1"}, "spec": {**spec, "signerName": signer}}


@pytest.mark.parametrize(
    ("request_", "own"),
    [
        (_request("worker-9", ["worker-9"], ["10.0.0.29"]), True),
        (_request("worker-9", ["worker-9"], ["10.0.0.20"]), False),
        (_request("worker-9", ["worker-9"], []), False),
        (_request("worker-9", ["worker-9", "kubernetes"], ["10.0.0.29"]), False),
        (_request("worker-9", ["worker-0"], ["10.0.0.29"]), False),
        (_request("worker-9", ["worker-9"], ["10.0.0.29"], user="worker-0"), False),
        (_request("worker-9", ["worker-9"], ["10.0.0.29"], signer="example.org/x"), False),
        (_request("controller-0", ["controller-0"], ["10.0.0.10"]), False),
        (_request("worker-7", ["worker-7"], ["10.0.0.27"]), False),  # no such node
    ],
)
def test_a_node_gets_a_server_certificate_only_for_itself(request_: dict[str, Any], own: bool) -> None:
    assert approval.is_own(request_, approval.addresses(NODES), joined.reserved(FAR)) == own


def test_a_node_does_not_get_the_address_of_another_one() -> None:
    nodes = {"worker-9": ["10.0.0.20"], "worker-0": ["10.0.0.20"]}
    request = _request("worker-9", ["worker-9"], ["10.0.0.20"])
    assert not approval.is_own(request, nodes, [])
    assert approval.is_own(request, {**nodes, "worker-0": []}, [])


def test_only_undecided_requests_are_approved() -> None:
    said: list[tuple[str, Any]] = []
    fresh = _request("worker-9", ["worker-9"], ["10.0.0.29"])
    decided = {**fresh, "metadata": {"name": "old"}, "status": {"conditions": [{"type": "Denied"}]}}

    class Api:
        def get(self, path: str) -> Any:
            return {"items": NODES if path == "/api/v1/nodes" else [decided, fresh]}

        def request(self, method: str, path: str, body: Any) -> None:
            said.append((f"{method} {path}", body["status"]["conditions"][0]["type"]))

    assert approval.approve(Api(), joined.reserved(FAR)) == ["worker-9"]  # type: ignore[arg-type]
    assert said == [(f"PUT {approval.REQUESTS}/csr-1/approval", "Approved")]


def test_a_worker_that_joined_is_reached_as_the_others_are() -> None:
    host = roster.joined(FAR, FakeApi(), "worker-9")  # type: ignore[arg-type]
    assert (host.role, host.address, host.machine) == ("worker", "10.0.0.29", "ssh://admin@10.0.0.29")
    with pytest.raises(ValueError, match="no host or node named 'worker-7'"):
        roster.joined(FAR, FakeApi(), "worker-7")  # type: ignore[arg-type]


def test_a_token_has_the_permissions_to_join() -> None:
    made: list[Any] = []

    class Api:
        def request(self, method: str, path: str, body: Any) -> None:
            made.append(body)
            if body["kind"] == "ClusterRoleBinding":
                raise APIError(409, "exists")

    token = tokens.create(Api(), 60)  # type: ignore[arg-type]
    assert re.fullmatch(r"[a-z0-9]{6}\.[a-z0-9]{16}", token)
    data = made[-1]["stringData"]
    assert f"{data['token-id']}.{data['token-secret']}" == token and len(made) == len(tokens.PERMISSIONS) + 1


@pytest.fixture
def served(host: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[tuple[str, bytes]]:
    """The URL of a controller that lets workers in, and its CA. Its script only says its arguments."""
    layout.generate(host, FAR.cluster_names(), parts=[layout.Part.CERTIFICATES])
    script, folder, port = host / "join.py", host / "pki", free_port()
    script.write_text("def join(at, token, ca, name='-'):\n    print(token, name)\n")
    monkeypatch.setattr(scripts, "JOIN", script)
    made = functools.partial(joining.Handler, _server(), folder / "ca.pem")
    server = joining.serve(
        ("127.0.0.1", port), (folder / "apiserver.pem", folder / "apiserver-key.pem"), made
    )
    yield f"https://127.0.0.1:{port}", (folder / "ca.pem").read_bytes()
    server.shutdown()
    server.server_close()


def test_the_command_runs_only_what_comes_from_its_own_cluster(served: tuple[str, bytes]) -> None:
    at, ca = served
    start = [sys.executable, "-c", tokens.START, at, TOKEN]
    environment = {name: value for name, value in os.environ.items() if "proxy" not in name.lower()}

    def run(*words: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run([*start, *words], capture_output=True, text=True, env=environment)

    good = run(hashlib.sha256(ca).hexdigest(), "worker-8")
    assert good.stdout == f"{TOKEN} worker-8\n", good.stderr
    bad = run("0" * 64)
    assert bad.returncode == 1 and "this cluster has another CA" in bad.stderr and not bad.stdout


def test_a_package_arrives_whole_and_a_refusal_with_its_cause(
    served: tuple[str, bytes], monkeypatch: pytest.MonkeyPatch
) -> None:
    at, ca = served
    monkeypatch.setattr(JoinServer, "_check_place", lambda joiner, place: None)  # this is loopback
    opener = urllib.request.build_opener(
        urllib.request.ProxyHandler({}),
        urllib.request.HTTPSHandler(context=ssl.create_default_context(cadata=ca.decode())),
    )

    def ask(token: str) -> bytes:
        headers, body = {"Authorization": f"Bearer {token}"}, json.dumps(_found()).encode()
        request = urllib.request.Request(f"{at}/worker?name=worker-8", body, headers)
        with opener.open(request) as response:
            return bytes(response.read())

    with tarfile.open(fileobj=io.BytesIO(ask(TOKEN))) as tar:
        names = tar.getnames()
    assert {"manifest.json", "install.py", "blobs/1234", "blobs/basic"} <= set(names)
    with pytest.raises(urllib.error.HTTPError) as refused:
        ask("x")
    with refused.value as response:
        assert response.code == 403 and b"the token is wrong" in response.read()
