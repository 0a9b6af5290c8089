"""The embedded runtime with a CNI plugin, or a network's file, that is damaged."""

from __future__ import annotations

import asyncio
import ipaddress
import json
from pathlib import Path

import pytest

from kubelet.cri.interface import RuntimeFailure
from kubelet.embedded.network import PodLink, PodNetwork
from tests.support.damage import damage
from tests.support.seeds import seeds

NETWORK = {
    "cniVersion": "1.0.0",
    "name": "pods",
    "plugins": [{"type": "bridge", "capabilities": {"a": True}}],
}
RESULT = {"interfaces": [{"name": "eth0"}], "ips": [{"interface": 0, "address": "10.200.0.2/24"}], "dns": {}}
ERROR = {"code": 11, "msg": "no address is left", "details": "try later"}


def connect(
    folder: Path, output: bytes, *, ending: str = "", network: bytes | None = None
) -> list[str] | str:
    """The pod's addresses, or the error. The plugin prints `output`, and then runs `ending`."""
    (folder / "pods.conflist").write_bytes(json.dumps(NETWORK).encode() if network is None else network)
    (folder / "output").write_bytes(output)
    plugin = folder / "bridge"
    plugin.write_text(f'#!/bin/sh\ncd "$CNI_PATH"\necho $CNI_COMMAND >> calls\ncat output\n{ending}\n')
    plugin.chmod(0o755)
    try:
        return asyncio.run(PodNetwork(folder, folder, folder).connect(PodLink("s", 0, "p", "default")))[1]
    except RuntimeFailure as error:
        return str(error)


@pytest.mark.parametrize("output", [b"null", b"{}", b"", b'{"ips": [{"address": "10.200.0.2"}]}'])
def test_a_result_without_an_address_is_taken_back(tmp_path: Path, output: bytes) -> None:
    assert "failed to setup network" in connect(tmp_path, output)
    assert (tmp_path / "calls").read_text().split() == ["ADD", "DEL"]


def test_valid_documents(tmp_path: Path) -> None:
    with_bom = json.dumps(NETWORK).encode("utf-8-sig")
    assert connect(tmp_path, json.dumps(RESULT).encode(), network=with_bom) == ["10.200.0.2"]
    assert "no address is left; try later" in connect(tmp_path, json.dumps(ERROR).encode(), ending="exit 1")


@pytest.mark.parametrize("seed", seeds(30, quick=3))
def test_damage_gives_an_address_or_an_error(
    tmp_path: Path, seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert "failed (add)" in connect(tmp_path, damage(ERROR, seed).body, ending="exit 1")
    found = connect(tmp_path, json.dumps(RESULT).encode(), network=damage(NETWORK, seed).body)
    assert found == ["10.200.0.2"] or "failed to setup network" in found

    result = damage(RESULT, seed)
    if result.slow:
        monkeypatch.setattr("kubelet.embedded.network.TIMEOUT", 0.1)
    found = connect(tmp_path, result.body, ending="exec sleep 60" if result.slow else "")
    assert "failed to setup network" in found or ipaddress.ip_address(found[0]), result.description
