"""The counters that tell whether signers honor `expirationSeconds`."""

from __future__ import annotations

import base64
import datetime

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding

from tests.apiserver.harness import Harness, run
from tests.support.scraping import scraped_sum

REQUESTS = "/apis/certificates.k8s.io/v1/certificatesigningrequests"
MERGE = {"content-type": "application/merge-patch+json"}
KEY = ec.generate_private_key(ec.SECP256R1())
CLIENTS = "kubernetes.io/kube-apiserver-client"
NAME = x509.Name.from_rfc4514_string("CN=ann")
HOUR = 3600


def certificate(seconds: int) -> bytes:
    start = datetime.datetime(2026, 1, 1, tzinfo=datetime.UTC)
    end = start + datetime.timedelta(seconds=seconds)
    builder = x509.CertificateBuilder(NAME, NAME, KEY.public_key(), 1, start, end)
    return builder.sign(KEY, hashes.SHA256()).public_bytes(Encoding.PEM)


def counts(label: str) -> tuple[float, float]:
    prefix = "apiserver_certificates_registry_csr"
    requested = scraped_sum(f"{prefix}_requested_duration_total", signerName=label)
    honored = scraped_sum(f"{prefix}_honored_duration_total", signerName=label)
    return requested, honored


@pytest.mark.parametrize(
    ("signer", "label", "wanted", "issued", "added"),
    [
        (CLIENTS, CLIENTS, HOUR, HOUR, (1, 1)),
        (CLIENTS, CLIENTS, 10 * HOUR, 10 * HOUR + 1800, (1, 1)),
        (CLIENTS, CLIENTS, 10 * HOUR, 11 * HOUR, (1, 0)),
        (CLIENTS, CLIENTS, 10 * HOUR, 9 * HOUR, (1, 0)),
        (CLIENTS, CLIENTS, None, HOUR, (0, 0)),
        ("example.com/own", "other", HOUR, HOUR, (1, 1)),
    ],
)
def test_a_certificate_counts_once(
    signer: str, label: str, wanted: int | None, issued: int, added: tuple[int, int]
) -> None:
    request = x509.CertificateSigningRequestBuilder().subject_name(NAME).sign(KEY, hashes.SHA256())
    text = base64.b64encode(request.public_bytes(Encoding.PEM)).decode()
    spec = {"request": text, "signerName": signer, "usages": ["client auth"], "expirationSeconds": wanted}
    signed = {"status": {"certificate": base64.b64encode(certificate(issued)).decode()}}
    labelled = {"metadata": {"labels": {"a": "b"}}}

    async def body(api: Harness) -> None:
        requested, honored = counts(label)
        await api.ok("POST", REQUESTS, {"metadata": {"name": "a"}, "spec": spec})
        await api.ok("PATCH", f"{REQUESTS}/a/status?dryRun=All", signed, headers=MERGE)
        assert counts(label) == (requested, honored)
        await api.ok("PATCH", f"{REQUESTS}/a/status", signed, headers=MERGE)
        await api.ok("PATCH", f"{REQUESTS}/a", labelled, headers=MERGE)
        assert counts(label) == (requested + added[0], honored + added[1])

    run(body)
