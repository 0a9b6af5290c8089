"""Our API server reads what the real one has stored in the real etcd, and the real one goes on after ours."""

from __future__ import annotations

import base64
import contextlib
import json
import os
import select
import shlex
import shutil
import socket
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import httpx
import pytest

from apimachinery.objects import Object
from apiserver.kinds import SCHEME
from etcdlite.tools import offline
from tests.e2e.cluster import eventually, run
from tests.etcdlite.server import members
from tests.etcdlite.server.walker import Walker
from tests.real import servers
from tests.real.protobuf.comparing import differences
from tests.real.protobuf.gap import is_in_kube_apiserver
from tests.support import pages
from tests.support.needs import ROOT, require
from tests.support.ports import free_port

NEEDS = ("kube-apiserver", "kubectl>=1.25", "etcdctl")
pytestmark = pytest.mark.needs(*NEEDS)
ENCRYPTED = {"secrets": "aescbc", "configmaps": "secretbox", "*.apps": "aesgcm", "*.a.test": "aesgcm"}
PEARS = "/apis/a.test/v1/namespaces/default/pears"
DEFAULT = "/api/v1/namespaces/default"
LISTS = [PEARS] + [
    f"/{'apis' if kind.group else 'api'}/{kind.api_version}/{kind.resource}"
    for kind in SCHEME
    if is_in_kube_apiserver(kind.kind)
]


@dataclass(frozen=True)
class Saved:
    """The folder of a stopped real server, with `snapshot.db`, and what it listed at that revision."""

    folder: Path
    trap: int
    objects: dict[str, Object]


def everything(client: httpx.Client, query: str = "") -> dict[str, Object]:
    objects = {}
    for path in LISTS:
        response = client.get(path + query)
        assert response.is_success, (path, response.text)
        for item in response.json()["items"]:
            objects[f"{path} {item['metadata'].get('namespace')}/{item['metadata']['name']}"] = item
    return objects


