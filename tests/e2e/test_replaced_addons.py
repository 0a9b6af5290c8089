"""An install that collides with an add-on of ours names one command, and works after it."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.e2e.cluster import Cluster, eventually, run
from tests.e2e.manifests import manifest, pod_spec
from tests.e2e.space import space

pytestmark = [
    pytest.mark.own_cluster(hosts=("controller-0", "worker-0", "balancer")),
    pytest.mark.needs("helm"),
]
METRICS = (
    (Path(__file__).parent / "manifests/own/metrics.yaml").read_text().replace("PYTHON_IMAGE", "absent:1")
)
STORAGE = """\
{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: local-path}, provisioner: mine.test/x}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: local-path-config, namespace: default}}
"""


def replace(cluster: Cluster, addon: str, manifests: str, chart: Path) -> None:
    remedy, text = f"`hardway --state {cluster.state.resolve()} addons remove {addon}`", f"---\n{manifests}"
    (chart / "templates").mkdir()
    (chart / "templates/all.yaml").write_text(text)
    (chart / "Chart.yaml").write_text("apiVersion: v2\nname: mine\nversion: 1.0.0\n")
    assert remedy in run(
        ["helm", f"--kubeconfig={cluster.kubeconfig}", "install", "mine", str(chart)], code=1
    )
    for verb in (["create", "--dry-run=server"], ["apply", "--server-side", "--dry-run=server"], ["apply"]):
        assert remedy in cluster.kubectl(*verb, "-f", "-", stdin=text, code=1)
    cluster.hardway("addons", "remove", addon)
    assert remedy not in cluster.kubectl("apply", "-f", "-", stdin=text)


def test_a_volume_outlasts_the_replacement_of_its_provisioner(cluster: Cluster, tmp_path: Path) -> None:
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
    spec = pod_spec(
        volumes=[{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}],
        container={"volumeMounts": [{"name": "data", "mountPath": "/data"}]},
    )
    pod = manifest("v1", "Pod", "user", spec=spec)
    with space(cluster, "replaced") as own:
        own.apply(manifest("v1", "PersistentVolumeClaim", "data", spec=claim), pod)
        own.wait("condition=Ready", "pod/user")
        own.kubectl("exec", "user", "--", "sh", "-c", "echo kept > /data/word")
        own.kubectl("delete", "pod/user")
        replace(cluster, "30-local-path", STORAGE, tmp_path)
        own.apply(pod)
        own.wait("condition=Ready", "pod/user")
        assert own.kubectl("exec", "user", "--", "cat", "/data/word") == "kept\n"
    assert cluster.get("storageclass/local-path")["provisioner"] == "mine.test/x"


def test_the_metrics_server_is_replaced(cluster: Cluster, tmp_path: Path) -> None:
    eventually("our metrics", lambda: cluster.kubectl("top", "nodes"))
    refusals = cluster.kubectl("apply", "--dry-run=server", "-f", "-", stdin=METRICS, code=1)
    for resource in ("clusterrolebindings", "services", "deployments"):
        assert any(resource in line and "denied request" in line for line in refusals.splitlines()), refusals
    replace(cluster, "30-metrics-server", METRICS, tmp_path)
    assert cluster.get("apiservice/v1beta1.metrics.k8s.io")["spec"]["insecureSkipTLSVerify"]
