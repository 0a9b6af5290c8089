"""KubeProxyConfiguration: supported values, and errors that name unsupported ones."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from kubeproxy import app, config, conntrack, options
from kubeproxy.config import API_VERSION, ConfigError

HEAD = {"apiVersion": API_VERSION, "kind": "KubeProxyConfiguration"}


def test_a_whole_configuration(tmp_path: Path) -> None:
    path = tmp_path / "config.yaml"
    path.write_text(
        f"""
kind: KubeProxyConfiguration
apiVersion: {API_VERSION}
clientConnection:
  kubeconfig: /etc/kubernetes/kube-proxy.kubeconfig
mode: nftables
clusterCIDR: 10.200.0.0/16,fd00::/64
metricsBindAddress: 127.0.0.1
nodePortAddresses: [10.240.0.0/24]
nftables:
  minSyncPeriod: 100ms
  syncPeriod: 0s
"""
    )
    parsed = config.load(path)
    assert parsed.kubeconfig == "/etc/kubernetes/kube-proxy.kubeconfig"
    assert parsed.cluster_cidrs == ("10.200.0.0/16", "fd00::/64")
    assert parsed.healthz_bind_address == "0.0.0.0:10256"
    assert parsed.metrics_bind_address == "127.0.0.1:10249"
    assert parsed.node_port_addresses == ("10.240.0.0/24",)
    assert (parsed.min_sync_period, parsed.sync_period) == (0.1, 30.0)


@pytest.mark.parametrize(
    ("extra", "named"),
    [
        ({"mode": "iptables", "clusterCIDR": "10.0.0.0/16,10.1.0.0/16"}, "clusterCIDR"),
        ({"mode": "iptables", "iptables": {"localhostNodePorts": True}}, None),
        ({"mode": "iptables", "iptables": {"syncPeriod": "soon"}}, "iptables.syncPeriod"),
        ({"mode": "kernelspace"}, "mode: 'kernelspace' is not supported, only nftables, iptables, ipvs, "),
        ({"mode": "ipvs", "ipvs": {"scheduler": "mh", "strictARP": True, "excludeCIDRs": None}}, None),
        ({"mode": "ipvs", "ipvs": {"scheduler": "rr -C"}}, "ipvs.scheduler: 'rr -C' is not supported"),
        ({"mode": "ipvs", "ipvs": {"tcpTimeout": "-5s"}}, "ipvs.tcpTimeout"),
        ({"mode": "ipvs", "ipvs": {"syncPeriod": "soon"}}, "ipvs.syncPeriod"),
        ({"mode": "userspace", "iptables": {"masqueradeAll": True}}, "iptables.masqueradeAll"),
        ({"mode": "userspace", "clusterCIDR": "10.0.0.0/16,10.1.0.0/16"}, None),
        ({"conntrack": {"maxPerCore": None, "tcpBeLiberal": False, "udpTimeout": "0s"}}, None),
        ({"conntrack": {"min": -1}}, "conntrack.min"),
        ({"conntrack": {"min": "many"}}, "conntrack.min"),
        ({"conntrack": {"udpTimeout": "-1ms"}}, "conntrack.udpTimeout"),
        ({"conntrack": {"tcpCloseWaitTimeout": 5}}, "conntrack.tcpCloseWaitTimeout"),
        ({"conntrack": {"tcpBeLiberal": "yes"}}, "conntrack.tcpBeLiberal"),
        ({"clusterCIDR": "10.200.0.0"}, None),
        ({"clusterCIDR": "10.200.0.1/16"}, None),
        ({"iptables": {"syncPeriod": "-5s"}}, "iptables.syncPeriod"),
        ({"iptables": {"minSyncPeriod": "-1s"}}, "iptables.minSyncPeriod"),
        ({"mode": "ipvs", "ipvs": {"minSyncPeriod": "31s"}}, "ipvs.syncPeriod"),
        ({"mode": "ipvs", "ipvs": {"excludeCIDRs": ["ten"]}}, "ipvs.excludeCIDRs"),
        ({"mode": "nftables", "iptables": {"masqueradeBit": 32}}, "iptables.masqueradeBit"),
        ({"configSyncPeriod": "-1s"}, "configSyncPeriod"),
        ({"clientConnection": {"burst": -1}}, "clientConnection.burst"),
        ({"bindAddress": "10.0.0.1:80"}, "bindAddress"),
        ({"metricsBindAddress": "127.0.0.1:65536"}, "metricsBindAddress"),
        ({"clusterCIDR": "ten"}, "clusterCIDR"),
        ({"detectLocalMode": "BridgeInterface"}, "detectLocalMode"),
        ({"mode": "nftables", "nftables": {"minSyncPeriod": "soon"}}, "nftables.minSyncPeriod"),
        ({"mode": "nftables", "nftables": {"masqueradeBit": 3}}, "nftables.masqueradeBit"),
        ({"healthzBindAddress": "host:port"}, "healthzBindAddress"),
        ({"kind": "KubeletConfiguration"}, "KubeProxyConfiguration"),
    ],
)
def test_what_is_not_supported_is_named(extra: dict[str, Any], named: str | None, tmp_path: Path) -> None:
    path = tmp_path / "file"
    path.write_text(json.dumps({**HEAD, **extra}))
    if named is None:
        config.load(path)
        return
    with pytest.raises(ConfigError, match=named):
        config.load(path)


def test_an_unknown_field_is_a_warning(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    path = tmp_path / "file"
    path.write_text(json.dumps({**HEAD, "clusterCidr": "x", "conntrack": {"max": 1}}))
    assert config.load(path) == config.parse(HEAD)
    assert "clusterCidr: unknown field; did you mean clusterCIDR?" in caplog.text
    assert "conntrack.max: unknown field" in caplog.text


DEFAULTS = {"tcp_timeout_established": "86400", "tcp_timeout_close_wait": "3600"}


@pytest.mark.parametrize(
    ("section", "written", "too_small"),
    [
        ({}, DEFAULTS, False),
        ({"min": 131_073}, DEFAULTS, True),
        ({"maxPerCore": 32_769}, DEFAULTS, True),
        ({"maxPerCore": 0, "min": 1 << 30}, DEFAULTS, False),
        (
            {"tcpEstablishedTimeout": "0s", "tcpCloseWaitTimeout": "1m"},
            {"tcp_timeout_close_wait": "60"},
            False,
        ),
        (
            {"udpTimeout": "5s", "udpStreamTimeout": "2m", "tcpBeLiberal": True},
            {**DEFAULTS, "udp_timeout": "5", "udp_timeout_stream": "120", "tcp_be_liberal": "1"},
            False,
        ),
    ],
)
def test_conntrack_gets_its_timeouts_and_keeps_its_size(
    tmp_path: Path,
    caplog: pytest.LogCaptureFixture,
    section: dict[str, Any],
    written: dict[str, str],
    too_small: bool,
) -> None:
    (tmp_path / "nf_conntrack_max").write_text("131072")
    with caplog.at_level("INFO"):
        conntrack.configure(config.parse({**HEAD, "conntrack": section}).conntrack, 4, tmp_path)
    found = {file.name.removeprefix("nf_conntrack_"): file.read_text() for file in tmp_path.iterdir()}
    assert (found, "holds only" in caplog.text) == ({**written, "max": "131072"}, too_small)


def test_a_broken_file_stops_the_daemon(tmp_path: Path, capfd: pytest.CaptureFixture[str]) -> None:
    path = tmp_path / "config.yaml"
    path.write_text("mode: [")
    assert app.main(["--config", str(path)]) == 1
    assert "not YAML" in capfd.readouterr().err


def test_an_unknown_flag_stops_the_daemon(capfd: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as left:
        app.main(["--confg=x"])
    assert left.value.code == 2
    assert "unknown flag: --confg" in capfd.readouterr().err


def test_the_mode_chooses_the_section_that_counts() -> None:
    sections = {"iptables": {"minSyncPeriod": "2s"}, "nftables": {"minSyncPeriod": "3s"}}
    assert config.parse({**HEAD, **sections, "mode": "iptables"}).min_sync_period == 2.0
    assert config.parse({**HEAD, **sections, "mode": "nftables"}).min_sync_period == 3.0
    assert config.parse({**HEAD, **sections, "mode": "userspace"}).min_sync_period == 2.0, "as kube-proxy did"


def test_flags_set_fields_only_without_a_file(tmp_path: Path) -> None:
    flags = ["--cluster-cidr=10.1.0.0/16", "--masquerade-all", "--iptables-sync-period=5s"]
    made = options.configuration(options.declare_flags().parse(flags))
    assert made == config.Config(cluster_cidrs=("10.1.0.0/16",), masquerade_all=True, sync_period=5.0)
    (tmp_path / "file").write_text(
        json.dumps({**HEAD, "oomScoreAdj": -999, "portRange": "1-2", "healthzBindAddress": ""})
    )
    made = options.configuration(options.declare_flags().parse([flags[0], f"--config={tmp_path}/file"]))
    assert made == config.Config(notes=made.notes, oom_score_adj=-999)
    assert [note.split()[0] for note in made.notes] == ["portRange", "--cluster-cidr"]


@pytest.mark.parametrize(
    ("fields", "mode"),
    [
        ({}, "iptables"),
        ({"mode": "", "nftables": {"masqueradeAll": False, "syncPeriod": "0s"}}, "iptables"),
        ({"iptables": {"masqueradeAll": True}, "nftables": {"masqueradeAll": True}}, "iptables"),
        ({"nftables": {"masqueradeAll": True}}, "iptables"),
        ({"mode": "nftables"}, "nftables"),
    ],
)
def test_no_mode_means_iptables(fields: dict[str, object], mode: str) -> None:
    assert config.parse({**HEAD, **fields}).mode == mode


@pytest.mark.parametrize(
    ("script", "argv", "mode"),
    [
        ("exit 0", [], "iptables"),
        ("exit 2", [], "nftables"),
        (None, [], "nftables"),
        (None, ["--proxy-mode=iptables"], "iptables"),
    ],
)
def test_no_mode_means_nftables_where_iptables_fails(
    script: str | None, argv: list[str], mode: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    if script:
        (tmp_path / "iptables-restore").write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / "iptables-restore").chmod(0o755)
    assert app.usable_configuration(options.declare_flags().parse(argv)).mode == mode


@pytest.mark.parametrize(("minimum", "too_small"), [(0, False), (2 << 20, True)])
def test_many_cores_ask_for_at_most_a_million_connections(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, minimum: int, too_small: bool
) -> None:
    (tmp_path / "nf_conntrack_max").write_text("1048576")
    with caplog.at_level("INFO"):
        conntrack.configure(config.ConntrackOptions(minimum=minimum), 512, tmp_path)
    assert ("holds only" in caplog.text) == too_small
