"""Generates files at build time that are never committed.

- Python modules for the messages in `proto/`. protoc writes those of `proto/a/b/x.proto` to `a/b/x_pb2.py`,
  so each is inside the package that uses it.
- The API schema table for `apimachinery.schema`, from the OpenAPI document in the package
  kubernetes-validate, and the types of `apimachinery.api` from that table.
- The commit, for `hardway version`. It is written only into the sdist and the wheel.

hatchling calls this for wheels and editable installs. In a source checkout, run `python hatch_build.py`. It
first installs missing build requirements.
"""

from __future__ import annotations

import importlib.metadata
import importlib.resources
import re
import runpy
import subprocess
import sys
import tempfile
import tomllib
from pathlib import Path
from typing import Any

ROOT = Path(__file__).parent
ENDINGS = ("_pb2.py", "_pb2.pyi", "_pb2_grpc.py")


def generate_protobuf(root: Path) -> list[Path]:
    """Compile every file below `proto/`; return the paths of the modules.

    A module that is the same stays untouched, because programs of this checkout may be reading it.
    """
    from grpc_tools import protoc

    include = str(importlib.resources.files("grpc_tools") / "_proto")
    sources = sorted(str(path.relative_to(root / "proto")) for path in (root / "proto").rglob("*.proto"))
    if not sources:
        return []
    names = [source.removesuffix(".proto") + end for source in sources for end in ENDINGS]
    with tempfile.TemporaryDirectory() as folder:
        arguments = ["protoc", f"-I{root / 'proto'}", f"-I{include}"]
        arguments += [f"--{kind}_out={folder}" for kind in ("python", "pyi", "grpc_python")]
        if protoc.main([*arguments, *sources]) != 0:
            raise SystemExit("protoc failed")
        for name in names:
            content, path = (Path(folder) / name).read_bytes(), root / name
            if not path.exists() or path.read_bytes() != content:
                path.parent.mkdir(parents=True, exist_ok=True)
                path.write_bytes(content)
    return [root / name for name in names]


def generate_schema(root: Path) -> list[Path]:
    """Write the API schema table and the API's types, if the generator is in this tree."""
    generator = root / "apimachinery" / "schema" / "generate.py"
    if not generator.exists():
        return []
    sys.path.insert(0, str(root))
    from apimachinery.schema.generate import write_table, write_types

    return [write_table(root / "apimachinery" / "schema"), write_types(root / "apimachinery")]


def generate_commit(root: Path, scratch: Path) -> dict[str, str]:
    """Write the commit into a file in `scratch`; return that file with its place in the package."""
    sys.path.insert(0, str(root))
    from hardway import commit

    (scratch / "commit").write_text(commit.current(root) + "\n")
    return {str(scratch / "commit"): commit.FILE}


def generate(root: Path) -> list[Path]:
    """Make everything that is generated; return the files."""
    return [*generate_protobuf(root), *generate_schema(root)]


def install_missing(root: Path) -> None:
    """Install those of `build-system.requires` that this environment does not have at all."""
    asked = tomllib.loads((root / "pyproject.toml").read_text(encoding="utf-8"))["build-system"]["requires"]
    known = {
        str(found.metadata["Name"]).lower().replace("_", "-") for found in importlib.metadata.distributions()
    }
    if missing := [text for text in asked if re.split(r"[^\w.-]", text)[0].lower() not in known]:
        subprocess.run([sys.executable, "-m", "pip", "install", "--quiet", "--no-deps", *missing], check=True)


try:
    from hatchling.builders.hooks.plugin.interface import BuildHookInterface
except ImportError:  # running as a script in an environment without the build backend
    pass
else:

    class GenerateHook(BuildHookInterface):  # type: ignore[type-arg]
        """Hatchling's entry: generate, then ship what git ignores."""

        def initialize(self, version: str, build_data: dict[str, Any]) -> None:
            # pip checks `requires-python` only after the build, where an old Python gets a SyntaxError.
            runpy.run_path(str(Path(self.root, "environment.py")))["require_version"]()
            for path in generate(Path(self.root)):
                build_data["artifacts"].append("/" + str(path.relative_to(self.root)))
            self.scratch = tempfile.TemporaryDirectory()
            if version != "editable":
                build_data["force_include"].update(generate_commit(Path(self.root), Path(self.scratch.name)))

        def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
            self.scratch.cleanup()


if __name__ == "__main__":
    install_missing(ROOT)
    for made in generate(ROOT):
        print(made.relative_to(ROOT))
