"""A node with a full disk and a node with an expired certificate: status, evictions and recovery.

A node is Unknown after 50 s without a heartbeat. The disk tests run during this time.
"""

from __future__ import annotations

import base64
import datetime
import platform
import re
import shlex
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest
import yaml
from cryptography.hazmat.primitives.asymmetric import ec

from apimachinery.objects import Object
from deploy.images.oci import Entry, Image, write_archive
from pki.ca import Authority, certificate_pem, key_pem, load_certificate, load_key
from pki.clock import utc_now
from pki.profile import Profile
from tests.e2e.cluster import ONE_CONTROLLER, Cluster, eventually
from tests.e2e.manifests import manifest, pod_spec
from tests.e2e.space import Space, space

pytestmark = [pytest.mark.own_cluster(hosts=ONE_CONTROLLER), pytest.mark.minutes(3)]
SILENT, ASKING, SMALL = "worker-0", "worker-1", "worker-2"
CONFIG, KUBECONFIG = "/etc/kubernetes/kubelet-config.yaml", "/etc/kubernetes/kubelet.kubeconfig"
FREE = 96  # MiB that are free on the small disk
THRESHOLD = 40
PKI, PIDFILE, NEWCOMER = "/var/lib/kubelet/pki", "/run/asking.pid", "e2e:newcomer"
UNREACHABLE = "node.kubernetes.io/unreachable"
JUNK = "example.test/junk:1"


@pytest.fixture(scope="module")
def here(cluster: Cluster) -> Iterator[Space]:
    with space(cluster, "e2e-ends") as made:
        yield made


def pod(name: str, node: str, **more: Any) -> str:
    spec = pod_spec(nodeName=node, automountServiceAccountToken=False, **more)
    return manifest("v1", "Pod", name, spec=spec)


def put(cluster: Cluster, node: str, path: str, text: str) -> None:
    cluster.on_host(
        node, "sh", "-c", f'umask 077; printf %s "$1" > {path}.new; mv {path}.new {path}', "sh", text
    )


def condition(cluster: Cluster, node: str, kind: str) -> Object:
    found = cluster.get("node", node)["status"]["conditions"]
    return next(each for each in found if each["type"] == kind)


def node_reasons(cluster: Cluster, node: str) -> set[str]:
    events = cluster.get("events", "-A", "--field-selector", f"involvedObject.name={node}")["items"]
    return {event["reason"] for event in events}


def issued(cluster: Cluster, name: str, group: str, began: int = 0) -> tuple[bytes, bytes]:
    """A client certificate and its key. It is valid for one day, which began `began` days ago."""
    pki = cluster.state / "pki"
    authority = Authority(load_certificate(pki / "ca.pem"), load_key(pki / "ca-key.pem"))
    profile = Profile(common_name=name, organizations=(group,), lifetime=datetime.timedelta(days=1))
    key, past = ec.generate_private_key(ec.SECP256R1()), utc_now() - datetime.timedelta(days=began)
    return certificate_pem(authority.issue(profile, key, now=past)), key_pem(key)


def worthless(cluster: Cluster, node: str) -> tuple[bytes, bytes]:
    """A certificate of the node that expired nine days ago."""
    return issued(cluster, f"system:node:{node}", "system:nodes", began=10)


def with_user(kubeconfig: str, pair: tuple[bytes, bytes]) -> str:
    """The same kubeconfig with another client certificate."""
    document = yaml.safe_load(kubeconfig)
    cert, key = (base64.b64encode(pem).decode() for pem in pair)
    document["users"][0]["user"] = {"client-certificate-data": cert, "client-key-data": key}
    return yaml.safe_dump(document)


@pytest.fixture(scope="module")
def silenced(here: Space) -> Iterator[str]:
    """Give a node a kubeconfig with an expired certificate. Yields the original kubeconfig."""
    before = here.cluster.on_host(SILENT, "cat", KUBECONFIG)
    briefly = {"key": UNREACHABLE, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 1}
    here.apply(pod("stays", SILENT), pod("leaves", SILENT, tolerations=[briefly]))
    here.wait("condition=Ready", "pod/stays", "pod/leaves")
    put(here.cluster, SILENT, KUBECONFIG, with_user(before, worthless(here.cluster, SILENT)))
    yield before
    put(here.cluster, SILENT, KUBECONFIG, before)
    eventually("it is back", lambda: condition(here.cluster, SILENT, "Ready")["status"] == "True", 90)


