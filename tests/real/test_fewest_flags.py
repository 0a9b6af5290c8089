"""Our six daemons and the real ones get the fewest flags, one daemon after another, and must behave alike.

Each side has two bare hosts, because these daemons take the default ports and folders, and the real kubelet
writes to the kernel's settings. Each step of the story builds on the one before.
"""

from __future__ import annotations

import json
import shutil
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

import pytest

from deploy import ROOT
from tests.bare.hosts import Hosts, raised
from tests.programs.identity import shell_test
from tests.support import pages

DAEMONS = ("etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler", "kubelet", "kube-proxy")
pytestmark = [
    pytest.mark.needs("root", "systemd", "kubectl", "etcdctl", "etcd>=3.5", *DAEMONS[1:]),
    pytest.mark.timeout(1800),
]

FUNCTIONS = """
export HOME=/root; cd
start() { systemd-run --quiet --collect --same-dir --unit "$1" "$@"; }
restart() { systemctl stop "$1"; start "$@"; }
fetch() { curl --silent --insecure --output /dev/null "$@"; }
status_of() { fetch --max-time 20 --write-out '%{http_code}\\n' "$@" || true; }
answers() { fetch --fail --max-time 2 "$@"; }
prints() { [ -n "$("$@" 2> /dev/null)" ]; }
web_container() { crictl ps --quiet --name '^static$' 2> /dev/null; }
add_network() {
    echo '{"cniVersion": "0.3.1", "name": "pods", "type": "bridge", "bridge": "pods0",
        "isDefaultGateway": true, "ipam": {"type": "host-local", "subnet": "'$1'"}}' > /etc/cni/net.d/a.conf
}
"""
# The machine's disk may be nearly full, which has nothing to do with these tests.
KUBELET = "kubelet --eviction-hard='memory.available<1Mi' --image-gc-high-threshold=100"
NODE = f"{KUBELET} --pod-manifest-path manifests --kubeconfig .kube/config"


def static_pod(name: str, **spec: object) -> str:
    return json.dumps({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec})


@dataclass(frozen=True)
class Side:
    first: str
    second: str
    addresses: str  # of both hosts, as variables of the shell


OURS = Side("server", "jumpbox", "FIRST=10.240.0.10 SECOND=10.240.0.5")
REAL = Side("node-0", "node-1", "FIRST=10.240.0.20 SECOND=10.240.0.21")


@dataclass(frozen=True)
class Sides:
    hosts: Hosts

    def run(self, side: Side, script: str, *, on_second: bool = False) -> list[str]:
        host = side.second if on_second else side.first
        return self.hosts.sh(host, f"{FUNCTIONS}{side.addresses}\n{script}", timeout=600).splitlines()

    def each(self, script: str, *, on_second: bool = False) -> list[list[str]]:
        """The lines that the script prints with our daemons, and with the real ones."""
        with ThreadPoolExecutor() as pool:
            return list(pool.map(lambda side: self.run(side, script, on_second=on_second), (OURS, REAL)))

    def alike(self, script: str, *, on_second: bool = False) -> list[str]:
        ours, real = self.each(script, on_second=on_second)
        assert ours == real
        return ours


@pytest.fixture(scope="module")
def sides(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Sides]:
    install = dict(pages.RUN.findall((ROOT / "docs/guides.md").read_text()))["install"]
    with raised(tmp_path_factory.mktemp("fewest-flags")) as hosts:
        for host in (OURS.first, OURS.second, REAL.first, REAL.second):
            hosts.sh(host, install)
        for name in DAEMONS:
            program = Path(shutil.which(name) or name).resolve()
            for host in (REAL.first, REAL.second):
                hosts.sh(host, f"ln --symbolic --force {program} /usr/local/bin/{name}")
        yield Sides(hosts)


def test_the_story(sides: Sides) -> None:
    a_lone_kubelet_runs_a_static_pod(sides)
    etcd_and_the_api_server_store_a_deployment(sides)
    the_manager_makes_its_pod(sides)
    the_kubelet_registers_and_keeps_its_static_pod(sides)
    the_scheduler_binds_the_pod(sides)
    only_our_kubelet_refuses_strangers(sides)
    the_proxy_serves_a_service(sides)
    for name in DAEMONS:
        sides.run(REAL, shell_test(name, f"systemctl show -P MainPID {name}"))
        assert "python" in sides.run(OURS, f"readlink /proc/$(systemctl show -P MainPID {name})/exe")[0]
    a_second_node_joins(sides)
    the_settings_of_guides_have_their_effects(sides)


