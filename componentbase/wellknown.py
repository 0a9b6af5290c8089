"""Ports, names and paths that several daemons and the bring-up agree on. They are those of Kubernetes."""

ETCD_PORT = 2379
ETCD_PEER_PORT = 2380
ETCD_METRICS_PORT = 2381
API_PORT = 6443
POLICY_METRICS_PORT = 10247  # of the policy agent, where it runs without our proxy
KUBELET_HEALTH_PORT = 10248
PROXY_METRICS_PORT = 10249
KUBELET_PORT = 10250
PROXY_HEALTH_PORT = 10256
CONTROLLER_MANAGER_PORT = 10257
CLOUD_CONTROLLER_PORT = 10258
SCHEDULER_PORT = 10259
NODE_PORTS = "30000-32767"

CLUSTER_DOMAIN = "cluster.local"
KUBELET_ROOT = "/var/lib/kubelet"
CNI_BIN = "/opt/cni/bin"
CONTAINERD_SOCKET = "/run/containerd/containerd.sock"
EMBEDDED_ROOT = "/var/lib/embedded"
IMAGE_ARCHIVES = "/run/hardway/images"  # on the hosts of a local cluster
FLEX_VOLUME_PLUGINS = "/usr/libexec/kubernetes/kubelet-plugins/volume/exec/"
OTLP_PORT = 4317

KUBELET_SYSCTLS = {
    "vm/overcommit_memory": "1",
    "vm/panic_on_oom": "0",
    "kernel/panic": "10",
    "kernel/panic_on_oops": "1",
    "kernel/keys/root_maxkeys": "1000000",
    "kernel/keys/root_maxbytes": "25000000",
}
"""The values below /proc/sys that the real kubelet sets, and that `protectKernelDefaults` requires."""
