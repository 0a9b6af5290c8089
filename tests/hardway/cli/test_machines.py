"""The commands of `hardway` that look at a cluster on machines, with a simulated `ssh`."""

from __future__ import annotations

import contextlib
import http.server
import json
import os
import re
import shlex
import shutil
import socket
import ssl
import sys
import threading
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from types import MappingProxyType

import pytest

from apimachinery.objects import Object
from deploy import advice, topology
from deploy.access.api import Api
from deploy.addons.folders import REMOVED, changes
from deploy.bringup import applied, down
from deploy.images import pinning
from deploy.machines import addonfolders, firewalls, nodeports, plan
from deploy.machines.up import Up
from deploy.plan.state import State
from hardway.probes.snapshot import PATHS
from kubeclient.resources import NODES
from pki import layout
from tests.deploy import archives
from tests.deploy.machines import DOCUMENT, HOSTS, SUBNET, Machines, python_script
from tests.hardway.cli import reach
from tests.hardway.why import cluster
from tests.support.keys import write_keys
from tests.support.otherapi import listening
from tests.support.ports import free_port

pytestmark = pytest.mark.slow


@pytest.fixture
def machines(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Machines:
    made = Machines(tmp_path)
    monkeypatch.setenv("PATH", f"{made.ssh}:{os.environ['PATH']}")
    return made


@contextlib.contextmanager
def server(pki: Path, responses: Mapping[str, str]) -> Iterator[int]:
    """A server that serves clients with a certificate of the cluster; yields its port."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            text = responses.get(self.path)
            self.send_response(200 if text else 404)
            body = (text or "not here").encode()
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, format: str, *args: object) -> None:
            """Say nothing."""

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(pki / "apiserver.pem", pki / "apiserver-key.pem")
    context.load_verify_locations(pki / "ca.pem")
    context.verify_mode = ssl.CERT_REQUIRED
    with http.server.HTTPServer(("127.0.0.1", 0), Handler) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield server.server_port
        finally:
            server.shutdown()
            thread.join()


def make_pki_without_an_api(machines: Machines) -> None:
    """`why` first tries the server of the kubeconfig. That must not be an address of a real network."""
    on_loopback = json.loads(json.dumps(DOCUMENT).replace(SUBNET, "127.9.7."))
    write_keys(machines.state, topology.parse(on_loopback).cluster_names())


def test_why_asks_the_scheduler_that_leads(machines: Machines, capsys: pytest.CaptureFixture[str]) -> None:
    make_pki_without_an_api(machines)
    pki = machines.state / "pki"
    with server(pki, {}) as follower, server(pki, {"/debug/why/default/web": "2 nodes"}) as leader:
        for host, port in (("controller-0", follower), ("controller-2", leader)):
            (machines.folder(host) / "port").write_text(str(port))
        assert machines.hardway("why", "web") == 0
        assert capsys.readouterr().out == "2 nodes\n"
        shutil.rmtree(machines.folder("controller-1"))
        assert machines.hardway("why", "shop/web") == 1
    said = capsys.readouterr().err
    assert "controller-0: 404 not here\n" in said
    assert "controller-1: it is not reachable\n" in said


# A Python whose ports nobody can reach.
SHUT = """#!/bin/sh
case "$3" in hold) echo ready; exec cat;; esac
exec %s "$@"
"""


def test_doctor_names_a_port_that_is_closed_between_two_machines(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    machines = Machines(tmp_path, "127.9.8.")  # so that each has an address here
    monkeypatch.setenv("PATH", f"{machines.ssh}:{os.environ['PATH']}")
    monkeypatch.setattr(Up, "look", lambda run, host: {})
    port = free_port()
    monkeypatch.setattr(firewalls, "NEEDED", (("balancer", "worker", (port,)),))
    machines.program(machines.folder("worker-1") / "python3", SHUT % shlex.quote(sys.executable))
    assert machines.hardway("doctor") == 1
    said = capsys.readouterr().out
    assert f"balancer cannot reach port {port} of worker-1: Connection refused\n" in said
    assert said.count("cannot reach") == 1
    assert machines.hardway("doctor", "--host", "worker-0") == 0
    assert "nothing is wrong" in capsys.readouterr().out


def test_doctor_tries_ports_that_daemons_have() -> None:
    far = topology.parse(DOCUMENT)
    for need in firewalls.needs(far):
        units = plan.units(far, need.target)
        assert need.port in {port for unit in units for port in plan.PORTS.get(unit.name, ())}
    own = {(need.source.name, need.target.name) for need in firewalls.needs(far, "balancer")}
    assert own == {("balancer", f"controller-{number}") for number in range(3)} | {
        (host, "balancer") for host in HOSTS if host != "balancer"
    }


@contextlib.contextmanager
def api(
    machines: Machines,
    lists: Mapping[str, Sequence[Object]],
    objects: Mapping[str, Object] = MappingProxyType({}),
) -> Iterator[None]:
    """The cluster's API with these lists and objects, by their paths. Other lists are empty."""
    write_keys(machines.state, topology.parse(DOCUMENT).cluster_names())
    responses = {path: json.dumps({"items": lists.get(path, ())}) for path in {*PATHS.values(), *lists}}
    responses |= {path: json.dumps(found) for path, found in objects.items()}
    admin = machines.state / "pki" / "commands.kubeconfig"
    with server(admin.parent, responses) as port:
        text = admin.read_text()
        admin.write_text(text.replace(f"{HOSTS['balancer']}:6443", f"127.0.0.1:{port}"))
        yield


