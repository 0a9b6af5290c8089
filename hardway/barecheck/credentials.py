"""Checks the tutorial's certificates, kubeconfigs and encryption key (chapters 4 to 6, and 10).

This module does no I/O.
"""

from __future__ import annotations

import base64
import re
from typing import NamedTuple

import yaml
from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.serialization import load_pem_private_key
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from hardway.barecheck import network
from hardway.barecheck.facts import JUMPBOX, KUBELET, NODES, PROXY, SERVER, USER_KUBECONFIG, Facts, File, flag
from pki import certs

API = "kube-api-server"
API_PORT = "6443"
USAGES = {"clientAuth": ExtendedKeyUsageOID.CLIENT_AUTH, "serverAuth": ExtendedKeyUsageOID.SERVER_AUTH}
NEW_AUTHORITY = "If you create a new CA, you must recreate and copy all certificates and kubeconfigs."


class Identity(NamedTuple):
    """The expected content of a certificate. Empty fields are not checked."""

    user: str = ""
    group: str = ""
    usages: tuple[str, ...] = ("clientAuth",)


IDENTITIES = {
    "admin": Identity(group="system:masters"),
    **{node: Identity(f"system:node:{node}", "system:nodes", tuple(USAGES)) for node in NODES},
    **{
        name: Identity(f"system:{name}")
        for name in ("kube-proxy", "kube-scheduler", "kube-controller-manager")
    },
    API: Identity(usages=tuple(USAGES)),
    "service-accounts": Identity(usages=()),
}


def certificates(facts: Facts) -> None:
    """Check chapter 4: each component has a valid certificate from the CA, copied to the right machine."""
    _authority(facts)
    served = {API: ["127.0.0.1", network.machines(facts)[SERVER].fqdn], **{node: [node] for node in NODES}}
    for name, identity in IDENTITIES.items():
        key, file = facts.made(f"{name}.key"), facts.made(f"{name}.crt")
        certificate = _issued(facts, file, file.text, identity)
        _belongs(key, key.text, certificate, f"{name}.crt")
        has = _names(certificate)
        for wanted in served.get(name, ()):
            if wanted not in has:
                fix = (
                    f"It has {', '.join(has)}." if has else "It has none: see `-copy_extensions` of openssl."
                )
                raise file.wrong(f"lacks {wanted} among its subject alternative names", fix)
    for node in NODES:
        for original, copy in (
            ("ca.crt", "ca.crt"),
            (f"{node}.crt", "kubelet.crt"),
            (f"{node}.key", "kubelet.key"),
        ):
            _is_copy(facts, facts.file(node, f"{KUBELET}/{copy}"), original)
    for name in (f"{pair}.{ending}" for pair in ("ca", API, "service-accounts") for ending in ("key", "crt")):
        _is_copy(facts, facts.on_server(name), name)


def _authority(facts: Facts) -> None:
    key, file = facts.made("ca.key"), facts.made("ca.crt")
    certificate = _valid(facts, file, file.text)
    _belongs(key, key.text, certificate, "ca.crt")
    if certificate.version is x509.Version.v3 and (problem := certs.signing_flaw(certificate)):
        raise file.wrong(problem)


def _valid(facts: Facts, file: File, pem: str) -> x509.Certificate:
    try:
        certificate = x509.load_pem_x509_certificate(pem.encode())
        len(certificate.extensions)  # force parsing, which is lazy
    except ValueError, x509.DuplicateExtension:
        raise file.wrong("has no certificate", "Check whether the command that wrote it failed.") from None
    start, end = certificate.not_valid_before_utc, certificate.not_valid_after_utc
    if not start <= facts.now < end:
        raise file.wrong(f"has a certificate that is valid only from {start:%Y-%m-%d} to {end:%Y-%m-%d}")
    return certificate


def _issued(facts: Facts, file: File, pem: str, identity: Identity) -> x509.Certificate:
    """Parse and return a certificate. Raises Problem unless the CA signed it for the expected identity."""
    certificate, authority = _valid(facts, file, pem), facts.made("ca.crt")
    if certs.chain_flaw(certificate, _valid(facts, authority, authority.text)):
        raise file.wrong("has a certificate that ca.crt has not signed", NEW_AUTHORITY)
    for oid, wanted in ((NameOID.COMMON_NAME, identity.user), (NameOID.ORGANIZATION_NAME, identity.group)):
        if wanted and (attribute := x509.NameAttribute(oid, wanted)) not in list(certificate.subject):
            subject = certificate.subject.rfc4514_string()
            what = f"has a certificate for {subject}, without {attribute.rfc4514_string()}"
            raise file.wrong(
                what, "The API server grants permissions based on the user in CN and the group in O."
            )
    for extension in certificate.extensions:
        for usage in identity.usages if isinstance(extension.value, x509.ExtendedKeyUsage) else ():
            if USAGES[usage] not in extension.value:
                raise file.wrong(f"has a certificate without the extended key usage {usage}")
    return certificate


def _belongs(file: File, pem: str, certificate: x509.Certificate, name: str) -> None:
    try:  # skip validation: it takes a second per large key, and nothing is signed here
        key = load_pem_private_key(pem.encode(), None, unsafe_skip_rsa_key_validation=True)
    except ValueError, TypeError, UnsupportedAlgorithm:
        raise file.wrong("has no private key, or one with a password") from None
    if certs.public_bytes(key.public_key()) != certs.public_bytes(certificate.public_key()):
        raise file.wrong(f"has a key that does not belong to {name}", "A new key needs a new certificate.")


