"""`hardway console --prometheus FILE`: lets a Prometheus on this machine scrape every daemon.

Most daemons serve metrics only on their host's loopback interface, and require a client certificate. The
console can meet both conditions, so it proxies each scrape. As a result, the configuration contains no key,
and scrapes keep working during a network partition. Job names and labels are those that the etcd, Kubernetes
and CoreDNS monitoring mixins expect.
"""

from __future__ import annotations

import asyncio
import http.client
import ssl
from concurrent.futures import ThreadPoolExecutor
from http import HTTPStatus
from pathlib import Path
from typing import NamedTuple
from urllib.parse import quote

from starlette.requests import Request
from starlette.responses import JSONResponse, PlainTextResponse, Response
from starlette.routing import Route

from apimachinery import objects as o
from apimachinery import yamldoc
from apimachinery.errors import StatusError
from componentbase import wellknown
from deploy.access import probes
from deploy.access.host import HOST_ERRORS, ClusterHost
from deploy.system import invoker
from hardway.console.subject import Follower
from kubeclient.http1.message import ConnectionFailed
from kubeclient.resources import PODS
from kubeclient.rest import RestClient
from kubeclient.tls import tls_context
from pki import kubeconfig

TIMEOUT = 10.0  # Prometheus' own limit for a scrape
DNS_NAMESPACE = "kube-system"
DNS_METRICS_PORT = 9153
HEADERS = {"Content-Type": "text/plain; version=0.0.4", "X-Content-Type-Options": "nosniff"}


class Job(NamedTuple):
    unit: str
    port: int
    has_tls: bool = True
    path: str = "/metrics"


JOBS = {
    "etcd": Job("etcdlite", wellknown.ETCD_METRICS_PORT, has_tls=False),
    "kube-apiserver": Job("apiserver", wellknown.API_PORT),
    "kube-controller-manager": Job("controllers", wellknown.CONTROLLER_MANAGER_PORT),
    "cloud-controller-manager": Job("cloudcontroller", wellknown.CLOUD_CONTROLLER_PORT),
    "kube-scheduler": Job("scheduler", wellknown.SCHEDULER_PORT),
    "kubelet": Job("kubelet", wellknown.KUBELET_PORT),
    "cadvisor": Job("kubelet", wellknown.KUBELET_PORT, path="/metrics/cadvisor"),
    "kube-proxy": Job("kubeproxy", wellknown.PROXY_METRICS_PORT, has_tls=False),
}


def write_configuration(file: Path, port: int) -> None:
    """Write a Prometheus configuration that discovers its targets from the console on `port`.

    An existing file for this console is kept, with the user's edits. Raises OSError if the file exists with
    other content or cannot be written.
    """
    discovery = f"http://127.0.0.1:{port}/targets"
    if file.exists():
        if discovery not in file.read_text(errors="replace"):
            raise FileExistsError(
                f"{file} already exists, and was not written for this console; choose another file"
            )
        return
    # Use two target lists, so that Prometheus still gets the hosts while the API server is down. It keeps the
    # last known list of pods during that time.
    sources = [{"url": f"{discovery}/{part}", "refresh_interval": "15s"} for part in ("hosts", "dns")]
    document = {
        "global": {"scrape_interval": "15s", "evaluation_interval": "15s"},
        "rule_files": ["rules/*.yaml"],
        "scrape_configs": [{"job_name": "hardway", "http_sd_configs": sources}],
    }
    with file.open("x") as new:
        new.write(yamldoc.text(document))
    invoker.give_to_sudoer(file)


class Scrapes:
    """The HTTP routes for Prometheus: service discovery, and a proxy for each target's metrics."""

    def __init__(self, cluster: Follower, admin: Path, client: RestClient) -> None:
        self._cluster, self._client = cluster, client
        # Some daemons generate a new certificate on every start, so it is not verified. Connecting through
        # the host's loopback interface identifies the daemon instead.
        self._tls = tls_context(kubeconfig.load(admin))
        self._tls.check_hostname = False
        self._tls.verify_mode = ssl.CERT_NONE
        # A thread for each target, so that daemons that hang cannot make the others look down.
        self._threads: dict[tuple[str, str], ThreadPoolExecutor] = {}
        self.routes = [
            Route("/targets/hosts", self._list_daemons),
            Route("/targets/dns", self._list_dns_pods),
            Route("/metrics/{pod}/kube-dns", self._scrape_dns_pod),
            Route("/metrics/{host}/{job}", self._scrape_daemon),
        ]

    def close(self) -> None:
        for thread in self._threads.values():
            thread.shutdown(wait=False, cancel_futures=True)

    def _daemons(self) -> dict[tuple[str, str], ClusterHost]:
        """Return the host for each pair of a host name and a job in the current topology."""
        subject = self._cluster.subject
        found: dict[tuple[str, str], ClusterHost] = {}
        for host in map(subject.access, subject.topology.hosts):
            units = host.log_names()
            found |= {(host.host, name): host for name, job in JOBS.items() if job.unit in units}
        return found

    def _target(self, request: Request, instance: str, job: str) -> dict[str, object]:
        labels = {"cluster": self._cluster.subject.topology.name, "job": job, "instance": instance}
        if job == "cadvisor":  # the mixins' rules join on this label to group containers by node
            labels["node"] = instance
        labels["__metrics_path__"] = f"/metrics/{instance}/{job}"
        return {"targets": [request.url.netloc], "labels": labels}

    async def _list_daemons(self, request: Request) -> Response:
        return JSONResponse([self._target(request, host, job) for host, job in self._daemons()])

    async def _list_dns_pods(self, request: Request) -> Response:
        try:
            pods = await self._client.list(PODS, DNS_NAMESPACE, label_selector="k8s-app=kube-dns")
        except (StatusError, ConnectionFailed) as error:
            return _unreachable(error)
        running = [pod for pod in pods["items"] if o.status(pod).get("phase") == "Running"]
        return JSONResponse([self._target(request, o.name(pod), "kube-dns") for pod in running])

    async def _scrape_dns_pod(self, request: Request) -> Response:
        pod = quote(request.path_params["pod"], safe="")
        path = f"{PODS.path(DNS_NAMESPACE)}/{pod}:{DNS_METRICS_PORT}/proxy/metrics"
        try:
            response = await self._client.raw("GET", path)
        except ConnectionFailed as error:
            return _unreachable(error)
        return Response(response.content, response.status, HEADERS)

    async def _scrape_daemon(self, request: Request) -> Response:
        job = request.path_params["job"]
        host = self._daemons().get((request.path_params["host"], job))
        if host is None:
            return PlainTextResponse("no such target\n", HTTPStatus.NOT_FOUND)
        thread = self._threads.setdefault((host.host, job), ThreadPoolExecutor(1, "scrape"))
        loop = asyncio.get_running_loop()
        try:
            async with asyncio.timeout(TIMEOUT):
                status, body = await loop.run_in_executor(thread, self._get, host, JOBS[job])
        except (*HOST_ERRORS, OSError, http.client.HTTPException) as error:
            return _unreachable(error)
        return Response(body, status, HEADERS)

    def _get(self, host: ClusterHost, job: Job) -> tuple[int, bytes]:
        with host.dial(job.port, TIMEOUT) as connection:
            return probes.get(connection, "127.0.0.1", job.path, self._tls if job.has_tls else None)


def _unreachable(error: Exception) -> Response:
    return Response(f"{type(error).__name__}: {error}\n", HTTPStatus.BAD_GATEWAY, HEADERS)