def write_encryption(path: Path) -> None:
    keys = {"keys": [{"name": "key1", "secret": base64.b64encode(os.urandom(32)).decode()}]}
    resources = [{"resources": [name], "providers": [{cipher: keys}]} for name, cipher in ENCRYPTED.items()]
    head = {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration"}
    path.parent.mkdir()
    path.write_text(json.dumps({**head, "resources": resources}))


@pytest.fixture(scope="module")
def saved(tmp_path_factory: pytest.TempPathFactory) -> Saved:
    require(*NEEDS)
    folder = tmp_path_factory.mktemp("real")
    pki = folder / "pki"
    trap = free_port()
    write_encryption(pki / "encryption-config.yaml")
    manifests = Path(__file__).with_name("backups.yaml").read_text().replace("TRAP", str(trap))
    with servers.real(folder, "--watch-cache=false") as real, servers.client_of(real.admin) as client:
        kubectl = ["kubectl", f"--kubeconfig={real.admin}", f"--cache-dir={folder / 'cache'}"]
        run([*kubectl, "create", "--validate=false", "-f-"], stdin=manifests)
        pear = {"apiVersion": "a.test/v1", "kind": "Pear", "metadata": {"name": "a"}}
        eventually("a pear", lambda: client.post(PEARS, json=pear).is_success)
        snapshot = str(folder / "snapshot.db")
        run([*servers.etcdctl(real), "snapshot", "save", snapshot])
        revision = run(["etcdctl", "snapshot", "status", snapshot], warnings=False).split(", ")[1]
        objects = everything(client, f"?resourceVersionMatch=Exact&resourceVersion={revision}")
    stored = offline.values(Path(snapshot), (b"/registry/",))
    assert stored[b"/registry/pods/default/a"].startswith(b"k8s\0")
    assert stored[b"/registry/deployments/default/a"].startswith(b"k8s:enc:aesgcm:")
    shutil.copy(pki / "encryption-config.yaml", folder)
    return Saved(folder, trap, objects)


@contextlib.contextmanager
def serving(words: list[str], folder: Path) -> Iterator[tuple[httpx.Client, str]]:
    """Run a call of `hardway`. Gives a client, and the output."""
    command = [sys.executable, "-P", "-m", "hardway", *words]
    environment = {**os.environ, "PYTHONPATH": str(ROOT)}
    with subprocess.Popen(command, cwd=folder, env=environment, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout is not None
            output = ""
            while "KUBECONFIG=" not in output:
                line = process.stdout.readline()
                assert line, output
                output += line
            kubeconfig = Path(*shlex.split(output.partition("KUBECONFIG=")[2]))
            with servers.client_of(kubeconfig) as client:
                yield client, output
        finally:
            process.terminate()
    assert process.returncode == 0 and not kubeconfig.parents[1].exists()


def test_the_manual_opens_a_backup_and_calls_nobody(saved: Saved) -> None:
    (words,) = (call for call in pages.hardway_calls((ROOT / "docs/etcd.md").read_text()) if "serve" in call)
    with (
        socket.create_server(("127.0.0.1", saved.trap)) as trap,
        serving(words, saved.folder) as (client, output),
    ):
        assert "Warning" not in output
        refused = [
            client.post(f"{DEFAULT}/configmaps", json={"metadata": {"name": "b"}}),
            client.delete(f"{DEFAULT}/pods/a"),
            client.get(f"{DEFAULT}/pods/a/log"),
            client.get("/api/v1/nodes/a/proxy/healthz"),
            client.get(PEARS.replace("v1", "v1beta1")),
        ]
        assert [response.text for response in refused if "read-only" not in response.text] == []
        assert client.get("/apis/b.test/v1").status_code == 404
        assert {"apps", "a.test"} <= {group["name"] for group in client.get("/apis").json()["groups"]}
        assert list(differences(everything(client), saved.objects)) == []
        assert select.select([trap], [], [], 0)[0] == []


def test_without_the_keys_it_names_what_is_missing(saved: Saved) -> None:
    with serving(["etcd", "snapshot", "serve", "snapshot.db"], saved.folder) as (client, output):
        assert "1 of secrets" in output
        assert "no configured key" in client.get(f"{DEFAULT}/secrets").text
        assert client.get(f"{DEFAULT}/pods/a").is_success


def test_it_warns_of_a_snapshot_with_another_prefix(tmp_path: Path) -> None:
    with members.running("etcdlite", tmp_path) as member:
        etcdctl = Walker(member.client_url, tmp_path)
        etcdctl("put", "/kubernetes.io/namespaces/default", "{}")
        etcdctl("snapshot", "save", str(tmp_path / "snapshot.db"))
    with serving(["etcd", "snapshot", "serve", "snapshot.db"], tmp_path) as (_, output):
        assert "no cluster data under /registry" in output


def test_the_two_servers_take_turns(saved: Saved) -> None:
    def take_port(client: httpx.Client, port: int) -> httpx.Response:
        spec = {"type": "NodePort", "ports": [{"port": 80, "nodePort": port}]}
        return client.post(f"{DEFAULT}/services", json={"metadata": {"generateName": "s"}, "spec": spec})

    def named_a(client: httpx.Client) -> dict[str, Object]:
        return {key: obj for key, obj in everything(client).items() if key.endswith(("/a", "/pears.a.test"))}

    with servers.ours(saved.folder) as ours, servers.client_of(ours.admin) as client:
        assert "already allocated" in take_port(client, 30080).text
        assert take_port(client, 30081).is_success
        for key, before in named_a(client).items():
            group, _, resource = key.split()[0].rpartition("/")
            group += "/namespaces/default" * (key.endswith("default/a") and resource != "pears")
            response = client.patch(
                f"{group}/{resource}/{before['metadata']['name']}",
                json={"metadata": {"finalizers": ["a.test/ours"]}},
                headers={"Content-Type": "application/merge-patch+json"},
            )
            assert response.is_success, response.text
            assert response.json()["metadata"].get("generation") == before["metadata"].get("generation"), key
        written = named_a(client)
    with servers.real(saved.folder, "--watch-cache=false") as real, servers.client_of(real.admin) as client:
        assert "already allocated" in take_port(client, 30081).text
        assert list(differences(written, named_a(client))) == []
