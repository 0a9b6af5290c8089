"""`hardway addons` on a cluster that is down: every controller's folder changes alike."""

from __future__ import annotations

from pathlib import Path

import pytest

from controllers.addons.plan import MODE_LABEL
from deploy.access.api import Api, APIError, Unreachable
from deploy.addons import edit as command
from deploy.addons.folders import Folders
from deploy.addons.presence import Presence
from deploy.plan.state import State
from deploy.plan.units import ADDONS
from deploy.topology import TOPOLOGIES, load
from hardway.cli import app

pytestmark = pytest.mark.medium

TOPOLOGY = load(TOPOLOGIES / "lab.yaml")
CONTROLLERS = [host.name for host in TOPOLOGY.by_role("controller")]
PLAIN = "# mine\napiVersion: v1\nkind: ConfigMap\nmetadata: {name: settings}\n"
ONCE = PLAIN.replace("{name: settings", f"{{labels: {{{MODE_LABEL}: EnsureExists}}, name: once")


class Cluster:
    """A cluster's directory, with a folder of add-ons for each controller."""

    def __init__(self, root: Path) -> None:
        self.state = State("lab", root / "state")
        self.folders = Folders(TOPOLOGY, self.state)
        self.work = root
        for folder in self.folders.all().values():
            folder.mkdir(parents=True)

    def run(self, *arguments: str) -> int:
        return app.main(["--state", str(self.state.root), "addons", *arguments])

    def save(self, name: str, text: str) -> str:
        path = self.work / name
        path.write_text(text)
        return str(path)

    def texts(self, file: str) -> set[str]:
        """The contents of a file on all controllers."""
        paths = [folder / file for folder in self.folders.all().values()]
        return {path.read_text() if path.exists() else "" for path in paths}


@pytest.fixture
def cluster(tmp_path: Path) -> Cluster:
    return Cluster(tmp_path)


def test_the_folder_is_where_the_manager_reads_it(cluster: Cluster) -> None:
    expected = {name: cluster.state.host(name) / ADDONS.lstrip("/") for name in CONTROLLERS}
    assert cluster.folders.all() == expected


def test_one_refused_add_on_leaves_all_as_they_were(cluster: Cluster) -> None:
    web, twin = cluster.save("web.yaml", PLAIN), cluster.save("twin.yaml", PLAIN)
    assert (cluster.run("add", web, twin), cluster.texts("web.yaml")) == (1, {""})
    assert cluster.run("add", web) == 0
    assert cluster.run("remove", "web", "absent") == 1 and "" not in cluster.texts("web.yaml")


def test_an_add_on_comes_and_goes(cluster: Cluster, capsys: pytest.CaptureFixture[str]) -> None:
    assert cluster.run("add", cluster.save("web.yml", PLAIN), cluster.save("once.yaml", ONCE)) == 0
    assert capsys.readouterr().out.startswith("web: 1 object, now managed as an add-on\n")
    assert cluster.texts("once.yaml") == {ONCE}, "it had a mode, so it stays as it is"
    (text,) = cluster.texts("web.yaml")
    assert f"{MODE_LABEL}: Reconcile" in text
    assert cluster.run("remove", "web") == 0
    assert cluster.texts("web.yaml") == {""}


def test_the_same_object_cannot_be_in_two_add_ons(
    cluster: Cluster, capsys: pytest.CaptureFixture[str]
) -> None:
    assert cluster.run("add", cluster.save("a.yaml", PLAIN)) == 0
    assert cluster.run("add", cluster.save("b.yaml", PLAIN)) == 1
    assert "b.yaml: ConfigMap settings belongs to the add-on a\n" in capsys.readouterr().err
    assert cluster.run("add", "--mode=EnsureExists", cluster.save("a.json", PLAIN)) == 0, "replaced"
    assert "EnsureExists" in cluster.texts("a.yaml").pop()


def manifest(*kinds_and_names: str) -> str:
    pairs = (each.split("/") for each in kinds_and_names)
    return "---\n".join(f"apiVersion: v1\nkind: {kind}\nmetadata: {{name: {name}}}\n" for kind, name in pairs)


DATABASE = ("Namespace/shop", "PersistentVolumeClaim/data", "ConfigMap/db", "Secret/db")


@pytest.mark.parametrize(
    ("folder", "objects", "is_update"),
    [
        ("web", ["ConfigMap/web"], False),
        ("web", ["Namespace/shop", "Secret/db", "ConfigMap/web"], False),
        ("db", ["Namespace/shop", "ConfigMap/web"], False),  # a second download to the same path
        ("db", ["Secret/db"], True),
        ("db/../db", ["Secret/db", "ConfigMap/new"], True),
        ("web", [*DATABASE, "ConfigMap/new"], True),
    ],
)
def test_only_a_new_version_takes_the_name_of_an_add_on(
    cluster: Cluster, capsys: pytest.CaptureFixture[str], folder: str, objects: list[str], is_update: bool
) -> None:
    for each in ("db", "web"):
        (cluster.work / each).mkdir()
    assert cluster.run("add", cluster.save("db/install.yaml", manifest(*DATABASE))) == 0
    before, second = cluster.texts("install.yaml"), cluster.save(f"{folder}/install.yaml", manifest(*objects))
    if not is_update:
        assert cluster.run("add", second) == 1 and cluster.texts("install.yaml") == before
        assert "the name install is taken by another add-on, which has " in capsys.readouterr().err
    assert cluster.run("add", second, *([] if is_update else ["--replace"])) == 0
    assert cluster.texts("install.yaml") != before
    said, drops = capsys.readouterr().out, "ConfigMap/db" not in objects
    assert ("deleted within seconds: ConfigMap db" in said) is drops
    assert ("kubectl -n default delete persistentvolumeclaim data" in said) is drops


