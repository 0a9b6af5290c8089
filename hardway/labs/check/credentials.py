"""Checks the certificates, kubeconfigs and keys that the reader creates in labs 03 to 05.

At that point no daemon is running that could reject a bad file. Each file is therefore parsed the way its
daemon will parse it, and checked for the identity and permissions that it grants. Messages never include key
material.
"""

from __future__ import annotations

import stat
from collections.abc import Callable
from fnmatch import fnmatchcase
from functools import partial
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.x509.oid import NameOID

from apiserver.storage.interface import Undecodable
from apiserver.storage.transform import Transformer
from hardway.labs.check.verdict import Observations, Problem
from hardway.labs.check.work import Work
from pki import certs, kubeconfig, layout
from pki.ca import load_certificate, load_key
from pki.clock import utc_now
from pki.errors import PKIError
from pki.layout import Inventory, Leaf
from pki.profile import Usage

ENCRYPTION = "encryption-config.yaml"
PUBLIC_KEY = "service-account.pem"
FIELDS_WITH_FILES = (
    ("cluster", "certificate-authority"),
    ("user", "client-certificate"),
    ("user", "client-key"),
)
MASTERS = "system:masters"
GROUPS_WITH_RIGHTS = {MASTERS, "system:nodes"}


def _all_files(inventory: Inventory) -> list[str]:
    """Return the names of the PKI files that the reader creates, with each key before its certificate."""
    stems = [*layout.AUTHORITIES, *(leaf.stem for leaf in layout.leaves(inventory.names)), "service-account"]
    pairs = [file for stem in stems for file in (f"{stem}-key.pem", f"{stem}.pem")]
    return [*pairs, *(file for file, *_ in layout.kubeconfigs(inventory.names)), ENCRYPTION]


def made(work: Work, *patterns: str) -> Observations:
    """Check that the workstation's PKI files that match `patterns` exist and are valid.

    A pattern that matches a certificate also selects its private key.
    """
    inventory = work.plan.inventory
    for name in _all_files(inventory):
        if not any(fnmatchcase(name.replace("-key.pem", ".pem"), pattern) for pattern in patterns):
            continue
        path = inventory.path(name)
        if not path.is_file():
            yield Problem(f"{path} is absent", "Paste its block again", is_absent=True)
        elif problem := _file_problem(inventory, name, path):
            yield Problem(f"{path}: {problem}", _how_to_remake(name))
        else:
            yield None


def _how_to_remake(name: str) -> str:
    if name == ENCRYPTION:
        return "Correct it in an editor, because the lab's command does not overwrite it. Then send it again"
    if name.endswith("-key.pem") or name.removesuffix(".pem") in layout.AUTHORITIES:
        return (
            "The command does not overwrite this file. Move the file away, and repeat the lab from that step"
        )
    return "Paste its block again, and resend the file if you already sent it"


def sent(work: Work, pattern: str) -> Observations:
    """Check that each host has valid copies of its PKI files that match `pattern`."""
    inventory = work.plan.inventory
    fix = "Send it again, and restart each daemon that has read the incorrect file"
    for host in work.plan.topology.hosts:
        for path, source in inventory.host_files(host.name).items():
            name, copy = str(source.relative_to(inventory.directory)), work.file(host, path)
            if not fnmatchcase(name, pattern):
                continue
            root = work.file(host, "/")
            if not copy.is_file():
                yield Problem(f"{host.name}: {path} is absent", "Send it", is_absent=True)
            elif problem := _file_problem(inventory, name, copy, root) or _mode_problem(name, copy):
                warning = ". First back up any keys that Secrets need" if name == ENCRYPTION else ""
                yield Problem(f"{host.name}: {path}: {problem}", fix + warning)
            else:
                yield None


def same_key(work: Work) -> Observations:
    """Check that each API server can decrypt the Secrets that the other API servers encrypt."""
    loaded = {
        host.name: _encryption_of_secrets(work.file(host, f"/etc/kubernetes/{ENCRYPTION}"))
        for host in work.hosts_of("apiserver")
    }
    for writer, writing in loaded.items():
        stored = writing.to_storage("sample", b"{}")
        for reader, reading in loaded.items():
            try:
                is_read = reading.from_storage("sample", stored) == b"{}"
            except Undecodable:
                is_read = False
            text = f"{reader}: its {ENCRYPTION} does not have the key that {writer} encrypts with"
            fix = "Send the same file to all controllers, with every key that Secrets need"
            yield None if is_read else Problem(text, fix)


def _mode_problem(name: str, file: Path) -> str | None:
    mode = stat.S_IMODE(file.stat().st_mode)
    if name.endswith(("-key.pem", ".kubeconfig", ENCRYPTION)) and mode & 0o077:
        return f"has mode {mode:o}, so other users can access its key. Change the mode to 600"
    return None


def _file_problem(inventory: Inventory, name: str, file: Path, root: Path = Path("/")) -> str | None:
    """Return the reason why `file` is not valid as the PKI file `name`, or None if it is valid.

    `root` is the root directory of the host that has the file.
    """
    judges: dict[str, Callable[[Inventory, str, Path], str | None]] = {
        ENCRYPTION: _encryption_problem,
        PUBLIC_KEY: _public_key_problem,
        ".kubeconfig": partial(_kubeconfig_problem, root),
        "-key.pem": _key_problem,
        ".pem": _certificate_problem,
    }
    judge = next(judge for ending, judge in judges.items() if name.endswith(ending))
    try:
        return judge(inventory, name, file)
    except (PKIError, kubeconfig.KubeconfigError, ValueError) as error:
        return str(error).removeprefix(str(file)).lstrip(":, ")
    except OSError as error:
        return f"{error.filename}: {error.strerror}"


