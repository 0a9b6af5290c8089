"""Clusters on machines: what each host gets, how its machine is reached, and what is wrong with a machine."""

from __future__ import annotations

import io
import json
import os
import re
import shlex
import subprocess
import sys
import tarfile
from base64 import b64encode
from dataclasses import replace
from email.message import Message
from pathlib import Path
from types import SimpleNamespace
from typing import IO, Any
from unittest.mock import Mock
from urllib.error import HTTPError

import pytest
import yaml

from componentbase.virtualtime import VirtualClock
from deploy import topology
from deploy.access.goals import Reporter
from deploy.machines import facts, install, joined, members, plan, podnetwork, scripts, ssh, up
from deploy.machines.installer import services
from deploy.machines.package import Package
from deploy.machines.ssh import MachineError, Remote
from deploy.plan import configs
from deploy.plan.state import State
from deploy.plan.units import Unit, units_for
from deploy.topology import Host, TopologyError
from hardway.cli.table import COMMANDS
from pki import layout
from tests.deploy.machinetopology import DOCUMENT, FAR, GOOD, HOSTS, NETWORK, VALUES
from tests.support import netns

pytestmark = pytest.mark.medium


def test_the_address_of_a_machine_is_that_of_its_url() -> None:
    assert [host.address for host in FAR.hosts] == ["10.0.0.10", "10.0.0.11", "10.0.0.20", "10.0.0.30"]
    assert FAR.outside_server == FAR.server == "https://10.0.0.30:6443"


@pytest.mark.parametrize(
    ("change", "words"),
    [
        ({"runtime": "embedded"}, "runtime: embedded: not supported"),
        ({"controlPlane": "pods"}, "controlPlane: pods: not supported"),
        ({"outside": "127.0.0.1:6443"}, "outside: must be 10.0.0.30:6443"),
        ({"network": {**NETWORK, "loadBalancers": "10.9.0.0/24"}}, "network.loadBalancers: not supported"),
        ({"hosts": [*HOSTS[1:], {**HOSTS[0], "machine": "http://10.0.0.10"}]}, "is not ssh://"),
        (
            {"hosts": [*HOSTS[1:], {"name": "a", "role": "controller", "address": "10.0.0.9"}]},
            "a has no `machine`",
        ),
    ],
)
def test_settings_that_machines_do_not_have_are_refused(change: dict[str, Any], words: str) -> None:
    with pytest.raises(TopologyError, match=words):
        topology.parse({**DOCUMENT, **change})


def test_units_have_the_flags_of_the_local_cluster_but_for_the_cloud() -> None:
    for host in FAR.hosts:
        lab = {unit.name: unit for unit in units_for(FAR, host, cgroup_root="/")}
        for unit in plan.units(FAR, host):
            if unit.name not in plan.OWN:
                left_out = lab[unit.name].flags.keys() - unit.flags.keys()
                assert left_out <= {"cloud-provider"}
                assert unit == replace(lab[unit.name], flags=unit.flags)
        assert "cloudcontroller" not in {unit.name for unit in plan.units(FAR, host)}


def _package(tmp_path: Path, name: str) -> Package:
    inventory, host = layout.generate(tmp_path, FAR.cluster_names()), FAR.host(name)
    files = plan.files(FAR, host, VALUES)
    files |= {
        path: (source.read_bytes(), 0o600) for path, source in plan.credentials(inventory, host).items()
    }
    if host.role == "controller":
        files[plan.WORKER_TEMPLATE] = (joined.template(FAR, "x", "glibc 2.36").encode(), 0o600)
    return Package(host=host, units=plan.units(FAR, host), files=files, images={}, environment=None)


def test_every_file_that_a_unit_names_is_in_the_package(tmp_path: Path) -> None:
    written = {configs.CNI_CONF, "/etc/kubernetes/addons"}
    for host in FAR.hosts:
        package = _package(tmp_path, host.name)
        for unit in package.units:
            named = {word.rpartition("=")[2] for word in unit.argv}
            assert {word for word in named if word.startswith("/etc/")} <= {*package.files, *written}


