"""Ingress and the Gateway API from the machine and from pods, on a cluster with the default addresses."""

from __future__ import annotations

import collections
import contextlib
import http.client
import json
import tempfile
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from deploy import addons
from deploy.access.api import Api
from tests.e2e.cluster import Cluster, eventually, run, small_topology
from tests.ingress import make
from tests.ingress.access import USERS

pytestmark = [pytest.mark.needs("containerd", "curl"), pytest.mark.minutes(3)]

HOST = "shop.localhost"
SYSTEM = ("-n", "kube-system")
TIMEOUT = 300.0
VALUES = {
    "image": {"tag": "stable"},  # the chart names a version that has no substitute
    "ingress": {
        "enabled": True,
        "hosts": [{"host": HOST, "paths": [{"path": "/", "pathType": "ImplementationSpecific"}]}],
        "tls": [{"secretName": "shop-tls", "hosts": [HOST]}],
    },
}


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with tempfile.TemporaryDirectory(prefix="hardway-ingress-") as folder:
        made = Cluster(small_topology(Path(folder), "ingress-test"), Path(folder) / "state")
        try:
            made.hardway("up")
            assert proxy_objects(made) == [], "nothing runs without an Ingress"
            yield made
        finally:
            made.hardway("clean")


def proxy_objects(cluster: Cluster) -> list[str]:
    return [
        each["kind"]
        for each in cluster.get("deployments,pods,services", *SYSTEM, "-l", "k8s-app=ingress")["items"]
    ]


def apply(cluster: Cluster, *objects: dict[str, object]) -> None:
    kept = "name", "annotations"
    items = [{**each, "metadata": {name: each["metadata"].get(name) for name in kept}} for each in objects]
    cluster.kubectl(
        "apply", "-f", "-", stdin=json.dumps({"apiVersion": "v1", "kind": "List", "items": items})
    )


def curl(url: str, *options: str) -> str:
    return run(
        ["curl", "--silent", "--show-error", "--fail", "--max-time", "30", "--noproxy", "*", *options, url]
    )


def forwarded_ports(cluster: Cluster, kind: str = "localhost") -> dict[int, int]:
    """The ports on the machine for 80 and 443. They are others if the machine uses these."""
    rows = json.loads((cluster.state / "hosts/router/var-lib/doors.json").read_text())
    return {row["port"]: row["socket"][2] for row in rows if row["kind"] == kind}


@pytest.fixture(scope="module")
def shop(cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> str:
    """The chart of `helm create` with its Ingress on. Gives its URL."""
    folder = tmp_path_factory.mktemp("chart")
    (folder / "values.json").write_text(json.dumps(VALUES))
    apply(cluster, {**make.secret("shop-tls", *make.pair(HOST)), "type": "kubernetes.io/tls"})
    run(["helm", "create", str(folder / "shop")])
    install = ["upgrade", "--install", "shop", str(folder / "shop"), "--values", str(folder / "values.json")]
    run(["helm", "--kubeconfig", str(cluster.kubeconfig), *install])
    cluster.kubectl("rollout", "status", "deployment/shop", timeout=TIMEOUT)
    eventually(
        "an address", lambda: cluster.get("ingress", "shop")["status"]["loadBalancer"]["ingress"], TIMEOUT
    )
    return cluster.hardway("open", "shop", "--url").strip()


@pytest.mark.needs("helm")
def test_the_chart_serves_the_machine_and_pods(cluster: Cluster, shop: str, tmp_path: Path) -> None:
    assert urlsplit(shop).hostname == HOST
    assert "nginx" in curl(shop)
    (tmp_path / "ca.pem").write_bytes(make.pair(HOST)[0])
    secure = f"https://{HOST}:{forwarded_ports(cluster)[443]}/"
    eventually("its certificate", lambda: "nginx" in curl(secure, "--cacert", str(tmp_path / "ca.pem")))
    address = cluster.get("ingress", "shop")["status"]["loadBalancer"]["ingress"][0]["ip"]
    assert "nginx" in curl(
        f"http://{address}:{forwarded_ports(cluster, 'LoadBalancer')[80]}/", "--header", f"Host: {HOST}"
    )
    inside = (
        "curl",
        "--silent",
        "--fail",
        "--max-time",
        "10",
        "--header",
        f"Host: {HOST}",
        f"http://{address}/",
    )
    eventually(
        "a pod reaches it", lambda: "nginx" in cluster.kubectl("exec", "deployment/shop", "--", *inside)
    )
    assert "Ingress default/shop, spec.rules[0]" in cluster.hardway("trace", shop)
    assert json.loads(cluster.hardway("why", "ingress/shop", "-o", "json"))["state"] == "healthy"


@pytest.mark.needs("helm")
def test_a_rollout_and_a_hundred_changes_fail_no_request(cluster: Cluster, shop: str) -> None:
    done, port = threading.Event(), urlsplit(shop).port or 80

    def status(connection: http.client.HTTPConnection, host: str, path: str = "/", **headers: str) -> int:
        connection.request("GET", path, headers={"Host": host, **headers})
        (response := connection.getresponse()).read()
        return response.status

    def steady(**headers: str) -> collections.Counter[int]:
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=30)) as connection:
            return collections.Counter(
                status(connection, HOST, **headers) for _ in iter(lambda: done.wait(0.05), True)
            )

    def change(api: Api, number: int) -> None:
        other = make.ingress("other", (f"other{number}", "Prefix", "/", "shop"))
        path = "/apis/networking.k8s.io/v1/namespaces/default/ingresses/other?fieldManager=test"
        api.request("PATCH", path, {**other, "metadata": {"name": "other"}}, "application/apply-patch+yaml")
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=30)) as connection:
            eventually("the change is served", lambda: status(connection, f"other{number}") == 200)

    with ThreadPoolExecutor() as pool, contextlib.closing(Api.from_kubeconfig(cluster.kubeconfig)) as api:
        clients = [pool.submit(steady), pool.submit(steady, Connection="close")]
        try:
            cluster.kubectl("rollout", "restart", "deployment/shop")
            for number in range(100):
                change(api, number)
            cluster.kubectl("rollout", "status", "deployment/shop", timeout=TIMEOUT)
            eventually("the old pod has gone", lambda: len(cluster.get("pods")["items"]) == 1, TIMEOUT)
        finally:
            done.set()
    counts = [client.result() for client in clients]
    print(counts)
    assert [set(each) for each in counts] == [{200}, {200}]


