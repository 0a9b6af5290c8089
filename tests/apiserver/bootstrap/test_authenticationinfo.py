"""API servers merge their CAs and settings in `extension-apiserver-authentication`."""

from __future__ import annotations

import datetime
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric import ec

from apiserver import options
from apiserver.bootstrap.authenticationinfo import authentication_data, merged
from pki.ca import Authority

KEY = ec.generate_private_key(ec.SECP256R1())
START = datetime.datetime(2026, 1, 1, tzinfo=datetime.UTC)
NOW = (START + datetime.timedelta(days=2)).timestamp()
CA, NAMES = "client-ca-file", "requestheader-allowed-names"


def authority(name: str, days: int = 30) -> str:
    return Authority.create(name, KEY, now=START, lifetime=datetime.timedelta(days=days)).pem.decode()


def test_a_ca_stays_until_it_expires() -> None:
    expired, old, new = authority("expired", days=1), authority("old"), authority("new")
    both = merged({CA: expired + old}, {CA: new}, NOW)
    assert both == {CA: old + new}
    assert merged(both, {CA: old}, NOW) == both
    assert merged(both, {}, NOW) == both


def test_lists_are_joined() -> None:
    assert merged({NAMES: '["a","b"]'}, {NAMES: '["c","a"]'}, NOW) == {NAMES: '["a","b","c"]'}


def test_damaged_values_are_replaced() -> None:
    own = {CA: authority("own"), NAMES: '["a"]'}
    assert merged({CA: "nonsense", NAMES: "{"}, own, NOW) == own
    assert merged({NAMES: "[{}]"}, own, NOW) == own


def test_the_headers_for_the_uid_are_published(tmp_path: Path) -> None:
    (tmp_path / "ca").write_text(authority("proxy"))
    flags = [f"--requestheader-client-ca-file={tmp_path / 'ca'}"]
    assert "requestheader-uid-headers" not in authentication_data(options.parse(flags))
    flags.append("--requestheader-uid-headers=X-Remote-Uid")
    assert authentication_data(options.parse(flags))["requestheader-uid-headers"] == '["X-Remote-Uid"]'


def test_with_a_shared_ca_extension_servers_trust_one_name(tmp_path: Path) -> None:
    shared, other, client = (tmp_path / name for name in ("shared", "other", "client"))
    shared.write_text(authority("shared"))
    client.write_text(authority("aggregator"))
    other.write_bytes(Authority.create("other", ec.generate_private_key(ec.SECP256R1())).pem)

    def names(client_ca: Path, *more: str) -> str:
        flags = [f"--requestheader-client-ca-file={shared}", f"--client-ca-file={client_ca}", *more]
        return authentication_data(options.parse(flags))[NAMES]

    assert names(other) == "[]"
    assert names(shared) == '["front-proxy-client"]'
    assert names(shared, "--requestheader-allowed-names=mine") == '["mine"]'
    proxy_client = f"--proxy-client-cert-file={client}", f"--proxy-client-key-file={client}"
    assert names(shared, *proxy_client) == '["aggregator"]'
