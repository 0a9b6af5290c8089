"""Builds a cluster on the bare hosts with the real kubeadm, following the steps in docs/kubeadm.md.

`reset` erases the nodes' disks and rebuilds the cluster, so no manual change survives it.
"""

from __future__ import annotations

import json
import secrets
import shlex
import subprocess
import textwrap
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, dataclass, replace
from pathlib import Path

from apimachinery import atomicfile
from componentbase import version
from deploy.advice import hardway
from deploy.bare import installed, layout, up
from deploy.bare.access import BareHost
from deploy.bringup.start import UpError
from deploy.hosts import start as hosts
from deploy.plan import folder
from deploy.plan.state import State
from deploy.topology import API_PORT, Host

FORMAT = 1
STEP_TIMEOUT = 900.0
WAIT_AFTER_BUILD, WAIT_AFTER_BOOT = 600, 90
SHOWN_LINES = 12
# These preflight checks test the machine's kernel and size, which a host cannot change.
IGNORED = "--ignore-preflight-errors=SystemVerification,NumCPU,Mem"
FULL_DISK_FLAGS = "--eviction-hard=memory.available<100Mi --image-gc-high-threshold=100"
# If one of these files exists, the user has built a cluster on the host, with kubeadm or the tutorial.
SIGNS_OF_USE = (
    "/etc/kubernetes/pki/ca.crt",
    "/etc/systemd/system/etcd.service",
    "/etc/systemd/system/kubelet.service",
)
AWAIT_PODS = """\
# The user may have switched the file to another context.
kubectl() { command kubectl --context kubernetes-admin@kubernetes "$@"; }
until kubectl wait --for condition=Ready --timeout 20s nodes --all &&
    kubectl -n kube-system wait --for condition=Ready --timeout 20s pods --all; do
    ((SECONDS < limit)) || { kubectl get nodes; kubectl -n kube-system get pods | grep -v 1/1; exit 1; }
    sleep 2
done"""


@dataclass(frozen=True)
class Cluster:
    """The requested kubeadm cluster. The first `control_planes` nodes run the control plane."""

    version: str = version.NEWEST
    control_planes: int = 1
    is_built: bool = False


def parse_version(text: str) -> str:
    """Expand a version such as `1.35` to the full release that kubeadm expects. Raises ValueError."""
    try:
        return version.release(text)
    except ValueError as error:
        raise ValueError(f"--kubernetes-version: {error}") from None


def _record(state: State) -> Path:
    return state.root / layout.SHARED / "cluster.json"


def recorded(state: State) -> Cluster | None:
    """Return the saved settings of the kubeadm cluster on these hosts, or None. Raises ValueError."""
    try:
        fields = json.loads(_record(state).read_bytes())
    except FileNotFoundError:
        return None
    if fields.pop("format") != FORMAT:
        raise ValueError(f"{state.root} was written by a later version of Hardway")
    return Cluster(**fields)


def _remember(state: State, cluster: Cluster) -> None:
    atomicfile.write(_record(state), json.dumps({"format": FORMAT, **asdict(cluster)}).encode())


def erase_nodes(state: State, cluster: Cluster) -> None:
    """Power off the nodes and delete their files, in preparation for building `cluster`.

    Raises HostError or OSError.
    """
    _remember(state, replace(cluster, is_built=False))
    hosts.stop_hosts(state, [node.name for node in layout.NODES])
    for node in layout.NODES:
        folder.remove(state.host(node.name))


