"""The commands of the manual's pages about applications, on a simulated machine with a simulated internet."""

from __future__ import annotations

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
import sysconfig
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import pytest
import yaml

from deploy.images import oci, standard
from deploy.plan import sizes
from deploy.system import debs, searchpath
from deploy.topology import TOPOLOGIES
from tests.e2e import applications
from tests.e2e.cluster import RUNTIMES, eventually
from tests.support import elsewhere, pages
from tests.support.polling import poll
from tests.support.seeds import sample
from tests.support.world import DNS, LINK_LOCAL, MACHINE, World, world

pytestmark = [pytest.mark.needs("slirp4netns", "tun"), pytest.mark.minutes(4)]
PAGES = [
    Path(__file__).parents[2] / f"docs/{name}.md" for name in ("applications", "addons", "workers", "images")
]
BLOCKS = dict(pages.RUN.findall("".join(page.read_text() for page in PAGES)))
TIMEOUT = 600


def _as_on_debian() -> tuple[str, str]:
    """The search path of a new account, and the system's own Python if it can use the tests' packages."""
    system = Path("/usr/bin") / f"python3.{sys.version_info.minor}"
    python = system if system.exists() else Path(sys.executable)
    return "/usr/local/bin:/usr/bin:/bin:/usr/local/games:/usr/games", str(python)


def _share_packages(cache: Path) -> None:
    """Copy the packages that `make` has unpacked into a user's cache, where the system's Python looks."""
    cache.mkdir(parents=True)
    for package in debs.SHARED.iterdir():
        if not any(package.glob("prometheus*")) and not any(package.glob("usr/bin/prometheus*")):  # large
            shutil.copytree(package, cache / package.name, symlinks=True)
    for tree, _ in filter(None, map(searchpath.origin, ("haproxy", "busybox"))):
        searchpath.add_to_path(cache / tree.name, cache)


class Shell:
    """A user's shell on the machine. `hardway` runs from this checkout."""

    def __init__(self, there: World, home: Path, *, user: bool) -> None:
        self.folder, self.there = home, there
        owner = (elsewhere.USER,) * 2 if user else (0, 0)
        (home / "bin").mkdir(parents=True)
        wrapper = home / "bin" / "hardway"
        search, python = _as_on_debian() if user else (os.environ["PATH"], sys.executable)
        packages = sysconfig.get_path("purelib")
        command = shlex.join(["env", f"PYTHONPATH={packages}", str(python), "-m", "hardway"])
        wrapper.write_text(f'#!/bin/sh\nexec {command} "$@"\n')
        wrapper.chmod(0o755)
        os.chown(home, *owner)
        _share_packages(home / ".cache/hardway/debs")
        search = f"{home / 'bin'}:{search}:{Path(sys.executable).parent}"  # with the unpacked programs
        state = f"HARDWAY_STATE={home / 'state'}"
        who = elsewhere.as_user(home) if user else ["env", f"HOME={home}"]
        self.front = [*there.machine, *who, "env", "HARDWAY_OUTSIDE=", state, f"PATH={search}"]

    def run(self, script: str, timeout: float = TIMEOUT) -> str:
        """Run a script, whose commands must all succeed, and return its output."""
        kubeconfig = f"export KUBECONFIG={self.folder / 'state/pki/admin.kubeconfig'}\n"
        return elsewhere.run([*self.front, "bash", "-euo", "pipefail", "-c", kubeconfig + script], timeout)


@contextmanager
def shell(folder: Path, *, user: bool) -> Iterator[Shell]:
    """A shell on the simulated machine. Afterwards the machine's network must be as before."""
    with world(folder) as there:
        made = Shell(there, folder / "home", user=user)
        before = there.network_of_the_machine()
        try:
            yield made
        finally:
            made.run("hardway clean")
        assert there.network_of_the_machine() == before


