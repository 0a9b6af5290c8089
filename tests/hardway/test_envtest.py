"""The programs for envtest suites, started as controller-runtime does it."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import urllib.request
from contextlib import ExitStack
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.asymmetric import ec

from hardway.testing import envtest, eventually
from hardway.testing.controlplane import certificates
from hardway.testing.http import Api, ApiError
from pki.ca import Authority, key_pem
from tests.support.ports import free_port

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]
SECONDS = 100  # for busy machines


@pytest.fixture
def assets(tmp_path: Path) -> Path:
    """The directory for KUBEBUILDER_ASSETS."""
    printed = subprocess.run(
        [sys.executable, "-m", "hardway", "envtest"],
        env={**os.environ, "XDG_CACHE_HOME": str(tmp_path)},
        capture_output=True,
        text=True,
        check=True,
    )
    return Path(printed.stdout.strip())


def test_the_programs_are_complete(assets: Path, tmp_path: Path) -> None:
    assert assets.is_relative_to(tmp_path)
    assert sorted(each.name for each in assets.iterdir()) == [
        "etcd",
        "kube-apiserver",
        "kubectl",
        "setup-envtest",
    ]
    helped = subprocess.run([assets / "kube-apiserver", "--help"], capture_output=True, text=True, check=True)
    assert "--insecure-port" not in helped.stdout + helped.stderr  # otherwise envtest sets it


def test_a_suite_runs_with_the_programs_and_the_proxy(tmp_path: Path) -> None:
    suite = (
        "import os, urllib.request; os.stat(os.environ['KUBEBUILDER_ASSETS'] + '/etcd'); "
        "direct = urllib.request.build_opener(urllib.request.ProxyHandler({})); "
        "direct.open(os.environ['HARDWAY_FAULTS'] + '/unmatched'); exit(7)"
    )
    command = [sys.executable, "-m", "hardway", "envtest", "--", sys.executable, "-c", suite]
    assert subprocess.call(command, env={**os.environ, "XDG_CACHE_HOME": str(tmp_path)}) == 7


MAKEFILE = """\
ENVTEST ?= bin/setup-envtest
test: $(ENVTEST)
\t@echo "$(shell $(ENVTEST) use 1.36.0 --bin-dir bin -p path)"
\t@eval "$$($(ENVTEST) use -p env)"; echo "$$KUBEBUILDER_ASSETS"
$(ENVTEST): bin
\t@echo installs the real program
bin:
\t@mkdir bin
"""


def test_a_makefile_takes_our_setup_envtest(assets: Path, tmp_path: Path) -> None:
    (tmp_path / "Makefile").write_text(MAKEFILE)
    command = ["make", "--no-print-directory", "test", f"ENVTEST={assets}/setup-envtest"]
    made = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=True)
    assert made.stdout == f"{assets}\n" * 2


@pytest.mark.parametrize("folder", ["/cache", "/my cache/$x\\y"])
@pytest.mark.parametrize(("name", "operator"), [("ENVTEST", "?="), ("ENVTEST", "="), ("SETUP_ENVTEST", ":=")])
def test_our_setup_envtest_wins_over_that_of_a_makefile(
    monkeypatch: pytest.MonkeyPatch, name: str, operator: str, folder: str
) -> None:
    monkeypatch.setenv("MAKEFLAGS", "s -- OWN=kept")
    makefile = f"{name} {operator} bin/setup-envtest\ntest:\n\t$(info $({name}) $(OWN))\n"
    environment = os.environ | envtest.environment(Path(folder))
    printed = subprocess.check_output(["make", "-f", "-"], input=makefile, env=environment, text=True)
    assert printed == f"{folder}/setup-envtest kept\n"


@pytest.mark.parametrize("wrapper", [[], [sys.executable, "-m", "hardway", "envtest", "--"]])
def test_a_refusal_is_shown_though_the_suite_discards_it(
    assets: Path, tmp_path: Path, wrapper: list[str]
) -> None:
    suite = f"import subprocess as s; s.run(['{assets}/etcd', '--no-such-flag'], stderr=s.DEVNULL)"
    environment = {**os.environ, "XDG_CACHE_HOME": str(tmp_path)}
    ran = subprocess.run(
        [*wrapper, sys.executable, "-c", suite], env=environment, capture_output=True, text=True
    )
    assert ran.stderr.count("hardway: etcdlite has exited") == 1
    assert "flag provided but not defined: -no-such-flag" in ran.stderr


def certificate_folder(pki: Path, folder: Path) -> Path:
    """The folder for --cert-dir, with the names that controller-runtime gives to the files."""
    folder.mkdir()
    for name, source in {
        "apiserver.crt": "apiserver.pem",
        "apiserver.key": "apiserver-key.pem",
        "client-cert-auth-ca.crt": "ca.pem",
    }.items():
        shutil.copy(pki / source, folder / name)
    key = ec.generate_private_key(ec.SECP256R1())
    (folder / "sa-signer.crt").write_bytes(Authority.create("signer", key).pem)
    (folder / "sa-signer.key").write_bytes(key_pem(key))
    return folder


def test_the_api_is_healthy_and_stops(assets: Path, tmp_path: Path) -> None:
    store, port = f"http://127.0.0.1:{free_port()}", free_port()
    address = f"https://127.0.0.1:{port}"
    certificates.make(tmp_path / "pki", address)
    folder = certificate_folder(tmp_path / "pki", tmp_path / "certificates")
    etcd = [
        f"--advertise-client-urls={store}",
        f"--data-dir={tmp_path / 'data'}",
        f"--listen-client-urls={store}",
        "--listen-peer-urls=http://localhost:0",
    ]
    apiserver = [
        "--allow-privileged=true",
        "--authorization-mode=RBAC",
        "--bind-address=127.0.0.1",
        f"--cert-dir={folder}",
        f"--client-ca-file={folder / 'client-cert-auth-ca.crt'}",
        "--disable-admission-plugins=ServiceAccount",
        f"--etcd-servers={store}",
        f"--secure-port={port}",
        f"--service-account-issuer={address}/",
        f"--service-account-key-file={folder / 'sa-signer.crt'}",
        f"--service-account-signing-key-file={folder / 'sa-signer.key'}",
        "--service-cluster-ip-range=10.0.0.0/24",
    ]
    api = Api(address, tmp_path / "pki")

    def is_healthy(process: subprocess.Popen[bytes], path: str) -> bool:
        assert process.poll() is None
        try:
            if path.startswith("http:"):
                with urllib.request.urlopen(path, timeout=5) as response:
                    return bool(response.status == 200)
            return bool(api.get(path)["items"])
        except OSError, ApiError:
            return False

    with ExitStack() as stack:
        stack.callback(api.close)
        running = []
        for name, flags, path in (
            ("etcd", etcd, f"{store}/health"),
            ("kube-apiserver", apiserver, "/api/v1/namespaces"),
        ):
            process = stack.enter_context(subprocess.Popen([assets / name, *flags]))
            stack.callback(process.kill)
            eventually(lambda process=process, path=path: is_healthy(process, path), SECONDS)
            running.append(process)
        for process in reversed(running):
            process.terminate()
            assert process.wait(SECONDS) == 0
