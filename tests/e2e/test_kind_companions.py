"""kind's recipes for a registry, a load balancer and an Ingress work without their `docker` lines."""

import contextlib
import json
import os
import shlex
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from deploy.gateway import distribution, ports, prepare
from deploy.hosts import start
from deploy.plan.state import State
from deploy.system import debs, statedir
from tests.deploy import archives
from tests.support import skopeo
from tests.support.polling import poll
from tests.support.ports import free_port

pytestmark = [pytest.mark.needs("skopeo"), pytest.mark.minutes(2)]
NAME = f"companions-{os.getpid()}"
NODE = f"{NAME}-control-plane"
ON_NODE = f"hardway --name kind-{NAME} exec {NODE} --"
CURL = "curl -sS --noproxy '*'"
CONFIG = """\
kind: Cluster
apiVersion: kind.x-k8s.io/v1alpha4
containerdConfigPatches:
- |
  [plugins."io.containerd.grpc.v1.cri".registry.mirrors."localhost:{port}"]
    endpoint = ["http://kind-registry:5000"]
  [plugins."io.containerd.grpc.v1.cri".registry.mirrors."kind-registry:5000"]
    endpoint = ["http://kind-registry:5000"]
"""


@dataclass
class Project:
    """The registries on the ports `mirrored` and `advertised` each have the image `app:1`."""

    folder: Path
    mirrored: int
    advertised: int

    def run(self, script: str) -> str:
        environment = os.environ | {
            "KUBECONFIG": str(self.folder / "config"),
            "KIND_CLUSTER_NAME": NAME,
            "HARDWAY_KIND_CLOUD_PROVIDER": "true",
            "HARDWAY_OUTSIDE": "none",
            "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
        }
        return subprocess.check_output(
            ["bash", "-ec", script], cwd=self.folder, env=environment, text=True, timeout=300
        )

    def pull(self, pod: str, registry: str) -> None:
        """Wait until a new pod has pulled the image. It has no program, so it never runs."""
        self.run(f"kubectl run {pod} --image={registry}/app:1 --image-pull-policy=Always --restart=Never")
        events = f"kubectl get events --field-selector=involvedObject.name={pod} -o jsonpath={{..message}}"
        said = poll(lambda: "pull" in (text := self.run(events)) and text, pause=0.5)
        assert "Successfully pulled" in said and "Failed to pull" not in said, said

    def is_open_on_node(self, port: int) -> bool:
        return self.run(f"{ON_NODE} {CURL} localhost:{port}/v2/ 2> /dev/null || true").strip() == "{}"


@contextlib.contextmanager
def registry(folder: Path) -> Iterator[int]:
    folder.mkdir()
    port, program = free_port(), debs.unpacked(prepare.PACKAGE) / "usr/bin" / prepare.PACKAGE
    settings = distribution.configuration(folder, folder) | {"http": {"addr": f"127.0.0.1:{port}"}}
    (file := folder / "settings.json").write_text(json.dumps(settings))
    with subprocess.Popen([program, "serve", file], env={}) as process:
        try:
            poll(lambda: ports.has_listener("TCP", "127.0.0.1", port))
            archive = archives.oci(folder / "app.tar", text=folder.name.encode())
            subprocess.run(
                [*skopeo.COPY, f"oci-archive:{archive}", f"docker://localhost:{port}/app:1"], check=True
            )
            yield port
        finally:
            process.kill()


@pytest.fixture(scope="module")
def project(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Project]:
    folder = tmp_path_factory.mktemp("project")
    with registry(folder / "mirrored") as mirrored, registry(folder / "advertised") as advertised:
        made = Project(folder, mirrored, advertised)
        (folder / "kind.yaml").write_text(CONFIG.format(port=mirrored))
        try:
            made.run("hardway-kind create cluster --config kind.yaml")
            yield made
        finally:
            made.run("hardway-kind delete cluster")


def test_a_node_pulls_from_the_registry_of_a_mirror(project: Project) -> None:
    project.pull("mirrored", f"localhost:{project.mirrored}")
    project.pull("by-container-name", "kind-registry:5000")


def test_a_registry_is_open_to_nodes_only_while_the_config_map_names_it(project: Project) -> None:
    port, name = project.advertised, "configmap -n kube-public local-registry-hosting"
    assert not project.is_open_on_node(port)
    project.run(f"kubectl create {name} --from-literal='localRegistryHosting.v1=host: \"localhost:{port}\"'")
    project.pull("advertised", f"localhost:{port}")

    # The recipe's entry, for a script that has replaced `docker exec`. That container does not exist.
    folder, entry = (
        f"/etc/containerd/certs.d/localhost:{port}",
        shlex.quote('[host."http://kind-registry:5000"]'),
    )
    project.run(f"{ON_NODE} mkdir -p {folder}; echo {entry} | {ON_NODE} tee {folder}/hosts.toml")
    project.pull("with-entry", f"localhost:{port}")

    project.run(f"kubectl delete {name}")
    poll(lambda: not project.is_open_on_node(port), pause=0.5)


def test_a_service_and_an_ingress_respond_at_their_addresses(project: Project) -> None:
    project.run("""
        kubectl run web --image=busybox:1.35 -- sh -c 'echo hello > /tmp/index.html; httpd -f -h /tmp'
        kubectl expose pod web --type=LoadBalancer --port=5678 --target-port=80
        kubectl create ingress web '--rule=/*=web:5678'
        kubectl wait service/web ingress/web --for=jsonpath={.status.loadBalancer.ingress} --timeout=100s
    """)
    for kind, port in (("service", 5678), ("ingress", 80)):
        address = project.run(f"kubectl get {kind} web -o jsonpath={{.status.loadBalancer.ingress[0].ip}}")
        assert project.run(f"{CURL} -f --retry 6 --retry-all-errors {address}:{port}") == "hello\n"


def test_a_node_still_pulls_after_it_has_restarted(project: Project) -> None:
    start.stop_hosts(State(f"kind-{NAME}", statedir.state(f"kind-{NAME}")), [NODE])
    project.run(f"hardway --name kind-{NAME} up")
    project.pull("restarted", f"localhost:{project.mirrored}")