def _key_problem(inventory: Inventory, name: str, file: Path) -> str | None:
    is_same = load_key(file).public_key() == load_key(inventory.path(name)).public_key()
    return None if is_same else f"is not the key {name}"


def _public_key_problem(inventory: Inventory, name: str, file: Path) -> str | None:
    private = load_key(inventory.path("service-account-key.pem"))
    try:
        public = serialization.load_pem_public_key(file.read_bytes())
    except ValueError:
        return "not a public key in PEM form"
    return None if public == private.public_key() else "does not belong to service-account-key.pem"


def _certificate_problem(inventory: Inventory, name: str, file: Path) -> str | None:
    stem = name.removesuffix(".pem")
    judge = _authority_problem if stem in layout.AUTHORITIES else _leaf_problem
    return judge(inventory, stem, load_certificate(file))


def _authority_problem(inventory: Inventory, stem: str, certificate: x509.Certificate) -> str | None:
    if certificate.public_key() != load_key(inventory.path(f"{stem}-key.pem")).public_key():
        return f"does not belong to {stem}-key.pem"
    return certs.signing_flaw(certificate) or certs.time_flaw(certificate, utc_now())


def _leaf_problem(inventory: Inventory, stem: str, certificate: x509.Certificate) -> str | None:
    leaf = next(leaf for leaf in layout.leaves(inventory.names) if leaf.stem == stem)
    key = load_key(inventory.path(f"{stem}-key.pem")).public_key()
    issuer = load_certificate(inventory.path(f"{leaf.authority}.pem"))
    problem = certs.flaw(certificate, key, leaf.profile, issuer, now=utc_now(), any_subject=True)
    return problem or _subject_problem(leaf, certificate.subject)


def _subject_problem(leaf: Leaf, subject: x509.Name) -> str | None:
    """Return a message if the subject has the wrong user name or privileged groups, and otherwise None."""
    profile = leaf.profile
    if leaf.authority == layout.ETCD_CA or Usage.CLIENT not in profile.usages:
        return None  # etcd accepts any client that its CA signed, and servers are identified by their SANs
    users = [each.value for each in subject.get_attributes_for_oid(NameOID.COMMON_NAME)]
    groups = {each.value for each in subject.get_attributes_for_oid(NameOID.ORGANIZATION_NAME)}
    has_its_groups = groups & GROUPS_WITH_RIGHTS == set(profile.organizations) & GROUPS_WITH_RIGHTS
    has_its_name = bool(users) if MASTERS in groups else users == [profile.common_name]
    if has_its_groups and has_its_name:
        return None
    return f"subject is {subject.rfc4514_string()}, must be {certs.subject_name(profile).rfc4514_string()}"


def _load_kubeconfig(root: Path, file: Path) -> kubeconfig.Kubeconfig:
    """Load a kubeconfig as a daemon on its host would, resolving absolute file paths under `root`."""
    document = kubeconfig.read_all(file)
    for part, field in FIELDS_WITH_FILES:
        for entry in document.get(f"{part}s") or ():
            settings = (entry or {}).get(part)
            if isinstance(settings, dict) and str(settings.get(field)).startswith("/"):
                settings[field] = str(root / settings[field].lstrip("/"))
    return kubeconfig.parse(document, file.parent)


def _kubeconfig_problem(root: Path, inventory: Inventory, name: str, file: Path) -> str | None:
    _, stem, _, server = next(row for row in layout.kubeconfigs(inventory.names) if row[0] == name)
    found = _load_kubeconfig(root, file)
    is_exported = name == layout.EXPORTED_KUBECONFIG
    if is_exported and len(kubeconfig.read_all(file).get("contexts") or ()) > 1:
        found = kubeconfig.load(file, inventory.names.name)  # the reader may have switched contexts
    by_name = f"https://{'localhost' if is_exported else 'balancer'}:{server.rpartition(':')[2]}"
    if found.server.rstrip("/") not in (server, by_name):
        return f"server is {found.server}, must be {server}"
    if load_certificate(inventory.path("ca.pem")) not in _certificates(found.ca_pem):
        return "its certificate authority is not ca.pem"
    if not (chain := _certificates(found.cert_pem)):
        return f"has no client certificate, must have {stem}.pem"
    if problem := _leaf_problem(inventory, stem, chain[0]):
        return f"its client certificate is not {stem}.pem ({problem})"
    try:
        key = serialization.load_pem_private_key(found.key_pem or b"", password=None)
    except ValueError, TypeError:
        return f"has no client key, must have {stem}-key.pem"
    return None if key.public_key() == chain[0].public_key() else f"its client key is not {stem}-key.pem"


def _certificates(pem: bytes | None) -> list[x509.Certificate]:
    try:
        return x509.load_pem_x509_certificates(pem or b"")
    except ValueError:
        return []


def _encryption_of_secrets(file: Path) -> Transformer:
    from apiserver import encryptionconfig  # imported here, because loading all API kinds is slow

    return encryptionconfig.load(str(file)).of("secrets")


def _encryption_problem(inventory: Inventory, name: str, file: Path) -> str | None:
    of_secrets = _encryption_of_secrets(file)
    if of_secrets.writer is None:
        return (
            "does not encrypt Secrets: its resources must list `secrets`, and its first provider needs a key"
        )
    if not of_secrets.plain_readable:
        return "lacks the `identity` provider, which is needed to read the first Secret in lab 07"
    return None
