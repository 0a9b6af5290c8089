"""A running cluster on scripted machines. Only ssh, systemd, the kernel and the daemons are simulated."""

from __future__ import annotations

import contextlib
import json
import shutil
from collections.abc import Iterator
from pathlib import Path

import yaml

from deploy import topology
from deploy.machines import plan
from kubeclient.resources import NODES
from tests.deploy.machines import Machines, python_script
from tests.hardway.status.servers import ServedApi, cluster_dns, serving, tls
from tests.hardway.why import cluster
from tests.support.keys import write_keys

SUBNET = "127.9.8."
SYSTEMCTL = """#!/bin/sh
[ "$1" = is-active ] && exec grep -q ^ActiveState=active "units/$3"
for word; do
    case $word in show | -* | *,*) continue ;; esac
    /bin/cat "units/$word"; echo
done
"""
CAT = f"#!/bin/sh\necho 5000.0; echo '99 (daemon){' 0' * 20}'; echo daemon\n"  # the files of a process
# Runs the installer with the machine's folder as its state, and replies to an inspection with plain facts.
PYTHON = """
import json, sys
sys.argv.pop(0)
source = sys.stdin.read() if sys.argv[0] == "-" else sys.argv.pop(1)
if sys.argv[0] == "-ISc":
    print(5000.0)  # the monotonic clock
elif sys.argv[-1].startswith("{"):
    sysctls = {"net.ipv4.ip_forward": "1", "net.bridge.bridge-nf-call-iptables": "1"}
    replies = [["ok"]] * len(json.loads(sys.argv[-1])["attempts"])
    print(json.dumps({"processes": [], "pods": {}, "replies": replies, "sysctls": sysctls}))
else:
    exec(source.replace('"/var/lib/hardway"', '"."'), {"__name__": "__main__"})
"""


class RunningMachines(Machines):
    """A controller, a worker and a balancer. All units run and are healthy, until a test changes them."""

    def __init__(self, folder: Path) -> None:
        super().__init__(folder, SUBNET)
        document = yaml.safe_load((folder / "far.yaml").read_text())
        document["hosts"] = [each for each in document["hosts"] if not each["name"].endswith(("-1", "-2"))]
        (folder / "far.yaml").write_text(yaml.safe_dump(document))
        self.topology = topology.parse(document)
        self.unhealthy: dict[str, str] = {}  # the body of a failing health endpoint, by "host/unit"
        ready = cluster.conditions(Ready="True")
        self.api = ServedApi([cluster.made(NODES, host.name, status=ready) for host in self.topology.nodes])
        self.api.objects += [cluster.lease(name, 1) for name in ("kube-scheduler", "kube-controller-manager")]
        self.api.objects += cluster_dns(self.topology)
        write_keys(self.state, self.topology.cluster_names())

    def set_unit(self, host: str, name: str, state: str = "running", restarts: int = 0) -> None:
        """Write what `systemctl show` prints. A unit has started when the machine did."""
        has_failed = state in ("failed", "auto-restart")
        properties = {
            "Id": f"{name}.service",
            "LoadState": "not-found" if state == "not-found" else "loaded",
            "UnitFileState": "enabled",
            "ActiveState": "active" if state == "running" else "inactive",
            "SubState": state,
            "NRestarts": restarts,
            "MainPID": 99 if state == "running" else 0,
            "Result": "exit-code" if has_failed else "success",
            "ExecMainStatus": int(has_failed),
            "ExecMainStartTimestampMonotonic": 1,
            "ExecMainExitTimestampMonotonic": 2,
        }
        text = "".join(f"{key}={value}\n" for key, value in properties.items())
        (self.folder(host) / "units" / name).write_text(text)

    def unplug(self, host: str) -> None:
        shutil.rmtree(self.folder(host))

    def refuse_key(self) -> None:
        script = '#!/bin/sh\ncat > /dev/null\necho "Permission denied (publickey)." >&2\nexit 255\n'
        self.program(self.ssh / "ssh", script)

    def _health(self, path: str) -> tuple[int, object]:
        failure = self.unhealthy.get(path.lstrip("/"))
        return (500, failure) if failure else (200, "ok")

    def _install(self, host: topology.Host, port: int) -> None:
        folder, names = self.folder(host.name), [unit.name for unit in plan.units(self.topology, host)]
        self.program(folder / "systemctl", SYSTEMCTL)
        self.program(folder / "python3", python_script(PYTHON))
        self.program(folder / "tail", "#!/bin/sh\necho the end of the log\n")
        self.program(folder / "cat", CAT)
        (folder / "units").mkdir()
        for name in names:
            self.set_unit(host.name, name)
        url = f"http://127.0.0.1:{port}/{host.name}"
        units = [{"name": name, "health": f"{url}/{name}" if name in plan.HEALTH else ""} for name in names]
        (folder / "manifest.json").write_text(json.dumps({"units": units}))

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        pki = self.state / "pki"
        with (
            serving(self._health) as port,
            serving(self.api, tls(pki / "apiserver.pem", pki / "ca.pem")) as api,
        ):
            for host in self.topology.hosts:
                self._install(host, port)
            admin = pki / "commands.kubeconfig"
            admin.write_text(admin.read_text().replace(f"{SUBNET}30:6443", f"127.0.0.1:{api}"))
            yield
