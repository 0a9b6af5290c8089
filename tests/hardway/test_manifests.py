"""`hardway.testing` reads manifests in the same way as kubectl and the API."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from hardway.application.inputs import manifests as chaos
from hardway.testing import manifests
from kubelet.config import file as kubelet
from kubelet.pods.static import static_pod
from kubeproxy import config as proxy
from pki import kubeconfig
from scheduler import config as scheduler

HEAD = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\ndata:\n"


@pytest.mark.parametrize(
    ("line", "value"),
    [
        ("a: 12:30", "12:30"),
        ("a: =", "="),
        ("a: 2026-12-21 10:00:00", "2026-12-21 10:00:00"),
        ("a: 2026-12-21", "2026-12-21"),
        ("a: 1e3", 1000),
        ("a:\tb\t", "b"),
        ("a: b\t# a comment", "b"),
        ("a: [b,\tc]", ["b", "c"]),
        ("a: !!binary aGVsbG8=", "hello"),
    ],
)
def test_values(line: str, value: object) -> None:
    assert [each["data"]["a"] for each in manifests.read(f"{HEAD}  {line}\n---\n")] == [value]


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("end", ["\n", "\r\n"])
def test_files_as_editors_save_them(tmp_path: Path, encoding: str, end: str) -> None:
    text = f"---\n{HEAD}  a: |\n    é\n    ü\n---\n# nothing\n---\n{HEAD}  a: x\n"
    (tmp_path / "a.yaml").write_bytes(text.replace("\n", end).encode(encoding))
    assert [each["data"]["a"] for each in manifests.read(tmp_path)] == ["é\nü\n", "x"]


def test_a_fault_names_the_file_and_the_line(tmp_path: Path) -> None:
    (tmp_path / "a.yaml").write_text(f"{HEAD}\ta: b\n")
    with pytest.raises(ValueError, match=r"a\.yaml:5: not YAML: found character"):
        list(manifests.read(tmp_path))


def test_configurations_may_have_tabs_after_values(tmp_path: Path) -> None:
    file = tmp_path / "config.yaml"

    def saved(text: str) -> Path:
        file.write_bytes(b"\xef\xbb\xbf" + text.replace("\n", "\t\r\n").encode())
        return file

    head = "apiVersion: kubelet.config.k8s.io/v1beta1\nkind: KubeletConfiguration\n"
    assert kubelet.parse(kubelet.decode(kubelet.load(saved(f"{head}maxPods: 7\n")))).max_pods == 7
    head = "apiVersion: kubeproxy.config.k8s.io/v1alpha1\nkind: KubeProxyConfiguration\n"
    assert proxy.load(saved(f"{head}mode: iptables\n")).mode == "iptables"
    head = "apiVersion: kubescheduler.config.k8s.io/v1\nkind: KubeSchedulerConfiguration\n"
    assert scheduler.load(saved(f"{head}profiles: [{{schedulerName: x}}]\n")).profiles
    head = "apiVersion: v1\nkind: Pod\nmetadata: {name: a}\n"
    pod = head + "spec: {containers: [{name: c, image: i, args: [12:30]}]}\n"
    static, _ = static_pod(saved(pod).read_bytes(), "a", "n")
    assert static["spec"]["containers"][0]["args"] == ["12:30"]
    access = """\
apiVersion: v1
kind: Config
current-context: a
contexts: [{name: a, context: {cluster: a, user: a}}]
clusters: [{name: a, cluster: {server: "https://127.0.0.1:1"}}]
users: [{name: a, user: {token: t}}]
"""
    assert kubeconfig.load(saved(access)).server == "https://127.0.0.1:1"


def test_the_files_of_kustomize_in_a_folder_are_no_manifests(tmp_path: Path) -> None:
    (tmp_path / "kustomization.yaml").write_text("resources:\n- role.yaml\n")
    (tmp_path / "kustomizeconfig.yaml").write_text("nameReference: []\n")
    (tmp_path / "role.yaml").write_text("kind: Role\n")
    assert [*manifests.read(tmp_path)] == [{"kind": "Role"}]


MAP = "{apiVersion: v1, kind: ConfigMap, metadata: {name: one}}"
ONE = [("v1", "ConfigMap", "one")]


@pytest.mark.parametrize(
    ("files", "found"),
    [
        ({"a.yaml": f"{{apiVersion: v1, kind: List, items: [{MAP}]}}"}, ONE),
        ({"a.yaml": f"{{apiVersion: v1, kind: ConfigMapList, items: [{MAP}]}}"}, ONE),
        ({"a.json": "{apiVersion: v1, kind: ConfigMapList, items: [{metadata: {name: one}}]}"}, ONE),
        ({"a.yaml": f"[{MAP}]\n---\n{{}}\n---\n{{kind: List, items: null}}"}, ONE),
        ({"a.yaml": MAP, ".yamllint.yaml": "extends: default", ".github/ci.yml": "on: push"}, ONE),
        ({"folder.yaml/A.YML": MAP, "README.md": "text"}, ONE),
        (
            {"a.yaml": "{apiVersion: a.example/v1, kind: AllowList, metadata: {name: one}, items: [x]}"},
            [("a.example/v1", "AllowList", "one")],
        ),
    ],
)
def test_tests_and_chaos_find_the_same_objects(
    tmp_path: Path, files: dict[str, str], found: list[tuple[str, str, str]]
) -> None:
    folder = tmp_path / ".deploy"  # only the names below the given folder can hide a file
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    of_chaos = [each.obj for each in chaos.read([str(folder)], "default").everything]
    for objects in (manifests.read(folder), of_chaos):
        assert [(each["apiVersion"], each["kind"], each["metadata"]["name"]) for each in objects] == found


@pytest.mark.parametrize("separator", ["", " ", "\r\n", "\n\n  "])
def test_json_objects_need_no_separator(separator: str) -> None:
    objects = [{"kind": "A", "text": text} for text in ("} {", "\U0001f600", "\\ud83d\\ude00")]
    assert list(manifests.read(separator.join(map(json.dumps, objects)))) == objects


def test_a_missing_separator_loses_no_object(tmp_path: Path) -> None:
    (tmp_path / "a.yaml").write_text(f"{HEAD}  a: b\n{HEAD}  a: c\n")
    message = r"a\.yaml:6: apiVersion: appears twice, first in line 1; is a `---` missing"
    with pytest.raises(ValueError, match=message):
        list(manifests.read(tmp_path))
    with pytest.raises(chaos.ManifestError, match=message):
        chaos.read([str(tmp_path)], "default")


def test_a_key_that_appears_twice_is_refused() -> None:
    with pytest.raises(ValueError, match=r"6: data\.a: appears twice"):
        list(manifests.read(f"{HEAD}  a: b\n  a: c\n"))


@pytest.mark.parametrize("source", [{}, {"kind": "List"}, {"metadata": {}}, "a: b", "a\nb", {"kind": ""}])
def test_a_value_that_is_no_object_is_refused(source: object) -> None:
    with pytest.raises(ValueError, match="not a Kubernetes object"):
        list(manifests.read(source))
