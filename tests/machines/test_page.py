"""docs/machines.md leads to a cluster. The test machines are those of its topology, with ssh and systemd."""

from __future__ import annotations

import re
import sys
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import urlsplit

import pytest
import yaml

from tests.machines import tree
from tests.machines.page import PAGE, TOPOLOGY
from tests.machines.proof import APPLICATION
from tests.machines.world import World, machines

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.minutes(5),
    pytest.mark.timeout(1800),
    pytest.mark.needs("root"),
    pytest.mark.needs("systemd", tree.SSHD, "ssh"),
]
COMMANDS = "".join(re.findall(r"```sh\n(.*?)```", PAGE, re.DOTALL))
ADDRESSES = {host["name"]: host["machine"].rpartition("@")[2] for host in TOPOLOGY["hosts"]}
BALANCER = ADDRESSES["balancer"]
FETCH = """
import http.client, sys
connection = http.client.HTTPConnection(sys.argv[1], timeout=30)
connection.request("GET", "/x", headers={"Host": sys.argv[2]})
print(connection.getresponse().status)
"""
INGRESSES = f"""
export HARDWAY_TOPOLOGY=far.yaml
export KUBECONFIG=$(hardway kubeconfig)
kubectl apply -f app.yaml
kubectl create ingress staff --class=nginx --rule='staff/*=app:80' \\
    --annotation=nginx.ingress.kubernetes.io/allowlist-source-range={BALANCER}
kubectl create ingress app --rule='/*=app:80'
kubectl rollout status deployment/app --timeout=300s
kubectl -n kube-system rollout status deployment/ingress --timeout=300s
hardway open ingress/app --url
"""


@pytest.fixture(scope="module")
def far() -> Iterator[World]:
    """The machines of the page."""
    with machines(ADDRESSES) as world:
        yield world
    assert not world.folder.exists()


def _sh(far: World, folder: Path, commands: str, code: int = 0) -> str:
    """Run commands in a shell of the administrator, whose files are in `folder`."""
    settings = (
        f"PATH={Path(sys.executable).parent}:{far.environment['PATH']}",
        f"HARDWAY_STATE={folder}/state",
    )
    done = far.run("env", f"--chdir={folder}", *settings, "sh", "-ec", commands, timeout=1500)
    assert done.returncode == code, done.stdout
    return done.stdout


def test_a_balancer_is_installed_from_its_archive(far: World, tmp_path: Path) -> None:
    absent = {"name": "controller-0", "role": "controller", "machine": "ssh://root@10.0.0.99"}
    hosts = [absent, *(host for host in TOPOLOGY["hosts"] if host["name"] == "balancer")]
    (tmp_path / "far.yaml").write_text(yaml.safe_dump({**TOPOLOGY, "hosts": hosts}))
    hardway = "hardway --topology far.yaml"
    _sh(far, tmp_path, f"{hardway} bundle balancer")
    install = "tar -xf /root/b.tar -C /root && python3 /root/far-balancer/install.py"
    far.send(tmp_path / "far-balancer.tar", BALANCER, "/root/b.tar")

    first = far.on(BALANCER, install)
    assert first.returncode == 0, first.stdout
    assert "starting haproxy" in first.stdout and "haproxy works" in first.stdout
    again = far.on(BALANCER, install)
    assert again.returncode == 0 and "starting" not in again.stdout, again.stdout

    stop = "systemctl stop haproxy && echo 'a  b'"
    assert _sh(far, tmp_path, f'{hardway} exec balancer -- sh -c "{stop}"') == "a  b\n"
    assert "does not run" in _sh(far, tmp_path, f"{hardway} status", code=1)
    # The other machine does not exist: `up` says so, and changes nothing.
    assert "controller-0: it is not reachable" in _sh(far, tmp_path, f"{hardway} up", code=1)

    removed = far.on(BALANCER, "python3 /var/lib/hardway/install.py remove; grep -r kubernetes /etc/haproxy")
    assert removed.stdout == '["haproxy"]\n'


