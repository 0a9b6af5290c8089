"""`python -m tests.machines.proof`: an application on several machines serves while every host changes.

Makes three controllers, three workers and a balancer, and runs `hardway up` and `hardway smoke`. Then a
client on every worker asks a Service with two replicas, again and again. Meanwhile each host reboots. With
`--from REVISION`, the cluster starts with that revision instead, and `hardway up` upgrades every host. With
`--etcd`, the real etcd replaces etcdlite. Other clients ask etcd itself, and their history is checked. The
exit code is 1 if a request failed or a response was wrong. This takes about 10 minutes.
"""

from __future__ import annotations

import argparse
import contextlib
import dataclasses
import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

from deploy.plan.configs import SHARED_DISK
from hardway.chaos.checks.etcd.checks import check_history
from hardway.chaos.checks.etcd.history import from_json
from hardway.chaos.load.etcd import Plan
from tests.machines.world import World, machines
from tests.programs.identity import shell_test
from tests.robustness.summary import explain

ROOT = Path(__file__).parents[2]
ADDRESSES = {
    **{f"controller-{number}": f"10.0.0.1{number}" for number in range(3)},
    **{f"worker-{number}": f"10.0.0.2{number}" for number in range(3)},
    "balancer": "10.0.0.30",
}
CONTROLLERS = [name for name in ADDRESSES if name.startswith("controller")]
WORKERS = [name for name in ADDRESSES if name.startswith("worker")]
NETWORK = {
    "router": "10.0.0.1/24",
    "pods": "10.200.0.0/16",
    "services": "10.32.0.0/24",
    "clusterDNS": "10.32.0.10",
}
SERVICE = "10.32.0.12"  # one of the first 16 addresses, which the API server gives to other Services last
# A terminating pod serves for some more seconds, until all nodes know of it.
APPLICATION = f"""
apiVersion: apps/v1
kind: Deployment
metadata: {{name: app}}
spec:
  replicas: 2
  selector: {{matchLabels: {{app: app}}}}
  template:
    metadata: {{labels: {{app: app}}}}
    spec:
      containers:
      - name: web
        image: busybox:1.35
        command: [sh, -c, "echo hello > /tmp/x; httpd -f -p 80 -h /tmp & trap 'sleep 10; exit' TERM; wait"]
        readinessProbe: {{tcpSocket: {{port: 80}}, periodSeconds: 1, timeoutSeconds: 5}}
---
apiVersion: v1
kind: Service
metadata: {{name: app}}
spec: {{clusterIP: {SERVICE}, selector: {{app: app}}, ports: [{{port: 80}}]}}
"""
# Runs on a worker. Writes one line for each failed request, and the number of the others at the end.
CLIENT = f"""
import signal, time, urllib.request
stop, served, log = [], 0, open("/var/log/client.log", "a", buffering=1)
signal.signal(signal.SIGTERM, lambda *_: stop.append(True))
while not stop:
    began = time.strftime("%H:%M:%S")
    try:
        assert urllib.request.urlopen("http://{SERVICE}/x", timeout=10).read() == b"hello\\n"
        served += 1
    except Exception as error:
        print(f"failed: {{began}} {{error!r}}", file=log)
    time.sleep(0.2)
print(f"served: {{served}}", file=log)
"""


