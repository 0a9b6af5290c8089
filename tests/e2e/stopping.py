"""Pods that show whether `down` has stopped them gracefully."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Iterator

from tests.e2e.space import Space

SERVES = """
mkdir -p /www/cgi-bin; cd /www
printf '#!/bin/sh\\necho hooked > /proc/1/fd/1; echo' > cgi-bin/stop; chmod +x cgi-bin/stop
exec httpd -f -p 8080
"""
WORKLOADS = f"""
apiVersion: batch/v1
kind: Job
metadata: {{name: work}}
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: OnFailure
      initContainers: [{{name: first, image: "busybox:1.35", command: ["true"]}}]
      containers:
        - name: c
          image: busybox:1.35
          command: [sh, -c, "trap 'sleep 6; echo flushed; exit 0' TERM; touch /tmp/ready; sleep 3600 & wait"]
          readinessProbe: {{exec: {{command: [cat, /tmp/ready]}}, periodSeconds: 1}}
---
apiVersion: v1
kind: Pod
metadata: {{name: deaf}}
spec:
  restartPolicy: Never
  terminationGracePeriodSeconds: 3600
  containers:
    - name: c
      image: busybox:1.35
      command: {json.dumps(["sh", "-c", SERVES])}
      readinessProbe: {{tcpSocket: {{port: 8080}}, periodSeconds: 1}}
      lifecycle: {{preStop: {{httpGet: {{port: 8080, path: /cgi-bin/stop}}}}}}
"""


@contextlib.contextmanager
def stopped_gracefully(here: Space) -> Iterator[None]:
    """Keep the cluster down during the block. Afterwards its pods must have had their time, and run again.

    `down` would time out if it waited for the pod whose first process has no handler.
    """

    def wait_until_ready(restarts: int) -> None:
        count = f"jsonpath={{.status.containerStatuses[0].restartCount}}={restarts}"
        for condition in (count, "condition=Ready"):
            here.wait(condition, "pod", "--all")

    here.apply(WORKLOADS)
    here.wait("jsonpath={.status.ready}=1", "job/work")
    wait_until_ready(0)
    assert "warning" not in here.cluster.hardway("down")
    try:
        yield
    finally:
        here.cluster.hardway("up")
    wait_until_ready(1)
    assert here.kubectl("logs", "job/work", "-c", "c", "--previous") == "flushed\n"
    assert here.kubectl("logs", "deaf", "--previous") == "hooked\n"
    assert "conditions" not in here.get("job", "work")["status"]
