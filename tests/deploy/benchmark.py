"""The CIS Kubernetes Benchmark as tables: the checked flags, files and settings, and their expected values.

The numbers are those of version 1.12 (see docs/reports.md). The tests use the tables for a planned cluster
(`test_benchmark.py`) and for a running one (`tests/e2e/test_security.py`).
"""

from __future__ import annotations

import stat
from collections.abc import Callable, Iterator, Mapping
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any, NamedTuple

from deploy.topology import Host

Flags = Mapping[str, str]
Rule = Callable[[str], bool]

STRONG = {
    f"TLS_ECDHE_{key}_WITH_{cipher}"
    for key in ("ECDSA", "RSA")
    for cipher in ("AES_128_GCM_SHA256", "AES_256_GCM_SHA384", "CHACHA20_POLY1305")
}


def given(value: str) -> bool:
    return value != ""


def absent(value: str) -> bool:
    return value == ""


def equals(wanted: str) -> Rule:
    return lambda value: value == wanted


def at_least(least: int) -> Rule:
    return lambda value: value.isdigit() and int(value) >= least


def has(word: str) -> Rule:
    return lambda value: word in value.split(",")


def lacks(word: str) -> Rule:
    return lambda value: word not in value.split(",")


def strong(value: str) -> bool:
    return value != "" and STRONG.issuperset(value.split(","))


class Flag(NamedTuple):
    """The value of a flag; it is the empty string if the flag is not given."""

    number: str
    unit: str
    name: str
    accepts: Rule


FLAGS = (
    Flag("1.2.2", "apiserver", "token-auth-file", absent),
    Flag("1.2.4", "apiserver", "kubelet-client-certificate", given),
    Flag("1.2.4", "apiserver", "kubelet-client-key", given),
    Flag("1.2.5", "apiserver", "kubelet-certificate-authority", given),
    Flag("1.2.6", "apiserver", "authorization-mode", lacks("AlwaysAllow")),
    Flag("1.2.7", "apiserver", "authorization-mode", has("Node")),
    Flag("1.2.8", "apiserver", "authorization-mode", has("RBAC")),
    Flag("1.2.10", "apiserver", "enable-admission-plugins", lacks("AlwaysAdmit")),
    Flag("1.2.12", "apiserver", "disable-admission-plugins", lacks("ServiceAccount")),
    Flag("1.2.13", "apiserver", "disable-admission-plugins", lacks("NamespaceLifecycle")),
    Flag("1.2.14", "apiserver", "enable-admission-plugins", has("NodeRestriction")),
    Flag("1.2.15", "apiserver", "profiling", equals("false")),
    Flag("1.2.16", "apiserver", "audit-log-path", given),
    Flag("1.2.17", "apiserver", "audit-log-maxage", at_least(30)),
    Flag("1.2.18", "apiserver", "audit-log-maxbackup", at_least(10)),
    Flag("1.2.19", "apiserver", "audit-log-maxsize", at_least(100)),
    Flag("1.2.21", "apiserver", "service-account-lookup", absent),
    Flag("1.2.22", "apiserver", "service-account-key-file", given),
    Flag("1.2.23", "apiserver", "etcd-certfile", given),
    Flag("1.2.23", "apiserver", "etcd-keyfile", given),
    Flag("1.2.24", "apiserver", "tls-cert-file", given),
    Flag("1.2.24", "apiserver", "tls-private-key-file", given),
    Flag("1.2.25", "apiserver", "client-ca-file", given),
    Flag("1.2.26", "apiserver", "etcd-cafile", given),
    Flag("1.2.27", "apiserver", "encryption-provider-config", given),
    Flag("1.2.29", "apiserver", "tls-cipher-suites", strong),
    Flag("1.3.2", "controllers", "profiling", equals("false")),
    Flag("1.3.3", "controllers", "use-service-account-credentials", equals("true")),
    Flag("1.3.4", "controllers", "service-account-private-key-file", given),
    Flag("1.3.5", "controllers", "root-ca-file", given),
    Flag("1.3.6", "controllers", "feature-gates", absent),
    Flag("1.3.7", "controllers", "bind-address", equals("127.0.0.1")),
    Flag("1.4.1", "scheduler", "profiling", equals("false")),
    Flag("1.4.2", "scheduler", "bind-address", equals("127.0.0.1")),
    Flag("2.1", "etcdlite", "cert-file", given),
    Flag("2.1", "etcdlite", "key-file", given),
    Flag("2.2", "etcdlite", "client-cert-auth", equals("true")),
    Flag("2.3", "etcdlite", "auto-tls", absent),
    Flag("2.4", "etcdlite", "peer-cert-file", given),
    Flag("2.4", "etcdlite", "peer-key-file", given),
    Flag("2.5", "etcdlite", "peer-client-cert-auth", equals("true")),
    Flag("2.6", "etcdlite", "peer-auto-tls", absent),
    Flag("2.7", "etcdlite", "trusted-ca-file", equals("/etc/etcd/ca.pem")),
    Flag("3.2.1", "apiserver", "audit-policy-file", given),
)