def a_lone_kubelet_runs_a_static_pod(sides: Sides) -> None:
    pod = static_pod("web", hostNetwork=True, containers=[{"name": "static", "image": "nginx"}])
    assert sides.alike(f"""
        systemctl start containerd
        echo '{{"apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration"}}' > empty.json
        (timeout 120 kubelet --config empty.json 2>&1 || true) | grep -o 'cannot use webhook authentication'
        mkdir manifests; echo '{pod}' > manifests/web.json
        start {KUBELET} --pod-manifest-path manifests
        eventually answers http://localhost
        web_container > first-container
        crictl pods --quiet --name web-$HOSTNAME --namespace default 2> /dev/null | wc -l
        status_of http://localhost:10248/healthz
    """) == ["cannot use webhook authentication", "1", "200"]


def etcd_and_the_api_server_store_a_deployment(sides: Sides) -> None:
    assert sides.alike("""
        kube-apiserver 2> complaints || grep -o -e '--etcd-servers must be specified' complaints
        grep --quiet -e '--service-account-signing-key-file and --service-account-issuer' complaints
        start etcd
        eventually answers http://localhost:2379/health
        openssl req -x509 -newkey rsa:2048 -nodes -keyout me.key -out me.crt -subj /CN=me 2> /dev/null
        start kube-apiserver --etcd-servers http://localhost:2379 --client-ca-file me.crt \
            --service-account-issuer https://example.test --service-account-key-file me.key \
            --service-account-signing-key-file me.key
        {
            kubectl config set-cluster c --server https://$FIRST:6443 --insecure-skip-tls-verify
            kubectl config set-credentials u --client-key me.key --client-certificate me.crt --embed-certs
            kubectl config set-context c --cluster c --user u
            kubectl config use-context c
        } > /dev/null
        eventually prints kubectl get service kubernetes
        status_of https://localhost:6443
        openssl req -x509 -key me.key -out self-issued.crt -subj /CN=other
        status_of https://localhost:6443 --cert self-issued.crt --key me.key
        kubectl get service kubernetes --output jsonpath='{.spec.clusterIP}{"\\n"}'
        ls /var/run/kubernetes
        kubectl create deployment web --image nginx
        kubectl get replicasets,pods,nodes,serviceaccounts,configmaps --output name
    """) == [
        "--etcd-servers must be specified",
        "401",
        "401",
        "10.0.0.1",
        "apiserver.crt",
        "apiserver.key",
        "deployment.apps/web created",
    ]


def the_manager_makes_its_pod(sides: Sides) -> None:
    assert sides.alike("""
        start kube-controller-manager --kubeconfig .kube/config
        eventually prints kubectl get pods --output name
        eventually prints kubectl get configmap kube-root-ca.crt
        kubectl get pods --output jsonpath='{.items[*].status.phase}{"\\n"}'
        kubectl get configmap kube-root-ca.crt --output jsonpath='{.data}'
    """) == ["Pending", '{"ca.crt":""}']


def the_kubelet_registers_and_keeps_its_static_pod(sides: Sides) -> None:
    assert sides.alike(f"""
        restart {NODE}
        eventually prints kubectl get pod web-$HOSTNAME
        kubectl get nodes --output jsonpath='{{..conditions[?(@.type=="Ready")].status}}{{"\\n"}}'
        add_network 10.1.1.0/24
        kubectl wait --for condition=Ready --timeout 3m node/$HOSTNAME pod/web-$HOSTNAME > /dev/null
        web_container | cmp - first-container
    """) == ["False"]


def the_scheduler_binds_the_pod(sides: Sides) -> None:
    assert sides.alike("""
        sed s/:6443/:1/ .kube/config > wrong-port
        start kube-scheduler --kubeconfig wrong-port --master https://localhost:6443
        kubectl rollout status --timeout 3m deployment/web > /dev/null
        status_of http://$(kubectl get pods --selector app=web --output jsonpath='{..status.podIP}')
    """) == ["200"]