@contextmanager
def stopped(cluster: Cluster, node: str) -> Iterator[None]:
    for unit in ("kubelet", "containerd"):
        cluster.hardway("stop", node, unit)
    yield
    for unit in ("containerd", "kubelet"):
        cluster.hardway("start", node, unit)


@pytest.fixture(scope="module")
def small(here: Space, silenced: str) -> Iterator[Space]:
    """A worker whose data is on a small disk. Only its own mount namespace has this disk."""
    cluster = here.cluster
    with stopped(cluster, SMALL):
        cluster.on_host(
            SMALL,
            "sh",
            "-ec",
            "size=$(($(du -smx /var/lib | cut -f1) + $1)); mkdir /run/small; "
            "mount -t tmpfs -o size=${size}m,mode=755 tmpfs /run/small; cp -ax /var/lib/. /run/small/; "
            "mount --bind /run/small /var/lib; umount /run/small; rmdir /run/small",
            "sh",
            str(FREE),
        )
    try:
        asked = {"resources": {"requests": {"ephemeral-storage": "4Mi"}}}
        here.apply(pod("witness", SMALL, container=asked))
        here.wait("condition=Ready", "pod/witness")
        yield here
        here.kubectl("delete", "pod", f"--field-selector=spec.nodeName={SMALL}", "--now")
    finally:
        with stopped(cluster, SMALL):
            cluster.on_host(SMALL, "umount", "--recursive", "/var/lib")
    eventually("ready", lambda: condition(cluster, SMALL, "Ready")["status"] == "True", 90)


def message(here: Space, name: str) -> str:
    events = here.items("events", f"--field-selector=involvedObject.name={name}")
    return " ".join(event.get("message") or "" for event in events)


def test_a_full_disk_is_named_and_waited_for(small: Space) -> None:
    """The cluster's kubelets have no eviction thresholds for the disk, so nothing is evicted here."""
    full = {"volumes": [{"name": "d", "emptyDir": {}}]}
    mounted = {"volumeMounts": [{"name": "d", "mountPath": "/d"}]}
    small.apply(pod("filler", SMALL, **full, container=mounted))
    small.wait("condition=Ready", "pod/filler")
    fill = ("exec", "filler", "--", "sh", "-c", "cat /dev/zero > /d/all")
    assert "No space left on device" in small.kubectl(*fill, code=1)
    small.kubectl("create", "configmap", "large", f"--from-literal=text={'x' * 100_000}")
    configured = {"volumes": [{"name": "d", "configMap": {"name": "large"}}]}
    small.apply(pod("bare", SMALL), pod("configured", SMALL, **configured, container=mounted))

    def said(name: str, reason: str) -> bool:
        return reason in small.reasons(name) and "no space left on device" in message(small, name).lower()

    eventually("no sandbox", lambda: said("bare", "FailedCreatePodSandBox"), 60)
    eventually("no volume", lambda: said("configured", "FailedMount"), 60)
    # Not by deleting the pod: containerd itself cannot note a container's end on a full disk.
    small.kubectl("exec", "filler", "--", "rm", "/d/all")
    small.wait("condition=Ready", "pod/bare", "pod/configured")
    small.kubectl("delete", "pod", "bare", "configured", "filler", "--now")


def leave(small: Space, left: int) -> None:
    """Let the pod `writer` fill its container layer until `left` MiB are free."""
    script = (
        f"free=$(df -m / | tail -n 1 | awk '{{print $4}}'); head -c $((free - {left}))m /dev/zero >> /big"
    )
    small.kubectl("exec", "writer", "--", "sh", "-c", script)