class Visitor:
    """Requests a page again and again, and counts the results."""

    def __init__(self, front: list[str], url: str) -> None:
        script = f"""
import time, urllib.request
failed = asked = 0
opener = urllib.request.build_opener(urllib.request.ProxyHandler({{}}))
print("ready", flush=True)
import select, sys
while not select.select([sys.stdin], [], [], 0.05)[0]:
    asked += 1
    try:
        opener.open({url!r}, timeout=20).read()
    except OSError as error:
        failed += 1
        print(error, flush=True)
print(asked, failed, flush=True)
"""
        self._process = subprocess.Popen(
            [*front, sys.executable, "-c", script], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )
        assert self._process.stdout is not None and self._process.stdout.readline() == "ready\n"

    def leave(self) -> tuple[int, int, str]:
        """Stop, and return the number of requests, the number of failures, and their causes."""
        said, _ = self._process.communicate("\n", timeout=60)
        asked, failed = map(int, said.splitlines()[-1].split())
        return asked, failed, said


def test_there_are_blocks() -> None:
    assert list(BLOCKS) == ["up", "deploy", "addons", "workers", "load", "folder", "registry", "lessons"]


# No Docker engine runs here. This one has an image once it was asked to build it.
DOCKER = """#!/bin/sh
case "$*" in
  "build -t shop:1 .") cp shop.tar built.tar ;;
  "image save shop:1") cat built.tar ;;
  *) exit 1 ;;
esac
"""


def check_own_images(machine: Shell) -> None:
    """An image from Docker, whose layer the workers have already, and one from a folder."""
    shop = replace(standard.busybox_image(), references=("shop:1",), command=("sleep", "600"))
    oci.write_archive([shop], machine.folder / "shop.tar")
    (machine.folder / "bin/docker").write_text(DOCKER)
    (machine.folder / "bin/docker").chmod(0o755)
    said = machine.run(f"cd {machine.folder}\n{BLOCKS['load']}{BLOCKS['folder']}")
    assert "shop:1: worker-1 has it (it had 1 of the layers)" in said, said
    assert said.endswith("<h1>My site</h1>\n"), said
    assert '"GET / HTTP/1.1" 200' in machine.run("kubectl logs deployment/site")
    machine.run("kubectl delete --wait=false deployment/shop deployment/site service/site")
    machine.run("kubectl delete --wait=false --now pod -l app=shop")


NOT_PULLED = {
    "unknown": ("registry.example.org/web:2", "not found"),
    "down": ("registry.example.org:445/web:1", "connection re"),  # refused, or reset by egress
    "expired": ("registry.example.org:444/web:1", "x509: certificate has expired"),
}


def check_failed_pulls(machine: Shell) -> None:
    """The events of a pod say why containerd cannot pull its image."""
    for name, (image, _) in NOT_PULLED.items():
        machine.run(f"kubectl run {name} --image={image}")

    def unexplained() -> list[str]:
        events = machine.run("kubectl get events --field-selector=reason=Failed")
        return [name for name, (_, why) in NOT_PULLED.items() if not re.search(f"pod/{name} .*{why}", events)]

    eventually("the causes are named", lambda: not unexplained(), 60)
    machine.run(f"kubectl delete pod --now --wait=false {' '.join(NOT_PULLED)}")


def check_a_second_cluster(machine: Shell) -> None:
    """It has the embedded runtime with root, and serves on the same port. Then a daemon of it breaks."""
    document = sizes.sized(sizes.named(yaml.safe_load((TOPOLOGIES / "lab.yaml").read_text()), "two"), 1, 1)
    topology, state = machine.folder / "two.yaml", machine.folder / "two"
    topology.write_text(yaml.safe_dump({**document, "runtime": "embedded"}))
    two = f"export HARDWAY_TOPOLOGY={topology} HARDWAY_STATE={state}\n"
    two += "export KUBECONFIG=$HARDWAY_STATE/pki/admin.kubeconfig\n"
    try:
        pod_name = machine.run(f"{two}hardway up --timeout 500\n{BLOCKS['deploy']}").split()[-1]
        assert "embedded://" in machine.run(f"{two}kubectl get pod {pod_name} -o yaml")
        first = machine.run("curl --fail --silent http://127.240.1.1/hostname").strip()
        assert "containerd://" in machine.run(f"kubectl get pod {first} -o yaml")
        breaking = "hardway exec worker-0 -- sh -c 'rm /etc/*/kube-proxy-config.yaml'"
        said = machine.run(f"{two}{breaking}\nhardway restart worker-0 kubeproxy\n! hardway up 2>&1")
        assert re.search(r"worker-0: kubeproxy cannot start.*kube-proxy-config\.yaml", said, re.S), said
    finally:
        machine.run(f"{two}hardway clean")


