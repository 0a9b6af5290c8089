"""CertificateSigningRequests: approval, signing and clean-up; and token Secrets."""

from __future__ import annotations

import base64
import datetime as dt
import ipaddress
from pathlib import Path
from typing import Any

import jwt
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.x509.oid import ExtendedKeyUsageOID

from apimachinery import objects as o
from apimachinery.objects import Object
from controllers import accounttokens
from controllers.accounttokens import TokensController
from controllers.certificates import CSRApprover, CSRSigner, signing
from controllers.certificates.controllers import is_due
from controllers.flags import SIGNERS
from controllers.options import Options
from kubeclient.resources import CERTIFICATESIGNINGREQUESTS, SECRETS, SERVICEACCOUNTS
from pki.ca import Authority, certificate_pem, key_pem
from pki.signer import Signer
from tests.controllers import make
from tests.controllers.certificates import CLIENT_USAGES, KEY, csr
from tests.controllers.conftest import run
from tests.controllers.world import World
from tests.support.fakeapi.api import FakeApi

NOW = o.parse_time(make.START)
START = dt.datetime.fromtimestamp(NOW, dt.UTC)
SERVING_USAGES = ("digital signature", "server auth", "key encipherment")


def signer(lifetime: dt.timedelta = dt.timedelta(days=3650)) -> Signer:
    return Signer(Authority.create("ca", KEY, now=START, lifetime=lifetime).certificate, KEY)


DNS, IP = x509.DNSName("n1"), x509.IPAddress(ipaddress.ip_address("10.0.0.1"))
MAIL = x509.RFC822Name("a@b.c")


@pytest.mark.parametrize(
    ("request_", "complaint"),
    [
        (csr(), ""),
        (csr(usages=(*CLIENT_USAGES, "key encipherment")), ""),
        (csr(usages=("client auth",)), "usages did not match"),
        (csr(usages=(*CLIENT_USAGES, "server auth")), "usages did not match"),
        (csr(org="system:masters"), "organization"),
        (csr(cn="n1"), "common name"),
        (csr(sans=(DNS,)), "DNS subjectAltNames are not allowed"),
        (csr(signing.KUBELET_SERVING, usages=SERVING_USAGES, sans=(DNS, IP)), ""),
        (csr(signing.KUBELET_SERVING, usages=SERVING_USAGES), "DNS or IP subjectAltName is required"),
        (csr(signing.KUBELET_SERVING, usages=SERVING_USAGES, sans=(DNS, MAIL)), "Email subjectAltNames"),
        (csr(signing.KUBELET_SERVING, usages=CLIENT_USAGES, sans=(DNS,)), "usages did not match"),
        (csr(signing.CLIENT, cn="jane", org="people"), ""),
        (csr(signing.CLIENT, cn="jane", org="people", usages=("server auth",)), "invalid usage"),
        (csr(signing.CLIENT, usages=("digital signature",)), "missing required usage"),
        ({**csr(), "spec": {**csr()["spec"], "request": "bm9uZQ=="}}, "unable to parse"),
    ],
)
def test_what_the_signers_sign(request_: Object, complaint: str) -> None:
    authority = signer()
    if complaint:
        with pytest.raises(signing.Refused, match=complaint):
            signing.sign(request_, authority, 3600, NOW)
        return
    found = x509.load_pem_x509_certificate(signing.sign(request_, authority, 3600, NOW))
    found.verify_directly_issued_by(authority.certificate)
    assert found.subject == signing.load(request_).subject
    assert not found.extensions.get_extension_for_class(x509.BasicConstraints).value.ca
    extended = found.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
    assert (ExtendedKeyUsageOID.SERVER_AUTH in extended) == ("server auth" in request_["spec"]["usages"])
    assert signing.requested(request_, signing.load(request_)).dns == (
        ("n1",) if "server auth" in request_["spec"]["usages"] else ()
    )


def test_a_certificate_without_plain_usages_has_no_empty_list_of_them() -> None:
    """An empty KeyUsage is malformed (RFC 5280, 4.2.1.3), and TLS libraries refuse the certificate."""
    authority = signer()
    request = csr(signing.CLIENT, cn="jane", org="people", usages=("client auth",))
    pem = signing.sign(request, authority, 3600, NOW)
    with pytest.raises(x509.ExtensionNotFound):
        x509.load_pem_x509_certificate(pem).extensions.get_extension_for_class(x509.KeyUsage)
    usage = x509.load_pem_x509_certificate(signing.sign(csr(), authority, 3600, NOW))
    assert usage.extensions.get_extension_for_class(x509.KeyUsage).value.digital_signature


