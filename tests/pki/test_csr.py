"""The signatures of certificate signing requests. Our library cannot sign with SHA-1, so OpenSSL does."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest
from cryptography import x509

from pki.csr import has_valid_signature


@pytest.mark.needs("openssl")
@pytest.mark.parametrize("digest", ["sha1", "sha256"])
@pytest.mark.parametrize("key", ["rsa:1024", "ec -pkeyopt ec_paramgen_curve:P-256"])
def test_a_signature_is_valid_until_the_request_is_changed(tmp_path: Path, key: str, digest: str) -> None:
    command = f"openssl req -new -nodes -newkey {key} -{digest} -subj /CN=alice -keyout key -outform DER"
    der = subprocess.run(command.split(), cwd=tmp_path, check=True, capture_output=True).stdout
    assert has_valid_signature(x509.load_der_x509_csr(der))
    assert not has_valid_signature(x509.load_der_x509_csr(der.replace(b"alice", b"admin")))
