"""Parts of the embedded runtime that need no containers: log lines, images, specifications, and the network
without plugins.
"""

from __future__ import annotations

import asyncio
import json
import signal
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

import pytest

from componentbase import linux
from kubelet.cri.interface import RuntimeFailure
from kubelet.cri.pb import api_pb2 as pb
from kubelet.embedded import isolation, network, spec
from kubelet.embedded.accounts import Accounts, Identity, identity
from kubelet.embedded.crilog import LINE_LIMIT, Lines
from kubelet.embedded.endpoint import parse_endpoint
from kubelet.embedded.images import ImageStore
from kubelet.embedded.network import Bridge, PodLink
from kubelet.embedded.records import Records
from tests.kubelet import containerd
from tests.support.netns import namespace

NOW = 1_700_000_000_123_456_789


def test_a_container_of_the_first_format_gets_the_newer_fields(tmp_path: Path) -> None:
    about = {"created_at": NOW, "sandbox": "s", "log": "", "image": "i"}
    Records(tmp_path).add_container("old", pb.ContainerConfig(), about)
    Records(tmp_path).add_container(
        "new", pb.ContainerConfig(), about | {"trees": {"i": "/t"}, "stop_signal": 3}
    )
    records = Records(tmp_path)
    records.load()
    assert records.trees_in_use() == {Path("/t")}
    signals = {name: each.about["stop_signal"] for name, each in records.containers.items()}
    assert signals == {"old": signal.SIGTERM, "new": signal.SIGQUIT}


# -- logs


def test_lines_are_stamped_and_named_by_their_stream() -> None:
    lines = Lines("stderr")
    assert list(lines.feed(b"one\ntw", NOW)) == [b"2023-11-14T22:13:20.123456789Z stderr F one\n"]
    assert list(lines.feed(b"o\r\n\n", NOW)) == [
        b"2023-11-14T22:13:20.123456789Z stderr F two\n",
        b"2023-11-14T22:13:20.123456789Z stderr F \n",
    ]
    assert list(lines.finish(NOW)) == []


def test_a_long_line_is_logged_in_parts_and_nothing_is_lost() -> None:
    lines = Lines("stdout")
    text = bytes(65 + index % 26 for index in range(3 * LINE_LIMIT + 5))
    out = [line for at in range(0, len(text), 1000) for line in lines.feed(text[at : at + 1000], NOW)]
    out += lines.feed(b"\nrest", NOW)
    out += lines.finish(NOW)
    tags = [line.split(b" ", 3)[2] for line in out]
    assert tags == [b"P", b"P", b"P", b"F", b"P"]
    assert b"".join(line.split(b" ", 3)[3].rstrip(b"\n") for line in out[:4]) == text
    assert out[4].endswith(b" P rest\n")


# -- images


def test_an_archive_is_an_image_that_is_present(tmp_path: Path) -> None:
    (tmp_path / "archives").mkdir()
    (tmp_path / "archives" / "a.tar").write_bytes(containerd.oci_image(containerd.IMAGE, ["sh"]))
    (tmp_path / "archives" / "broken.tar").write_bytes(b"no archive")
    store = ImageStore(tmp_path / "store", tmp_path / "archives")
    image = store.find("busybox:1.36")
    assert image is not None
    assert store.find(image.id) == store.find(f"docker.io/library/busybox@{image.digest}") == image
    unpacked = store.tree(image)
    assert (unpacked / "bin" / "sh").readlink() == Path("busybox")
    store.remove(image.id)
    assert store.find("busybox:1.36") is None
    assert not unpacked.exists()
    assert store.restore("busybox:1.36") == image
    assert store.present() == [image]
    assert store.restore("busybox:9") is None


# -- what a container is


ACCOUNTS = Accounts(
    passwd="root:x:0:0:root:/root:/bin/sh\nweb:x:33:44::/srv:/bin/false\n",
    group="root:x:0:\nweb:x:44:\nlog:x:7:web,other\n",
)


def context(**fields: object) -> pb.LinuxContainerSecurityContext:
    made = pb.LinuxContainerSecurityContext()
    for name, value in fields.items():
        if name in ("run_as_user", "run_as_group"):
            getattr(made, name).value = value
        elif name == "supplemental_groups":
            made.supplemental_groups.extend(value)  # type: ignore[arg-type]
        else:
            setattr(made, name, value)
    return made


