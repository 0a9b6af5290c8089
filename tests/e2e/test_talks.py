"""The first examples of most talks about Kubernetes, typed as they are shown there."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.e2e import groups
from tests.e2e.cluster import Cluster, eventually
from tests.e2e.space import WAIT, Space, space

pytestmark = groups.WORKLOADS
NAMESPACE = "e2e-talks"
MYAPP = f"""
apiVersion: v1
kind: Pod
metadata: {{name: myapp-pod, labels: {{app: myapp}}}}
spec:
  terminationGracePeriodSeconds: 1
  initContainers:
  - name: init-myservice
    image: busybox:1.35
    command: [sh, -c, "until nslookup myservice.{NAMESPACE}.svc.cluster.local; do sleep 1; done"]
  containers:
  - name: myapp-container
    image: busybox:1.35
    command: [sh, -c, "echo The app is running! && sleep 3600"]
"""
FRONTEND = """
apiVersion: apps/v1
kind: ReplicaSet
metadata: {name: frontend, labels: {tier: frontend}}
spec:
  replicas: 2
  selector: {matchLabels: {tier: frontend}}
  template:
    metadata: {labels: {tier: frontend}}
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{name: httpd, image: "busybox:1.35", command: [httpd, -f]}]
"""


@pytest.fixture
def here(cluster: Cluster) -> Iterator[Space]:
    with space(cluster, NAMESPACE) as made:
        yield made


def test_a_pod_waits_for_the_name_of_a_service(here: Space) -> None:
    here.kubectl("create", "-f", "-", stdin=MYAPP)
    eventually("Init:0/1", lambda: "Init:0/1" in here.kubectl("get", "pod", "myapp-pod"))
    here.kubectl("create", "service", "clusterip", "myservice", "--tcp=80:9376")
    here.wait("condition=Ready", "pod/myapp-pod")
    assert "The app is running!" in here.kubectl("logs", "myapp-pod")


def test_a_replicaset_from_a_file_fills_the_quota_of_its_namespace(here: Space, tmp_path: Path) -> None:
    here.kubectl("run", "web", "--image=busybox:1.35", "--", "httpd", "-f")
    here.kubectl("create", "quota", "team", "--hard=pods=7")
    file = tmp_path / "frontend.yaml"
    file.write_text(FRONTEND)
    here.kubectl("create", "-f", str(file))
    # `replace` reads the object and writes it with that version, so the controller must have come to rest.
    here.kubectl("wait", "--for=jsonpath={.status.readyReplicas}=2", "rs/frontend", WAIT)
    file.write_text(FRONTEND.replace("replicas: 2", "replicas: 3"))
    assert "replicaset.apps/frontend replaced" in here.kubectl("replace", "-f", str(file))
    assert here.get("rs", "frontend")["spec"]["replicas"] == 3
    assert "replicaset.apps/frontend scaled" in here.kubectl("scale", "--replicas=6", "-f", str(file))
    here.kubectl("wait", "--for=jsonpath={.status.readyReplicas}=6", "rs/frontend", WAIT)
    refused = here.kubectl("run", "eighth", "--image=busybox:1.35", code=1)
    assert "exceeded quota: team, requested: pods=1, used: pods=7, limited: pods=7" in refused
    here.kubectl("delete", "pod", "web", "--now")  # httpd ignores SIGTERM
