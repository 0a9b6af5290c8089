"""The user's own fields and kinds in the schema."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

import pytest

from apimachinery.schema import TABLE_NAME, additions, table
from apimachinery.schema.extend import Field, RawTable, Struct, extend
from deploy.system.importcheck import BrokenCode
from hardway.develop import schema

FOLDER = Path(additions.__file__).parent
EXAMPLE = additions.__doc__.split("\n\n")[1]


@pytest.fixture
def raw() -> RawTable:
    return json.loads((FOLDER / TABLE_NAME).read_bytes())


def test_the_example_adds_a_field_and_a_kind(raw: RawTable) -> None:
    extended = table.Table(extend(raw, eval(f"[{EXAMPLE}]", vars(additions))))
    assert extended.field("io.k8s.api.core.v1.Pod", ["spec", "timeZone"]).numbers == (100,)
    widgets = extended.definition_of("example.k8s.io", "v1", "WidgetList")
    assert extended.field(widgets, ["items", "spec", "size"]).keeps_zero


@pytest.mark.parametrize(
    ("addition", "message"),
    [
        (Field("PodSpec", "x", "string", 100), "did you mean core.v1.PodSpec"),
        (Field("core.v1.PodSpec", "x", "[]bool", 100), "did you mean boolean"),
        (Field("core.v1.PodSpec", "x", "string", 2), "containers has the number 2"),
        (Field("core.v1.PodSpec", "x", "string", "A description"), "its number must be"),
        (Field("core.v1.PodSpec", "nodeName", "string", 100), "has this field already"),
        (Field("core.v1.PodSpec", "x", "[]core.v1.EnvVar", 100, merge_key="id"), "merge_key needs"),
        (Struct("core.v1.Pod"), "exists already"),
        (Struct("Widget"), "must have the form"),
    ],
)
def test_a_mistake_is_named(raw: RawTable, addition: Field | Struct, message: str) -> None:
    with pytest.raises(ValueError, match=f"additions.py: {addition.name}: .*{message}"):
        extend(raw, [addition])


def test_a_restart_generates_the_types_again(tmp_path: Path) -> None:
    copy = shutil.copytree(FOLDER.parent, tmp_path / "apimachinery")
    file = copy / "schema/additions.py"
    file.write_text(file.read_text().replace("# Add yours here.", EXAMPLE))
    schema.refresh(tmp_path)
    assert "class WidgetSpec" in (copy / "api.pyi").read_text()
    file.write_text(file.read_text().replace("int32", "int33"))
    with pytest.raises(BrokenCode, match="int33"):
        schema.refresh(tmp_path)
