"""The real CoreDNS gets ready against `hardway api`, and resolves a Service. It asks for protobuf."""

from __future__ import annotations

import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path

import dnslib
import httpx
import pytest

from hardway.testing import Namespace, eventually
from tests.programs.identity import assert_real_process
from tests.support.ports import free_port

pytestmark = pytest.mark.needs("coredns")
# With `kubeconfig` instead of `endpoint`, it would ask for JSON. In a pod, it asks for protobuf.
COREFILE = """cluster.local:{dns} {{
    bind 127.0.0.1
    errors
    ready 127.0.0.1:{ready}
    kubernetes cluster.local {{
        endpoint {api.url}
        tls "{api.cert_file}" "{api.key_file}" "{api.ca_file}"
    }}
}}
"""


def is_ready(port: int, dns: int) -> bool:
    """CoreDNS can report that it is ready before it listens for queries."""
    try:
        socket.create_connection(("127.0.0.1", dns), timeout=30).close()
        return httpx.get(f"http://127.0.0.1:{port}/ready", trust_env=False).status_code == 200
    except ConnectionError, httpx.TransportError:
        return False


@pytest.fixture
def port(hardway: Namespace, tmp_path: Path) -> Iterator[int]:
    """The port of a CoreDNS that is ready."""
    dns, ready, log = free_port(), free_port(), tmp_path / "log"
    (tmp_path / "Corefile").write_text(COREFILE.format(dns=dns, ready=ready, api=hardway))
    with (
        log.open("wb") as out,
        subprocess.Popen(["coredns"], cwd=tmp_path, stdout=out, stderr=out) as process,
    ):
        try:
            eventually(lambda: is_ready(ready, dns) or process.poll() is not None, 60)
            assert process.poll() is None, log.read_text()
            assert_real_process("coredns", process.pid)
            yield dns
        finally:
            process.kill()
            print(log.read_text())


def test_it_resolves_services_and_their_endpoints(hardway: Namespace, port: int) -> None:
    def addresses(service: str) -> list[str]:
        question = dnslib.DNSRecord.question(f"{service}.{hardway.name}.svc.cluster.local")
        response = dnslib.DNSRecord.parse(question.send("127.0.0.1", port, tcp=True, timeout=30))
        return [str(record.rdata) for record in response.rr]

    ports = [{"name": "http", "port": 80}]
    service = {"apiVersion": "v1", "kind": "Service"}
    web = hardway.create({**service, "metadata": {"name": "web"}, "spec": {"ports": ports}})
    hardway.create({**service, "metadata": {"name": "headless"}, "spec": {"clusterIP": "None"}})
    hardway.create(
        {
            "apiVersion": "discovery.k8s.io/v1",
            "kind": "EndpointSlice",
            "metadata": {"name": "headless", "labels": {"kubernetes.io/service-name": "headless"}},
            "addressType": "IPv4",
            "endpoints": [{"addresses": ["192.0.2.7"], "conditions": {"ready": True}}],
            "ports": ports,
        }
    )
    eventually(lambda: addresses("web") == [web["spec"]["clusterIP"]])
    eventually(lambda: addresses("headless") == ["192.0.2.7"])
