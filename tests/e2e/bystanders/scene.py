"""Builds a cluster and a home folder with a user's belongings, and runs commands as that user."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import re
import shlex
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path

import httpx
import yaml

from deploy import topology
from deploy.plan.state import State
from deploy.topology.origin import APPLIED
from pki import kubeconfig
from tests.deploy import archives
from tests.deploy.machinetopology import DOCUMENT
from tests.e2e.cluster import Cluster, eventually, run
from tests.support import elsewhere, pushing

NAMESPACE = "mine"
TIMEOUT = 600.0
DATABASE = """\
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data, namespace: mine},
 spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}}
---
{apiVersion: v1, kind: Service, metadata: {name: db, namespace: mine},
 spec: {clusterIP: 10.32.0.13, selector: {app: db}, ports: [{port: 8080}]}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db, namespace: mine}
spec:
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      nodeSelector: {kubernetes.io/hostname: worker-0}
      terminationGracePeriodSeconds: 1
      containers:
      - name: db
        image: busybox:1.35
        workingDir: /data
        command: [sh, -c, "[ -e rows ] || cat /proc/sys/kernel/random/uuid > rows; exec httpd -f -p 8080"]
        volumeMounts: [{name: data, mountPath: /data}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
"""
SETTINGS = "{apiVersion: v1, kind: ConfigMap, metadata: {name: NAME, namespace: mine}}\n"
EXTRA = f"""\
{SETTINGS.replace("NAME", "extra")}---
{{apiVersion: v1, kind: Namespace, metadata: {{name: extra}}}}
---
{DATABASE.partition("---")[0].replace("name: data", "name: extra")}---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {{name: extras.example.com}}
spec:
  group: example.com
  scope: Namespaced
  names: {{kind: Extra, plural: extras}}
  versions: [{{name: v1, served: true, storage: true, schema: {{openAPIV3Schema: {{type: object}}}}}}]
"""
# It runs on 29 February, and then connects to the server that counts its connections.
RARE = """\
apiVersion: batch/v1
kind: CronJob
metadata: {name: rare}
spec:
  schedule: "0 0 29 2 *"
  jobTemplate:
    spec:
      template:
        spec:
          restartPolicy: Never
          containers: [{name: call, image: "IMAGE", command: [sh, -c, "nc -w 1 counter.mine 8080; true"]}]
"""
APPLICATION = f"""\
{RARE.replace("IMAGE", "busybox:1.35")}---
apiVersion: apps/v1
kind: Deployment
metadata: {{name: tested}}
spec:
  selector: {{matchLabels: {{app: tested}}}}
  template:
    metadata: {{labels: {{app: tested}}}}
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{{name: tested, image: "busybox:1.35", command: [sleep, "9999"]}}]
"""
SCENARIO = """\
name: short
title: The scheduler restarts
why: It is the shortest run with a fault.
length: 2s
faults: [{at: 1s, fault: restart, target: scheduler-holder/scheduler}]
"""
# No command connects to these machines.
MACHINES = [
    host | {"machine": f"ssh://127.0.0.1:{number + 1}", "address": f"10.0.0.{number + 10}"}
    for number, host in enumerate(DOCUMENT["hosts"])
]
INPUTS = {
    "db/install.yaml": DATABASE,
    "web/install.yaml": SETTINGS.replace("NAME", "web"),
    "settings.yaml": SETTINGS.replace("NAME", "settings"),
    "extra.yaml": EXTRA,
    "app.yaml": APPLICATION,
    "short.yaml": SCENARIO,
    "steps.yaml": f"steps:\n- apply: {SETTINGS.replace('NAME, namespace: mine', 'one')}",
    "far.yaml": yaml.safe_dump(DOCUMENT | {"hosts": MACHINES}),
    "chart/Chart.yaml": "{apiVersion: v2, name: rare, version: 1.0.0}",
    "chart/templates/rare.yaml": RARE.replace("IMAGE", "{{ .Values.image }}"),
    "site/index.html": "hello",
}
# The paths that the declarations pass to commands, and the paths that commands choose themselves.
ONLY_COPIES = (
    *("mine.txt", "mine/notes.txt", "report.short.log", "report.short.json", "report.generated.log"),
    *("far-balancer.tar", "default.etcd/notes.txt", "hardway-exercises/notes.txt"),
)


@dataclass
class Scene:
    """The user works in `home`. `front` is the prefix of a command line that runs as that user."""

    home: Path
    name: str
    front: Sequence[str] = ()
    digests: list[str] = field(default_factory=list)  # of the images in the Helm release's history

    @property
    def state(self) -> State:
        return State(self.name, self.home.parent / "state")

    @property
    def registry(self) -> str:
        return topology.load(self.state.root / APPLIED).local_registry_name

    def types(self, line: str, until: str = "") -> tuple[int, str]:
        """Return a command's exit code and output. Press Ctrl-C when the output matches `until`."""
        words = shlex.split(line.format(name=self.name, state=self.state.root))
        variables = ["-u", "KUBECONFIG", f"HOME={self.home}", f"HARDWAY_STATE={self.state.root}"]
        command = [*self.front, "env", "-C", str(self.home), *variables, sys.executable, "-m", "hardway"]
        with tempfile.NamedTemporaryFile() as output:
            log = Path(output.name)
            stdin = subprocess.PIPE if until else subprocess.DEVNULL
            with subprocess.Popen([*command, *words], stdin=stdin, stdout=output, stderr=output) as process:
                try:
                    if until:
                        eventually(line, lambda: process.poll() or re.search(until, log.read_text()), TIMEOUT)
                        process.send_signal(signal.SIGINT)
                    return process.wait(TIMEOUT), log.read_text(errors="replace")
                finally:
                    process.kill()

    def must(self, line: str) -> None:
        code, said = self.types(line)
        assert code == 0, f"{line}\n{said}"

    def kubectl(self, *words: str) -> str:
        return Cluster(Path(), self.state.root).kubectl("-n", NAMESPACE, *words, timeout=TIMEOUT)

    def write_files(self, owner: int) -> None:
        work = kubeconfig.dump(kubeconfig.build("work", "https://127.0.0.1:1", b"ca", b"certificate", b"key"))
        files = INPUTS | dict.fromkeys(ONLY_COPIES, "my only copy\n") | {".kube/config": work.decode()}
        for name, text in files.items():
            (self.home / name).parent.mkdir(parents=True, exist_ok=True)
            (self.home / name).write_text(text)
        for path in (self.home.parent, self.home, *self.home.rglob("*")):
            os.chown(path, owner, owner)

    def build(self) -> None:
        """Start the cluster, and install the user's applications, add-ons and images."""
        self.must("up --name {name} --controllers 3 --workers 2")
        self.kubectl("create", "namespace", NAMESPACE)
        self.must("addons add db/install.yaml settings.yaml")
        self.kubectl("apply", "-f", str(Path(__file__).with_name("mine.yaml")))
        self.must("load site --base busybox --to /www --as mine:1")
        self._release_twice()
        self.kubectl("wait", "--for=create", "pod/db-0", f"--timeout={TIMEOUT:.0f}s")
        self.kubectl("wait", "--for=condition=Ready", "pod", "--all", f"--timeout={TIMEOUT:.0f}s")
        eventually("the Ingress has an address", self._ingress_addresses, TIMEOUT, pause=1)

    def _ingress_addresses(self) -> object:
        return json.loads(self.kubectl("get", "ingress/admin", "-o", "json"))["status"]["loadBalancer"]

    def _release_twice(self) -> None:
        """Push two builds to one tag, and deploy each by its digest. Only Helm's history names the first."""

        async def push(archive: Path) -> str:
            async with httpx.AsyncClient(trust_env=False, timeout=120, verify=False) as client:
                return await pushing.push(client, f"http://{self.registry}/v2/rare", archive, "latest")

        helm = ["helm", f"--kubeconfig={self.state.kubeconfig}", "-n", NAMESPACE, "upgrade", "--install"]
        for text in (b"old", b"new"):
            archive = archives.oci(self.home.parent / "pushed.tar", text=text)
            self.digests.append(asyncio.run(push(archive)))
            image = f"image={self.registry}/rare@{self.digests[-1]}"
            run([*helm, "rare", str(self.home / "chart"), "--set", image])


@contextlib.contextmanager
def built(*, as_root: bool) -> Iterator[Scene]:
    """Build the scene in a temporary folder, and remove its clusters afterwards."""
    with tempfile.TemporaryDirectory(prefix="hardway-by-") as folder, contextlib.ExitStack() as stack:
        scene = Scene(Path(folder, "home"), f"by{os.getpid()}")
        if not as_root:
            sudo = [Path(each, "sudo") for each in os.get_exec_path()]  # `bare` would start it
            scene.front = [
                *stack.enter_context(elsewhere.machine(absent=sudo)),
                *elsewhere.as_user(scene.home),
            ]
        scene.write_files(0 if as_root else elsewhere.USER)
        try:
            scene.build()
            yield scene
        finally:
            if (scene.home.parent / "bare").exists():
                scene.types("bare clean --name {name}b --state ../bare")
            scene.types("clean")
