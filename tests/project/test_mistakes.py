"""A mistake in a flag or a file stops a daemon with one line, before it connects to anything."""

from __future__ import annotations

from pathlib import Path

import pytest

from apiserver import app as apiserver
from componentbase import log, tasks
from controllers import app as controllers
from kubeclient.leaderelection import LeaseLost
from scheduler import app as scheduler

API = apiserver.main, "--etcd-servers=http://127.0.0.1:1 --service-account-issuer=https://x"
MANAGER = controllers.main, "--kubeconfig=none --allocate-node-cidrs --cluster-cidr=10.0.0.0/16"
SCHEDULER = scheduler.main, ""
DAEMONS = {"api": API, "manager": MANAGER, "scheduler": SCHEDULER}


@pytest.mark.parametrize(
    ("daemon", "flags", "message"),
    [
        (
            "api",
            "--service-account-key-file=junk",
            "junk: data does not contain any valid RSA or ECDSA public",
        ),
        ("api", "--authorization-mode=rbac", 'authorization-mode "rbac" is not a valid mode'),
        ("api", "--service-cluster-ip-range=x", "service-cluster-ip-range[0] is not a valid cidr"),
        ("api", "--encryption-provider-config=keyless", "secret is a mandatory field for a key"),
        ("api", "--service-account-signing-key-file=junk", "junk: data does not contain a valid RSA"),
        ("api", "--requestheader-client-ca-file=junk", "junk: data does not contain any valid RSA"),
        ("api", "--client-ca-file=absent", "--client-ca-file: [Errno 2]"),
        ("api", "--encryption-provider-config=junk", "--encryption-provider-config: "),
        ("api", "--advertise-address=${IP}", 'failed to parse IP: "${IP}"'),
        ("manager", "--service-account-private-key-file=junk", "junk: data does not contain a valid RSA"),
        ("manager", "--cluster-signing-cert-file=junk --cluster-signing-key-file=junk", "CA cert file"),
        ("manager", "--cluster-cidr=x", "--cluster-cidr[0] is not a valid cidr: 'x'"),
        ("manager", "--cluster-cidr=10.0.0.0/8,11.0.0.0/8", "must be of different IP family"),
        ("manager", "--service-cluster-ip-range=x", "--service-cluster-ip-range: 'x'"),
        ("scheduler", "", "neither --kubeconfig"),
        ("scheduler", "--config=junk", "profiles[0]: must be a mapping"),
    ],
)
def test_one_line_names_the_mistake(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    daemon: str,
    flags: str,
    message: str,
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(log, "setup", lambda *_, **__: None)
    head = "apiVersion: kubescheduler.config.k8s.io/v1\nkind: KubeSchedulerConfiguration\n"
    Path("junk").write_text(head + "profiles: [1]")
    Path("keyless").write_text(
        "apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\n"
        "resources: [{resources: [secrets], providers: [{aescbc: {keys: [{name: a, secret: null}]}}]}]"
    )
    main, common = DAEMONS[daemon]
    assert main([*common.split(), *flags.split()]) != 0
    (line,) = capsys.readouterr().err.splitlines()
    assert message in line


def test_a_lost_lease_has_no_traceback(caplog: pytest.LogCaptureFixture) -> None:
    async def lose() -> None:
        raise LeaseLost("kube-scheduler")

    assert tasks.run(lose) == 1
    assert "leaderelection lost" in caplog.text and "Traceback" not in caplog.text