def only_our_kubelet_refuses_strangers(sides: Sides) -> None:
    probes = """
        status_of https://localhost:10250/pods
        status_of http://localhost:10255/pods
        kubectl exec deployment/web -- nginx -v > /dev/null 2>&1 && echo ran || echo refused
    """
    assert sides.each(probes) == [["401", "000", "refused"], ["200", "200", "ran"]]
    log = "\n".join(sides.run(OURS, "journalctl --sync; journalctl --unit kubelet"))
    remedies = ("--anonymous-auth=true", "--read-only-port=10255")
    assert all(remedy in log for remedy in remedies) and "refused a request as Unauthorized" in log
    cure = f"restart {NODE} {' '.join(remedies)}; eventually kubectl logs deployment/web > /dev/null"
    assert sides.run(OURS, cure + probes) == ["200", "200", "ran"]


def the_proxy_serves_a_service(sides: Sides) -> None:
    assert sides.alike("""
        kubectl expose deployment web --port 80 --type NodePort > /dev/null
        read address port < <(kubectl get service web --output jsonpath='{..clusterIP} {..nodePort}{"\\n"}')
        answers http://$address || echo no proxy yet
        start kube-proxy --kubeconfig .kube/config
        eventually answers http://$address
        status_of http://10.1.1.1:$port
        restart kube-proxy --kubeconfig wrong-port --master https://localhost:6443 \
            --nodeport-addresses primary
        is_closed() { ! answers "$@"; }
        eventually is_closed http://10.1.1.1:$port
        eventually answers http://$FIRST:$port
    """) == ["no proxy yet", "200"]


def a_second_node_joins(sides: Sides) -> None:
    for side in (OURS, REAL):
        kubeconfig = "\n".join(sides.run(side, "cat .kube/config"))
        sides.run(side, f"cat > kubeconfig << END\n{kubeconfig}\nEND", on_second=True)
    start = f"add_network 10.1.2.0/24; systemctl start containerd; start {KUBELET} --kubeconfig kubeconfig"
    sides.each(start, on_second=True)
    assert sides.alike("""
        eventually prints kubectl get nodes --field-selector metadata.name!=$HOSTNAME --output name
        kubectl cordon $HOSTNAME > /dev/null
        kubectl run far --image nginx > /dev/null
        kubectl wait --for condition=Ready --timeout 3m pod/far > /dev/null
        far=$(kubectl get pod far --output jsonpath='{.status.podIP}')
        answers http://$far || echo no route yet
        ip route add 10.1.2.0/24 via $SECOND
        eventually answers http://$far
    """) == ["no route yet"]


def the_settings_of_guides_have_their_effects(sides: Sides) -> None:
    """A pod from a URL, and a limit on the cgroup of daemons."""
    pod = static_pod("fetched", containers=[{"name": "fetched", "image": "nginx"}])
    assert sides.alike(
        f"""
        if [ -e /sys/fs/cgroup/cgroup.controllers ]; then mkdir /sys/fs/cgroup/daemons
        else mkdir -p $(find /sys/fs/cgroup -mindepth 1 -maxdepth 1 -type d -printf '%p/daemons '); fi
        mkdir site; echo '{pod}' > site/pod.json
        systemd-run --quiet --same-dir {sys.executable} -m http.server --bind 127.0.0.1 --directory site
        restart {KUBELET} --kubeconfig kubeconfig --manifest-url http://127.0.0.1:8000/pod.json \
            --kube-reserved memory=300Mi,pid=500 --kube-reserved-cgroup /daemons \
            --enforce-node-allocatable pods,kube-reserved
        export KUBECONFIG=kubeconfig
        eventually prints kubectl get pod fetched-$HOSTNAME
        kubectl wait --for condition=Ready --timeout 3m pod/fetched-$HOSTNAME > /dev/null
        kubectl get pod fetched-$HOSTNAME --output jsonpath='{{..kubernetes\\.io/config\\.source}}{{"\\n"}}'
        limit() {{ find /sys/fs/cgroup -maxdepth 3 -regex ".*/$1" -exec cat {{}} +; }}
        limit 'daemons/memory.\\(max\\|limit_in_bytes\\)'
        limit daemons/pids.max
        all=$(cat /proc/sys/kernel/{{pid_max,threads-max}} | sort --numeric-sort | sed -n 1p)
        echo $((all - $(limit kubepods/pids.max)))
        """,
        on_second=True,
    ) == ["http", str(300 << 20), "500", "500"]
