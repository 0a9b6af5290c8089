"""Every `hardway` command with its default options, and what it may change among the user's belongings.

The patterns match the keys of an observation, such as `file/mine.txt`, `container/POD/NAME` or `nodes/NAME`.
A command that declares nothing must leave everything as it was.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass


@dataclass(frozen=True)
class Run:
    """A command line, or several that are joined by `&&` because the cluster is down in between.

    `changes` has the patterns of the command's purpose: the test waits until all their keys have changed.
    `may_change` has those of its side effects. `code` is the exit code, and `rootless` replaces it without
    root. A command that does not exit by itself is interrupted when its output matches `until`.
    """

    line: str
    changes: str = ""
    may_change: str = ""
    code: int = 0
    rootless: int | None = None
    until: str = ""

    @property
    def lines(self) -> list[str]:
        return self.line.split(" && ")


def refused(line: str, code: int = 1) -> Run:
    """Declare a command line that would destroy something, or does not apply to this cluster."""
    return Run(line, code=code)


def fault(words: str, rootless: int | None = None) -> Run:
    """Declare a short fault in the control plane, which has two more controllers. It disturbs no pod."""
    return Run(f"chaos {words} --for 1s", rootless=rootless)


MEMBER = "controller-2/etcdlite"
SNAPSHOT = "{state}/hosts/controller-0/var-lib/snapshot.db"
ETCDCTL = "etcdctl --cacert=/etc/etcd/ca.pem --cert=/etc/etcd/peer.pem --key=/etc/etcd/peer-key.pem"
BARE = "--name {name}b --state ../bare"
IN_THE_CLUSTER = "[!fk]*"  # all keys but those of files and the kubeconfig

SLICES: Mapping[str, tuple[Run, ...]] = {
    "reading": (
        *map(Run, ("version", "help", "completion bash", "list", "kubeconfig", "status", "doctor")),
        *map(Run, ("logs", "logs -n mine --for web", "pki status", "addons", "addons list", "load --list")),
        *(Run(f"why -n mine {each}") for each in ("pod/notebook", "service/counter", "ingress/admin")),
        *(Run(f"why -n mine {each}") for each in ("namespace/mine", "cronjob/rare", "cronjob/suspended")),
        Run("story -n mine statefulset/db"),
        Run("trace -n mine web svc/db"),
        Run("open -n mine counter --url"),
        Run("open --url", until="http://"),
        Run("console --port 0", until="http://"),
    ),
    "outputs": (
        Run("kubeconfig --merge", changes="kubeconfig/*/hardway-by*"),
        Run("export-logs", changes="file/hardway-by*-logs-*"),
        refused("export-logs mine"),
        refused("export-logs mine.txt"),
        refused("console --port 0 --prometheus mine.txt"),
        refused("bundle balancer --topology far.yaml --state ../far"),
        Run(f"exec controller-0 -- {ETCDCTL} snapshot save /var/lib/snapshot.db"),
        Run(f"etcd snapshot status {SNAPSHOT}"),
        refused(f"etcd snapshot restore {SNAPSHOT}"),
        Run(f"etcd snapshot restore {SNAPSHOT} --data-dir new.etcd", changes="file/new.etcd/*"),
        Run(f"etcd snapshot serve {SNAPSHOT}", until="KUBECONFIG"),
        Run("etcd dump-wal new.etcd"),
        Run("etcd dump-db new.etcd", may_change="file/new.etcd/*"),
        Run("api -- true"),
        refused("api --ready-file mine.txt -- true"),
        Run("envtest -- true"),
        refused("explore steps.yaml --junit mine.txt -- true", code=2),
        Run("explore steps.yaml --budget 0 -- kubectl get configmaps --watch"),
    ),
    "daemons": (
        *map(Run, ("up", "pki generate", "smoke", "shell worker-0", "exec worker-0 -- true")),
        *map(Run, ("stop worker-0 kubelet", "start worker-0 kubelet", "kill worker-0 kubeproxy")),
        Run("restart kubelet"),
        Run("debug scheduler", until="(?s)Ctrl-C.*scheduler"),
        Run("load site --base busybox --to /www --as other:1", may_change="loaded/*"),
        Run("load --remove other:1", may_change="loaded/*"),
        *map(refused, ("reboot worker-0", "undo worker-0", "token create")),
    ),
    "practice": (
        *map(Run, ("lab list", "lab env", "drill", "drill list")),
        *map(
            refused, ("lab 01", "lab hosts", "lab folder", "lab run 01", "lab check services", "lab filter")
        ),
        Run("drill start pod-stays-pending", may_change="namespaces/drill*"),
        *map(Run, ("drill show", "drill hint", "drill solve", "drill check")),
        Run("drill reset", may_change="namespaces/drill*"),
    ),
    "faults": (
        *map(Run, ("chaos list", "chaos active", "chaos undo")),
        *(fault(f"{each} controller-2/scheduler") for each in ("kill", "pause", "restart", "clock", "stall")),
        *(fault(f"{each} controller-2") for each in ("partition", "delay", "loss", "rate")),
        fault("certificate controller-2/apiserver"),
        Run("chaos power-off controller-2 --detach && chaos power-on controller-2 --detach && chaos undo"),
        fault("balancer"),
        *(fault(each, rootless=1) for each in ("starve", "sleep")),  # they need cgroups
    ),
    "disks": (
        Run(f"chaos small-disk {MEMBER} --detach"),
        fault(f"disk-full {MEMBER}"),
        Run("chaos undo"),
        Run(f"chaos watched-disk {MEMBER} --detach"),
        *(fault(f"{each} {MEMBER}") for each in ("disk-slow", "disk-fail")),
        Run("chaos undo"),
        *(fault(f"{each} {MEMBER}") for each in ("torn-wal", "corrupt-wal", "replace-member")),
    ),
    "scenarios": (
        Run("chaos run short.yaml"),
        refused("chaos run short.yaml --report mine.txt"),
        refused("chaos run short.yaml --report report.html"),
        refused("chaos run short.yaml --simulate --report report.html"),
        refused("chaos search --seeds 1 --length 2s --report report.html"),
        *(
            refused(f"chaos run short.yaml -f app.yaml --{option} mine.txt", code=2)
            for option in ("report", "junit", "sarif", "write-config")
        ),
        Run("chaos run -f app.yaml", code=2),  # it has no Service, so the verdict is inconclusive
    ),
    "bare": (
        Run(f"bare up {BARE}", rootless=1),
        Run(f"bare shell {BARE}", rootless=1),
        Run(f"bare exec {BARE} node-0 -- true", rootless=1),
        refused(f"bare check {BARE}"),
        refused(f"bare reset {BARE}"),
        refused("bare clean --state mine"),
        Run(f"bare down {BARE}", rootless=1),
        Run(f"bare clean {BARE}", rootless=1),
    ),
    "backup": (
        refused("backup mine.txt"),
        *[Run("backup backup.tar", changes="file/backup.tar")] * 3,
        refused("restore backup.tar"),
        Run("down && up", changes="container/*"),
        # A backup does not contain the files of emptyDir volumes.
        Run("restore backup.tar --replace && up", changes="container/*", may_change="emptydir/*"),
    ),
    "addons": (
        # The objects appear one by one after the command, so a pattern would not wait for all of them.
        Run(
            "addons add extra.yaml",
            changes="addon/extra configmaps/extra namespaces/extra persistentvolumeclaims/extra "
            "customresourcedefinitions/extras.example.com",
        ),
        Run("addons remove extra", changes="addon/extra configmaps/extra"),
        refused("addons add web/install.yaml"),
    ),
    "workers": (
        Run("worker add", changes="nodes/worker-2"),
        Run("worker remove worker-2", changes="nodes/worker-2"),
        refused("worker remove worker-0"),
        refused("worker remove worker-1"),
    ),
    # This slice must be the last.
    "clean": (
        refused("clean --state mine"),
        Run("clean", changes=IN_THE_CLUSTER, may_change="kubeconfig/*/hardway-by*"),
    ),
}
NOT_RUN = {
    "chaos": "it is short for `chaos run` with all scenarios, which takes very long and powers off workers",
    "install-packages": "its purpose is to change this machine; tests/fresh runs it on new systems",
}