# The server ignores SIGTERM, so each pod lasts as long as it may.
POLITE = """kubectl patch deployment web -p '{"spec": {"template": {"spec": {
  "terminationGracePeriodSeconds": 10, "containers": [
  {"name": "web", "lifecycle": {"preStop": {"sleep": {"seconds": 3}}}}]}}}}'
kubectl rollout status deployment/web"""


POLICY = """kubectl apply -f - <<'YAML'
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: not-there}
spec:
  podSelector: {}
  policyTypes: [Egress]
  egress: [{to: [{ipBlock: {cidr: 0.0.0.0/0, except: [198.51.100.80/32]}}]}]
YAML"""


def fetch(machine: Shell, address: str, timeout: int = 3) -> str:
    """The response that a pod gets from a web server, or empty. `timeout` is in seconds."""
    request = r"printf 'GET / HTTP/1.0\r\n\r\n'"
    ask = f"{request} | /bin/busybox nc -w {timeout} {address} 80 | /bin/busybox tail -n 1"
    return machine.run(f'kubectl exec deploy/web -- /bin/busybox sh -c "{ask}"').strip()


def check_egress(machine: Shell) -> None:
    """Requests from a pod: a web site, addresses that are closed by default, and those that a NetworkPolicy
    closes.
    """
    assert fetch(machine, "www.example.org") == f"hello {MACHINE}"
    assert fetch(machine, LINK_LOCAL) == ""
    machine.run(POLICY)
    eventually("the policy holds", lambda: fetch(machine, "198.51.100.80") == "", 60)
    machine.run("kubectl delete networkpolicy not-there")
    eventually("it is gone", lambda: fetch(machine, "198.51.100.80") == f"hello {MACHINE}", 60)


def check_the_registry(machine: Shell, host: str) -> None:
    """The owner pushes, root may, and another account may not."""
    archive = applications.archive(machine.there.folder)
    machine.run(BLOCKS["registry"].replace("app.tar", str(archive)).replace("localhost:5000", host))
    assert machine.run("kubectl exec app -- sh -c 'echo $APP'") == "pushed\n"
    push = ["curl", "--silent", "--include", "-XPOST", f"http://{host}/v2/app/blobs/uploads/"]
    for user, status in ((0, "202"), (elsewhere.USER + 1, "403")):
        said = elsewhere.run([*machine.there.machine, "setpriv", f"--reuid={user}", *push])
        assert said.split()[1] == status, said


HUB = """kubectl create secret docker-registry hub --docker-username=ann --docker-password={password}
kubectl run hub --image=nginx:1 --overrides='{{"spec": {{"imagePullSecrets": [{{"name": "hub"}}]}}}}'"""


def check_the_substitutes(machine: Shell) -> None:
    """The machine is offline: its DNS server does not know Docker Hub."""
    assert "Welcome to nginx" in machine.run(BLOCKS["lessons"])
    machine.run("kubectl delete --now --wait=false pod/app pod/nginx pod/tools pod/box service/nginx")


def check_the_public_image(machine: Shell) -> None:
    """With the other DNS server, the machine is online."""
    machine.there.ask_at("198.51.100.54")
    machine.run(HUB.format(password="wrong"))
    eventually("the real error", lambda: "401" in machine.run("kubectl get pod hub -o jsonpath={.status}"))
    machine.run("kubectl delete --now pod/hub secret/hub\n" + HUB.format(password="sesame"))
    machine.run("kubectl wait pod/hub --for=condition=Ready --timeout=120s")
    assert machine.run("kubectl exec hub -- /bin/busybox ls /bin") == "busybox\n", "the real image"
    machine.there.ask_at(DNS)
    machine.run("kubectl delete --now --wait=false pod/hub")