def test_the_installer_knows_the_place_of_the_encryption_key(tmp_path: Path) -> None:
    assert b"EncryptionConfiguration" in _package(tmp_path, "controller-0").files[install.ENCRYPTION][0]


def test_a_package_has_only_the_keys_of_its_host(tmp_path: Path) -> None:
    keys = {path: path.read_bytes() for path in (tmp_path / "pki").rglob("*-key.pem")}
    packages = {host.name: _package(tmp_path, host.name) for host in FAR.hosts}
    keys = {path: path.read_bytes() for path in (tmp_path / "pki").rglob("*-key.pem")}
    for path, key in keys.items():
        holders = {
            name
            for name, each in packages.items()
            if any(key in content or b64encode(key) in content for content, _ in each.files.values())
        }
        if path.parent.name in packages:
            assert holders <= {path.parent.name}, f"{path.name} is on {holders}"
        if path.name in ("ca-key.pem", "service-account-key.pem", "admin-key.pem"):
            assert holders <= {"controller-0", "controller-1"}
    assert not any(b"PRIVATE KEY" in content for content, _ in packages["balancer"].files.values())


def test_every_key_in_a_package_is_used_there(tmp_path: Path) -> None:
    for host in FAR.hosts:
        files = _package(tmp_path, host.name).files
        named = b"".join(content for content, _ in files.values())
        held = [path for path, (content, _) in files.items() if re.search(rb"PRIVATE KEY|key-data", content)]
        assert [path for path in held if path.encode() not in named] == []
        assert bool(held) == (host.role != "balancer")


