"""The hosts that `hardway up` plans pass the CIS Kubernetes Benchmark. This needs no running cluster."""

from __future__ import annotations

import os
import re
from pathlib import Path

import pytest
import yaml

from deploy import ROOT
from deploy.bringup.plan import Plan
from deploy.hosts import start as hosts
from deploy.hosts.files import write_files
from deploy.hosts.start import HostPlan
from deploy.plan import configs
from deploy.plan.configs import Machine
from deploy.plan.state import State
from deploy.topology import TOPOLOGIES, Host, load
from etcdlite.wal.disk import PosixDisk
from tests.deploy import benchmark
from tests.support.keys import write_keys

TOPOLOGY = load(TOPOLOGIES / "lab.yaml")
MACHINE = Machine(restrict_oom=False)


@pytest.fixture(scope="module")
def made(tmp_path_factory: pytest.TempPathFactory) -> Plan:
    """The directories of the hosts, as they are when the hosts start."""
    run = Plan(TOPOLOGY, State("lab", tmp_path_factory.mktemp("state")))
    write_keys(run.state.root, TOPOLOGY.cluster_names())
    old = os.umask(0o022)
    for host in TOPOLOGY.hosts:
        hosts.prepare(run.state, HostPlan(host=host, units=(), files=run.files(host, MACHINE)))
    os.umask(old)
    return run


@pytest.mark.parametrize("host", TOPOLOGY.hosts, ids=lambda host: host.name)
def test_flags_and_configuration(made: Plan, host: Host) -> None:
    etc = made.state.host(host.name) / "etc"
    flags = {unit.name: unit.flags for unit in made.units(host)}
    assert list(benchmark.flag_flaws(host, flags)) == []
    read = benchmark.setting_flaws(
        host, lambda path: yaml.safe_load((etc / path.removeprefix("/etc/")).read_text())
    )
    assert list(read) == []


@pytest.mark.needs("root")
@pytest.mark.parametrize("host", TOPOLOGY.hosts, ids=lambda host: host.name)
def test_owners_and_modes(made: Plan, host: Host, tmp_path: Path) -> None:
    base = made.state.host(host.name)
    (tmp_path / "etc").symlink_to(base / "etc")
    (tmp_path / "var").mkdir()
    (tmp_path / "var/lib").symlink_to(base / "var-lib")
    if host.role == "controller":
        PosixDisk(base / "var-lib/etcd").make_folder("member")
    elif host.role == "worker":
        name = configs.CNI_CONF.removeprefix("/etc")
        write_files(base / "etc", {name: (b"{}", configs.mode(configs.CNI_CONF))})
    assert list(benchmark.file_flaws(host, tmp_path)) == []


def test_an_etcd_directory_that_was_open_is_closed_at_the_next_start(made: Plan) -> None:
    store = made.state.host("controller-0") / "var-lib/etcd"
    store.mkdir(exist_ok=True)
    store.chmod(0o755)
    hosts.prepare(made.state, HostPlan(host=TOPOLOGY.host("controller-0"), units=(), files={}))
    assert store.stat().st_mode & 0o777 == 0o700


SIZES = {"1.1": 21, "1.2": 30, "1.3": 7, "1.4": 2, "2": 7, "3.1": 3, "3.2": 2, "4.1": 10, "4.2": 14, "4.3": 1}
"""The number of checks in each group of the benchmark."""


def checks(text: str) -> list[str]:
    """The checks in the tables of the page, as `1.2.3`."""
    found = []
    for group, numbers in re.findall(r"^\| ([\d.]+)[^|]*\| ([\d, -]+) \|", text, re.M):
        for part in numbers.split(", "):
            first, _, last = part.partition("-")
            found += [f"{group}.{number}" for number in range(int(first), int(last or first) + 1)]
    return found


def test_the_page_lists_every_check_once() -> None:
    section = (ROOT / "docs/reports.md").read_text().partition("## CIS benchmark")[2]
    passed, _, others = section.partition("checks do not apply")
    everything = [f"{group}.{number}" for group, size in SIZES.items() for number in range(1, size + 1)]
    assert sorted(checks(passed) + checks(others)) == sorted(everything)
    tables = (benchmark.FLAGS, benchmark.FILES, benchmark.SETTINGS)
    tested = {number for table in tables for check in table for number in check.number.split()}
    # Two are about the contents of files, which tests of these files cover.
    assert set(checks(passed)) - tested == {"1.2.28", "3.2.2"}
