"""`lab check` judges the reader's keys, certificates and kubeconfigs by what they prove."""

from __future__ import annotations

import datetime
import shutil
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import yaml
from cryptography import x509
from cryptography.hazmat.primitives import hashes

from deploy.bringup.plan import Plan
from deploy.plan.state import State
from hardway.labs.check import credentials
from hardway.labs.check.work import Work
from pki import layout
from pki.ca import Authority, certificate_pem, load_certificate, load_key
from pki.clock import utc_now
from tests.hardway.supervisors import sized

SMALL = sized(1, 1)
PASTE, MOVE, EDIT = "Paste its block again", "Move the file away", "Correct it in an editor"


@pytest.fixture(scope="module")
def keys(tmp_path_factory: pytest.TempPathFactory) -> Path:
    layout.generate(folder := tmp_path_factory.mktemp("keys"), SMALL.cluster_names())
    return folder / "pki"


@pytest.fixture
def pki(keys: Path, tmp_path: Path) -> Path:
    return Path(shutil.copytree(keys, tmp_path / "pki"))


def said(pki: Path, name: str) -> str:
    problems = credentials.made(Work(Plan(SMALL, State("lab", pki.parent))), name)
    return "\n".join(str(each) for each in problems if each)


@pytest.mark.parametrize(
    ("name", "source", "problem", "fix"),
    [
        ("ca.pem", "etcd-ca.pem", "does not belong to ca-key.pem", MOVE),
        ("ca.pem", "ca-key.pem", "ca.pem: ", MOVE),
        ("admin-key.pem", "admin.pem", "admin-key.pem: ", MOVE),
        ("service-account.pem", "ca.pem", "not a public key", PASTE),
        ("service-account-key.pem", "ca-key.pem", "does not belong to service-account-key.pem", PASTE),
        ("encryption-config.yaml", "ca.pem", "encryption-config.yaml: ", EDIT),
    ],
)
def test_a_wrong_file_is_named_with_the_way_to_make_it_again(
    pki: Path, name: str, source: str, problem: str, fix: str
) -> None:
    shutil.copyfile(pki / source, pki / name)
    first = said(pki, name.replace("-key.pem", ".pem")).splitlines()[0]
    assert problem in first and fix in first


@pytest.mark.parametrize(
    ("is_authority", "may_sign", "days", "problem"),
    [
        (True, None, 999, ""),
        (None, True, 1, "lacks CA:TRUE"),
        (False, True, 1, "lacks CA:TRUE"),
        (True, False, 1, "lacks keyCertSign"),
        (True, True, -1, "ca.pem: "),
    ],
)
def test_an_authority_must_be_allowed_to_sign(
    pki: Path, is_authority: bool | None, may_sign: bool | None, days: int, problem: str
) -> None:
    key, name, day = (
        load_key(pki / "ca-key.pem"),
        x509.Name.from_rfc4514_string("CN=a"),
        datetime.timedelta(1),
    )
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1)
    builder = builder.not_valid_before(utc_now() - 2 * day).not_valid_after(utc_now() + days * day)
    if is_authority is not None:
        builder = builder.add_extension(x509.BasicConstraints(is_authority, None), critical=True)
    if may_sign is not None:
        builder = builder.add_extension(
            x509.KeyUsage(True, *[False] * 4, may_sign, *[False] * 3), critical=True
        )
    (pki / "ca.pem").write_bytes(certificate_pem(builder.sign(key, hashes.SHA256())))
    assert problem in said(pki, "ca.pem") and bool(said(pki, "ca.pem")) == bool(problem)


@pytest.mark.parametrize(
    ("stem", "changes", "is_wrong"),
    [
        ("admin", {"common_name": "reader"}, False),
        ("admin", {"organizations": ("system:masters", "readers")}, False),
        ("admin", {"organizations": ()}, True),
        ("scheduler", {"organizations": ("system:masters",)}, True),
        ("apiserver-etcd-client", {"common_name": "any"}, False),
        ("apiserver", {"common_name": "any"}, False),
    ],
)
def test_a_subject_matters_only_where_permissions_depend_on_it(
    pki: Path, stem: str, changes: dict[str, Any], is_wrong: bool
) -> None:
    leaf = next(each for each in layout.leaves(SMALL.cluster_names()) if each.stem == stem)
    authority = Authority(
        load_certificate(pki / f"{leaf.authority}.pem"), load_key(pki / f"{leaf.authority}-key.pem")
    )
    issued = authority.issue(replace(leaf.profile, **changes), load_key(pki / f"{stem}-key.pem"))
    (pki / f"{stem}.pem").write_bytes(certificate_pem(issued))
    assert ("subject is" in said(pki, f"{stem}.pem"), bool(said(pki, f"{stem}.pem"))) == (is_wrong, is_wrong)


@pytest.mark.parametrize(
    ("part", "field", "file", "problem"),
    [
        ("cluster", "certificate-authority", "etcd-ca.pem", "its certificate authority is not ca.pem"),
        ("user", "client-key", "admin-key.pem", "its client key is not scheduler-key.pem"),
        ("user", "client-key", "scheduler-key.pem", ""),
    ],
)
def test_a_kubeconfig_needs_the_right_files(
    pki: Path, part: str, field: str, file: str, problem: str
) -> None:
    document = yaml.safe_load((pki / "scheduler.kubeconfig").read_text())
    settings = document[f"{part}s"][0][part]
    del settings[f"{field}-data"]
    settings[field] = file
    (pki / "scheduler.kubeconfig").write_text(yaml.safe_dump(document))
    found = said(pki, "scheduler.kubeconfig")
    assert problem in found and bool(found) == bool(problem)


def test_the_exported_kubeconfig_may_be_switched_to_another_cluster(pki: Path) -> None:
    document = yaml.safe_load((pki / layout.EXPORTED_KUBECONFIG).read_text())
    document["clusters"][0]["cluster"]["server"] = "https://localhost:6443/"
    document["clusters"].append({"name": "other", "cluster": {"server": "https://other"}})
    context = document["contexts"][0]["context"] | {"cluster": "other"}
    document["contexts"].append({"name": "other", "context": context})
    (pki / layout.EXPORTED_KUBECONFIG).write_text(yaml.safe_dump(document | {"current-context": "other"}))
    assert said(pki, layout.EXPORTED_KUBECONFIG) == ""


def test_secrets_must_not_stay_in_plain(pki: Path) -> None:
    file = pki / credentials.ENCRYPTION
    file.write_text(file.read_text().replace("secrets", "configmaps"))
    assert "does not encrypt Secrets" in said(pki, credentials.ENCRYPTION)