def _check_ingresses(far: World, folder: Path) -> None:
    """An Ingress gets the address of a worker, and its source ranges see the addresses of clients."""
    (folder / "app.yaml").write_text(APPLICATION)
    url = _sh(far, folder, INGRESSES).splitlines()[-1]
    assert url in [f"http://{ADDRESSES[name]}/" for name in ADDRESSES if name.startswith("worker")]
    fetch = f"python3 -c '{FETCH}' {urlsplit(url).hostname}"
    assert [far.run("sh", "-c", f"{fetch} {host}").stdout for host in ("any", "staff")] == ["200\n", "403\n"]
    statuses = {name: far.on(address, f"{fetch} staff").stdout for name, address in ADDRESSES.items()}
    assert statuses == dict.fromkeys(ADDRESSES, "403\n") | {"balancer": "200\n"}
    traced = _sh(
        far, folder, f"export HARDWAY_TOPOLOGY=far.yaml; hardway trace {url}; hardway why ingress/app"
    )
    assert "hostPort" in traced, traced


def _check_worker_removal(far: World, folder: Path) -> None:
    """The application of `_check_ingresses` leaves a worker, and is ready when the command returns."""
    enter = "export HARDWAY_TOPOLOGY=far.yaml; export KUBECONFIG=$(hardway kubeconfig)"
    list_nodes = f"{enter}; kubectl get pods -l app=app -o jsonpath='{{.items[*].spec.nodeName}}'"
    worker = _sh(far, folder, list_nodes).split()[0]
    said = _sh(far, folder, f"{enter}; hardway worker remove {worker} --timeout 300")
    assert f"The plan for {worker}:" in said and "is ready again" in said, said
    assert worker not in _sh(far, folder, list_nodes).split()
    assert _sh(far, folder, f"{enter}; kubectl get deploy app -o jsonpath={{.status.readyReplicas}}") == "2"


def _check_own_images(far: World, folder: Path) -> None:
    """Our images are pinned on a machine, and a legacy name runs although no registry is reachable."""
    enter = "export HARDWAY_TOPOLOGY=far.yaml; export KUBECONFIG=$(hardway kubeconfig)"
    labelled = """ctr -n k8s.io images list -q 'labels."io.cri-containerd.pinned"==pinned'"""
    pinned = _sh(far, folder, f"{enter}; hardway exec worker-0 -- {labelled}").split()
    assert {"hardway.internal/clusterdns:latest", "hardway.internal/haproxy:1"} <= set(pinned)
    start = "kubectl run legacy --image=hardway/clusterdns:0123456789ab --restart=Never -- --help"
    wait = "kubectl wait pod/legacy --for=jsonpath={.status.phase}=Succeeded --timeout=200s"
    _sh(far, folder, f"{enter}; {start}; {wait}; kubectl delete pod legacy")


def test_the_page_leads_to_a_cluster(far: World, tmp_path: Path) -> None:
    (tmp_path / "far.yaml").write_text(yaml.safe_dump(TOPOLOGY))
    # A busy machine may need longer than a user would wait.
    commands = COMMANDS.replace("hardway up\n", "hardway up --timeout 600\n")
    assert commands != COMMANDS
    said = _sh(far, tmp_path, commands)
    assert " passed, 0 failed" in said, said
    assert {name for name in ADDRESSES if re.search(rf"^{name} +Ready ", said, re.MULTILINE)} == {
        host["name"] for host in TOPOLOGY["hosts"] if host["role"] == "worker"
    }
    _check_own_images(far, tmp_path)
    _check_ingresses(far, tmp_path)
    restarted = _sh(far, tmp_path, "hardway --topology far.yaml reboot controller-0 --timeout 600")
    assert "controller-0: everything works" in restarted
    _check_worker_removal(far, tmp_path)
