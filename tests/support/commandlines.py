"""The command lines of a control plane for tests and benchmarks.

Ours and the real daemons take the same flags. `pki` is a folder that `pki.layout.generate` has filled.
"""

from __future__ import annotations

import sys
from collections.abc import Mapping, Sequence
from pathlib import Path

Flags = dict[str, str | Path]


def ours(package: str) -> list[str]:
    return [sys.executable, "-m", package]


def arguments(flags: Mapping[str, str | Path]) -> list[str]:
    return [f"--{name}={value}" for name, value in flags.items()]


def etcd(name: str, data: Path, client_url: str, peer_urls: Mapping[str, str]) -> Flags:
    """`peer_urls` has the first members of the cluster by name, this one too."""
    return {
        "name": name,
        "data-dir": data,
        "listen-client-urls": client_url,
        "advertise-client-urls": client_url,
        "listen-peer-urls": peer_urls[name],
        "initial-advertise-peer-urls": peer_urls[name],
        "initial-cluster": ",".join(f"{member}={url}" for member, url in peer_urls.items()),
    }


def etcd_tls(certificate: Path, key: Path, authority: Path, *, peer: bool = False) -> Flags:
    """Mutual TLS towards clients, or towards peers."""
    prefix = "peer-" if peer else ""
    return {
        f"{prefix}cert-file": certificate,
        f"{prefix}key-file": key,
        f"{prefix}trusted-ca-file": authority,
        f"{prefix}client-cert-auth": "true",
    }


def apiserver(pki: Path, port: int, etcd_urls: Sequence[str]) -> Flags:
    return {
        "advertise-address": "127.0.0.1",
        "allow-privileged": "true",
        "bind-address": "127.0.0.1",
        "secure-port": str(port),
        "authorization-mode": "Node,RBAC",
        "enable-admission-plugins": "NodeRestriction",
        "client-ca-file": pki / "ca.pem",
        "etcd-servers": ",".join(etcd_urls),
        "etcd-cafile": pki / "etcd-ca.pem",
        "etcd-certfile": pki / "apiserver-etcd-client.pem",
        "etcd-keyfile": pki / "apiserver-etcd-client-key.pem",
        "encryption-provider-config": pki / "encryption-config.yaml",
        "kubelet-client-certificate": pki / "apiserver-kubelet-client.pem",
        "kubelet-client-key": pki / "apiserver-kubelet-client-key.pem",
        "kubelet-preferred-address-types": "InternalIP",
        "service-account-issuer": "https://kubernetes.default.svc.cluster.local",
        "service-account-key-file": pki / "service-account.pem",
        "service-account-signing-key-file": pki / "service-account-key.pem",
        "service-cluster-ip-range": "10.32.0.0/24",
        "tls-cert-file": pki / "apiserver.pem",
        "tls-private-key-file": pki / "apiserver-key.pem",
    }


def controller_manager_keys(pki: Path) -> Flags:
    """With these, the manager publishes the CA, and signs tokens and certificates."""
    return {
        "root-ca-file": pki / "ca.pem",
        "service-account-private-key-file": pki / "service-account-key.pem",
        "cluster-signing-cert-file": pki / "ca.pem",
        "cluster-signing-key-file": pki / "ca-key.pem",
    }