@pytest.mark.parametrize(("asked", "given"), [(None, 86400), (3600, 3600), (10**9, 86400), (5, 600)])
def test_lifetimes(asked: int | None, given: float) -> None:
    request = csr() if asked is None else csr(expirationSeconds=asked)
    assert signing.lifetime(request, 86400) == given
    authority = signer(dt.timedelta(seconds=700))
    pem = signing.sign(request, authority, 86400, NOW)
    assert x509.load_pem_x509_certificate(pem).not_valid_after_utc <= START + dt.timedelta(seconds=700)


@pytest.mark.parametrize(("asked", "left"), [(8 * 3600 - 1, 8 * 3600 - 1), (8 * 3600, 8 * 3600 - 300)])
def test_backdating_shortens_only_a_certificate_of_eight_hours_or_more(asked: int, left: int) -> None:
    pem = signing.sign(csr(expirationSeconds=asked), signer(), 86400, NOW)
    assert x509.load_pem_x509_certificate(pem).not_valid_after_utc.timestamp() == NOW + left


@pytest.mark.parametrize("name", [DNS, IP])
def test_one_kind_of_name_is_enough_for_a_serving_certificate(name: x509.GeneralName) -> None:
    pem = signing.sign(csr(signing.KUBELET_SERVING, usages=SERVING_USAGES, sans=(name,)), signer(), 3600, NOW)
    extensions = x509.load_pem_x509_certificate(pem).extensions
    assert list(extensions.get_extension_for_class(x509.SubjectAlternativeName).value) == [name]


@pytest.mark.parametrize(
    ("only", "expected"), [("encipher only", (True, False)), ("decipher only", (False, True))]
)
def test_key_agreement_can_be_limited_to_one_direction(only: str, expected: tuple[bool, bool]) -> None:
    pem = signing.sign(csr(signing.LEGACY, usages=("key agreement", only)), signer(), 3600, NOW)
    usage = x509.load_pem_x509_certificate(pem).extensions.get_extension_for_class(x509.KeyUsage).value
    assert (usage.encipher_only, usage.decipher_only) == expected


def test_the_approver_ignores_a_node_that_asks_another_signer() -> None:
    assert signing.recognized(csr(signing.CLIENT)) is None


def test_clean_up() -> None:
    pem = signing.sign(csr(), signer(), 7200, NOW)
    issued = csr(conditions=("Approved",))
    issued["status"]["certificate"] = base64.b64encode(pem).decode()
    hour, day = 3601, 86401
    assert not is_due(csr(), NOW + hour) and is_due(csr(), NOW + day)
    assert is_due(csr(conditions=("Denied",)), NOW + hour)
    assert not is_due(csr(conditions=("Approved",)), NOW + hour)  # approved, and nobody has signed it yet
    assert not is_due(issued, NOW + 10) and is_due(issued, NOW + hour)
    issued["status"]["conditions"][0]["lastUpdateTime"] = "2027-01-01T00:00:00Z"
    assert is_due(issued, NOW + 7201)  # the certificate has ended


class Reviewing(FakeApi):
    """Serves access reviews. The subresources in `allowed` may be created."""

    allowed: tuple[str, ...] = ()

    def _create(self, gvr: Any, namespace: str, body: Object) -> Object:
        if gvr.kind == "SubjectAccessReview":
            asked = body["spec"]["resourceAttributes"]["subresource"]
            return {**body, "status": {"allowed": asked in self.allowed}}
        return super()._create(gvr, namespace, body)

    def _update(self, gvr: Any, body: Object, subresource: str) -> Object:
        return super()._update(gvr, body, "status" if subresource == "approval" else subresource)


@pytest.mark.parametrize(
    ("allowed", "username", "message"),
    [
        (("selfnodeclient",), "system:node:n1", "Auto approving self kubelet client certificate"),
        (("selfnodeclient",), "system:bootstrap:abc", ""),
        (("nodeclient",), "system:bootstrap:abc", "Auto approving kubelet client certificate"),
        ((), "system:node:n1", ""),
    ],
)
def test_approval_checks_rbac_and_the_signer_follows(
    tmp_path: Path, allowed: tuple[str, ...], username: str, message: str
) -> None:
    cert, key = tmp_path / "ca.pem", tmp_path / "ca-key.pem"

    async def scenario() -> None:
        api = Reviewing()
        api.allowed = allowed
        world = World(api)
        authority = Authority.create("ca", KEY, now=dt.datetime.fromtimestamp(world.clock.now(), dt.UTC))
        cert.write_bytes(certificate_pem(authority.certificate))
        key.write_bytes(key_pem(KEY))
        options = Options(signing_files=dict.fromkeys(SIGNERS.values(), (str(cert), str(key))))
        api.put(CERTIFICATESIGNINGREQUESTS, csr(username=username))
        async with world.running(CSRApprover, CSRSigner, options=options):
            await world.settle()
            found = api.get(CERTIFICATESIGNINGREQUESTS, "csr")
            assert found is not None
            conditions = o.status(found).get("conditions") or []
            assert [c["message"].startswith(message) for c in conditions] == [True] * bool(message)
            assert bool(o.status(found).get("certificate")) == bool(message)

    run(scenario())


