"""pyproject.toml declares exactly the packages that the product imports, and the lock has them."""

from __future__ import annotations

import re
import sys
import tomllib
from importlib import metadata
from pathlib import Path

from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from tests.programs import lock

ROOT = Path(__file__).parents[2]
PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())
PACKAGES = PROJECT["tool"]["mypy"]["packages"]
DECLARED = {
    canonicalize_name(each.name): each for each in map(Requirement, PROJECT["project"]["dependencies"])
}
NOT_NEEDED = {"pytest", "kopf"}  # the user brings these: one loads our plugin, one fixture runs the other
FOR_DEBUGGING = {Requirement(text).name for text in PROJECT["project"]["optional-dependencies"]["debug"]}
OPTIONAL = {"sniffio"}  # a library imports these, and does not declare them
NAMESPACES = {
    "google": ["protobuf"],
    "opentelemetry": [
        "opentelemetry-api",
        "opentelemetry-exporter-otlp-proto-grpc",
        "opentelemetry-proto",
        "opentelemetry-sdk",
    ],
}
IMPORT = re.compile(
    r"^ *(?:import (\w+)[\w.]*(?: as \w+)?(?: +#.*)?$|from (\w+)[\w.]* import )", re.MULTILINE
)


def imported() -> set[str]:
    """The distributions whose modules our packages import, at any place in a file."""
    files = (file for name in PACKAGES for file in (ROOT / name).rglob("*.py"))
    names = {plain or dotted for file in files for plain, dotted in IMPORT.findall(file.read_text())}
    owners = metadata.packages_distributions()
    foreign = names - set(PACKAGES) - sys.stdlib_module_names
    distributions = (NAMESPACES.get(name) or owners.get(name, [name])[:1] for name in foreign)
    return {canonicalize_name(name) for group in distributions for name in group}


def locked() -> dict[str, str]:
    pins = re.findall(r"^([\w.-]+)==(\S+)", (ROOT / "requirements.lock").read_text(), re.MULTILINE)
    return {canonicalize_name(name): version for name, version in pins}


def test_exactly_the_imported_packages_are_declared() -> None:
    assert (imported() | OPTIONAL) - NOT_NEEDED == set(DECLARED) | FOR_DEBUGGING


def test_the_lock_has_a_version_that_each_declaration_allows() -> None:
    versions = locked()
    assert [name for name, each in DECLARED.items() if versions.get(name, "0") not in each.specifier] == []


def test_only_versions_that_are_known_to_break_are_excluded() -> None:
    assert {name for name, each in DECLARED.items() if re.search("<|==|~=", str(each.specifier))} == {"httpx"}
    assert not DECLARED["httpx"].specifier.contains("1.0.dev6", prereleases=True)


def test_make_lock_reads_each_file_whole_and_the_files_agree() -> None:
    versions: dict[str, str] = {}
    for file in ROOT.glob("requirements*.lock"):
        pins = lock.parse(file.read_text())
        assert "".join(pins.values()) == file.read_text()
        for name, lines in pins.items():
            version = lines.split()[0]
            assert versions.setdefault(name, version) == version
