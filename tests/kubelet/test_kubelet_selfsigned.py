"""A kubelet without `tlsCertFile` serves with a pair of its own."""

from __future__ import annotations

from pathlib import Path

from componentbase import tlsutil
from kubelet.config.file import KubeletConfig
from kubelet.config.settings import Settings
from kubelet.server.app import serving_context, serving_pair
from tests.componentbase.handshakes import accepted


def test_the_pair_is_made_once_and_has_the_names_of_the_node(tmp_path: Path) -> None:
    settings = Settings(KubeletConfig(), "node-0", ("10.0.0.5",), tmp_path, certificates=tmp_path / "pki")
    certificate, key = serving_pair(settings)
    client = tlsutil.client_context(tmp_path / "pki/kubelet.crt")
    server = serving_context(settings.config, *serving_pair(settings))
    assert [accepted(client, server, host) for host in ("node-0", "10.0.0.5", "other")] == [True, True, False]
    assert (Path(certificate).name, Path(key).stat().st_mode & 0o777) == ("kubelet.crt", 0o600)