@pytest.mark.fork_group("world-page")
def test_the_page_from_an_image_to_the_browser(tmp_path: Path) -> None:
    with shell(tmp_path, user=False) as machine:
        machine.run(BLOCKS["up"].replace("hardway up", "hardway up --timeout 500"))
        said = machine.run(BLOCKS["deploy"])
        assert re.search(r"web +LoadBalancer +\S+ +127\.240\.1\.1 ", said), said
        assert said.splitlines()[-1].startswith("web-"), said
        assert "http://127.240.1.1" in machine.run("hardway status")
        with ThreadPoolExecutor(1) as beside:  # all of them wait most of the time
            second = beside.submit(check_a_second_cluster, machine)
            check_failed_pulls(machine)
            check_own_images(machine)
            added = machine.run(BLOCKS["addons"].replace("motd.yaml", str(tmp_path / "motd.yaml")))
            assert re.search(r"^motd +Reconcile +1 ", added, re.M), added
            check_the_registry(machine, "localhost:5000")
        second.result()
        check_the_substitutes(machine)
        check_the_public_image(machine)
        check_egress(machine)
        machine.run(POLITE)
        visitor = Visitor(machine.front, "http://127.240.1.1/hostname")
        where = machine.run(
            BLOCKS["workers"].replace("add", "add --timeout 300").replace("remove", "remove --timeout 300")
        )
        asked, failed, why = visitor.leave()
        assert "worker-2" in where and "worker-0" not in where.partition("NOMINATED")[2], where
        assert asked > 20 and failed == 0, why
        merged = machine.run(
            "unset KUBECONFIG; hardway kubeconfig --merge; kubectl --context hardway-lab get nodes"
        )
        assert "worker-2" in merged and "worker-0" not in merged


def test_a_service_opens_for_a_user_without_root(tmp_path: Path) -> None:
    """The embedded runtime pulls the image. The user may not listen on port 80."""
    with shell(tmp_path, user=True) as machine:
        machine.run("hardway --name own up --controllers 1 --workers 1 --timeout 500")
        machine.run(BLOCKS["deploy"].partition("kubectl get service")[0])
        url = machine.run("hardway --name own open web --url").strip()
        assert re.fullmatch(r"http://127\.\d+\.\d+\.33:8080", url)
        assert machine.run(f"curl --fail {url}/hostname").startswith("web-")
        assert fetch(machine, "www.example.org", 30) == f"hello {MACHINE}"
        assert fetch(machine, LINK_LOCAL) == ""
        host = re.findall(r"^(localhost:\d+) +open$", machine.run("hardway --name own status"), re.M)[0]
        check_the_registry(machine, host)
        check_the_substitutes(machine)
        assert "13 passed, 0 failed" in machine.run("hardway --name own smoke"), "one worker is enough"