def node(name: str, number: int, address: str) -> Object:
    return {
        "metadata": {"name": name},
        "spec": {"podCIDR": f"10.200.{number}.0/24"},
        "status": {"addresses": [{"type": "InternalIP", "address": address}]},
    }


def test_trace_follows_a_packet_between_machines(
    machines: Machines, capsys: pytest.CaptureFixture[str]
) -> None:
    """One of them has joined by itself, so it is not in the topology."""
    pods = [
        {
            "metadata": {"namespace": "default", "name": name},
            "spec": {"nodeName": where, "containers": []},
            "status": {"podIP": ip, "phase": "Running"},
        }
        for name, where, ip in (("web", "worker-0", "10.200.0.2"), ("late", "late-0", "10.200.7.3"))
    ]
    nodes = [node("worker-0", 0, HOSTS["worker-0"]), node("late-0", 7, "10.0.0.29")]
    with api(machines, {PATHS["nodes"]: nodes, PATHS["pods"]: pods}):
        assert machines.hardway("trace", "web", "pod/late") == 2
        way = capsys.readouterr().out
        assert "10.200.7.0/24 via 10.0.0.29 (late-0)" in way and "router" not in way
        assert "worker-0, which could not be inspected (it does not have the address" in way
        assert "computed: the result;" in way and "observed" not in way
        assert way.endswith("should arrive, but was not tested\n")
        assert machines.hardway("trace", "late", "host/worker-0:22") == 2
        assert "10.200.7.3 becomes 10.0.0.29 (podnetwork)" in capsys.readouterr().out
        assert machines.hardway("trace", "web", "9.9.9.9:443") == 2
        assert "default via the router 10.0.0.1, out of the cluster" in capsys.readouterr().out
        assert machines.hardway("trace", "web", "pod/none") == 1
        assert "trace: no pod default/none" in capsys.readouterr().err
        assert machines.hardway("trace", "host/worker-0", "web") == 1
        assert "host worker-0: only pods and services can be the sender" in capsys.readouterr().err


ADDON = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: settings}\n"


