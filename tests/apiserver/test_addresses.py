"""The addresses under which the server presents itself."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from apiserver import addresses, options
from pki.selfsigned import serving_pair
from tests.apiserver.harness import harness

ROUTES = """Iface Destination Gateway Flags RefCnt Use Metric Mask MTU Window IRTT
half 00000000 0100090A 0003 0 0 0 00000080 0 0 0
gone 00000000 0100090A 0003 0 0 1 00000000 0 0 0
lo 00000000 0100090A 0003 0 0 2 00000000 0 0 0
near 0000090A 00000000 0001 0 0 0 00FFFFFF 0 0 0
"""


@pytest.mark.parametrize(
    ("given", "bound", "expected"),
    [
        ("10.0.0.1", "10.0.0.2", "10.0.0.1"),
        ("", "10.0.0.2", "10.0.0.2"),
        ("FD00:0::1", "::", "fd00::1"),
        ("", "fd00::02", "fd00::2"),
        ("0.0.0.0", "10.0.0.2", "10.0.0.2"),
        ("", "0.0.0.0", "127.0.0.1"),
        ("", "127.0.0.9", "127.0.0.1"),
    ],
)
def test_the_advertised_address(
    given: str, bound: str, expected: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(addresses, "ROUTES", tmp_path / "route")
    addresses.ROUTES.write_text(ROUTES)
    assert addresses.default_interfaces(ROUTES) == ["gone", "lo"]
    assert addresses.choose_advertise_address(given, bound) == expected


@pytest.mark.parametrize(
    ("flag", "expected"),
    [
        ("--advertise-address=10.0.0.1", "10.0.0.1:6443"),
        ("--advertise-address=fd00::1", "[fd00::1]:6443"),
        ("--external-hostname=api.example", "api.example:6443"),
        ("--external-hostname=api.example:443", "api.example:443"),
    ],
)
def test_the_external_address(flag: str, expected: str) -> None:
    assert addresses.external_address(options.parse([flag])) == expected


def test_documents_name_the_external_address(tmp_path: Path) -> None:
    key = tmp_path / "key"
    key.write_bytes(serving_pair("signer")[1])
    issuer = ("--service-account-issuer=https://issuer", f"--service-account-signing-key-file={key}")

    async def body() -> None:
        async with harness("--external-hostname=api.example", *issuer) as api:
            document = await api.ok("GET", "/.well-known/openid-configuration")
            assert document["jwks_uri"] == "https://api.example:6443/openid/v1/jwks"
            (address,) = (await api.ok("GET", "/api"))["serverAddressByClientCIDRs"]
            assert address["serverAddress"] == "api.example:6443"

    asyncio.run(body())