def test_a_cluster_is_upgraded_from_the_balancer_to_the_workers(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The order of the hosts in the topology does not matter."""
    reverse, installed = replace(FAR, hosts=FAR.hosts[::-1]), list[str]()
    monkeypatch.setattr(
        up, "Packing", lambda *_: SimpleNamespace(package=lambda host: SimpleNamespace(host=host))
    )
    monkeypatch.setattr(up.Up, "look", lambda *_: {"active": ["x"], "store": True})
    monkeypatch.setattr(up.Up, "install", lambda self, package: installed.append(package.host.name))
    monkeypatch.setattr(up.Up, "goals", lambda self: ())
    assert up.Up(reverse, State("far", tmp_path), Reporter()).run() == []
    assert installed == ["balancer", "controller-1", "controller-0", "worker-0"]


FOUNDER = {"ID": 171, "name": "controller-1", "peerURLs": ["https://10.0.0.11:2380"]}


@pytest.mark.parametrize(
    ("own", "joins", "changes"),
    [
        ([FOUNDER], False, []),
        ([{**FOUNDER, "clientURLs": ["https://10.0.0.11:2379"]}], True, ["remove ab", "add controller-1"]),
        ([{"ID": 171, "peerURLs": FOUNDER["peerURLs"]}], True, []),
        ([], True, ["add controller-1"]),
    ],
    ids=["never ran", "lost its data", "was added before", "was removed before"],
)
def test_a_new_machine_gets_a_new_etcd_member(
    own: list[dict[str, Any]], joins: bool, changes: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    said = []

    def etcdctl(host: Host, *words: str) -> str:
        said.append(" ".join(words[1:3]))
        return json.dumps({"members": [{"ID": 1, "name": host.name, "peerURLs": ["x"]}, *own]})

    monkeypatch.setattr(members, "_etcdctl", etcdctl)
    assert members.replace(FAR.host("controller-1"), [FAR.host("controller-0")]) == joins
    assert said == ["list -w", *changes]


def test_a_new_member_joins_with_the_flags_of_its_service() -> None:
    unit = next(unit for unit in plan.units(FAR, FAR.host("controller-1")) if unit.name == "etcdlite")
    lines = services.joining(plan.service(unit)).splitlines()
    assert lines[:2] == ["[Service]", "ExecStart="] and lines[2].startswith("ExecStart=/")
    assert [line.strip(" \\") for line in lines[-len(unit.argv) :]] == [
        word.replace("state=new", "state=existing") for word in unit.argv
    ]


def test_a_package_is_a_tar_with_all_files_and_their_modes(tmp_path: Path) -> None:
    package, target = _package(tmp_path, "worker-0"), io.BytesIO()
    package.write(target, "far/")
    target.seek(0)
    with tarfile.open(fileobj=target) as tar:
        modes = {info.name: info.mode for info in tar}
    manifest = package.manifest
    assert modes == {
        "far/manifest.json": 0o600,
        "far/install.py": 0o700,
        **{f"far/files{path}": mode for path, mode in manifest["files"].items()},
    }
    assert json.loads(json.dumps(manifest)) == manifest


def test_service_files_quote_what_systemd_would_expand() -> None:
    unit = Unit(name="etcdlite", package="etcdlite", flags={"name": "a b", "x": "100%", "y": "$HOME"})
    text = plan.service(unit)
    assert (
        'python \\\n    -m \\\n    etcdlite \\\n    "--name=a b" \\\n    --x=100%% \\\n    --y=$$HOME\n'
        in text
    )
    assert text.count("ExecStart=") == 1 and "StandardOutput=append:/var/log/etcdlite.log" in text


@pytest.mark.parametrize(
    ("name", "ends"),
    [
        ("controller-0", ["admin@10.0.0.10", "sudo -n sh -c 'echo '\"'\"'a b'\"'\"''"]),
        ("controller-1", ["-p", "2222", "root@10.0.0.11", "echo 'a b'"]),
        ("balancer", ["10.0.0.30", "sudo -n sh -c 'echo '\"'\"'a b'\"'\"''"]),
    ],
)
def test_commands_run_as_root(name: str, ends: list[str]) -> None:
    line = ssh.command_line(FAR.host(name), shlex.join(["echo", "a b"]))
    assert line[-len(ends) :] == ends and line[0] == "ssh"


@pytest.mark.parametrize(
    ("words", "cause"),
    [
        ("root@a: Permission denied (publickey).", "lets eve in with none of your keys"),
        ("ssh: connect to host a port 22: Connection timed out", "does not respond"),
        ("sudo: a password is required", "eve may not use sudo without a password"),
        ("tar: x: Cannot write: No space left on device", "its disk is full"),
        ("something\nelse\n", "else"),
        ("", "without any output"),
    ],
)
def test_a_failed_command_is_explained(words: str, cause: str) -> None:
    assert cause in ssh.explain("eve", words)


def _give(stdin: IO[bytes]) -> None:
    stdin.write(b"x" * 1_000_000)


def test_a_problem_names_the_host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    fake = tmp_path / "ssh"
    fake.write_text("#!/bin/sh\necho 'ssh: connect: Connection refused' >&2\nexit 255\n")
    fake.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(MachineError, match=r"^worker-0: it is reachable, but no ssh server responds$"):
        Remote(FAR.host("worker-0")).run("true", give=_give)


def test_a_login_that_prints_something_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    """Its words would be in every response, also in the parts of a backup."""
    monkeypatch.setattr(up, "ask", lambda *_: "Welcome back!\n{}\n")
    with pytest.raises(MachineError, match=r"^worker-0: .* prints 'Welcome back!'.*\.bashrc"):
        up.facts_of(FAR.host("worker-0"))


HERE = {"machine": "x86_64", "libc": "glibc 2.36", "before": 100.0, "after": 101.0}


@pytest.mark.parametrize(
    ("change", "words"),
    [
        ({}, []),
        ({"machine": "aarch64"}, ["its architecture is aarch64, but this machine's is x86_64"]),
        (
            {"libc": "glibc 2.9"},
            ["its operating system is too old: it has glibc 2.9, but the packed Python needs glibc 2.36"],
        ),
        ({"init": "sh"}, ["its init process is sh, not systemd"]),
        ({"time": 40.0}, ["its clock is 60 s behind"]),
        ({"time": 111.0}, ["its clock is 10 s ahead"]),
        ({"free": {"/opt/hardway": 3 << 20}}, ["/opt/hardway has 3 MB free, and needs 1024"]),
        (
            {"absent": ["runc", "nft"]},
            ["packages are missing: apt-get install --no-install-recommends runc nftables"],
        ),
        ({"host": "worker-0", "ca": "of others"}, [facts.IN_ANOTHER_CLUSTER]),
        ({"obstacles": {"kubelet": "another kubelet", "etcdlite": "another etcd"}}, ["another kubelet"]),
        ({"host": "worker-7"}, ["the machine is already installed as worker-7"]),
        ({"ports": {"10250": "python"}}, ["port 10250, which kubelet needs, is in use by python"]),
        ({"ports": {"10250": "python"}, "active": ["kubelet"]}, []),
    ],
)
def test_what_is_wrong_with_a_machine_is_named(change: dict[str, Any], words: list[str]) -> None:
    host = FAR.host("worker-0")
    assert list(facts.problems(host, plan.units(FAR, host), {**GOOD, **change}, HERE)) == words


def test_a_daemon_that_is_replaced_needs_its_package() -> None:
    real = topology.parse({**DOCUMENT, "units": {"etcdlite": {"exec": "etcd"}}})
    host = real.host("controller-0")
    units = plan.units(real, host)
    assert facts.programs(host, units)["etcd"] == "etcd-server"
    missing = list(facts.problems(host, units, {**GOOD, "absent": ["etcd"]}, HERE))
    assert missing == ["packages are missing: apt-get install --no-install-recommends etcd-server"]
    assert "ExecStart=/usr/bin/env \\\n    etcd \\\n" in plan.service(units[0])


def test_facts_of_this_machine_are_json() -> None:
    source = scripts.inlined(scripts.INSTALL)
    done = subprocess.run(
        ["python3", "-", "facts", "sh", "/nowhere/x"], input=source, capture_output=True, check=True
    )
    found = json.loads(done.stdout)
    assert found.keys() == GOOD.keys() and found["absent"] == ["/nowhere/x"]


def test_a_unit_starts_again_if_a_file_that_it_reads_has_changed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    key, other, config = tmp_path / "a.pem", tmp_path / "a.pem.old", tmp_path / "config"
    for path in (key, other):
        path.write_text("1")
    config.write_text(f"key: {key}\n")
    (tmp_path / "x.service").write_text(f"ExecStart=x --config={config}\n")
    monkeypatch.setattr(services, "UNITS", tmp_path)
    manifest = {"environment": "1", "files": dict.fromkeys(map(str, (key, other, config)), 0)}
    unit = {"name": "x", "python": True}
    before = services.fingerprint(unit, manifest)
    other.write_text("2")
    assert services.fingerprint(unit, manifest) == before
    assert services.fingerprint(unit, {**manifest, "environment": "2"}) != before
    key.write_text("2")
    assert services.fingerprint(unit, manifest) != before


def test_a_unit_that_is_not_ready_says_why(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(services, "active", lambda name: True)
    unit = {"name": "apiserver", "health": "http://127.0.0.1/readyz"}
    for body, words in (
        (b"[+]ping ok\n[-]etcd failed: reason withheld\n[-]informers failed\n", ": etcd, informers"),
        (b"", "responds with 500"),
    ):
        refusal = HTTPError(unit["health"], 500, "", Message(), io.BytesIO(body))
        monkeypatch.setattr("urllib.request.OpenerDirector.open", Mock(side_effect=refusal))
        assert services.problem(unit).endswith(words)


@pytest.mark.parametrize(
    ("load", "starts", "works", "ended"),
    [
        (1.0, {"a": 5.0, "b": 20.0}, False, 15.0),
        (1.0, {"a": 8.0, "b": 16.0}, True, 16.0),  # there was progress
        (6.0, {"a": 5.0, "b": 34.0}, True, 34.0),  # three programs for each processor
        (6.0, {"a": 5.0, "b": 99.0}, False, 35.0),
    ],
)
def test_a_slow_machine_gets_the_time_that_it_needs(
    load: float,
    starts: dict[str, float],
    works: bool,
    ended: float,
    clock: VirtualClock,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The limit is 10 seconds, on two processors. `starts` says when each unit begins to work."""
    monkeypatch.setattr(
        services, "problem", lambda unit: "" if clock.monotonic() >= starts[unit["name"]] else "starts"
    )
    monkeypatch.setattr(os, "getloadavg", lambda: (load, 0.0, 0.0))
    monkeypatch.setattr(os, "cpu_count", lambda: 2)
    assert services.await_units([{"name": name} for name in starts], timeout=10.0) == works
    assert clock.monotonic() == pytest.approx(ended, abs=1.0)


def _node(name: str, cidr: str, address: str) -> dict[str, Any]:
    addresses = [{"type": "Hostname", "address": name}, {"type": "InternalIP", "address": address}]
    return {
        "metadata": {"name": name},
        "spec": {"podCIDR": cidr} if cidr else {},
        "status": {"addresses": addresses},
    }


def test_routes_follow_the_nodes() -> None:
    nodes = [
        _node("a", "10.200.0.0/24", "10.0.0.20"),
        _node("b", "", "10.0.0.21"),
        _node("c", "10.200.2.0/24", "10.0.0.22"),
    ]
    known = podnetwork.ranges(nodes)
    assert known == {"a": ("10.200.0.0/24", "10.0.0.20"), "c": ("10.200.2.0/24", "10.0.0.22")}
    wanted = dict(known.values())
    assert podnetwork.changes(wanted, wanted) == []
    present = {"10.200.2.0/24": "10.0.0.99", "10.200.9.0/24": "10.0.0.29"}
    assert podnetwork.changes(wanted, present) == [
        "route delete 10.200.9.0/24 proto 136",
        "route replace 10.200.0.0/24 via 10.0.0.20 proto 136",
        "route replace 10.200.2.0/24 via 10.0.0.22 proto 136",
    ]


@pytest.mark.parametrize(("filters", "routes"), [(True, 1), (False, 3)])
def test_a_machine_without_the_bridge_filter_routes_between_its_pods(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, filters: bool, routes: int
) -> None:
    monkeypatch.setattr(podnetwork.kernel, "filters_bridges", lambda: filters)
    monkeypatch.setattr(podnetwork, "_present", dict)
    podnetwork.settle([_node("a", "10.200.0.0/24", "10.0.0.20")], "a", tmp_path / "cni")
    assert len(json.loads((tmp_path / "cni").read_text())["plugins"][0]["ipam"]["routes"]) == routes


SETTLE = """
import json, sys
from pathlib import Path
from deploy.machines import podnetwork
podnetwork.prepare("10.200.0.0/16")
podnetwork.prepare("10.200.0.0/16")
for nodes in json.loads(sys.argv[1]):
    podnetwork.settle(nodes, "a", Path(sys.argv[2]))
"""


@pytest.mark.needs("root")
def test_a_machine_gets_its_routes_and_its_cni_configuration(tmp_path: Path) -> None:
    """A second change replaces the routes of the first. Routes of others stay."""
    own, other = _node("a", "10.200.0.0/24", "10.0.0.20"), _node("b", "10.200.1.0/24", "10.0.0.21")
    moved, file = _node("c", "10.200.2.0/24", "10.0.0.22"), tmp_path / "10-bridge.conflist"
    with netns.namespace() as pid:
        enter = ["nsenter", f"--net=/proc/{pid}/ns/net"]
        cable = "link add eth0 type veth peer name eth1\nlink set eth1 up\nlink set eth0 up\n"
        cable += "address add 10.0.0.20/24 dev eth0\n"
        subprocess.run([*enter, "ip", "-batch", "-"], input=cable.encode(), check=True)
        changes = json.dumps([[own], [own, other, moved], [own, moved]])
        done = subprocess.run(
            [*enter, sys.executable, "-c", SETTLE, changes, str(file)],
            capture_output=True,
            text=True,
            check=False,
        )
        assert done.returncode == 0, done.stderr
        routes = subprocess.run([*enter, "ip", "route"], capture_output=True, text=True, check=True).stdout
        rules = subprocess.run([*enter, "nft", "list", "ruleset"], capture_output=True, text=True, check=True)
    assert "10.200.2.0/24 via 10.0.0.22 dev eth0 proto 136" in routes
    assert "10.200.1.0/24" not in routes and "10.0.0.0/24 dev eth0" in routes
    assert rules.stdout.count("masquerade") == 1
    assert json.loads(file.read_text())["plugins"][0]["ipam"]["ranges"] == [[{"subnet": "10.200.0.0/24"}]]


@pytest.mark.needs("root")
def test_with_tunnels_their_agent_sets_the_routes(tmp_path: Path) -> None:
    file = tmp_path / "10-bridge.conflist"
    code = SETTLE.replace("Path(sys.argv[2])", 'Path(sys.argv[2]), "vxlan0"')
    nodes = [_node("a", "10.200.0.0/24", "10.0.0.20"), _node("b", "10.200.1.0/24", "10.0.9.21")]
    with netns.namespace() as pid:
        enter = ["nsenter", f"--net=/proc/{pid}/ns/net"]
        command = [*enter, sys.executable, "-c", code, json.dumps([nodes]), str(file)]
        early = subprocess.run(command, capture_output=True, text=True, check=False)
        assert "vxlan0" in early.stderr and not file.exists()
        cable = "link add vxlan0 mtu 1360 type veth peer name eth1\nlink set vxlan0 up\n"
        subprocess.run([*enter, "ip", "-batch", "-"], input=cable.encode(), check=True)
        subprocess.run(command, check=True)
        assert subprocess.run([*enter, "ip", "route"], capture_output=True, check=True).stdout == b""
    assert json.loads(file.read_text())["plugins"][0]["mtu"] == 1360


def test_with_the_overlay_machines_can_be_in_several_networks() -> None:
    away = {**HOSTS[2], "address": "10.7.0.20"}
    document = {**DOCUMENT, "hosts": [*HOSTS[:2], away, HOSTS[3]]}
    with pytest.raises(
        TopologyError, match=r"10\.7\.0\.20 must be a free .* overlay, machines can be in other"
    ):
        topology.parse(document)
    network = {**NETWORK, "podNetwork": "overlay"}
    far = topology.parse({**document, "network": network})
    for host in far.hosts:
        units = {unit.name: unit.flags for unit in plan.units(far, host)}
        assert ("overlay" in units) == (host.role != "balancer")
        if host.role != "balancer":
            assert "10.7.0.20" in units["overlay"]["tunnel-ends"].split(",")
            assert units["overlay"]["node-ip"] == host.address
            assert units["podnetwork"]["tunnels"] == "vxlan0"
    inside = {**away, "address": "10.200.3.4"}
    with pytest.raises(TopologyError, match=r"10\.200\.3\.4 is in the pod or Service range"):
        topology.parse({**document, "network": network, "hosts": [*HOSTS[:2], inside, HOSTS[3]]})


def test_a_command_that_machines_lack_is_refused_by_name(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    from hardway.cli import app

    file = tmp_path / "far.yaml"
    file.write_text(yaml.safe_dump(DOCUMENT))
    assert app.main(["--topology", str(file), "--state", str(tmp_path / "s"), "lab", "03"]) == 1
    assert "lab: not supported yet for a cluster on machines" in capsys.readouterr().err


PAGE = (Path(__file__).parents[2] / "docs/machines.md").read_text()


def test_the_page_has_a_valid_topology_and_all_packages() -> None:
    block = re.search(r"^```yaml\n(.*?)^```$", PAGE, re.DOTALL | re.MULTILINE)
    assert block is not None and topology.parse(yaml.safe_load(block[1])).on_machines
    for role, programs in facts.PROGRAMS.items():
        names = " ".join(dict.fromkeys(programs.values()))
        assert f"`{names}`" in re.sub(r"\n\s+", " ", PAGE), role


def test_the_page_names_each_command_that_is_refused() -> None:
    refused = [name for name, command in COMMANDS.items() if not (command.machines or command.alone)]
    limits = PAGE.partition("## Limits")[2]
    assert {name for name in refused if f"`{name}`" not in limits} == set()
