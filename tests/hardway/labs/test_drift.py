"""The commands of the labs produce the same files as the bring-up.

They really run, on directories instead of hosts.
"""

from __future__ import annotations

import os
import re
import shutil
import stat
import subprocess
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest
import yaml
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec

from deploy.bringup.barestart import PRESENT
from deploy.bringup.plan import Plan
from deploy.plan import configs, steps
from deploy.plan.configs import Machine
from deploy.plan.state import State
from deploy.topology import TOPOLOGIES, load
from hardway.labs import given, shell, text
from hardway.labs.check import credentials
from hardway.labs.check.work import Work
from pki import kubeconfig, layout
from pki.ca import in_traditional_form, load_certificate
from pki.layout import Inventory
from tests.support.needs import require

pytestmark = pytest.mark.medium

TOPOLOGY = load(TOPOLOGIES / "lab.yaml")
NAMES = TOPOLOGY.cluster_names()
CONFIGURATION = re.compile(r"put \w+ (/etc/(?!systemd)\S+).*? <<'EOF'\n(.*?)^EOF$", re.DOTALL | re.MULTILINE)
# Takes the place of the command: hosts are folders. It ignores a command that names no file of a host.
FAKE = """#!/bin/bash
case "$1 $2" in
"lab env") cat "$FUNCTIONS" ;;
"lab folder") echo "$PKI" ;;
"lab check") ;;
"exec "*)
    root=$ROOTS/$2; shift 3
    case $* in *kubectl*) ;; *) exec "${@//\\/etc\\//$root/etc/}" ;; esac ;;
*) echo "fake: $*" >&2; exit 1 ;;
esac
"""
FAKE_FUNCTIONS = """kubectl() { :; }; lab_exec() { hardway exec "$1" -- "${@:2}"; }\n"""


class Made:
    """The results of the commands in labs 03, 04 and 05."""

    def __init__(self, folder: Path) -> None:
        self.state, self.roots = folder / "state", folder / "roots"

    def run(self, folder: Path) -> None:
        (self.state / "pki").mkdir(parents=True, exist_ok=True)
        (folder / "bin").mkdir()
        (folder / "bin" / "hardway").write_text(FAKE)
        (folder / "bin" / "hardway").chmod(0o755)
        (folder / "functions").write_text(shell.FUNCTIONS + FAKE_FUNCTIONS)
        environment = {
            "FUNCTIONS": str(folder / "functions"),
            "PATH": f"{folder / 'bin'}:{os.environ['PATH']}",
            "PKI": str(self.state / "pki"),
            "ROOTS": str(self.roots),
        }
        for number in (3, 4, 5):
            lab = text.load()[number]
            # A block with expected output may fail on purpose.
            typed = [f"set {'-e' if c.expected is None else '+e'}\n{c.text}" for c in lab.commands]
            script = "umask 022\n" + "\n".join(typed)
            subprocess.run(["bash", "-c", script], env=environment, cwd=folder, check=True, timeout=60)


@pytest.fixture(scope="module")
def made(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Made]:
    require("openssl")
    folder = tmp_path_factory.mktemp("labs")
    made = Made(folder)
    made.run(folder)
    yield made
    shutil.rmtree(folder)


def test_the_bring_up_finds_nothing_to_make_or_renew(made: Made) -> None:
    before = {path: path.read_bytes() for path in (made.state / "pki").rglob("*") if path.is_file()}
    inventory = layout.generate(made.state, NAMES)
    assert inventory.changed == ("commands.kubeconfig: written", "admin.kubeconfig: written")
    after = {path: path.read_bytes() for path in (made.state / "pki").rglob("*") if path.is_file()}
    # The commands get a file of their own, and the reader's gets its key in the form that Java reads.
    del after[inventory.path("commands.kubeconfig")]
    typed, merged = (
        kubeconfig.parse(yaml.safe_load(files.pop(inventory.admin_kubeconfig)), Path())
        for files in (before, after)
    )
    assert merged == replace(typed, key_pem=in_traditional_form(typed.key_pem or b""))
    assert after == before
    assert not any(credentials.made(Work(Plan(TOPOLOGY, State("lab", made.state))), "*"))


