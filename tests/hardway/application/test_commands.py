"""The input that `hardway chaos run -f` refuses before it starts a cluster, and one complete command."""

from __future__ import annotations

import argparse
import io
import json
import re
import sys
from pathlib import Path

import pytest

from hardway.application import commands, options
from hardway.application.inputs import manifests
from hardway.application.inputs.manifests import ManifestError
from hardway.chaos import commands as chaos

MAP = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\n"


@pytest.fixture(autouse=True)
def _in_a_folder_with_manifests(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("a").write_text(MAP)


def parse(line: str, output: str = "text") -> argparse.Namespace:
    parser = argparse.ArgumentParser(exit_on_error=False)
    chaos.options(parser)
    options.add_to_run(parser)
    return parser.parse_args(line.split(), argparse.Namespace(output=output, scenarios=[]))


def arguments(line: str, *scenarios: str, **values: object) -> argparse.Namespace:
    return argparse.Namespace(**vars(parse(line)) | {"scenarios": list(scenarios), **values})


@pytest.mark.parametrize(
    ("line", "simulate", "problem"),
    [
        ("", False, ""),
        ("-f a --workers 2", True, ""),
        ("-f a --config b", False, ""),
        ("-f a --write-config b", False, ""),
        ("-f - --from a", False, ""),
        ("-f a --from -", False, ""),
        ("--workers 2", True, "need -f and --simulate"),
        ("-n shop", False, "--namespace needs -f"),
        ("--server-side", False, "--server-side needs -f"),
    ],
)
def test_options_that_depend_on_each_other(line: str, simulate: bool, problem: str) -> None:
    try:
        options.check(arguments(line, simulate=simulate))
    except ValueError as error:
        assert problem and problem in str(error)
    else:
        assert not problem


@pytest.mark.parametrize(
    "line",
    [
        "--worker-memory 255Mi",
        "--worker-memory 65Ti",
        "--worker-memory much",
        "--zones a,,b",
        "--worker-labels a",
        "--worker-labels =b",
    ],
)
def test_an_invalid_description_of_the_workers(line: str) -> None:
    with pytest.raises(argparse.ArgumentError, match=line.split()[1]):
        parse(line)


def test_workers_get_their_zones_in_turn() -> None:
    workers = options.workers_of(parse("--worker-memory 256Mi --zones a,b --worker-labels k=,l=v"))
    assert workers and [workers.labels_of(number) for number in range(3)] == [
        {"k": "", "l": "v", options.ZONE: zone} for zone in "aba"
    ]
    assert "0.25Gi`, the zones a, b, and" in workers.describe()
    assert (options.Workers().labels_of(0), "no zones" in options.Workers().describe()) == ({}, True)
    assert options.workers_of(parse("--worker-memory 64Ti")) == options.Workers(memory=64 << 40)


@pytest.mark.parametrize(
    ("line", "scenarios", "problem"),
    [
        ("-f a", ["generated"], "creates its own objects"),
        ("-f a", ["maintenance", "upgrade"], "`upgrade` needs two versions"),
        ("-f a --from a", ["maintenance"], "--from needs the scenario `upgrade`"),
        ("-f a --from missing", [], "--from missing: no such file or folder"),
        ("-f a --write-config .", [], "the file already exists"),
        ("-f a --junit a", [], "--junit a: another option names the same file"),
        ("-f b --from a --sarif ./a", [], "--sarif a: another option names the same file"),
        ("-f a --junit b --sarif b", [], "--sarif b: another option names the same file"),
        ("-f a --config a", [], "a:1: "),
    ],
)
def test_wrong_input_is_refused_before_the_simulation(line: str, scenarios: list[str], problem: str) -> None:
    with pytest.raises(ValueError, match=re.escape(problem)):
        commands.run_simulated(arguments(line, *scenarios))
    assert Path("a").read_text() == MAP


@pytest.mark.medium
def test_a_run_writes_each_requested_file(capsys: pytest.CaptureFixture[str]) -> None:
    line = "-f a --workers 2 --junit j --write-config c"
    outcome = commands.run_simulated(arguments(line, report=Path("r"), seed=7, output="json"))
    assert outcome.exit_code == 2
    assert outcome.text.splitlines()[-4:] == [
        "maintenance: no conclusion.",
        "JUnit: j",
        "Configuration: c",
        "Report: r",
    ]
    assert sorted(each.name for each in Path().iterdir() if each.stat().st_size) == ["a", "c", "j", "r"]
    (run,) = json.loads(json.dumps(outcome.data))["runs"]
    assert (run["seed"], run["result"]) == (7, "inconclusive")
    assert any("--workers 2" in each for each in run["assumptions"])
    printed = capsys.readouterr()
    assert (printed.out, printed.err.partition(":")[0]) == ("", "maintenance (seed 7)")


@pytest.mark.medium
def test_a_manifest_that_the_api_refuses_is_an_error() -> None:
    Path("a").write_text(MAP + "data: {no key: a}\n")
    with pytest.raises(ValueError, match="a:4: ConfigMap shop/a: "):
        commands.run_simulated(arguments("-f a -n shop --workers 2", report=Path("r")))


def read(*documents: str) -> manifests.Application:
    Path("a").write_text("\n---\n".join(documents))
    return manifests.read(["a"], "shop")


def head(kind: str, metadata: str = "name: a", spec: str = "") -> str:
    group = {"Deployment": "apps/", "Job": "batch/", "HorizontalPodAutoscaler": "autoscaling/"}.get(kind, "")
    return (
        f"{{apiVersion: {group}v1, kind: {kind}, metadata: {{{metadata}}}{spec and f', spec: {{{spec}}}'}}}"
    )


SOON = "name: a, annotations: {simulate.hardway.dev/stop-seconds: soon}"


@pytest.mark.parametrize(
    ("documents", "problem"),
    [
        (["{apiVersion: v1, kind: ConfigMap, metadata: [a]}"], "metadata: is required and must be a mapping"),
        ([f"# Source: chart/a.yaml\n{head('Secret', 'name: ..')}"], "chart/a.yaml, rendered at a:2"),
        ([head("Deployment", SOON)], "move it to spec.template.metadata.annotations"),
        ([head("Pod", SOON)], "no number of seconds"),
        ([head("Namespace", SOON)], "no number of seconds"),
        ([head("Job", spec="parallelism: 500"), head("Pod")], "at most 500 pods"),
        (
            [
                head("Deployment", spec="replicas: -9"),
                head("HorizontalPodAutoscaler", spec="minReplicas: 501"),
            ],
            "at most 500 pods",
        ),
    ],
    ids=["metadata", "template", "misplaced", "pod", "namespace", "job", "autoscaler"],
)
def test_a_wrong_manifest(documents: list[str], problem: str) -> None:
    with pytest.raises(ManifestError, match=re.escape(problem)):
        read(*documents)


def test_exported_and_repeated_objects() -> None:
    application = read(
        head("Deployment", spec="replicas: 500"),
        head("Secret", SOON),
        head("Secret"),
        head("Secret", "name: a, annotations: {helm.sh/hook: pre-install}"),
        head("Secret", "generateName: b-"),
        head("Secret", "name: c, generateName: b-, ownerReferences: [{uid: elsewhere}]"),
        head("ServiceAccount", "name: default"),
        head("Service", "name: exported, uid: one", "clusterIP: 10.0.0.1"),
        head("Service", "name: fixed", "clusterIP: 10.0.0.2"),
    )
    assert list(map(str, application.notes)) == [
        "Secret shop/a: The object is defined again at a:5, and that definition is used.",
        "ServiceAccount shop/default: The object is skipped, because every cluster creates its own.",
    ]
    assert [ref.name for ref in application.manifests] == ["a", "a", "b-00004", "c", "exported", "fixed"]
    assert [each.obj["spec"] for each in application.manifests.values() if each.ref.kind == "Service"] == [
        {},
        {"clusterIP": "10.0.0.2"},
    ]


def test_standard_input_and_the_first_source_comment_of_a_document(monkeypatch: pytest.MonkeyPatch) -> None:
    text = f"# Source: first.yaml\n# Source: second.yaml\n{head('Secret')}"
    monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(text.encode())))
    assert [(each.file, each.template) for each in manifests.read(["-"], "shop").everything] == [
        ("<stdin>", "first.yaml")
    ]
    with pytest.raises(ManifestError, match="no such file"):
        manifests.read([""], "shop")


def test_a_hook_is_found_by_its_name() -> None:
    application = read(
        *(head("Secret", f"name: {name}, annotations: {{helm.sh/hook: pre-install}}") for name in "ab")
    )
    assert [application.find(each.ref) for each in application.hooks] == application.hooks