class File(NamedTuple):
    """Files of root and the bits that their modes may have. `number` has the checks of mode and owner."""

    number: str
    role: str
    pattern: str
    mode: int


FILES = (
    File("1.1.9 1.1.10", "worker", "/etc/cni/net.d/*", 0o600),
    File("1.1.11", "controller", "/var/lib/etcd", 0o700),
    File("1.1.13 1.1.14", "controller", "/etc/kubernetes/admin.kubeconfig", 0o600),
    File("1.1.15 1.1.16", "controller", "/etc/kubernetes/scheduler.kubeconfig", 0o600),
    File("1.1.17 1.1.18", "controller", "/etc/kubernetes/controller-manager.kubeconfig", 0o600),
    File("1.1.19 1.1.20", "controller", "/etc/kubernetes/pki/*.pem", 0o644),
    File("1.1.21", "controller", "/etc/kubernetes/pki/*-key.pem", 0o600),
    File("4.1.3 4.1.4", "worker", "/etc/kubernetes/kube-proxy.kubeconfig", 0o600),
    File("4.1.5 4.1.6", "worker", "/etc/kubernetes/kubelet.kubeconfig", 0o600),
    File("4.1.7 4.1.8", "worker", "/etc/kubernetes/pki/ca.pem", 0o644),
    File("4.1.9 4.1.10", "worker", "/etc/kubernetes/kubelet-config.yaml", 0o600),
)


class Setting(NamedTuple):
    """A field of a configuration file, as text."""

    number: str
    file: str
    path: str
    accepts: Rule


KUBELET = "/etc/kubernetes/kubelet-config.yaml"
SETTINGS = (
    Setting("4.2.1", KUBELET, "authentication.anonymous.enabled", equals("False")),
    Setting("4.2.2", KUBELET, "authorization.mode", equals("Webhook")),
    Setting("4.2.3", KUBELET, "authentication.x509.clientCAFile", given),
    Setting("4.2.4", KUBELET, "readOnlyPort", absent),
    Setting("4.2.5", KUBELET, "streamingConnectionIdleTimeout", absent),
    Setting("4.2.6", KUBELET, "makeIPTablesUtilChains", absent),
    Setting("4.2.8", KUBELET, "eventRecordQPS", absent),
    Setting("4.2.9", KUBELET, "tlsCertFile", given),
    Setting("4.2.9", KUBELET, "tlsPrivateKeyFile", given),
    Setting("4.2.10", KUBELET, "rotateCertificates", absent),
    Setting("4.2.11", KUBELET, "featureGates", absent),
    Setting("4.2.12", KUBELET, "tlsCipherSuites", strong),
    Setting("4.2.13", KUBELET, "podPidsLimit", at_least(1)),
    Setting("4.2.14", KUBELET, "seccompDefault", equals("True")),
    Setting(
        "4.3.1", "/etc/kubernetes/kube-proxy-config.yaml", "metricsBindAddress", equals("127.0.0.1:10249")
    ),
)


def flag_flaws(host: Host, units: Mapping[str, Flags]) -> Iterator[str]:
    """The wrong flags in the command lines of a host: unit -> flag -> value."""
    for check in FLAGS:
        if check.unit in units and not check.accepts(value := units[check.unit].get(check.name, "")):
            yield f"{check.number} {host.name}: {check.unit} has --{check.name}={value}"


def file_flaws(host: Host, root: Path) -> Iterator[str]:
    """The wrong owners and modes of files below `root`, the file tree of a host."""
    for check in FILES:
        if check.role != host.role:
            continue
        folder = root / check.pattern.lstrip("/")
        found = [path for path in folder.parent.glob("*") if fnmatchcase(path.name, folder.name)]
        if not found:
            yield f"{check.number} {host.name}: no file {check.pattern}"
        for path in found:
            about = path.stat()
            if stat.S_IMODE(about.st_mode) & ~check.mode or (about.st_uid, about.st_gid) != (0, 0):
                owner = f"{about.st_uid}:{about.st_gid}"
                yield f"{check.number} {host.name}: {path} has mode {about.st_mode:o} and owner {owner}"


def setting_flaws(host: Host, read: Callable[[str], Any]) -> Iterator[str]:
    """The wrong settings in the configuration files of a worker. `read` parses one."""
    for check in SETTINGS if host.role == "worker" else ():
        value = read(check.file)
        for key in check.path.split("."):
            value = value.get(key, "") if isinstance(value, dict) else ""
        text = ",".join(value) if isinstance(value, list) else str(value)
        if not check.accepts(text):
            yield f"{check.number} {host.name}: {check.path} is {text or 'absent'}"