@dataclass(frozen=True)
class Builder:
    """Builds a cluster with kubeadm on running bare hosts. Its methods raise UpError and HostDown."""

    state: State
    cluster: Cluster
    say: Callable[[str], None]

    def build(self) -> None:
        self._refuse_used_hosts()
        _remember(self.state, replace(self.cluster, is_built=False))
        self._install()
        certificate_key = secrets.token_hex(32)
        self._init(certificate_key)
        self._join(certificate_key)
        _remember(self.state, replace(self.cluster, is_built=True))

    def wait(self, seconds: int) -> None:
        """Wait until all nodes and all pods in kube-system are Ready."""
        self.say("waiting for the nodes and their pods")
        self._run(
            layout.SERVER,
            f"export KUBECONFIG={layout.ADMIN_CONF} limit={seconds}\n{AWAIT_PODS}",
            "the wait for the cluster",
        )

    def _run(self, host: Host, script: str, step: str, stdin: str = "") -> str:
        """Run a script on a host and return its output.

        Errors name the `step` instead of the script, which may contain tokens.
        """
        try:
            done = BareHost(self.state, host.name).run(["bash", "-ec", script], stdin, STEP_TIMEOUT)
        except subprocess.TimeoutExpired:
            raise UpError(f"{step} did not finish on {host.name} within {STEP_TIMEOUT:.0f} s") from None
        if done.returncode != 0:
            lines = [*done.stdout.splitlines()[-SHOWN_LINES:], *done.stderr.splitlines()[-SHOWN_LINES:]]
            raise UpError(f"{step} failed on {host.name}:\n" + textwrap.indent("\n".join(lines), "    "))
        return done.stdout

    def _run_on_all(self, nodes: Sequence[Host], script: str, step: str) -> None:
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda node: self._run(node, script, step), nodes))

    def _refuse_used_hosts(self) -> None:
        for node in layout.NODES:
            if found := BareHost(self.state, node.name).run(["ls", *SIGNS_OF_USE]).stdout.split():
                if recorded(self.state):
                    raise UpError(
                        f"the last build did not finish; run `{hardway('bare reset')}` to start over"
                    )
                raise UpError(
                    f"--kubeadm: {node.name} already has a cluster that you built ({found[0]}). Use other "
                    f"hosts (--name), or remove these with `{hardway('bare clean')}`"
                )

    def _install(self) -> None:
        self.say(f"installing containerd, kubeadm and the kubelet {self.cluster.version}")
        lines = [f"{layout.DOWNLOADS}/kubeadm/install {self.cluster.version}"]
        if up.check_disk_space(self.state):
            lines.append(f"echo 'KUBELET_EXTRA_ARGS={FULL_DISK_FLAGS}' > /etc/default/kubelet")
        self._run_on_all(layout.NODES, "\n".join(lines), "the installation")
        names = f"{layout.DOWNLOADS}/kubeadm/hosts"
        self._run_on_all(layout.HOSTS, f"grep -qxFf {names} /etc/hosts || cat {names} >> /etc/hosts", "cat")
        lines = [f"install {layout.DOWNLOADS}/client/kubectl /usr/local/bin", "touch ~/.ssh/known_hosts"]
        # After a reset, the nodes have new host keys.
        lines += [f"ssh-keygen -R {name}" for node in layout.NODES for name in (node.name, node.address)]
        self._run(layout.JUMPBOX, "\n".join(lines), "the installation")

    def _init(self, certificate_key: str) -> None:
        self.say(f"kubeadm init on {layout.SERVER.name}")
        words = ["kubeadm", "init", IGNORED, f"--kubernetes-version={self.cluster.version}"]
        words.append(f"--pod-network-cidr={installed.topology_of(self.state).network.pods}")
        if self.cluster.control_planes > 1:
            words.append(f"--control-plane-endpoint={layout.API_NAME}:{API_PORT}")
            words += ["--upload-certs", f"--certificate-key={certificate_key}"]
        self._run(layout.SERVER, shlex.join(words), "kubeadm init")
        kubeconfig = self._run(layout.SERVER, f"cat {layout.ADMIN_CONF}", "kubeadm init")
        for host in (layout.JUMPBOX, *layout.NODES[: self.cluster.control_planes]):
            self._run(host, "install -D -b -m 600 /dev/stdin ~/.kube/config", "install", stdin=kubeconfig)
        network = f"kubectl apply -f {layout.DOWNLOADS}/kubeadm/pod-network.yaml"
        self._run(layout.SERVER, network, "the pod network")

    def _join(self, certificate_key: str) -> None:
        printed = self._run(layout.SERVER, "kubeadm token create --print-join-command", "kubeadm token")
        join = f"{printed.strip()} {IGNORED}"
        for node in layout.NODES[1 : self.cluster.control_planes]:  # etcd can add only one member at a time
            self.say(f"kubeadm join --control-plane on {node.name}")
            self._run(node, f"{join} --control-plane --certificate-key={certificate_key}", "kubeadm join")
        if workers := layout.NODES[self.cluster.control_planes :]:
            self.say(f"kubeadm join on {', '.join(node.name for node in workers)}")
            self._run_on_all(workers, join, "kubeadm join")
        else:
            untaint = "kubectl taint nodes --all node-role.kubernetes.io/control-plane-"
            self._run(layout.SERVER, untaint, "kubectl taint")
