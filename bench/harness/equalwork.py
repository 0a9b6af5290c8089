"""Beside the real components, both sides must do the same work.

- The real etcd asks a majority before each linearizable read, and ours by default trusts its leader's lease.
  So ours runs without leases. `BENCH_LEASE_READS=true` turns them on, to measure their gain.
- The administrator is in `system:masters`, which skips RBAC and the queues of Priority and Fairness.
  So the load comes from a service account, as an operator's does.
"""

from __future__ import annotations

import os
from pathlib import Path

import yaml

from bench.harness.plane import Plane
from kubeclient.resources import CLUSTERROLEBINDINGS, SERVICEACCOUNTS
from kubeclient.rest import RestClient

ETCDLITE_FLAGS = {"lease-reads": os.environ.get("BENCH_LEASE_READS", "false")}
ACCOUNT = {"name": "load", "namespace": "kube-public"}
TOKEN_SECONDS = 24 * 3600


async def ordinary_kubeconfig(running: Plane) -> Path:
    """The kubeconfig of a service account that is bound to `cluster-admin`. The first call creates it."""
    path = running.admin.with_name("load.kubeconfig")
    if not path.exists():
        async with RestClient.from_kubeconfig(running.admin) as admin:
            token = await _create_account(admin)
        config = yaml.safe_load(running.admin.read_text())
        for entry in config["users"]:
            entry["user"] = {"token": token}
        path.write_text(yaml.safe_dump(config))
    return path


async def _create_account(admin: RestClient) -> str:
    """Returns its token."""
    await admin.create(SERVICEACCOUNTS, {"metadata": ACCOUNT})
    subject = {"kind": "ServiceAccount", **ACCOUNT}
    role = {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "cluster-admin"}
    await admin.create(
        CLUSTERROLEBINDINGS, {"metadata": {"name": "load"}, "subjects": [subject], "roleRef": role}
    )
    request = {
        "apiVersion": "authentication.k8s.io/v1",
        "kind": "TokenRequest",
        "spec": {"expirationSeconds": TOKEN_SECONDS},
    }
    made = await admin.create(
        SERVICEACCOUNTS, request, ACCOUNT["namespace"], name=ACCOUNT["name"], subresource="token"
    )
    return str(made["status"]["token"])