@pytest.fixture
def guarded(small: Space) -> Iterator[Space]:
    """The kubelet on the small disk has eviction thresholds, too little free space, and an unused image."""
    cluster = small.cluster
    entries = [Entry("junk", 0o644, content=b"junk" * (1 << 20))]
    image = Image(references=(JUNK,), entries=entries, machine=platform.machine())
    archive = cluster.state / "images" / "junk.tar"
    write_archive([image], archive)
    cluster.on_host(SMALL, "ctr", "-n", "k8s.io", "images", "import", "/run/hardway/images/junk.tar")
    archive.unlink()
    small.apply(pod("writer", SMALL))
    small.wait("condition=Ready", "pod/writer")
    leave(small, THRESHOLD - 4)
    before = cluster.on_host(SMALL, "cat", CONFIG)
    wanted = f"{THRESHOLD}Mi"
    fields = {
        "evictionHard": {"nodefs.available": wanted, "imagefs.available": wanted},
        "evictionPressureTransitionPeriod": "12s",
    }
    put(cluster, SMALL, CONFIG, yaml.safe_dump({**yaml.safe_load(before), **fields}))
    cluster.hardway("restart", SMALL, "kubelet")
    yield small
    put(cluster, SMALL, CONFIG, before)
    cluster.hardway("restart", SMALL, "kubelet")


