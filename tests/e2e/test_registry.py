"""The local registry of a cluster without egress. `test_world` has the commands of the page."""

from __future__ import annotations

from pathlib import Path

import yaml

from deploy import topology
from tests.e2e import applications, groups
from tests.e2e.cluster import Cluster, run
from tests.support import skopeo

pytestmark = groups.CLIENTS


def test_a_tool_finds_the_registry_and_a_pod_runs_what_it_pushed(cluster: Cluster, tmp_path: Path) -> None:
    where = ("-n", "kube-public", "configmap", "local-registry-hosting")
    host = yaml.safe_load(cluster.get("--as=anybody", *where)["data"]["localRegistryHosting.v1"])["host"]
    assert host == topology.load(cluster.topology).local_registry_name
    source = f"oci-archive:{applications.archive(tmp_path)}"
    run([*skopeo.COPY, source, f"docker://{host}/app"])
    cluster.kubectl("run", "pushed", f"--image={host}/app")
    try:
        cluster.kubectl("wait", "pod/pushed", "--for=condition=Ready", "--timeout=60s")
        assert cluster.kubectl("exec", "pushed", "--", "sh", "-c", "echo $APP") == "pushed\n"
        ask = r"(printf 'GET /v2/ HTTP/1.0\r\n\r\n'; sleep 2) | nc 10.240.0.1 5000"
        said = cluster.kubectl("exec", "pushed", "--", "sh", "-c", ask)
        assert " 403 " in said and "only the cluster's hosts may pull from this registry" in said
    finally:
        cluster.kubectl("delete", "pod", "pushed", "--now", "--wait=false")
