"""A client without a CA of its own trusts the system's, which conda's Python does not find by itself."""

from __future__ import annotations

from componentbase import installed, tlsutil


def test_a_client_trusts_a_ca_that_only_the_system_has(certificates, monkeypatch) -> None:
    monkeypatch.delenv("SSL_CERT_FILE", raising=False)
    monkeypatch.setattr(installed, "CA_BUNDLES", (str(certificates.ca),))
    subjects = [each["subject"] for each in tlsutil.client_context(None).get_ca_certs()]
    assert ((("commonName", "test-ca"),),) in subjects
