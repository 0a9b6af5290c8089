"""The real kube-apiserver reads etcdlite's large ranges, from 1.37 on through RangeStream."""

import re
from pathlib import Path

import httpx
import pytest

from componentbase import tlsutil
from tests.apiserver import devserver
from tests.real import servers
from tests.support.needs import version_of

pytestmark = [pytest.mark.slow, pytest.mark.needs("kube-apiserver")]

CONFIGMAPS = "/api/v1/namespaces/kube-system/configmaps"


def finished_streams(server: devserver.Running) -> int:
    pki = server.inventory.directory
    tls = tlsutil.client_context(pki / "etcd-ca.pem", pki / "etcd-client.pem", pki / "etcd-client-key.pem")
    page = httpx.get(f"https://127.0.0.1:{server.etcd_port}/metrics", verify=tls, trust_env=False, timeout=60)
    return int(re.findall(r'grpc_code="OK",grpc_method="RangeStream".* (\d+)', page.text)[0])


def test_a_list_of_several_chunks(tmp_path: Path) -> None:
    names = [f"large-{number:02}" for number in range(20)]
    command = ("kube-apiserver", "--endpoint-reconciler-type=none", "--watch-cache=false")
    with (
        devserver.running(tmp_path, store="etcdlite", command=command) as server,
        servers.client_of(server.admin) as client,
    ):
        for name in names:
            body = {"metadata": {"name": name}, "data": {"key": "x" * 100_000}}
            client.post(CONFIGMAPS, json=body).raise_for_status()
        before = finished_streams(server)
        whole = client.get(CONFIGMAPS).json()
        first = client.get(CONFIGMAPS, params={"limit": 15}).json()
        rest = client.get(CONFIGMAPS, params={"continue": first["metadata"]["continue"]}).json()
        assert (finished_streams(server) > before) == (version_of("kube-apiserver") >= (1, 37))
    assert [item["metadata"]["name"] for item in whole["items"] if item["metadata"]["name"] in names] == names
    assert first["items"] + rest["items"] == whole["items"]
    assert first["metadata"]["remainingItemCount"] == len(rest["items"])