def _names(certificate: x509.Certificate) -> list[str]:
    """Return a certificate's subject alternative names.

    An IP address given as a DNS name gets the prefix `DNS:`, so that it does not match the address.
    """
    lists = [
        each.value for each in certificate.extensions if isinstance(each.value, x509.SubjectAlternativeName)
    ]
    texts = ((isinstance(name, x509.IPAddress), str(name.value)) for names in lists for name in names)
    return [text if is_address or text.strip("0123456789.") else f"DNS:{text}" for is_address, text in texts]


def _is_copy(facts: Facts, copy: File, name: str) -> None:
    if copy.text != facts.made(name).text:
        same = [path for path, text in facts.hosts[JUMPBOX].texts.items() if text and text == copy.text]
        fix = f"It is a copy of {same[0]}." if same else "Did you recreate the original after copying it?"
        raise copy.wrong(f"differs from {name} on the jumpbox", fix)


def kubeconfigs(facts: Facts) -> None:
    """Check chapter 5: each daemon has a kubeconfig that works on its machine."""
    of_server = ("kube-controller-manager", "kube-scheduler", "admin")
    users = {**{node: node for node in NODES}, "kube-proxy": NODES[0], **dict.fromkeys(of_server, SERVER)}
    for name, host in users.items():
        _kubeconfig(facts, facts.made(f"{name}.kubeconfig"), name, host)
    for node in NODES:
        _kubeconfig(facts, facts.file(node, f"{PROXY}/kubeconfig"), "kube-proxy", node)
        _kubeconfig(facts, facts.file(node, f"{KUBELET}/kubeconfig"), node, node)
    for name in of_server:
        _kubeconfig(facts, facts.on_server(f"{name}.kubeconfig"), name, SERVER)


def remote_access(facts: Facts) -> None:
    """Check chapter 10: the jumpbox has a valid admin kubeconfig for kubectl."""
    _kubeconfig(facts, facts.file(JUMPBOX, USER_KUBECONFIG), "admin", JUMPBOX)


def _kubeconfig(facts: Facts, file: File, identity: str, used_on: str) -> None:
    config = file.host.kubeconfigs[file.path]
    if error := config["error"].removeprefix(file.path).lstrip(":0123456789 "):
        fixes = {
            "current-context": "`kubectl config use-context` sets it.",
            "cannot be read": "Without `--embed-certs=true`, a kubeconfig contains only file paths.",
        }
        raise file.wrong(f"cannot be used: {error}", next((fixes[key] for key in fixes if key in error), ""))
    _server(facts, file, config["server"], used_on)
    if facts.made("ca.crt").text.strip() not in config["ca"]:
        raise file.wrong(
            "does not have ca.crt as its certificate authority", NEW_AUTHORITY if config["ca"] else ""
        )
    certificate = _issued(facts, file, config["certificate"], IDENTITIES[identity])
    _belongs(file, config["key"], certificate, "its certificate")


def _server(facts: Facts, file: File, url: str, used_on: str) -> None:
    server, served = facts.hosts[SERVER], facts.made(f"{API}.crt")
    port = flag(server.units["kube-apiserver"], "secure-port") or API_PORT
    parts = re.fullmatch(rf"https://([^:/]+):{re.escape(port)}", url)
    if parts is None:
        raise file.wrong(f"names the server {url}, but the API is at https://NAME:{port}")
    if (address := network.resolve(facts.hosts[used_on], parts[1])) != server.address:
        what = f"names the server {url}, which resolves to {address or 'nothing'} on {used_on}"
        raise file.wrong(what, f"The API is on {server.address}.")
    if parts[1] not in (names := _names(_valid(facts, served, served.text))):
        raise file.wrong(
            f"names the server {url}, but {API}.crt is not valid for that name", f"It has {', '.join(names)}."
        )


def encryption(facts: Facts) -> None:
    """Check chapter 6: the jumpbox and the server have an EncryptionConfiguration with a valid key."""
    _encryption_key(facts.made("encryption-config.yaml"))
    _encryption_key(facts.on_server("encryption-config.yaml"))


def _encryption_key(file: File) -> None:
    try:
        provider = yaml.safe_load(file.text)["resources"][0]["providers"][0]
        if "identity" in provider:
            raise file.wrong(
                "has `identity` as its first provider",
                "Writes use the first provider, so nothing is encrypted.",
            )
        (settings,) = provider.values()
        secret = str(settings["keys"][0]["secret"] or "")
    except yaml.YAMLError, AttributeError, LookupError, TypeError, ValueError:
        raise file.wrong("is not an EncryptionConfiguration with a key") from None
    if not secret or "$" in secret:
        raise file.wrong(
            "has no key in `secret`", "`envsubst` fills it in, but only from an exported variable."
        )
    try:
        size = len(base64.b64decode(secret, validate=True))
    except ValueError:
        raise file.wrong("has a key that is not base64") from None
    if size not in (16, 24, 32):
        raise file.wrong(f"has a key of {size} bytes, but needs 16, 24 or 32")