@dataclass(frozen=True)
class Proof:
    """The cluster under test. `folder` has the administrator's files."""

    world: World
    folder: Path

    def run(self, *command: str, give: str = "", root: Path = ROOT) -> None:
        """Run a command of the administrator with the packages below `root`. Raises CalledProcessError."""
        environment = {
            **self.world.environment,
            "PYTHONPATH": str(root),
            "HARDWAY_TOPOLOGY": str(self.folder / "far.yaml"),
            "HARDWAY_STATE": str(self.folder / "state"),
            "KUBECONFIG": str(self.folder / "state/pki/admin.kubeconfig"),
        }
        print("$", *command, flush=True)
        enter = ("nsenter", f"--net=/proc/{self.world.supervisor}/ns/net")
        subprocess.run([*enter, *command], cwd=root, env=environment, input=give, text=True, check=True)

    def hardway(self, *words: str, root: Path = ROOT) -> None:
        """Run `hardway`. Raises CalledProcessError."""
        self.run(sys.executable, "-m", "hardway", *words, root=root)

    def revision(self, name: str) -> Path:
        """The files of an older revision, ready to run."""
        root = self.folder / "revision"
        root.mkdir()
        archive = subprocess.run(["git", "archive", name], cwd=ROOT, capture_output=True, check=True).stdout
        subprocess.run(["tar", "-x"], cwd=root, input=archive, check=True)
        subprocess.run([sys.executable, "hatch_build.py"], cwd=root, capture_output=True, check=True)
        return root

    def clients(self, verb: str, *workers: str) -> None:
        """Start or stop the clients on some workers."""
        for worker in workers:
            (self.world.folder / worker / "root/client.py").write_text(CLIENT)
            start = "systemd-run --quiet --unit=client python3 /root/client.py"
            done = self.world.on(ADDRESSES[worker], start if verb == "start" else "systemctl stop client")
            assert done.returncode == 0, done.stdout

    @contextlib.contextmanager
    def load(self) -> Iterator[None]:
        """Ask etcd, and record all responses for `violations`."""
        plan = Plan(prefix="/load/", pods="/registry/pods/", clients=2, keys=5, pause=0.2, seed=1)
        options = {
            "namespace": f"/proc/{self.world.supervisor}/ns/net",
            "pki": self.folder / "state/pki",
            "out": self.folder / "store.json",
            "plan": json.dumps(dataclasses.asdict(plan)),
        }
        words = [f"--{name}={value}" for name, value in options.items()]
        words += [f"--member={name}=https://{ADDRESSES[name]}:2379" for name in CONTROLLERS]
        command = [sys.executable, "-m", "hardway.chaos.load.etcd", *words]
        with subprocess.Popen(command, cwd=ROOT, stdout=subprocess.PIPE, text=True) as process:
            assert process.stdout is not None and process.stdout.readline() == "ready\n"
            try:
                yield
            finally:
                process.terminate()

    def violations(self) -> str:
        """The contradictions in the responses of etcd."""
        history = from_json(json.loads((self.folder / "store.json").read_text())["history"])
        print(f"{len(history.calls)} requests to etcd, {len(history.log)} changes", flush=True)
        return explain(check_history(history))

    def reboot(self) -> None:
        """Reboot one host after another. Its own client pauses."""
        for name in ADDRESSES:
            own = [name] if name in WORKERS else []
            self.clients("stop", *own)
            self.hardway("reboot", name)
            self.clients("start", *own)

    def requests(self) -> tuple[int, list[str]]:
        """The number of served requests, and a line for each failed one."""
        lines = [
            f"{worker}: {line}"
            for worker in WORKERS
            for line in (self.world.folder / worker / "var/log/client.log").read_text().splitlines()
        ]
        served = sum(int(line.split()[-1]) for line in lines if " served: " in line)
        return served, [line for line in lines if " failed: " in line]


def main() -> int:
    """Prove it, and print the failed requests."""
    parser = argparse.ArgumentParser(prog="proof", description=__doc__)
    parser.add_argument("--etcd", action="store_true", help="use the real etcd, not etcdlite")
    parser.add_argument("--from", dest="revision", help="upgrade from this revision instead of rebooting")
    options = parser.parse_args()
    hosts = [
        {"name": name, "role": name.partition("-")[0], "machine": f"ssh://root@{address}"}
        for name, address in ADDRESSES.items()
    ]
    topology: dict[str, Any] = {"name": "far", "network": NETWORK, "hosts": hosts, "kubelet": SHARED_DISK}
    if options.etcd:
        topology["units"] = {"etcdlite": {"exec": "etcd"}}
    with tempfile.TemporaryDirectory() as folder, machines(ADDRESSES) as world:
        proof = Proof(world, Path(folder))
        (proof.folder / "far.yaml").write_text(yaml.safe_dump(topology))
        proof.hardway("up", root=proof.revision(options.revision) if options.revision else ROOT)
        if options.etcd:
            is_real = shell_test("etcd", "systemctl show -P MainPID etcdlite")
            proof.hardway("exec", "controller-0", "--", "sh", "-c", is_real)
        proof.hardway("smoke")
        proof.run("kubectl", "apply", "-f", "-", give=APPLICATION)
        proof.run("kubectl", "rollout", "status", "deployment/app", "--timeout=300s")
        proof.clients("start", *WORKERS)
        with proof.load():
            if options.revision:
                proof.hardway("up")
            else:
                proof.reboot()
        proof.clients("stop", *WORKERS)
        served, failed = proof.requests()
        violations = proof.violations()
        print(violations, *failed, f"{served} requests served, {len(failed)} failed", sep="\n", flush=True)
    return 1 if violations or failed or not served else 0


if __name__ == "__main__":
    os.umask(0o077)
    sys.exit(main())
