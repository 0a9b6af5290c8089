"""A kind cluster uses the project's own registry, and gets load balancers only if the project asks."""

import socket
from pathlib import Path

import pytest

from deploy import topology
from deploy.bringup import clusters
from deploy.system import statedir
from deploy.topology import Topology
from hardway.kind import commands, companions, main
from tests.hardway.kind.recorded import recording

MIRROR = """containerdConfigPatches:
- |
  [plugins."io.containerd.grpc.v1.cri".registry.mirrors."localhost:{}"]
  endpoint = ["http://kind-registry:5000"]"""


@pytest.fixture(autouse=True)
def _machine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(commands, "_hardway", recording([]))
    monkeypatch.setattr(statedir, "_folders", lambda code: [tmp_path])
    monkeypatch.setenv("KUBECONFIG", "config")
    monkeypatch.chdir(tmp_path)
    for name in (companions.CLOUD_PROVIDER, companions.REGISTRY_PORT):
        monkeypatch.delenv(name, raising=False)


def created(name: str, text: str = "") -> Topology:
    Path("kind.yaml").write_text(f"kind: Cluster\napiVersion: kind.x-k8s.io/v1alpha4\n{text}")
    assert main.main(["create", "cluster", "--config=kind.yaml", f"--name={name}"]) == 0
    return topology.load(Path(f"kind-{name}", clusters.KEPT))


@pytest.mark.parametrize("has_mirror", [True, False], ids=["a mirror", "the variable"])
def test_the_clusters_registry_takes_a_named_port_only_if_it_is_free(
    has_mirror: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    with socket.create_server(("127.0.0.1", 0)) as theirs:
        port = theirs.getsockname()[1]
        monkeypatch.setenv(companions.REGISTRY_PORT, "" if has_mirror else str(port))
        found = created("taken", text := MIRROR.format(port) * has_mirror)
    assert (found.local_registry, found.machine_registries) == (None, ("advertised", port))
    assert created("free", text).local_registry == port


def test_no_registry_is_published_unless_the_project_names_its_port() -> None:
    assert created("plain").local_registry is None


@pytest.mark.parametrize(("source", "below"), [("certs", ""), ("certs/localhost:5001", "/localhost:5001")])
def test_a_mounted_certs_d_names_a_port(source: str, below: str) -> None:
    for name in ("localhost:5001", "example.test:5002"):
        Path("certs", name).mkdir(parents=True)
    mount = f"{{hostPath: '{source}', containerPath: '/etc/containerd/certs.d{below}'}}"
    assert created("a", f"nodes: [{{extraMounts: [{mount}]}}]").machine_registries == ("advertised", 5001)


def test_one_variable_turns_on_load_balancers_and_ingress(monkeypatch: pytest.MonkeyPatch) -> None:
    assert (found := created("off")).network.load_balancers is None and "ingress" in found.left_out
    assert found.machine_registries == ("advertised",)
    monkeypatch.setenv(companions.CLOUD_PROVIDER, "true")
    assert (found := created("on")).network.load_balancers and "ingress" not in found.left_out


@pytest.mark.parametrize("variable", [companions.CLOUD_PROVIDER, companions.REGISTRY_PORT])
def test_a_wrong_value_is_refused_by_name(
    variable: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv(variable, "80")
    assert main.main(["create", "cluster"]) == 1 and f"{variable} must be" in capsys.readouterr().err
