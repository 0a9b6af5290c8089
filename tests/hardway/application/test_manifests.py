"""Reading an application, and the command line around it."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from hardway.application import options
from hardway.application.inputs import manifests
from hardway.application.inputs.manifests import Application, ManifestError
from hardway.cli import app, commandline

MAP = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\n"
DEPLOYMENT = "apiVersion: apps/v1\nkind: Deployment\nmetadata: {name: web}\nspec:\n"
CHART = """\
---
# Source: empty.yaml
---
apiVersion: v1
kind: List
items:
- {apiVersion: v1, kind: Namespace, metadata: {name: other}}
- {apiVersion: v1, kind: Secret, metadata: {name: key, namespace: other}}
- {apiVersion: apps/v1, kind: StatefulSet, metadata: {name: db, uid: "1", resourceVersion: "7"}}
- {apiVersion: v1, kind: Pod, metadata: {name: db-0, ownerReferences: [{uid: "1"}]}}
---
{apiVersion: v1, kind: Pod, metadata: {name: test, annotations: {helm.sh/hook: test}}}
---
{apiVersion: batch/v1, kind: Job, metadata: {name: db, annotations: {helm.sh/hook: "test, pre-install"}}}
"""


def read(folder: Path, text: str, encoding: str = "utf-8") -> Application:
    (folder / "app.yaml").write_bytes(text.encode(encoding))
    return manifests.read([str(folder)], "shop")


@pytest.mark.parametrize(
    ("newline", "encoding"), [("\n", "utf-8"), ("\r\n", "utf-8-sig"), ("\r\n", "utf-16")]
)
def test_the_output_of_helm_and_kubectl(tmp_path: Path, newline: str, encoding: str) -> None:
    application = read(tmp_path, CHART.replace("\n", newline), encoding)
    lines = {str(manifest.ref): manifest.node.line for manifest in application.everything}
    assert not any(manifest.template for manifest in application.everything)
    assert lines == {"Namespace other": 7, "Secret other/key": 8, "StatefulSet shop/db": 9, "Job shop/db": 14}
    assert [str(note.about) for note in application.notes] == ["Pod shop/db-0", "Pod shop/test"]
    assert not any("resourceVersion" in each.obj["metadata"] for each in application.manifests.values())


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("# nothing", "no objects were found"),
        (MAP + "---\nhello", "app.yaml:5: this is not a Kubernetes object"),
        (MAP + "data:\n\ta: b", "app.yaml:5: not YAML"),
        (MAP.replace("kind", "Kind"), "app.yaml:1: kind: is required"),
        (MAP.replace("v1", "../v1"), "app.yaml:1: apiVersion: must be a version"),
        (MAP.replace("name: a", "name: a/b"), "app.yaml:3: metadata.name: must be a valid name"),
        (DEPLOYMENT + "  replica: 2", "app.yaml:5: spec.replica: "),
        (DEPLOYMENT + "  replicas: two", "app.yaml:5: spec.replicas: must be a whole number"),
        (
            DEPLOYMENT + "  replicas: 501",
            "app.yaml:5: Deployment shop/web: an application may have at most 500",
        ),
        (
            DEPLOYMENT + "  template: {metadata: {annotations: {simulate.hardway.dev/stop-seconds: soon}}}",
            "'soon' is no number of seconds",
        ),
        (f"{MAP}---\n" * 2001, "at most 2000 objects"),
        ("#" * (manifests.MAX_BYTES + 1), "must not exceed 8 MiB"),
    ],
    ids=lambda value: value[-30:],
)
def test_a_wrong_manifest_gets_its_place_and_cause(tmp_path: Path, text: str, message: str) -> None:
    with pytest.raises(ManifestError, match=re.escape(message)):
        read(tmp_path, text)


def test_a_chart_must_be_rendered(tmp_path: Path) -> None:
    (tmp_path / "Chart.yaml").touch()
    with pytest.raises(ManifestError, match="pipe `helm template"):
        read(tmp_path, MAP)


def test_several_sources_and_the_options_for_workers() -> None:
    words = ["chaos", "run", "maintenance", "-f", "-", "--zones", "2", "-f", "a", "--worker-memory", "1Gi"]
    arguments = commandline.parse(app.parser(), words)
    assert (arguments.scenarios, arguments.manifests) == (["maintenance"], ["-", "a"])
    assert options.workers_of(arguments) == options.Workers(memory=1 << 30, zones=("zone-0", "zone-1"))


@pytest.mark.parametrize(
    ("line", "code", "message"),
    [
        ("-f a --workers 2", 2, "need -f and --simulate"),
        ("-f a --simulate --stop-at 3", 2, "do not work with -f"),
        ("--simulate --from a", 1, "need -f"),
        ("-f - --from -", 2, "only one of"),
        ("-f a --config b --write-config c", 2, "cannot be used with --config"),
        ("--simulate -o json --stop-at 1s", 1, "cannot be used with --stop-at"),
    ],
)
def test_an_option_without_effect_is_refused(
    line: str, code: int, message: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert app.main(["chaos", "run", *line.split()]) == code
    assert message in capsys.readouterr().err
