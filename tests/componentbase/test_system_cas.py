"""The CAs that a client trusts if it is given none."""

import ssl
from pathlib import Path

import pytest

from componentbase import tlsutil
from deploy.topology import parse
from pki import layout


def test_a_file_in_the_folder_needs_no_link(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    ca = layout.generate(tmp_path / "pki", parse({}).cluster_names()).path("ca.pem")
    (folder := tmp_path / "certs").mkdir()
    ca.copy(folder / "company.crt")
    (folder / "README").write_text("no certificate")
    monkeypatch.setenv("SSL_CERT_DIR", str(folder))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tlsutil.trust_system_cas(context)
    assert ssl.PEM_cert_to_DER_cert(ca.read_text()) in context.get_ca_certs(binary_form=True)