def test_a_disk_under_pressure_loses_images_first_and_then_who_wrote_most(guarded: Space) -> None:
    cluster = guarded.cluster
    images = ("ctr", "-n", "k8s.io", "images", "ls", "-q")
    eventually("the image goes", lambda: JUNK not in cluster.on_host(SMALL, *images), 90)
    assert guarded.get("pod", "writer")["status"]["phase"] == "Running", "that freed enough space"
    leave(guarded, THRESHOLD // 2)
    eventually("evicted", lambda: guarded.get("pod", "writer")["status"].get("reason") == "Evicted", 90)
    status = guarded.get("pod", "writer")["status"]
    said = rf"The node was low on resource: ephemeral-storage\. Threshold quantity: {THRESHOLD}Mi, "
    said += r"available: \d+(Ki|Mi)?\. Container c was using \d+(Ki|Mi)?, request is 0, "
    said += r"has larger consumption of ephemeral-storage\. $"
    assert status["phase"] == "Failed" and re.match(said, status["message"]), status["message"]
    eventually("event", lambda: "Evicted" in guarded.reasons("writer"), 60)
    eventually("condition", lambda: condition(cluster, SMALL, "DiskPressure")["status"] == "True", 60)
    assert condition(cluster, SMALL, "DiskPressure")["reason"] == "KubeletHasDiskPressure"
    eventually(
        "events", lambda: {"EvictionThresholdMet", "NodeHasDiskPressure"} <= node_reasons(cluster, SMALL)
    )
    eventually("taint", lambda: "disk-pressure" in str(cluster.get("node", SMALL)["spec"]["taints"]))
    chosen = pod_spec(nodeSelector={"kubernetes.io/hostname": SMALL})
    guarded.apply(manifest("v1", "Pod", "after", spec=chosen))
    eventually("held back", lambda: "untolerated taint(s)" in message(guarded, "after"), 60)
    guarded.wait("condition=Ready", "pod/after")
    assert guarded.get("pod", "witness")["status"]["phase"] == "Running"
    assert condition(cluster, SMALL, "DiskPressure")["status"] == "False"


@pytest.fixture
def asking(here: Space, silenced: str) -> Iterator[Cluster]:
    """A worker whose kubelet is started by hand and must request its certificate."""
    cluster = here.cluster
    bound = ("--clusterrole=system:node-bootstrapper", "--group=system:bootstrappers")
    cluster.kubectl("create", "clusterrolebinding", "e2e-bootstrap", *bound)
    first = issued(cluster, NEWCOMER, "system:bootstrappers")
    ready_made = cluster.on_host(ASKING, "cat", KUBECONFIG)
    put(cluster, ASKING, "/etc/kubernetes/bootstrap.kubeconfig", with_user(ready_made, first))
    cluster.hardway("stop", ASKING, "kubelet")
    try:
        with by_hand(cluster):
            yield cluster
    finally:
        cluster.on_host(ASKING, "rm", "-rf", PKI)
        cluster.hardway("start", ASKING, "kubelet")
        cluster.kubectl("delete", "csr", "--all")
        cluster.kubectl("delete", "clusterrolebinding", "e2e-bootstrap")


@contextmanager
def by_hand(cluster: Cluster) -> Iterator[None]:
    flags = {
        "config": CONFIG,
        "kubeconfig": f"{PKI}/asked.kubeconfig",
        "bootstrap-kubeconfig": "/etc/kubernetes/bootstrap.kubeconfig",
        "hostname-override": ASKING,
        "node-ip": "10.240.0.21",
        "cloud-provider": "external",
        "container-runtime-endpoint": "unix:///run/containerd/containerd.sock",
    }
    given = " ".join(f"--{name}={value}" for name, value in flags.items())
    script = f". /etc/hardway/host.env; echo $$ > {PIDFILE}; "
    script += f"exec {shlex.quote(sys.executable)} -m kubelet {given} --cgroup-root=$CGROUP_ROOT"
    where = ["--topology", str(cluster.topology), "--state", str(cluster.state)]
    argv = [sys.executable, "-m", "hardway", *where, "exec", ASKING, "--", "sh", "-c", script]
    process = subprocess.Popen(argv, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    try:
        yield
    finally:
        cluster.on_host(ASKING, "sh", "-c", f"kill $(cat {PIDFILE})")
        process.wait(60)


def test_a_kubelet_asks_for_a_certificate_and_anew_when_that_has_expired(
    here: Space, asking: Cluster
) -> None:
    current = f"{PKI}/kubelet-client-current.pem"

    def requests() -> list[Object]:
        found = asking.get("certificatesigningrequests")["items"]
        return [each for each in found if each["spec"]["signerName"].endswith("client-kubelet")]

    def signed(number: int) -> bool:
        """Approve all requests, as an administrator would.

        True if there are `number` of them and all are signed.
        """
        for each in requests():
            if not each.get("status"):
                asking.kubectl("certificate", "approve", each["metadata"]["name"])
        return [bool(each["status"].get("certificate")) for each in requests()] == [True] * number

    eventually("signed", lambda: signed(1), 90)
    assert requests()[0]["spec"]["username"] == NEWCOMER
    here.apply(pod("first", ASKING))
    here.wait("condition=Ready", "pod/first")
    first = asking.on_host(ASKING, "readlink", current)
    put(asking, ASKING, f"{PKI}/{first.strip()}", b"".join(worthless(asking, ASKING)).decode())
    eventually("signed again", lambda: signed(2), 90)
    assert {each["spec"]["username"] for each in requests()} == {NEWCOMER}, "not by what had expired"
    eventually("in use", lambda: asking.on_host(ASKING, "readlink", current) != first, 60)
    here.apply(pod("second", ASKING))
    here.wait("condition=Ready", "pod/second")
    assert here.get("pod", "first")["status"]["containerStatuses"][0]["restartCount"] == 0


def test_a_node_whose_certificate_has_expired_is_unknown_until_it_is_replaced(
    here: Space, silenced: str
) -> None:
    cluster = here.cluster
    eventually("unknown", lambda: condition(cluster, SILENT, "Ready")["status"] == "Unknown", 120)
    found = condition(cluster, SILENT, "Ready")
    assert (found["reason"], found["message"]) == (
        "NodeStatusUnknown",
        "Kubelet stopped posting node status.",
    )
    assert f"the client certificate of {KUBECONFIG} has expired" in cluster.hardway(
        "logs", SILENT, "kubelet", "-n", "500"
    )
    eventually("event", lambda: "NodeNotReady" in node_reasons(cluster, SILENT), 60)
    eventually("the eviction", lambda: "TaintManagerEviction" in here.reasons("leaves"), 90)
    taints = cluster.get("node", SILENT)["spec"]["taints"]
    assert {each["effect"] for each in taints if each["key"] == UNREACHABLE} == {"NoSchedule", "NoExecute"}
    put(cluster, SILENT, KUBECONFIG, silenced)
    eventually("it is back", lambda: condition(cluster, SILENT, "Ready")["status"] == "True", 90)
    eventually("no taints", lambda: not cluster.get("node", SILENT)["spec"].get("taints"), 60)
    status = here.get("pod", "stays")["status"]["containerStatuses"][0]
    assert status["restartCount"] == 0 and "running" in status["state"], "it ran on"