@pytest.mark.parametrize(
    ("given", "user", "expected"),
    [
        (context(), "", Identity(0, 0, (0,), "/root")),
        (context(), "web", Identity(33, 44, (44, 7), "/srv")),
        (context(), "33:log", Identity(33, 7, (7,), "/srv")),
        (context(), "1000:1000", Identity(1000, 1000, (1000,), "/")),
        (context(run_as_user=5, supplemental_groups=[9]), "web", Identity(5, 0, (0, 9), "/")),
        (context(run_as_username="web", run_as_group=8), "", Identity(33, 8, (8, 7), "/srv")),
    ],
)
def test_identity(given: pb.LinuxContainerSecurityContext, user: str, expected: Identity) -> None:
    assert identity(given, {"User": user}, ACCOUNTS) == expected


def test_a_user_that_the_image_does_not_know_is_refused() -> None:
    with pytest.raises(RuntimeFailure, match="no user nobody"):
        identity(context(run_as_username="nobody"), {}, ACCOUNTS)


@pytest.mark.parametrize(
    ("config", "argv"),
    [
        (pb.ContainerConfig(), ["/entry", "-x"]),
        (pb.ContainerConfig(args=["-y"]), ["/entry", "-y"]),
        (pb.ContainerConfig(command=["sh"]), ["sh"]),
        (pb.ContainerConfig(command=["sh"], args=["-y"]), ["sh", "-y"]),
    ],
)
def test_the_pods_command_goes_over_the_images(config: pb.ContainerConfig, argv: list[str]) -> None:
    assert spec.command(config, {"Entrypoint": ["/entry"], "Cmd": ["-x"]}) == argv


def test_a_wrong_endpoint_is_refused() -> None:
    for endpoint in ("embedded:///x", "embedded://x/y?images=/i", "embedded:///x?images=/i&colour=red"):
        with pytest.raises(ValueError, match="must be embedded:///"):
            parse_endpoint(endpoint)


def test_the_accounts_of_an_image_are_its_own(tmp_path: Path) -> None:
    (tmp_path / "real").mkdir()
    (tmp_path / "real" / "passwd").write_text("web:x:33:44::/srv:/bin/false\n")
    (tmp_path / "real" / "group").symlink_to("/etc/group")
    (tmp_path / "etc").symlink_to("/real")
    assert Accounts.of(tmp_path) == Accounts("web:x:33:44::/srv:/bin/false\n", "")


def test_what_is_not_isolated_is_reported() -> None:
    assert isolation.count_ids("0 1000 1\n1 100000 65536\n") == 65537
    assert isolation.count_ids("         0       1000          1\n") == 1
    poor = isolation.lacking(isolation.Privileges(cgroup_version=0, ids=1))
    rich = isolation.lacking(isolation.Privileges())
    assert set(poor) - set(rich) == {isolation.NO_LIMITS, isolation.ONE_IDENTITY}
    assert any("AppArmor" in message for message in rich)


# -- the network without plugins


CONFLIST = {
    "name": "n",
    "plugins": [
        {
            "type": "bridge",
            "bridge": "cni0",
            "hairpinMode": True,
            "ipam": {"type": "host-local", "ranges": [[{"subnet": "10.9.0.0/29"}]]},
        },
        {"type": "portmap"},
    ],
}
LINK = PodLink("abcdef0123456789", 42, "p", "ns")


def test_addresses_are_given_once_and_given_back(tmp_path: Path) -> None:
    bridge = Bridge(CONFLIST, tmp_path)
    given = [bridge.lease(f"s{number}") for number in range(5)]
    assert given == [f"10.9.0.{number}" for number in range(2, 7)]
    with pytest.raises(OSError, match=r"no IP addresses available in 10\.9\.0\.0/29"):
        bridge.lease("s6")
    bridge.release("s2")
    assert bridge.lease("s7") == "10.9.0.4"


def test_a_pod_is_cabled_to_the_bridge(tmp_path: Path) -> None:
    bridge = Bridge(CONFLIST, tmp_path)
    assert network.host_plan(bridge, LINK)[1] == "address add 10.9.0.1/29 dev cni0"
    assert network.cable_plan(bridge, LINK)[0] == "link add vethabcdef01 type veth peer name eth0 netns 42"
    assert "link set vethabcdef01 type bridge_slave hairpin on" in network.cable_plan(bridge, LINK)
    bridge.mtu = 1450
    cable = "link add vethabcdef01 mtu 1450 type veth peer name eth0 mtu 1450 netns 42"
    assert network.cable_plan(bridge, LINK)[0] == cable
    assert network.pod_plan(bridge, "10.9.0.2/29")[-1] == "route add 0.0.0.0/0 via 10.9.0.1 dev eth0 onlink"