def test_two_files_of_one_name_are_refused_together(cluster: Cluster) -> None:
    both = cluster.save("a.yaml", PLAIN), cluster.save("a.yml", ONCE)
    assert cluster.run("add", "--replace", *both) == 1 and cluster.texts("a.yaml") == {""}


def test_data_is_deleted_only_on_request(cluster: Cluster, capsys: pytest.CaptureFixture[str]) -> None:
    assert cluster.run("add", cluster.save("db.yaml", manifest(*DATABASE))) == 0
    with pytest.raises(Unreachable):
        command.remove(cluster.folders, "db", Presence(refuse))
    assert cluster.run("remove", "db") == 0
    assert "they are kept. To delete them, run:\n  kubectl delete namespace shop\n" in capsys.readouterr().out
    assert not any(any(folder.iterdir()) for folder in cluster.folders.all().values())


@pytest.mark.parametrize(
    ("arguments", "why"),
    [
        (("add", "absent.yaml"), "absent.yaml: No such file or directory"),
        (("add", "EMPTY"), "bad.yaml: it has no objects"),
        (("add", "BROKEN"), "bad.yaml:1: not YAML: "),
        (("add", "BUILT_IN"), "20-cluster-dns is the name of a built-in add-on"),
        (("remove", "absent"), "no add-on is called 'absent' (there are none)"),
        (("remove", "15-network-policy"), "15-network-policy cannot be removed: the cluster needs it"),
    ],
)
def test_a_mistake_is_named(
    cluster: Cluster, capsys: pytest.CaptureFixture[str], arguments: tuple[str, str], why: str
) -> None:
    given = {
        "EMPTY": lambda: cluster.save("bad.yaml", "# nothing\n"),
        "BROKEN": lambda: cluster.save("bad.yaml", "a: [1"),
        "BUILT_IN": lambda: cluster.save("20-cluster-dns.yaml", PLAIN),
    }
    verb, what = arguments
    assert cluster.run(verb, given[what]() if what in given else what) == 1
    error = capsys.readouterr().err
    assert error.startswith("hardway: ") and error.count("\n") == 1
    assert why in error


def test_there_must_be_a_cluster(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert app.main(["--state", str(tmp_path / "none"), "addons", "remove", "web"]) == 1
    assert "there is no cluster yet" in capsys.readouterr().err


@pytest.mark.parametrize(
    "name", ["20-cluster-dns", "30-local-path", "30-metrics-server", "40-webui", "50-ingress"]
)
def test_an_add_on_of_the_cluster_is_removed_for_good(cluster: Cluster, name: str) -> None:
    cluster.folders.write(f"{name}.yaml", PLAIN.encode())
    assert not cluster.folders.removed()
    assert cluster.run("remove", name) == 0
    assert cluster.folders.removed() == {name}
    assert command.rows(cluster.folders, Presence(refuse)) == [(name, "-", "0", "removed")]
    assert cluster.run("add", name) == 0
    assert not cluster.folders.removed()


def test_a_controller_without_its_disk_gets_the_files_of_the_others(cluster: Cluster) -> None:
    one, other, _ = cluster.folders.all().values()
    (one / "a.yaml").write_text(ONCE)
    (other / "below").mkdir()
    (other / "below" / "b.yaml").write_text(PLAIN)
    (row, _) = command.rows(cluster.folders, Presence(refuse))
    assert row[3] == "not on controller-1, controller-2; run `hardway up` to copy it"
    cluster.folders.spread()
    assert cluster.texts("a.yaml") == {ONCE} and cluster.texts("below/b.yaml") == {PLAIN}


# -- the list ------------------------------------------------------------------------------------------------


def refuse() -> Api:
    raise Unreachable("connection refused")


class FakeApi(Api):
    """An API with ConfigMaps, of which one exists."""

    def __init__(self) -> None:
        pass

    def request(
        self, method: str, path: str, body: object = None, content_type: str = "application/json"
    ) -> object:
        if path == "/api/v1":
            return {"resources": [{"name": "configmaps", "kind": "ConfigMap", "namespaced": True}]}
        if path == "/api/v1/namespaces/default/configmaps/once":
            return {}
        if method == "PATCH" and path.startswith("/api/v1/namespaces/nowhere/configmaps/once?"):
            assert path.endswith("&dryRun=All")
            raise APIError(404, 'namespaces "nowhere" not found')
        raise APIError(404, "not found")


@pytest.mark.parametrize(
    ("text", "state"),
    [
        (ONCE, "in place"),
        (
            ONCE.replace("{labels", "{namespace: nowhere, labels"),
            'absent: ConfigMap nowhere/once: 404: namespaces "nowhere" not found',
        ),
        (ONCE.replace("ConfigMap", "Widget"), "absent: Widget once: the API has no Widget in v1"),
        (PLAIN, f"bad file: line 4: metadata.labels: ConfigMap settings has no label {MODE_LABEL}"),
    ],
)
def test_the_list_says_what_is_wrong(cluster: Cluster, text: str, state: str) -> None:
    cluster.folders.write("web.yaml", text.encode())
    (row,) = command.rows(cluster.folders, Presence(FakeApi))
    assert (row[0], row[3]) == ("web", state)


def test_the_list_works_without_the_api(cluster: Cluster, capsys: pytest.CaptureFixture[str]) -> None:
    cluster.folders.write("web.yaml", ONCE.encode())
    (row,) = command.rows(cluster.folders, Presence(refuse))
    assert row == ("web", "EnsureExists", "1", "unknown: the API does not respond (connection refused)")
    for words in ((), ("list",)):
        assert cluster.run(*words) == 0
        assert "web      EnsureExists   1" in capsys.readouterr().out
