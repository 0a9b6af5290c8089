"""The registries of a topology, as configuration files for containerd."""

from __future__ import annotations

import copy
import tomllib
from pathlib import Path
from typing import Any

import pytest
import yaml

from deploy.bringup import registries
from deploy.images.substitutes import OTHER_REGISTRIES
from deploy.topology import TOPOLOGIES, Registry, TopologyError, parse

TOPOLOGY: dict[str, Any] = yaml.safe_load((TOPOLOGIES / "lab.yaml").read_text())
DIRECTORY = registries.CERTS_D
CERTIFICATE = b"-----BEGIN CERTIFICATE-----\n"


def parsed(section: object) -> dict[str, Registry]:
    return dict(parse({**copy.deepcopy(TOPOLOGY), "registries": section}).registries)


def test_each_registry_has_a_file_that_containerd_understands(tmp_path: Path) -> None:
    (tmp_path / "ca.pem").write_bytes(CERTIFICATE)
    found = registries.files(
        parsed(
            {
                "docker.io": {"mirrors": ["https://one.example.org", "http://two.example.org:5000"]},
                "example.org:5000": {"plainHTTP": True},
                "own.example.org": {"ca": str(tmp_path / "ca.pem"), "mirrors": ["https://three.example.org"]},
            }
        )
    )
    authority = f"{DIRECTORY}/own.example.org/ca.pem"
    assert found.pop(authority) == (CERTIFICATE, 0o644)
    documents = {path: tomllib.loads(content.decode()) for path, (content, _) in found.items()}
    pulls = {"capabilities": ["pull", "resolve"]}
    assert documents == {
        f"{DIRECTORY}/docker.io/hosts.toml": {
            "server": "https://registry-1.docker.io",
            "host": {"https://one.example.org": pulls, "http://two.example.org:5000": pulls},
        },
        f"{DIRECTORY}/example.org:5000/hosts.toml": {"server": "http://example.org:5000", "host": {}},
        f"{DIRECTORY}/own.example.org/hosts.toml": {
            "server": "https://own.example.org",
            "ca": authority,
            "host": {"https://three.example.org": {**pulls, "ca": authority}},
        },
    }


@pytest.mark.parametrize(
    ("section", "message"),
    [
        ({"https://example.org": {}}, "registries.https://example.org: must be a host"),
        ({"../x": {}}, r"registries.\.\./x: must be a host"),
        ({"example.org": {"mirror": "x"}}, r"registries.example.org.mirror: unknown field"),
        ({"example.org": {"mirrors": {"a": "https://x"}}}, "mirrors: must be a list"),
        ({"example.org": {"mirrors": ["x"]}}, r"mirrors\[0\]: must be a URL"),
        ({"example.org": {"mirrors": ['https://x"]']}}, r"mirrors\[0\]: must be a URL"),
        ({"example.org": {"ca": "ca.pem"}}, "ca: must be the full path of a file"),
        ({"example.org": {"plainHTTP": "yes"}}, "plainHTTP: must be true or false"),
        ({"example.org": []}, "must be a mapping"),
    ],
)
def test_mistakes_are_refused_by_name(section: object, message: str) -> None:
    with pytest.raises(TopologyError, match=message):
        parsed(section)


def test_an_authority_that_cannot_be_used_is_named(tmp_path: Path) -> None:
    file = tmp_path / "ca.pem"
    section = {"example.org": {"ca": str(file)}}
    with pytest.raises(TopologyError, match=r"registries.example.org.ca: .*No such file"):
        registries.files(parsed(section))
    file.write_bytes(b"\x30\x82")
    with pytest.raises(TopologyError, match="no certificate in PEM format"):
        registries.files(parsed(section))


def test_what_the_topology_drops_goes_and_what_was_made_by_hand_stays(tmp_path: Path) -> None:
    registries.settle(tmp_path, registries.files(parsed({"a.org": {}, "b.org": {}})))
    by_hand = tmp_path / DIRECTORY.lstrip("/") / "c.org/hosts.toml"
    by_hand.parent.mkdir()
    by_hand.write_text('server = "http://c.org"\n')
    registries.settle(tmp_path, registries.files(parsed({"b.org": {"plainHTTP": True}})))
    assert sorted(path.name for path in by_hand.parent.parent.iterdir()) == ["b.org", "c.org"]


def test_only_the_named_servers_are_not_verified() -> None:
    entry = {"mirrors": ["https://one.test:8443", "https://two.test"], "skipVerify": ["one.test:8443"]}
    document = tomllib.loads(registries.hosts_toml(parsed({"a.org": entry})["a.org"]))
    assert [url for url, host in document["host"].items() if host.get("skip_verify")] == entry["mirrors"][:1]
    assert "skip_verify" not in document


@pytest.mark.parametrize("shared", [DIRECTORY, f"{DIRECTORY}/docker.io"])
def test_a_shared_folder_is_left_as_it_is(tmp_path: Path, shared: str) -> None:
    folder = tmp_path / shared.lstrip("/")
    folder.mkdir(parents=True)
    registries.configure(tmp_path, parse(TOPOLOGY), [shared])
    assert not any(folder.iterdir())