def test_a_signer_without_a_key_leaves_its_requests_alone(tmp_path: Path) -> None:
    cert, key = tmp_path / "ca.pem", tmp_path / "ca-key.pem"
    cert.write_bytes(certificate_pem(Authority.create("ca", KEY, now=START).certificate))
    key.write_bytes(key_pem(KEY))

    async def scenario() -> None:
        world = World()
        options = Options(signing_files={SIGNERS["legacy-unknown"]: (str(cert), str(key))})
        approved = world.api.put(CERTIFICATESIGNINGREQUESTS, csr(conditions=("Approved",)))
        async with world.running(CSRSigner, options=options):
            await world.settle()
            assert world.api.get(CERTIFICATESIGNINGREQUESTS, "csr") == approved

    run(scenario())


def test_an_approved_request_the_signer_refuses_fails(tmp_path: Path) -> None:
    cert, key = tmp_path / "ca.pem", tmp_path / "ca-key.pem"
    cert.write_bytes(certificate_pem(Authority.create("ca", KEY, now=START).certificate))
    key.write_bytes(key_pem(KEY))

    async def scenario() -> None:
        world = World()
        options = Options(signing_files=dict.fromkeys(SIGNERS.values(), (str(cert), str(key))))
        world.api.put(CERTIFICATESIGNINGREQUESTS, csr(org="system:masters", conditions=("Approved",)))
        async with world.running(CSRSigner, options=options):
            await world.settle()
            found = world.api.get(CERTIFICATESIGNINGREQUESTS, "csr")
            assert found is not None and o.condition(found, "Failed") is not None
            assert "certificate" not in o.status(found)

    run(scenario())


# -- tokens --------------------------------------------------------------------------------------------------


def test_a_secret_gets_its_token_and_goes_with_its_account(tmp_path: Path) -> None:
    path = tmp_path / "key.pem"
    path.write_bytes(key_pem(KEY))

    async def scenario() -> None:
        world = World()
        account = world.api.put(SERVICEACCOUNTS, {"metadata": make.meta("robot")})
        notes = {accounttokens.ACCOUNT: "robot"}
        secret = {"metadata": make.meta("s", annotations=notes), "type": accounttokens.TYPE}
        world.api.put(SECRETS, secret)
        stray = {accounttokens.ACCOUNT: "nobody"}
        world.api.put(SECRETS, {"metadata": make.meta("t", annotations=stray), "type": accounttokens.TYPE})
        world.api.put(SECRETS, {"metadata": make.meta("u", annotations=stray), "type": "Opaque"})
        options = Options(service_account_private_key_file=str(path), root_ca_pem="PEM")
        async with world.running(TokensController, options=options):
            await world.settle()
            assert world.api.get(SECRETS, "t", "default") is None
            assert world.api.get(SECRETS, "u", "default") is not None
            found = world.api.get(SECRETS, "s", "default")
            assert found is not None
            data = {name: base64.b64decode(value) for name, value in found["data"].items()}
            assert (data["ca.crt"], data["namespace"]) == (b"PEM", b"default")
            claims = jwt.decode(data["token"], jwt.Key.load(KEY.public_key(), "ES256"))
            assert claims["sub"] == "system:serviceaccount:default:robot"
            assert claims["kubernetes.io/serviceaccount/service-account.uid"] == o.uid(account)
            assert claims["kubernetes.io/serviceaccount/secret.name"] == "s"
            writes = len(world.api.writes)
            await world.pass_time(3)
            assert len(world.api.writes) == writes
            world.api.drop(SERVICEACCOUNTS, "robot", "default")
            await world.settle()
            assert world.api.get(SECRETS, "s", "default") is None

    run(scenario())


def test_what_cannot_sign_is_refused(tmp_path: Path) -> None:
    from cryptography.hazmat.primitives.asymmetric import ed25519

    pem = ed25519.Ed25519PrivateKey.generate().private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    path = tmp_path / "key.pem"
    path.write_bytes(pem)
    with pytest.raises(accounttokens.UnusableKey, match="only RSA and ECDSA"):
        accounttokens.load_signing_key(path)


@pytest.mark.parametrize("kept", [[], [x509.DNSName("jane.example.com")]])
def test_an_other_name_is_not_signed(kept: list[x509.GeneralName]) -> None:
    principal = x509.OtherName(x509.ObjectIdentifier("1.3.6.1.4.1.311.20.2.3"), b"\x0c\x05admin")
    signed = signing.sign(csr(signing.CLIENT, sans=(principal, *kept)), signer(), 3600, NOW)
    extensions = [each.value for each in x509.load_pem_x509_certificate(signed).extensions]
    names = [list(each) for each in extensions if isinstance(each, x509.SubjectAlternativeName)]
    assert names == ([kept] if kept else [])