class OneWorker:
    """A cluster with one worker, whose pods log in to the mock of Docker Hub."""

    def __init__(self, machine: Shell, runtime: str) -> None:
        self.machine, self._runtime = machine, runtime
        self.up()
        for password in ("sesame", "wrong"):
            login = f"--docker-username=ann --docker-password={password}"
            machine.run(f"kubectl create secret docker-registry {password} {login}")

    def up(self, **fields: object) -> None:
        document = sizes.sized(yaml.safe_load((TOPOLOGIES / "lab.yaml").read_text()), 1, 1)
        fields |= {"runtime": self._runtime, "addons": dict.fromkeys(("metrics", "webui", "ingress"), False)}
        (file := self.machine.folder / "hub.yaml").write_text(yaml.safe_dump(document | fields))
        self.machine.run(f"hardway --topology {file} up --timeout 300")

    def start(self, name: str, image: str, policy: str = "IfNotPresent", secret: str = "sesame") -> str:
        """Run a pod. Returns "real", the version of its substitute, or the cause of a failed pull."""
        # The mock's image has nothing but /bin/busybox.
        report = "if [ -e /bin/sh ]; then nginx -v || /bin/busybox; else echo real; fi"
        container = {"name": "c", "image": image, "imagePullPolicy": policy}
        container |= {
            "command": ["/bin/busybox", "sh", "-c", f"({report}) 2>&1; exec /bin/busybox sleep 600"]
        }
        spec = {
            "containers": [container],
            "imagePullSecrets": [{"name": secret}],
            "terminationGracePeriodSeconds": 0,
        }
        pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}
        self.machine.run(f"kubectl create -f - <<'END'\n{json.dumps(pod)}\nEND")

        def outcome() -> str:
            state = self.machine.run(f"kubectl get pod {name} -o jsonpath='{{.status.containerStatuses}}'")
            if "ErrImagePull" in state:
                return f"failed: {state}"
            found = re.search(r"real|\d+\.\d+\.\d+", self.machine.run(f"kubectl logs {name} || true") or "")
            return found[0] if '"running"' in state and found else ""

        result: str = poll(outcome, 120, what=f"the pod {name} runs or fails", pause=0.5)
        return result

    def event(self, name: str, reason: str) -> str:
        command = f"kubectl get events --field-selector=involvedObject.name={name},reason={reason}"
        message = f"{command} -o jsonpath='{{.items[*].message}}'"
        found: str = poll(lambda: self.machine.run(message), 60, what=f"the event {reason}", pause=0.5)
        return found


def check_before_the_first_connection(node: OneWorker) -> None:
    version = node.start("first", "nginx")
    assert node.start("second", "nginx") == node.start("exact", f"nginx:{version}") == version != "real"
    small = node.start("box", "busybox:1.35")
    for name, real in {
        "first": f"nginx {version}",
        "second": f"nginx {version}",
        "box": f"busybox {small}",
    }.items():
        assert real in node.event(name, "SubstituteImage")
        assert f"build of {real}" in node.machine.run(f"hardway why pod/{name}")
    assert re.search(rf"^nginx +nginx {version} +2 ", node.machine.run("hardway status"), re.M)
    for name, image in {"old": "nginx:1.14.2", "old-box": "busybox:1.28"}.items():
        assert node.start(name, image).startswith("failed")
        assert re.search("substituteAnyTag.*work offline: nginx, ", node.event(name, "ClusterOffline"))
    node.machine.run("kubectl delete pod old old-box")


@pytest.mark.parametrize("runtime", sample(reversed(RUNTIMES), 1))
def test_substitutes_while_docker_hub_comes_and_goes(tmp_path: Path, runtime: str) -> None:
    with shell(tmp_path, user=False) as machine:
        node = OneWorker(machine, runtime)
        check_before_the_first_connection(node)

        machine.there.ask_at("198.51.100.54")
        for name, image in {"denied": "nginx", "denied-box": "busybox:1.35"}.items():
            assert "401" in node.start(name, image, secret="wrong")
        machine.run("kubectl delete pod denied denied-box")
        assert node.start("online", "nginx") == node.start("online-box", "busybox:1.35") == "real"

        machine.there.ask_at(DNS)
        assert node.start("always", "nginx", "Always") == "real"
        assert node.start("always-box", "busybox:1.35", "Always").startswith("failed"), "as in Kubernetes"
        if runtime == "containerd":  # this makes `up` import the preloaded images again
            machine.run("hardway exec worker-0 -- ctr -n k8s.io images rm hardway.internal/busybox:1")
        node.up(substituteAnyTag=True)
        assert node.start("kept", "nginx") == node.start("kept-box", "busybox:1.35") == "real"
        version = node.start("any", "nginx:1.14.2")
        assert version != "1.14.2" and f"nginx {version}" in node.event("any", "SubstituteImage")
        told = machine.run("kubectl get events --field-selector=reason=SubstituteImage -o name")
        assert set(re.findall(r"/([a-z-]+)\.", told)) == {"first", "second", "exact", "box", "any"}