def configured(root: Path, **changes: object) -> dict[str, Any]:
    """The documents of a node by registry, after `up`."""
    registries.configure(root, parse({**TOPOLOGY, **changes}))
    found = (root / DIRECTORY.lstrip("/")).glob("*/hosts.toml")
    return {path.parent.name: tomllib.loads(path.read_text()) for path in found}


def test_nodes_find_the_gateways_registries(tmp_path: Path) -> None:
    assert configured(tmp_path) == {
        "localhost:5000": {"server": "http://10.240.0.1:5000", "host": {}},
        "docker.io": {"server": "http://10.240.0.1:5001", "host": {"https://registry-1.docker.io": {}}},
        "hardway.internal": {
            "server": "http://10.240.0.1:5001/v2/hardway",
            "override_path": True,
            "host": {},
        },
        **{
            name: {
                "server": f"http://10.240.0.1:5001/v2/{name}",
                "override_path": True,
                "host": {f"https://{name}": {}},
            }
            for name in OTHER_REGISTRIES
        },
    }
    assert set(configured(tmp_path, localRegistry=5555)) == {
        "localhost:5555",
        "docker.io",
        "hardway.internal",
        *OTHER_REGISTRIES,
    }
    assert set(configured(tmp_path, localRegistry="none")) == {
        "docker.io",
        "hardway.internal",
        *OTHER_REGISTRIES,
    }


def test_the_topologys_own_registries_come_first(tmp_path: Path) -> None:
    (tmp_path / "ca.pem").write_bytes(CERTIFICATE)
    public = {"mirrors": ["https://one.example.org"], "ca": str(tmp_path / "ca.pem")}
    found = configured(tmp_path, registries={"docker.io": public, "localhost:5000": {"plainHTTP": True}})
    assert found["localhost:5000"]["server"] == "http://localhost:5000"
    hosts = found["docker.io"]["host"]
    assert list(hosts) == ["https://one.example.org", "https://registry-1.docker.io"]
    assert {each["ca"] for each in hosts.values()} == {f"{DIRECTORY}/docker.io/ca.pem"}


@pytest.mark.parametrize("file", ["docker.io/hosts.toml", "docker.io/ca.crt", "_default/hosts.toml"])
def test_substitute_images_give_way_to_files_written_by_hand(tmp_path: Path, file: str) -> None:
    path = tmp_path / DIRECTORY.lstrip("/") / file
    path.parent.mkdir(parents=True)
    path.write_text('server = "http://own.example.org"\n')
    assert "5001" not in configured(tmp_path).get("docker.io", {}).get("server", "")
    assert "own.example.org" in path.read_text()


def written_by_hand(root: Path, file: str) -> Path:
    path = root / DIRECTORY.lstrip("/") / file
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text('server = "http://own.example.org"\n')
    return path


def test_the_default_of_the_user_replaces_only_the_substitute_images(tmp_path: Path) -> None:
    written_by_hand(tmp_path, "_default/hosts.toml")
    assert set(configured(tmp_path, localRegistry="none")) == {"_default", "hardway.internal"}
    assert not (tmp_path / DIRECTORY.lstrip("/") / "hosts.toml").exists()


def test_the_topology_wins_over_files_written_by_hand(tmp_path: Path) -> None:
    written_by_hand(tmp_path, "docker.io/hosts.toml")
    assert configured(tmp_path, registries={"docker.io": {}})["docker.io"]["server"].endswith(":5001")


def test_an_empty_folder_is_no_setting_and_a_file_added_to_ours_stays(tmp_path: Path) -> None:
    (tmp_path / DIRECTORY.lstrip("/") / "docker.io").mkdir(parents=True)
    assert "docker.io" in configured(tmp_path)
    added = written_by_hand(tmp_path, "docker.io/client.key")
    assert "docker.io" in configured(tmp_path) and added.exists()


def test_a_new_node_gets_the_former_names_of_the_local_registry(tmp_path: Path) -> None:
    old, new = (tmp_path / name / DIRECTORY.lstrip("/") for name in ("old", "new"))
    for name, content in (("4000", registries.former_name_config(parse(TOPOLOGY))), ("4001", b"# by hand")):
        (old / f"localhost:{name}").mkdir(parents=True)
        (old / f"localhost:{name}/hosts.toml").write_bytes(content)
    registries.share_former_names([tmp_path / "old", tmp_path / "new"], parse(TOPOLOGY))
    assert [path.parent.name for path in new.glob("*/hosts.toml")] == ["localhost:4000"]


def test_the_users_files_stay_when_a_registry_leaves_the_topology(tmp_path: Path) -> None:
    registries.settle(tmp_path, registries.files(parsed({"b.org": {"plainHTTP": True}})))
    (key := tmp_path / DIRECTORY.lstrip("/") / "b.org/client.key").touch()
    registries.settle(tmp_path, {})
    assert list(key.parent.iterdir()) == [key]
