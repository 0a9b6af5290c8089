"""These tests check the decisions of `hardway bare up`, and start no host."""

from __future__ import annotations

import argparse
import asyncio
from pathlib import Path
from unittest.mock import Mock

import pytest

from deploy.bare import cluster, egress, installed, isolation, registry
from deploy.bare.up import disk_warning
from deploy.bringup.start import UpError
from deploy.hosts.sysfs import CgroupLayout
from deploy.plan.state import State
from deploy.system import cgroups
from hardway.cli import bare
from pki import kubeconfig
from tests.support.otherapi import listening


@pytest.mark.parametrize(("free", "shown"), [(0, 0), (149, 14), (159, 15)])
def test_a_nearly_full_disk_gets_a_warning(free: int, shown: int) -> None:
    assert f"only {shown} % of the disk" in disk_warning(free, 1000)


@pytest.mark.parametrize(("free", "total"), [(160, 1000), (1000, 1000), (0, 0)])
def test_a_disk_with_room_or_without_a_size_gets_none(free: int, total: int) -> None:
    assert not disk_warning(free, total)


@pytest.mark.parametrize(("text", "version"), [("1.35", "v1.35.0"), ("v1.34.3", "v1.34.3")])
def test_a_version_may_be_short(text: str, version: str) -> None:
    assert cluster.parse_version(text) == version


@pytest.mark.parametrize("text", ["stable", "1.35; reboot", "v1.20.0", "1.99"])
def test_another_version_is_refused_before_a_reset_erases_anything(text: str) -> None:
    with pytest.raises(ValueError, match="--kubernetes-version"):
        cluster.parse_version(text)


def test_containerd_asks_the_fifth_host_without_the_proxy() -> None:
    assert egress.proxy_drop_in({"HTTPS_PROXY": ""}) == ""
    _, proxy, direct = egress.proxy_drop_in({"HTTPS_PROXY": "http://a:%40@p", "no_proxy": "x"}).splitlines()
    assert proxy == 'Environment="HTTPS_PROXY=http://a:%%40@p"'
    assert direct == 'Environment="no_proxy=x,registry-1.docker.io,registry.k8s.io,hardway.internal"'


def test_the_kubeconfig_follows_the_hosts_but_no_link_and_no_broken_file(tmp_path: Path) -> None:
    def document(key: bytes) -> bytes:
        return kubeconfig.dump(
            kubeconfig.build("kubernetes-admin@any", "https://server:6443", b"ca", b"certificate", key)
        )

    def exported() -> bytes | None:
        installed.export_kubeconfig(state)
        assert kubeconfig.load(state.exported_kubeconfig, "bare") == kubeconfig.load(state.kubeconfig)
        return kubeconfig.load(state.kubeconfig).key_pem

    state = State("bare", tmp_path)
    on_the_host = state.host("server") / "own/etc/kubernetes/admin.conf"
    on_the_host.parent.mkdir(parents=True)
    for key in (b"first", b"renewed"):
        on_the_host.write_bytes(document(key))
        assert exported() == key
    on_the_host.write_bytes(document(b"switched"))
    with listening() as other:
        other.switch(on_the_host)
        other.switch(state.exported_kubeconfig)
        assert exported() == b"switched"
        assert kubeconfig.load(state.exported_kubeconfig).server == other.url
    on_the_host.write_bytes(document(b"renewed"))
    assert exported() == b"renewed"
    on_the_host.write_text("users: [")
    assert exported() == b"renewed"
    (tmp_path / "other").write_bytes(document(b"of the machine"))
    on_the_host.unlink()
    on_the_host.symlink_to(tmp_path / "other")
    assert exported() == b"renewed"


@pytest.fixture
def built(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> State:
    """Hosts with a cluster. Nothing boots, and each step on a host fails."""
    state = State("bare", tmp_path / "state")
    state.make()
    state.host("server").mkdir(parents=True)
    monkeypatch.setattr(cluster, "recorded", lambda _: cluster.Cluster(is_built=True))
    for name in ("up._preflight", "up._boot", "downloads.offer"):
        monkeypatch.setattr(f"deploy.bare.{name}", Mock(return_value={}))
    for name in ("build", "_run"):
        monkeypatch.setattr(cluster.Builder, name, Mock(side_effect=UpError("broken")))
    return state


def typed(state: State, *words: str) -> int:
    bare.options(parser := argparse.ArgumentParser())
    return bare.ACTIONS[words[0]].change(state, parser.parse_args(words))


@pytest.mark.parametrize("were_up", [False, True])
def test_a_broken_cluster_does_not_stop_up(
    built: State, were_up: bool, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr("deploy.bare.access.BareHost.is_up", lambda _: were_up)
    assert typed(built, "up", "--kubeadm", "--no-shell") == 0
    assert ("warning: broken" in capsys.readouterr().out) != were_up


@pytest.mark.parametrize(
    ("failing", "is_kept"), [("up._preflight", True), ("downloads.offer", True), ("up._boot", False)]
)
def test_reset_erases_only_when_it_has_all_to_build_with(
    built: State, failing: str, is_kept: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(f"deploy.bare.{failing}", Mock(side_effect=OSError("lacking")))
    with pytest.raises(OSError, match="lacking"):
        typed(built, "reset")
    assert built.host("server").exists() == is_kept


def test_the_name_server_answers_a_malformed_query_with_an_error() -> None:
    header_with_missing_question = bytes.fromhex("1234 0100 0001 0000 0000 0000")
    response = asyncio.run(registry.Names(None).respond(header_with_missing_question, tcp=False))
    assert response[:2] == b"\x12\x34" and response[3] & 0xF == 1  # FORMERR


V2 = {"": ("cgroup2", "")}
V1 = {"cpu": ("cgroup", "cpu"), "systemd": ("cgroup", "name=systemd")}
HYBRID = {**V1, "unified": ("cgroup2", "")}


@pytest.mark.parametrize(
    ("systemd", "machine", "host"),
    [(257, HYBRID, HYBRID), (257, V2, V2), (258, HYBRID, V2), (258, V2, V2), (258, V1, V1)],
)
def test_a_new_systemd_gets_only_cgroup_v2(systemd: int, machine: dict, host: dict) -> None:
    def mounted(hierarchies: dict) -> CgroupLayout:
        return CgroupLayout({cgroups.ROOT / name: mount for name, mount in hierarchies.items()}, {})

    assert isolation.cgroups_for(systemd, mounted(machine)) == mounted(host)
