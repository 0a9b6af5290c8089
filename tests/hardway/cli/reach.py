"""Which API each command reaches. tests/e2e/test_own_cluster.py runs these lines beside a second API.

A new command or action needs an entry in one of the tables. `{folder}` is a folder for the test's files.
"""

from __future__ import annotations

# In this order, each exits with 0 on a local cluster with one controller and one worker.
LOCAL = (
    "pki generate",
    "pki status",
    "kubeconfig --merge",
    "down",
    "up",
    "worker add",
    "status",
    "doctor",
    "why node/worker-0",
    "story -n kube-system deployment/clusterdns",
    "logs -n kube-system --for clusterdns",
    "trace -n shop web svc/web",
    "open -n shop web --url",
    "smoke --client kubectl",
    "smoke --client curl",
    "export-logs {folder}/logs",
    "load {folder}/site --base busybox --to /www --as site:1",
    "backup {folder}/backup.tar",
    "load --remove site:1",
    "addons add {folder}/site/addon.yaml",
    "addons list",
    "addons remove 40-webui",
    "exec controller-0 -- kubectl get node worker-0",
    "exec worker-0 -- sh -c '! kubectl get --raw /version'",
    "stop controller-0 scheduler",
    "start controller-0 scheduler",
    "kill worker-0 kubeproxy",
    "restart clusterdns",
    "chaos restart scheduler-holder/scheduler",
    "chaos run {folder}/scenario.yaml",
    "worker remove worker-1",
)
# The test also switches the kubeconfig of the controller for these.
DRILL = (
    "drill start pod-stays-pending",
    "drill show",
    "drill hint",
    "drill solve",
    "drill reset",
)
# These run until they are interrupted, or need steps around them. Each has a test of its own there.
SPECIAL = ("console", "debug", "shell", "drill check", "lab check", "restore", "clean")
# tests/hardway/cli/test_machines.py runs these on simulated machines.
MACHINES = ("token create", "reboot worker-0", "worker remove worker-1", "load --remove web:1")
# These have no client for the API of any cluster, or start an API of their own.
WITHOUT_API = (
    *("list", "version", "help", "completion", "install-packages", "etcd", "bundle", "undo", "drill list"),
    *("api", "envtest", "explore"),
    "bare",  # its kubectl runs on its hosts, without the caller's variables
)
