"""On a host with systemd, the kubelet delays a poweroff until its pods have stopped."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from deploy import ROOT
from deploy.bare.access import BareHost
from tests.bare.hosts import raised
from tests.e2e.cluster import eventually
from tests.support import pages

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.minutes(2),
    pytest.mark.needs("root", "systemd"),
    pytest.mark.timeout(900),
]

CONFIG = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1",
    "kind": "KubeletConfiguration",
    "authentication": {"webhook": {"enabled": False}},
    "authorization": {"mode": "AlwaysAllow"},
    "staticPodPath": "/opt/manifests",
    "shutdownGracePeriod": "60s",
    "shutdownGracePeriodCriticalPods": "30s",
    "evictionHard": {"memory.available": "1Mi"},  # the machine's disk may be nearly full
    "imageGCHighThresholdPercent": 100,
}
# It takes longer than the five seconds that logind allows by default.
PRE_STOP = "echo stopping >> /notes/log; sleep 9; echo stopped >> /notes/log"
CONTAINER = {
    "name": "main",
    "image": "busybox:1.35",
    "command": ["sh", "-c", "trap exit TERM; echo started >> /notes/log; sleep 3600 & wait"],
    "lifecycle": {"preStop": {"exec": {"command": ["sh", "-c", PRE_STOP]}}},
    "volumeMounts": [{"name": "notes", "mountPath": "/notes"}],
}
SPEC = {
    "hostNetwork": True,
    "containers": [CONTAINER],
    "volumes": [{"name": "notes", "hostPath": {"path": "/opt/notes"}}],
}
POD = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "slow"}, "spec": SPEC}
START = f"""
mkdir /opt/manifests /opt/notes
echo '{json.dumps(CONFIG)}' > /opt/kubelet.json
echo '{json.dumps(POD)}' > /opt/manifests/slow.json
systemctl start containerd
systemd-run --quiet --unit lone-kubelet kubelet --config /opt/kubelet.json
eventually test -e /opt/notes/log || journalctl -u lone-kubelet >&2
eventually sh -c 'systemd-inhibit --list | grep kubelet'
"""
PLAN = "shutdown --no-wall +1440; test -e /run/systemd/shutdown/scheduled; sleep 5; shutdown -c"


def test_a_poweroff_waits_for_prestop_and_a_planned_one_ends_no_pod(tmp_path: Path) -> None:
    install = dict(pages.RUN.findall((ROOT / "docs/guides.md").read_text()))["install"]
    with raised(tmp_path) as hosts:
        hosts.sh("node-0", install)
        hosts.sh("node-0", START, timeout=600)
        assert hosts.sh("node-0", f"{PLAN}; cat /opt/notes/log") == "started\n"
        host = BareHost(hosts.state, "node-0")
        host.run(["systemctl", "poweroff"])
        eventually("the host is off", lambda: not host.control.is_up(), 180)
        hosts.must("up")
        assert hosts.sh("node-0", "cat /opt/notes/log").split() == ["started", "stopping", "stopped"]
