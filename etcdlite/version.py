"""The version of etcd that etcdlite reports. Clients choose their requests by it, and kubeadm checks it."""

from typing import Final

SERVER_VERSION: Final = "3.7.5"
API_VERSION: Final = SERVER_VERSION.rpartition(".")[0]
CLUSTER_VERSION: Final = f"{API_VERSION}.0"  # also the storage version, since a cluster is never downgraded
