"""`up` rejects the fields and flags that our daemons do not know."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from deploy import ROOT
from deploy.topology import fields

# The check imports daemons and freezes the collector, so it runs in a process of its own.
CHECK = """
import sys, yaml
from deploy import topology
from deploy.bringup import passedon
for line in sys.argv[2:]:
    try:
        passedon.check(topology.parse(yaml.safe_load(sys.argv[1]) | yaml.safe_load(line)))
        print("accepted")
    except ValueError as error:
        print(error)
"""
HEAD = """\
name: passedon
outside: 127.9.6.1:6443
hosts:
- {name: controller-0, role: controller, address: 10.240.0.10}
- {name: worker-0, role: worker, address: 10.240.0.20}
- {name: balancer, role: balancer, address: 10.240.0.30}
"""
UNITS = (*fields.UNITS["controller"], "kubelet", "kubeproxy")
CASES = {
    "kubelet: {maxpods: 5}": "kubelet.maxpods: unknown field.*maxPods",
    "kubelet: {crashLoopBackOff: {maxRestart: 1s}}": "kubelet.crashLoopBackOff.maxRestart: unknown",
    "kubelet: {kubeReserved: {memroy: 1Gi}}": "kubelet.kubeReserved.memroy: unknown field.*memory",
    "kubelet: {maxPods: '50'}": "kubelet.maxPods: ",
    "kubelet: {cpuManagerPolicy: static}": "kubelet.cpuManagerPolicy: .*not supported",
    "kubeProxy: {metricsBindAddress: 'a:b'}": "kubeProxy.metricsBindAddress: .*not host:port",
    "units: {apiserver: {flags: {audit-log-maxage: x}}}": "units.apiserver.flags.audit-log-maxage: ",
    "units: {apiserver: {flags: {oidc-client-id: a}}}": "units.apiserver.flags.oidc-client-id: .*together",
    "kubeProxy: {conntrack: {maxpercore: 0}}": "kubeProxy.conntrack.maxpercore: unknown field.*maxPerCore",
    "kubeProxy: {conntrack: {maxPerCore: 0}, metricsBindAddress: '0.0.0.0:10249'}": "accepted",
    "kubelet: {maxPods: 5, kubeReserved: {cpu: 1}, evictionHard: {}}": "accepted",
    "{kubelet: {newer: 1}, units: {kubelet: {exec: /opt/kubelet, flags: {newer: 1}}}}": "accepted",
    "units: {apiserver: {flags: {audit-log-paht: null}}}": "units.apiserver.flags.audit-log-paht: .*-path",
    "units: {apiserver: {flags: {--audit_log_path: null, v: 4}}, haproxy: {flags: {any: 1}}}": "accepted",
    "{controlPlane: pods, units: {scheduler: {flags: {typo: 1}}}}": "units.scheduler.flags.typo: unknown",
    "{network: {podNetwork: overlay}, units: {overlay: {flags: {typo: 1}}}}": "units.overlay.flags.typo",
    **{f"units: {{{unit}: {{flags: {{typo: 1}}}}}}": f"units.{unit}.flags.typo" for unit in UNITS},
}
pytestmark = pytest.mark.slow


def test_unknown_names() -> None:
    printed = subprocess.check_output([sys.executable, "-c", CHECK, HEAD, *CASES], cwd=ROOT, text=True)
    pairs = zip(CASES.values(), printed.splitlines(), strict=True)
    assert [(expected, line) for expected, line in pairs if not re.match(expected, line)] == []


@pytest.mark.needs("root")
def test_up_names_the_line_and_starts_nothing(tmp_path: Path) -> None:
    (tmp_path / "typo.yaml").write_text(f"{HEAD}kubelet:\n  maxPods: 5\n  evictionhard: {{}}\n")
    command = [sys.executable, "-m", "hardway", "--topology", "typo.yaml", "--state", "state"]
    options = {"cwd": tmp_path, "env": {**os.environ, "HARDWAY_OUTSIDE": "none"}, "capture_output": True}
    try:
        done = subprocess.run([*command, "up"], text=True, **options)
        assert done.returncode == 1 and "typo.yaml:9: kubelet.evictionhard: unknown field" in done.stderr
        assert not (tmp_path / "state/hosts").exists()
    finally:
        subprocess.run([*command, "clean"], **options)
