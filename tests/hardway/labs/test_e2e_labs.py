"""`hardway lab NN` does the earlier labs, and `hardway lab check` finds deliberate mistakes in them.

The tests share one cluster, which they build further and further.
"""

from __future__ import annotations

import base64
import re
from collections.abc import Iterator

import pytest

from hardway.labs import text
from tests.e2e.cluster import Cluster
from tests.hardway.labs import hosts

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.minutes(4),
    pytest.mark.needs("root", "containerd"),
    pytest.mark.timeout(1200),
]


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with hosts.unbuilt() as made:
        yield made


def cure(cluster: Cluster, number: str, sentence: str) -> None:
    """`lab check` begins with this sentence. Type the command that it names."""
    first = cluster.hardway("lab", "check", number, timeout=200, code=1).splitlines()[0]
    assert sentence in first
    type_in(cluster, re.findall("`([^`]+)`", first)[-1])


def type_in(cluster: Cluster, commands: str) -> None:
    with hosts.terminal(cluster) as terminal:
        outcome = terminal.type(text.WORKSTATION, commands)
    assert not outcome.failed, outcome.output


def test_a_mistyped_token_of_etcd_is_cured(cluster: Cluster) -> None:
    """The member keeps the wrong token in its data, so a right file and a restart are not enough."""
    cluster.hardway("lab", "06", timeout=400)
    type_in(
        cluster,
        "on controllers cp /etc/hardway/given/etcdlite.service /etc/systemd/system/\n"
        "on controller-1 sed -i s/hardway-lab/hardway-lap/ /etc/systemd/system/etcdlite.service\n"
        "on controllers 'systemctl daemon-reload; systemctl enable --now etcdlite'\n"
        "retry on controller-1 curl -sS http://127.0.0.1:2381/health",
    )
    said = cluster.hardway("lab", "check", "07", timeout=200, code=1)
    assert said.startswith('Lab 06 is not complete. Step "Write the service"')
    assert "has '--initial-cluster-token=hardway-lap' where" in said
    type_in(cluster, text.load()[6].commands[0].text + re.findall("`([^`]+)`", said)[0])
    assert "everything is as it must be" in cluster.hardway("lab", "check", "06", timeout=200)


def test_a_lab_is_prepared_from_nothing(cluster: Cluster) -> None:
    """The certificates do not exist when the hosts are planned."""
    cluster.hardway("clean")
    assert "Ready for lab 07" in cluster.hardway("lab", "07", timeout=400)


def test_up_starts_a_half_built_cluster_and_does_no_lab(cluster: Cluster) -> None:
    cluster.hardway("down")
    assert "not complete yet" in cluster.hardway("up")
    assert cluster.hardway("lab", "check", "12", code=1).startswith("Lab 07 is not begun")
    cluster.hardway("lab", "hosts")


def test_the_check_leaves_neither_a_pod_nor_its_bridge(cluster: Cluster) -> None:
    cluster.hardway("lab", "09", timeout=400)
    assert "everything is as it must be" in cluster.hardway("lab", "check", "08", timeout=200)
    assert "lab-check" not in cluster.kubectl("get", "pods", "--all-namespaces")
    assert "cni0" not in cluster.on_host("worker-1", "ip", "link")


@pytest.mark.parametrize(
    ("number", "host", "mistake", "sentence"),
    [
        ("03", "worker-1", "rm /etc/kubernetes/pki/kubelet.pem", "/etc/kubernetes/pki/kubelet.pem is absent"),
        ("06", "controller-1", "systemctl stop etcdlite", "controller-1: etcdlite is stopped"),
        ("08", "worker-2", "sed -i s/10.200/RANGE/ /etc/cni/net.d/*", "worker-2: 10-bridge.conflist"),
        (
            "08",
            "worker-1",
            "ip link add cni0 type bridge; ip address add 10.200.9.1/24 dev cni0",
            "worker-1: cni0 has the address",
        ),
    ],
)
def test_a_mistake_is_said_in_a_sentence_and_mended(
    cluster: Cluster, number: str, host: str, mistake: str, sentence: str
) -> None:
    cluster.on_host(host, "sh", "-c", mistake)
    if number == "03":  # its cure is a block of the lab
        assert sentence in cluster.hardway("lab", "check", number, timeout=200, code=1).splitlines()[0]
        cluster.hardway("lab", "09", timeout=400)  # what labs 01 to 08 leave behind, whatever is there
    else:
        cure(cluster, number, sentence)
    assert "everything is as it must be" in cluster.hardway("lab", "check", number, timeout=200)


def test_a_power_failure_keeps_the_readers_files(cluster: Cluster) -> None:
    file = "/etc/kubernetes/kubelet-config.yaml"
    cluster.on_host("worker-2", "sh", "-c", f"echo '# mine' >> {file}")
    cluster.hardway("chaos", "power-off", "worker-2", "--for", "1s", timeout=200)
    assert "# mine" in cluster.on_host("worker-2", "cat", file)


def test_a_key_that_the_reader_has_added_stays(cluster: Cluster) -> None:
    file, key = "/etc/kubernetes/encryption-config.yaml", base64.b64encode(bytes(range(32))).decode()
    cluster.on_host(
        "controller-0",
        "sed",
        "-i",
        f"s|^\\( *\\)- name: key1|\\1- {{name: mine, secret: '{key}'}}\\n&|",
        file,
    )
    assert f"kept your {file}, since" in cluster.hardway("lab", "09", timeout=400)
    assert key in cluster.on_host("controller-0", "cat", file)
