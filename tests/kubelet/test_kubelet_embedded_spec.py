"""From CRI requests to the OCI configurations that runc gets."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from kubelet.cri.interface import RuntimeFailure
from kubelet.cri.pb import api_pb2 as pb
from kubelet.embedded import isolation, seccomp, spec
from kubelet.embedded.accounts import Accounts
from kubelet.embedded.isolation import Privileges
from kubelet.embedded.mounts import Bind, Device

ROOT = Privileges()
NO_CGROUPS = Privileges(cgroup_version=0)
ONE_USER = Privileges(ids=1, cgroup_version=0, lowest_oom_score=100)
FACTS = spec.Facts(image={"Cmd": ["sh"]}, accounts=Accounts(), hostname="p", cgroup="/pod/c", holder_pid=7)
DISK = Device("/dev/loop3", "/disk", "r", "b", 7, 3, 0o660, 0, 6)
DEFAULT = spec.DEFAULT_CAPABILITIES


def request(**security: Any) -> pb.ContainerConfig:
    context = pb.LinuxContainerSecurityContext(**security)
    return pb.ContainerConfig(linux=pb.LinuxContainerConfig(security_context=context))


@pytest.mark.parametrize(
    ("add", "drop", "privileges", "expected"),
    [
        ([], [], ROOT, DEFAULT),
        (["net_admin"], ["CAP_CHOWN"], ROOT, DEFAULT - {"CHOWN"} | {"NET_ADMIN"}),
        (["NET_ADMIN"], ["ALL"], ROOT, {"NET_ADMIN"}),
        (["ALL"], ["ALL"], ROOT, set()),
        (["ALL"], ["KILL"], Privileges(capabilities=frozenset({"KILL", "BPF"})), {"BPF"}),
        ([], [], NO_CGROUPS, DEFAULT - {"MKNOD"}),
        (["MKNOD"], [], ONE_USER, DEFAULT),  # in a user namespace, it creates no device
    ],
)
def test_capabilities(add: list[str], drop: list[str], privileges: Privileges, expected: set[str]) -> None:
    wanted = request(capabilities={"add_capabilities": add, "drop_capabilities": drop})
    sets = spec.for_container(wanted, FACTS, privileges)["process"]["capabilities"]
    names = sorted(f"CAP_{name}" for name in expected)
    assert sets == {"bounding": names, "permitted": names, "effective": names}


@pytest.mark.parametrize(
    ("wanted", "binds", "message"),
    [
        (request(capabilities={"add_capabilities": ["FLY"]}), [], "CAP_FLY"),
        (request(capabilities={"add_capabilities": ["MKNOD"]}), [], "MKNOD is not supported"),
        (pb.ContainerConfig(devices=[pb.Device(permissions="r")]), [], "read-only devices are not supported"),
        (pb.ContainerConfig(CDI_devices=[pb.CDIDevice(name="a/b=c")]), [], "a/b=c: CDI is not supported"),
        (request(), [Bind("/", "/m", propagation=pb.PROPAGATION_BIDIRECTIONAL)], "/m: Bidirectional"),
    ],
)
def test_what_is_not_supported_is_refused_by_name(
    wanted: pb.ContainerConfig, binds: list[Bind], message: str
) -> None:
    with pytest.raises(RuntimeFailure, match=message):
        spec.for_container(wanted, replace(FACTS, binds=binds), NO_CGROUPS)


@pytest.mark.parametrize(
    ("linux", "privileges", "ports", "groups"),
    [
        ({}, ROOT, "0", "0 2147483647"),
        ({}, Privileges(ids=65537), "0", "0 65536"),
        ({}, ONE_USER, "0", "0 0"),
        ({"sysctls": {"net.ipv4.ip_unprivileged_port_start": "443"}}, ROOT, "443", "0 2147483647"),
        ({"security_context": {"namespace_options": {"network": pb.NODE}}}, ROOT, None, None),
    ],
)
def test_any_user_may_listen_and_ping_in_a_pods_own_network(
    linux: dict[str, Any], privileges: Privileges, ports: str | None, groups: str | None
) -> None:
    sysctls = spec.for_sandbox("id", pb.PodSandboxConfig(linux=linux), "/", privileges)["linux"]["sysctl"]
    assert sysctls.get("net.ipv4.ip_unprivileged_port_start") == ports
    assert sysctls.get("net.ipv4.ping_group_range") == groups


@pytest.mark.parametrize(
    ("security", "words"),
    [({"run_as_user": {"value": 65537}}, "user 65537"), ({"supplemental_groups": [65537]}, "group 65537")],
)
def test_an_id_beyond_the_accounts_range_is_refused_by_name(security: dict[str, Any], words: str) -> None:
    spec.for_container(request(**security), FACTS, Privileges(ids=65538))
    with pytest.raises(RuntimeFailure, match=f"{words} is not supported .* end at 65536.* /etc/subuid"):
        spec.for_container(request(**security), FACTS, Privileges(ids=65537))


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ({"pid": pb.CONTAINER}, "mount /proc/7/ns/net /proc/7/ns/uts /proc/7/ns/ipc pid cgroup"),
        ({"pid": pb.POD, "network": pb.NODE}, "mount /proc/7/ns/ipc /proc/7/ns/pid cgroup"),
        ({"pid": pb.TARGET, "network": pb.NODE, "ipc": pb.NODE}, "mount /proc/9/ns/pid cgroup"),
        ({"pid": pb.NODE, "network": pb.NODE, "ipc": pb.NODE}, "mount cgroup"),
    ],
)
def test_namespaces(options: dict[str, int], expected: str) -> None:
    config = spec.for_container(request(namespace_options=options), replace(FACTS, target_pid=9), ROOT)
    assert [each.get("path", each["type"]) for each in config["linux"]["namespaces"]] == expected.split()


def test_outer_mounts_come_first_and_replace_defaults() -> None:
    binds = [Bind("/1", "conf/sub"), Bind("/2", "//conf/./"), Bind("/dev", "/dev/")]
    config = spec.for_container(request(), replace(FACTS, binds=binds), ROOT)
    targets = [each["destination"] for each in config["mounts"]]
    assert targets == ["/proc", "/sys", "/sys/fs/cgroup", "/conf", "/dev", "/conf/sub"]


def test_only_the_given_devices_are_allowed() -> None:
    linux = spec.for_container(request(), replace(FACTS, devices=[DISK]), ROOT)["linux"]
    assert [each["path"] for each in linux["devices"]] == ["/disk"]
    assert linux["resources"]["devices"] == [
        {"allow": False, "access": "rwm"},
        {"allow": True, "type": "b", "major": 7, "minor": 3, "access": "r"},
    ]


def test_runc_is_asked_for_nothing_that_an_ordinary_user_lacks() -> None:
    config = spec.for_container(request(run_as_user={"value": 5}), replace(FACTS, devices=[DISK]), ONE_USER)
    assert config["process"]["user"] == {"uid": 0, "gid": 0}
    assert config["process"]["oomScoreAdj"] == 100
    assert not config["linux"].keys() & {"cgroupsPath", "resources"}
    assert config["linux"]["devices"] == []
    assert config["mounts"][-1]["source"] == "/dev/loop3"


def test_limits_of_a_missing_controller_are_left_out() -> None:
    wanted = pb.LinuxContainerResources(cpu_shares=9, memory_limit_in_bytes=8, unified={"memory.high": "1"})
    assert spec.resources(wanted, Privileges(controllers=frozenset({"cpu"}))) == {"cpu": {"shares": 9}}
    assert spec.resources(wanted, ROOT) == {
        "cpu": {"shares": 9},
        "memory": {"limit": 8},
        "unified": {"memory.high": "1"},
    }


@pytest.mark.usefixtures("cgroups_in_folders")
def test_runc_can_use_only_complete_cgroups(tmp_path: Path) -> None:
    assert isolation.writable_cgroups(tmp_path / "absent")[0] == 0
    (tmp_path / "cpu").mkdir()
    assert isolation.writable_cgroups(tmp_path)[0] == 0
    (tmp_path / "devices").mkdir()
    assert isolation.writable_cgroups(tmp_path) == (1, {"cpu", "devices"})
    (tmp_path / "cgroup.controllers").write_text("cpu io\n")
    assert isolation.writable_cgroups(tmp_path) == (2, {"cpu", "io"})


@pytest.mark.parametrize(
    ("call", "argument", "capability", "blocked"),
    [
        *((call, 0, "SYS_TIME", True) for call in ("unshare", "mount", "setns", "bpf", "clone3")),
        *((call, 0, "SYS_ADMIN", False) for call in ("unshare", "mount", "setns", "bpf", "clone3")),
        ("pivot_root", 0, "SYS_ADMIN", True),
        ("settimeofday", 0, "SYS_TIME", False),
        ("clone", 0x3D0F00, "", False),  # a thread
        ("clone", 0x10000011, "", True),  # a user namespace
        *(("personality", value, "", False) for value in (0, 8, 0x20000, 0x20008, 0xFFFFFFFF)),
        *(("personality", value, "", True) for value in (1, 0x40000, 0x80040000, 0xFFFFFFF7)),
    ],
)
def test_the_default_seccomp_profile(call: str, argument: int, capability: str, blocked: bool) -> None:
    rules = [rule for rule in seccomp.profile("x86_64", [capability])["syscalls"] if call in rule["names"]]
    matches = [
        all(argument & each["value"] == each["valueTwo"] for each in rule.get("args", ())) for rule in rules
    ]
    assert any(matches) == blocked