def test_add_ons_go_to_all_controllers(
    machines: Machines, tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(addonfolders, "ADDONS", "addons")  # below the folder of each machine
    folders = [machines.folder(f"controller-{number}") / "addons" for number in range(3)]
    for folder in folders[:2]:
        folder.mkdir()
        (folder / "30-metrics-server.yaml").write_text(ADDON.replace("settings", "metrics"))
    shutil.rmtree(folders[2].parent)
    (tmp_path / "mine.yaml").write_text(ADDON)
    assert machines.hardway("addons", "add", str(tmp_path / "mine.yaml")) == 0
    said = capsys.readouterr().out
    assert f"controller-2: it is not reachable; run `{advice.hardway('up')}` to apply" in said
    first, second = ((folder / "mine.yaml").read_bytes() for folder in folders[:2])
    assert first == second and b"Reconcile" in first
    state = State("far", machines.state)
    assert changes(state) == {"mine.yaml": first, ".mine.source": bytes(tmp_path / "mine.yaml")}

    assert machines.hardway("addons", "remove", "mine", "30-metrics-server") == 0
    assert [path.name for folder in folders[:2] for path in folder.iterdir()] == [
        "30-metrics-server.yaml"
    ] * 2
    assert changes(state) == {"30-metrics-server.yaml": REMOVED}
    capsys.readouterr()
    assert machines.hardway("addons") == 0
    assert re.search(r"^30-metrics-server +- +0 +removed$", capsys.readouterr().out, re.MULTILINE)


def test_open_finds_the_node_port_of_a_service(
    machines: Machines, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(nodeports, "WAIT_TIMEOUT", 0.0)
    ends = [{"nodeName": "worker-0"}, {"nodeName": "worker-1", "conditions": {"ready": False}}]
    services = "/api/v1/namespaces/default/services"
    slices = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices?labelSelector=kubernetes.io%2F"
    with socket.create_server(("127.0.0.1", 0)) as web:
        port = web.getsockname()[1]
        ports = [{"port": 9090, "nodePort": 1}, {"port": 80, "nodePort": port}]
        objects = {
            PATHS["nodes"]: [node("worker-0", 0, "127.0.0.1"), node("worker-1", 1, "127.0.0.2")],
            f"{slices}service-name%3Dweb": [{"endpoints": ends}],
            f"{slices}service-name%3Dempty": [],
        }
        kinds = {"web": "NodePort", "empty": "LoadBalancer", "inner": "ClusterIP"}
        found = {
            f"{services}/{name}": {"spec": {"type": kind, "ports": ports}} for name, kind in kinds.items()
        }
        with api(machines, objects, found):
            assert machines.hardway("open", "--url", "svc/web") == 0
            assert capsys.readouterr().out == f"http://127.0.0.1:{port}\n"
            assert machines.hardway("open", "empty") == machines.hardway("open", "inner") == 1
    said = capsys.readouterr().err
    assert "default/empty: no pod behind it is ready" in said
    assert "default/inner is only reachable from inside the cluster" in said
    assert f"To expose it, run: {advice.kubectl('-n default patch service inner')}" in said


def test_why_adds_the_log_of_a_silent_kubelet(
    machines: Machines, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    node = cluster.made(NODES, "worker-1", status=cluster.conditions(Ready="Unknown"))
    monkeypatch.setattr(Api, "from_kubeconfig", lambda path: cluster.FakeApi([node]))
    machines.program(machines.folder("worker-1") / "tail", '#!/bin/sh\necho "the end of $3"\n')
    assert machines.hardway("why", "node/worker-1") == 0
    assert "kubelet on worker-1:\n    the end of /var/log/kubelet.log" in capsys.readouterr().out
    shutil.rmtree(machines.folder("worker-1"))
    assert machines.hardway("why", "node/worker-1") == machines.hardway("story", "no", "worker-1") == 0
    assert "Its kubelet is not running" in capsys.readouterr().out


def test_why_names_a_host_without_a_scheduler(machines: Machines, capsys: pytest.CaptureFixture[str]) -> None:
    make_pki_without_an_api(machines)
    assert machines.hardway("why", "web") == 1
    assert capsys.readouterr().err.count(": nothing is listening on that port") == 3


# containerd's tool, with its images in the file `images` of its machine
CTR = """
import io, json, pathlib, sys, tarfile
if "content" in sys.argv:  # it has no layers
    sys.exit()
command, store = sys.argv[sys.argv.index("images") + 1], pathlib.Path("images")
images = store.read_text() if store.exists() else ""
if command == "list":
    print("REF TYPE DIGEST SIZE\\n" + images, end="")
elif command == "label":
    print(*sys.argv[-2:], file=open("labels", "a"))
elif pathlib.Path("full").exists():
    sys.exit("ctr: write /x: no space left on device")
else:
    tar = tarfile.open(fileobj=io.BytesIO(sys.stdin.buffer.read()))
    for each in json.load(tar.extractfile("index.json"))["manifests"]:
        images += each["annotations"]["io.containerd.image.name"] + " type " + each["digest"] + " 1 B\\n"
    store.write_text(images)
"""


def test_load_brings_an_image_to_all_workers(
    machines: Machines, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    archive = str(archives.oci(tmp_path / "web.tar"))
    workers = [machines.folder(name) for name in ("worker-0", "worker-1")]
    for folder in workers:
        machines.program(folder / "ctr", python_script(CTR))
    assert machines.hardway("load", archive) == 0
    first, second = ((folder / "images").read_text() for folder in workers)
    assert first == second and archives.NAME in first
    assert all(f"{archives.NAME} {pinning.LABEL}" in (folder / "labels").read_text() for folder in workers)
    assert not (machines.folder("controller-0") / "images").exists()

    (workers[0] / "images").unlink()
    (workers[0] / "full").touch()
    assert machines.hardway("load", archive) == 1
    assert "worker-0: its disk is full" in capsys.readouterr().out

    shutil.rmtree(workers[1])
    (workers[0] / "full").unlink()
    assert machines.hardway("load", archive) == 0
    said = capsys.readouterr().out
    assert f"{archives.NAME}: worker-0 has it\n" in said
    assert f"worker-1: it is not reachable; `{advice.hardway('up')}` loads the images there" in said


def test_load_brings_an_image_only_to_the_named_workers(
    machines: Machines, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    archive = str(archives.oci(tmp_path / "web.tar"))
    for name in ("worker-0", "worker-1"):
        machines.program(machines.folder(name) / "ctr", python_script(CTR))
    assert machines.hardway("load", archive, "--nodes=worker-1,worker1") == 1
    assert "there is no node 'worker1'; the nodes are worker-0, worker-1" in capsys.readouterr().err
    assert machines.hardway("load", archive, "--nodes=worker-1") == 0
    assert archives.NAME in (machines.folder("worker-1") / "images").read_text()
    assert not (machines.folder("worker-0") / "images").exists()
    assert machines.hardway("load", "--list") == 0 and capsys.readouterr().out.endswith(" worker-1\n")


def test_the_keys_of_a_bundle_do_not_go_with_the_clean_of_a_local_cluster(
    machines: Machines, tmp_path: Path
) -> None:
    assert machines.hardway("bundle", "balancer", "--to", str(tmp_path / "archives")) == 0
    with pytest.raises(ValueError, match="contains the keys of a cluster on machines"):
        down.refuse_foreign(State("far", machines.state))


@pytest.mark.parametrize("line", reach.MACHINES)
def test_a_command_asks_only_its_own_api(
    machines: Machines, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], line: str
) -> None:
    make_pki_without_an_api(machines)
    pki = machines.state / "pki"
    with server(pki, {}) as port, listening() as other:
        layout.write_commands_kubeconfig(pki, "far", f"https://127.0.0.1:{port}")
        other.switch(pki / "admin.kubeconfig")
        monkeypatch.setenv("KUBECONFIG", str(pki / "admin.kubeconfig"))
        assert machines.hardway(*line.split()) == 1
        assert other.connections() == 0
    assert re.search("404|501", capsys.readouterr().err), "its own API has refused the first request"


def test_down_stops_the_applied_hosts_but_a_lost_one_that_the_file_drops(
    machines: Machines, monkeypatch: pytest.MonkeyPatch
) -> None:
    def take_down(host: topology.Host, state: State, word: str) -> bool:
        stopped.add(host.name)
        return True

    stopped, file = set[str](), machines.state.with_name("far.yaml")
    monkeypatch.setattr("deploy.machines.up.take_down", take_down)
    State("far", machines.state).make()
    applied.Snapshot.of(file).record(machines.state)
    without_workers = [host for host in DOCUMENT["hosts"] if host["role"] != "worker"]
    file.write_text(json.dumps({**DOCUMENT, "hosts": without_workers}))
    shutil.rmtree(machines.folder("worker-1"))
    assert machines.hardway("down") == 0
    assert stopped == HOSTS.keys() - {"worker-1"}
