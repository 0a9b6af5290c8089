"""Proofs of which program ran. Its name is none: our daemons have the real names too, in `ps` and as files.

So these functions look into the program's file, or into that from which a process runs.
"""

from __future__ import annotations

import functools
import mmap
import re
import shlex
import subprocess
from pathlib import Path

GO_PACKAGES = {
    "coredns": "github.com/coredns/coredns",
    "etcd": "go.etcd.io/etcd",
    "etcdutl": "go.etcd.io/etcd/etcdutl",
    "kube-apiserver": "k8s.io/kubernetes/cmd/kube-apiserver",
    "kube-controller-manager": "k8s.io/kubernetes/cmd/kube-controller-manager",
    "kube-proxy": "k8s.io/kubernetes/cmd/kube-proxy",
    "kube-scheduler": "k8s.io/kubernetes/cmd/kube-scheduler",
    "kubeadm": "k8s.io/kubernetes/cmd/kubeadm",
    "kubelet": "k8s.io/kubernetes/cmd/kubelet",
}
"""How the name of each program's main package begins. Go writes it into the file (`go version -m`)."""

_MARKS = {name: f"path\t{package}" for name, package in GO_PACKAGES.items()} | {"nginx": "nginx version: "}


_VERSION_ARGUMENTS = {
    "kubectl": ("version", "--client"),
    "helm": ("version",),
    "kubeadm": ("version", "-oshort"),
}


def numbers(text: str) -> tuple[int, ...]:
    """The major and minor numbers of the first version in the text."""
    found = re.search(r"(\d+)\.(\d+)", text)
    return tuple(map(int, found.groups())) if found else ()


@functools.cache
def version(program: Path) -> tuple[int, ...]:
    command = [program, *_VERSION_ARGUMENTS.get(program.name, ("--version",))]
    return numbers(subprocess.run(command, capture_output=True, text=True, timeout=60).stdout)


def is_real_file(name: str, path: str | Path) -> bool:
    with Path(path).open("rb") as file, mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ) as content:
        return content.rfind(_MARKS[name].encode()) >= 0


def assert_real_file(name: str, path: str | Path) -> None:
    assert is_real_file(name, path), f"{Path(path).resolve()} is not the real {name}"


def assert_real_process(name: str, pid: int) -> None:
    assert_real_file(name, f"/proc/{pid}/exe")


def shell_test(name: str, pid_command: str) -> str:
    """The same for another host: a command that succeeds if `pid_command` prints a real program's pid."""
    return f"grep -qaF {shlex.quote(_MARKS[name])} /proc/$({pid_command})/exe"


def assert_real_etcd(metrics: str) -> None:
    """`metrics` is the page /metrics of a member."""
    assert 'etcd_server_go_version{server_go_version="go1.' in metrics, "this member is not the real etcd"


def assert_real_kubelet(description: str) -> None:
    """`description` has the version that a node reports."""
    assert "kubelet v1." in description and "+hardway" not in description, f"not the real one: {description}"