def test_an_ingress_of_a_guide_is_closed_until_its_secret_exists(cluster: Cluster, shop: str) -> None:
    """The image of HAProxy has what passwords need: Lua and crypt(3)."""
    path = HOST, "ImplementationSpecific", "/staff(/|$)(.*)", "shop"
    guide = make.ingress("guide", path, ingressClassName="nginx")
    options = {"rewrite_target": "/$2", "ssl_redirect": "false", "auth_type": "basic", "auth_secret": "users"}
    apply(cluster, make.annotated(guide, **options))
    events = "events", "--for", "ingress/guide"
    eventually("a warning", lambda: "auth-secret: Secret default/users" in cluster.kubectl(*events), TIMEOUT)
    assert "auth-secret: Secret default/users does not exist" in cluster.hardway("why", "ingress/guide")
    apply(cluster, USERS)
    eventually("it is resolved", lambda: "Resolved" in cluster.kubectl(*events), TIMEOUT)
    assert json.loads(cluster.hardway("why", "ingress/guide", "-o", "json"))["state"] == "healthy"
    status = "--no-fail", "--output", "/dev/null", "--write-out", "%{http_code}", "--user"
    users = "apr1:sesame", "bcrypt:sesame", "apr1:wrong"
    assert [curl(f"{shop}staff/", *status, each) for each in users] == ["200", "200", "401"]
    cluster.kubectl("delete", "ingress", "guide")


def test_a_gateway_is_served_once_its_crds_are_there(cluster: Cluster) -> None:
    cluster.kubectl("apply", "-f", str(addons.DIRECTORY / "optional/gateway-api.yaml"))
    eventually("the class", lambda: cluster.kubectl("get", "gatewayclass", "hardway"))
    cluster.kubectl("wait", "gatewayclass/hardway", "--for=condition=Accepted", "--timeout=60s")
    moved = {"filters": [make.filter_of("RequestRedirect", hostname="new.example")]}
    apply(
        cluster,
        make.gateway(make.listener(port=8081)),
        make.route("moved", moved),
        make.route("lost", make.rule("gone", make.prefix("/gone"))),
    )
    cluster.kubectl("wait", "gateway/gate", "--for=condition=Programmed", "--timeout=300s", timeout=TIMEOUT)
    url = cluster.hardway("open", "httproute/moved", "--url").strip()
    assert urlsplit(url).hostname == cluster.get("gateway", "gate")["status"]["addresses"][0]["value"]
    assert curl(url, "--write-out", "%{redirect_url}") == "http://new.example:8081/"
    assert "Service default/gone does not exist" in cluster.hardway("why", "httproute/lost")
    cluster.kubectl("delete", "-f", str(addons.DIRECTORY / "optional/gateway-api.yaml"))
    eventually("its Service has gone", lambda: "gateway-" not in cluster.kubectl("get", "services", *SYSTEM))


def test_the_add_on_takes_its_proxy_along(cluster: Cluster) -> None:
    apply(cluster, make.ingress("last", ("last", "Prefix", "/", "gone")))
    eventually(
        "an event", lambda: "BackendNotFound" in cluster.kubectl("describe", "ingress", "last"), TIMEOUT
    )
    cluster.hardway("addons", "remove", "50-ingress")
    eventually("all has gone", lambda: proxy_objects(cluster) == [], TIMEOUT)