def describe(certificate: x509.Certificate) -> dict[str, object]:
    """The parts of a certificate, without those that always differ (key, number, signature, dates)."""
    key = certificate.public_key()
    assert isinstance(key, ec.EllipticCurvePublicKey)
    extensions = {
        extension.oid.dotted_string: (extension.critical, said(extension.value))
        for extension in certificate.extensions
    }
    return {
        "subject": certificate.subject.rfc4514_string(),
        "issuer": certificate.issuer.rfc4514_string(),
        "curve": key.curve.name,
        "hash": certificate.signature_algorithm_oid.dotted_string,
        "days": (certificate.not_valid_after_utc - certificate.not_valid_before_utc).days,
        "extensions": extensions,
    }


def said(value: x509.ExtensionType) -> object:
    if isinstance(value, (x509.SubjectKeyIdentifier, x509.AuthorityKeyIdentifier)):
        return type(value).__name__
    if isinstance(value, (x509.SubjectAlternativeName, x509.ExtendedKeyUsage)):
        return {str(entry) for entry in value}
    return value


def test_certificates_say_what_those_of_the_bring_up_say(made: Made, tmp_path: Path) -> None:
    ours = Inventory(made.state / "pki", NAMES)
    theirs = layout.generate(tmp_path, NAMES)
    for stem in (*layout.AUTHORITIES, *(leaf.stem for leaf in layout.leaves(NAMES))):
        typed, generated = (
            describe(load_certificate(inventory.path(f"{stem}.pem"))) for inventory in (ours, theirs)
        )
        if stem in layout.AUTHORITIES:
            # openssl marks a root with its own key as the issuer's, which RFC 5280 (4.2.1.1) leaves open.
            for description in (typed, generated):
                extensions = description["extensions"]
                assert isinstance(extensions, dict)
                extensions.pop("2.5.29.35", None)
        assert typed == generated, stem


@pytest.mark.parametrize("host", TOPOLOGY.hosts, ids=lambda host: host.name)
def test_each_host_gets_the_files_of_the_bring_up_and_no_other(made: Made, host: object) -> None:
    name = getattr(host, "name", "")
    root = made.roots / name
    expected = Inventory(made.state / "pki", NAMES).host_files(name)
    found = {f"/{path.relative_to(root)}": path for path in root.rglob("*") if path.is_file()}
    assert sorted(found) == sorted(expected)
    for path, source in expected.items():
        assert found[path].read_bytes() == source.read_bytes(), path
        if path.endswith(("-key.pem", ".kubeconfig", "encryption-config.yaml")):
            assert stat.S_IMODE(found[path].stat().st_mode) == 0o600, path


def test_each_configuration_of_the_bring_up_is_typed_or_copied(tmp_path: Path) -> None:
    plan, machine = Plan(TOPOLOGY, State("lab", tmp_path)), Machine(restrict_oom=False)
    pages = {lab.number: "".join(command.text for command in lab.commands) for lab in text.select("build")}
    for host in (TOPOLOGY.by_role(role)[0] for role in ("controller", "worker", "balancer")):
        provided = given.files(plan, host, machine)
        for path, content in configs.files_for(TOPOLOGY, host, machine).items():
            page = pages[steps.of_file(path).lab]
            if path in (typed := dict(CONFIGURATION.findall(page))):
                assert typed[path] == content
            elif path not in (*PRESENT, configs.HOST_ENV):
                assert provided[given.copy_of(path)][0].decode() == content
                name = re.escape(Path(path).name)
                assert re.search(rf" {name} ({path}|{Path(path).parent}/)$", page, re.MULTILINE), path


def test_a_lab_that_is_pasted_again_replaces_no_key(made: Made, tmp_path: Path) -> None:
    again = Made(tmp_path)
    shutil.copytree(made.state, again.state)
    with pytest.raises(subprocess.CalledProcessError):  # lab 05 refuses
        again.run(tmp_path)
    keys = [
        *made.state.rglob("*-key.pem"),
        *made.state.rglob("*ca.pem"),
        made.state / "pki/encryption-config.yaml",
    ]
    for path in keys:
        assert (again.state / path.relative_to(made.state)).read_bytes() == path.read_bytes(), path
