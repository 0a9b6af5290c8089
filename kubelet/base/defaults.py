"""Defaults that the configuration or a flag shares with the parts that use them. Times are seconds."""

from componentbase.wellknown import KUBELET_ROOT

CERTIFICATES = f"{KUBELET_ROOT}/pki"
LOG_ROOT = "/var/log/pods"
CGROUP_ROOT = "/"
RUNTIME_NAME = "containerd"
RUNTIME_TIMEOUT = 120.0
MAX_IMAGES = 50
IMAGE_GC_HIGH = 85
IMAGE_GC_LOW = 80
IMAGE_MINIMUM_AGE = 120.0
OOM_SCORE = -999
