"""The certificates that a server sends."""

from __future__ import annotations

import ssl

import pytest

from componentbase import tlsutil
from tests.componentbase.conftest import Certificates


@pytest.mark.parametrize(("in_file", "intermediate"), [(False, False), (True, False), (False, True)])
def test_the_root_is_not_sent_without_need(
    certificates: Certificates, monkeypatch: pytest.MonkeyPatch, in_file: bool, intermediate: bool
) -> None:
    if intermediate:
        monkeypatch.setattr(ssl.SSLContext, "get_ca_certs", lambda _: [{"subject": "a", "issuer": "b"}])
    root = certificates.ca.read_text()
    chain = certificates.server.cert.read_text() + (root if in_file else "")
    serving = tlsutil.server_context(
        chain.encode(), certificates.server.key, certificates.ca, report_unverified=True
    )
    asking = tlsutil.client_context(certificates.ca)
    asking.maximum_version = ssl.TLSVersion.TLSv1_2  # its certificates are not encrypted
    there, back = ssl.MemoryBIO(), ssl.MemoryBIO()
    for end in (
        asking.wrap_bio(back, there, server_hostname="localhost"),
        serving.wrap_bio(there, back, True),
    ):
        with pytest.raises(ssl.SSLWantReadError):
            end.do_handshake()
    assert (ssl.PEM_cert_to_DER_cert(root) in back.read()) == (in_file or intermediate)