def test_a_pod_has_the_hardware_address_of_the_last_pod_with_its_ip(tmp_path: Path) -> None:
    plan = network.pod_plan(Bridge(CONFLIST, tmp_path), "10.9.0.2/29")
    assert plan.index("link set eth0 address 02:68:0a:09:00:02") < plan.index("link set eth0 up")


def test_the_gateway_has_a_hardware_address_of_its_own(tmp_path: Path) -> None:
    assert (
        network.host_plan(Bridge(CONFLIST, tmp_path), LINK)[0]
        == "link add cni0 address 02:68:0a:09:00:01 type bridge"
    )


def test_a_failed_add_is_deleted_by_all_plugins(tmp_path: Path) -> None:
    (tmp_path / "10.conflist").write_text(json.dumps({**CONFLIST, "cniVersion": "0.4.0"}))
    for name, code in (("bridge", 0), ("portmap", 1)):
        (tmp_path / name).write_text(
            f"#!/bin/sh\necho $CNI_COMMAND {name} >> {tmp_path}/calls; exit {code}\n"
        )
        (tmp_path / name).chmod(0o755)
    with pytest.raises(RuntimeFailure, match=r'"portmap" failed \(add\)'):
        asyncio.run(network.PodNetwork(tmp_path, tmp_path, tmp_path).connect(LINK))
    assert (tmp_path / "calls").read_text().splitlines() == [
        "ADD bridge",
        "ADD portmap",
        "DEL portmap",
        "DEL bridge",
    ]


@pytest.mark.parametrize(
    ("line", "named"),
    [
        ("chown: changing ownership of '/data': Invalid argument", True),
        ('error: failed switching to "postgres": operation not permitted', True),
        ("initdb: error: cannot be run as root", True),
        ('nginx: [emerg] chown("/var/cache/nginx/client_temp", 101) failed (22: Invalid argument)', True),
        ("tar: index.php: Cannot change ownership to uid 33, gid 33: Invalid argument", True),
        ("(22)Invalid argument: AH02156: setgid: unable to set group id to Group 33", True),
        ("su: can't set groups: Operation not permitted", True),
        ("can't run as root without the -u switch", True),
        ("can not run elasticsearch as root", True),
        ("open /data: invalid argument", False),
    ],
)
def test_a_program_that_needs_more_users_gets_a_hint(tmp_path: Path, line: str, named: bool) -> None:
    assert isolation.cause_in(tmp_path / "log") == ""
    (tmp_path / "log").write_text(f"{'x' * 5000}\n{line}\n")
    assert ("uidmap" in isolation.cause_in(tmp_path / "log")) == named
    assert "uidmap" in isolation.cause_in(tmp_path / "log", user="999")


def test_other_networks_need_the_plugins(tmp_path: Path) -> None:
    vlan = {"name": "n", "plugins": [{"type": "macvlan", "ipam": {"type": "dhcp"}}]}
    with pytest.raises(ValueError, match="only bridge with host-local is supported"):
        Bridge(vlan, tmp_path)
    tuned = {"name": "n", "plugins": [CONFLIST["plugins"][0], {"type": "tuning"}]}  # type: ignore[index]
    with pytest.raises(ValueError, match="plugin tuning is not installed"):
        Bridge(tuned, tmp_path)
    mapped = replace(LINK, ports=({"hostPort": 80},))
    with pytest.raises(ValueError, match="hostPort needs the CNI plugin portmap"):
        asyncio.run(Bridge(CONFLIST, tmp_path).add(mapped))


@pytest.mark.needs("root", "ipv6")
def test_the_node_takes_no_router_advertisements_from_pods(tmp_path: Path) -> None:
    plugin = {"type": "bridge", "ipam": {"type": "host-local", "subnet": "10.200.0.0/24"}}
    bridge = Bridge({"name": "pods", "plugins": [plugin]}, tmp_path)

    def connect(node: int, pod: int) -> str:
        linux.join(f"/proc/{node}/ns/net")
        asyncio.run(bridge.add(PodLink(sandbox="a" * 64, pid=pod, namespace="default", name="p")))
        return Path("/proc/sys/net/ipv6/conf/cni0/accept_ra").read_text()

    with namespace() as node, namespace() as pod, ThreadPoolExecutor(1) as thread:
        assert thread.submit(connect, node, pod).result() == "0\n"
