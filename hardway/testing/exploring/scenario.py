"""Parses a scenario, the sequence of user actions that an operator is tested with."""

from __future__ import annotations

import dataclasses
import functools
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

from apimachinery import errors, yamldoc
from apimachinery.objects import Object
from hardway.testing import manifests
from hardway.testing.controlplane.files import LEVELS, NODES, node_count
from hardway.testing.faults.rules import Fault

if TYPE_CHECKING:
    from hardway.testing.namespace import Namespace

ACTIONS = ("apply", "patch", "status", "delete", "simulate")
SIMULATED = ("pod", "container", "run", "pull", "ready", "exit", "evict", "logs", "exec")
MAX_SECONDS = 3600


@dataclass(frozen=True, slots=True)
class Step:
    """One user action in a scenario. The step lasts at least until the objects match `until`."""

    title: str
    act: Callable[[Namespace], object]
    until: tuple[Object, ...] = ()
    faults: tuple[Fault, ...] = ()


@dataclass(frozen=True, slots=True)
class Scenario:
    """The steps and settings for exploring an operator. docs/testing-explore.md describes the fields."""

    steps: tuple[Step, ...]
    level: str = "controllers"
    nodes: int = NODES
    without: tuple[str, ...] = ()
    install: tuple[Object, ...] = ()
    rbac: tuple[Object, ...] = ()
    account: str = ""
    webhooks: tuple[Object, ...] = ()
    ignore: tuple[str, ...] = ()
    quiet: float = 1.0
    patience: float = 10.0
    confirm: float = 75.0  # kopf retries after 60 s
    timeout: float = 60.0


def read(source: str | Path | Mapping[str, Any]) -> Scenario:
    """Parse a scenario from a file, YAML text or a mapping.

    Raises ValueError if it is invalid, and OSError if a file cannot be read.
    """
    is_file = isinstance(source, Path) or (isinstance(source, str) and manifests.names_a_path(source))
    try:
        if isinstance(source, Mapping):
            return _scenario(source, Path())
        if is_file:
            return _scenario(_document(Path(source).read_bytes()), Path(source).parent)
        return _scenario(_document(str(source).encode()), Path())
    except ValueError as error:
        raise ValueError(f"{source if is_file else 'the scenario'}: {error}") from None


def _document(content: bytes) -> Any:
    try:
        documents, duplicates = yamldoc.parse_all(content)
    except errors.StatusError as error:
        raise ValueError(error.message) from None
    documents = [each for each in documents if each is not None]
    if duplicates or len(documents) != 1:
        raise ValueError(
            duplicates[0] if duplicates else f"expected one YAML document, but found {len(documents)}"
        )
    return documents[0]


def _scenario(given: Any, base: Path) -> Scenario:
    given = _fields(given, tuple(field.name for field in dataclasses.fields(Scenario)))
    found: dict[str, Any] = {}
    for name, value in given.items():
        try:
            found[name] = _setting(name, value, base)
        except ValueError as error:
            raise ValueError(f"{name}: {error}") from None
    if not found.get("steps"):
        raise ValueError("it has no steps")
    scenario = Scenario(**found)
    if scenario.without and scenario.level == "api":
        raise ValueError("without: no controllers run at level api")
    patience = max(scenario.patience, scenario.quiet)
    timeout = scenario.timeout if "timeout" in found else max(scenario.timeout, 3 * patience)
    return dataclasses.replace(scenario, patience=patience, timeout=timeout)


def _fields(given: Any, known: tuple[str, ...]) -> dict[str, Any]:
    """Check that `given` is a mapping with only known fields, and return the fields that are not null."""
    if not isinstance(given, Mapping):
        raise ValueError(f"it must be a mapping with fields from {', '.join(known)}")  # noqa: TRY004 - user input
    if unknown := [name for name in given if name not in known]:
        raise ValueError(f"unknown field {unknown[0]!r}; the valid fields are {', '.join(known)}")
    return {name: value for name, value in given.items() if value is not None}


def _setting(name: str, value: Any, base: Path) -> Any:
    listed = value if isinstance(value, list | tuple) else [value]
    if name == "steps":
        return tuple(_numbered(number, each, base) for number, each in enumerate(listed, 1))
    if name in ("install", "rbac", "webhooks"):
        return _objects(value, base)
    if name in ("quiet", "patience", "confirm", "timeout"):
        if type(value) not in (int, float) or not 0 < value <= MAX_SECONDS:
            raise ValueError(f"{value!r} is not a number of seconds greater than 0 and at most {MAX_SECONDS}")
        return value
    if name == "nodes":
        return node_count(value)
    if name == "level" and value not in LEVELS:
        raise ValueError(f"{value!r} is not one of {', '.join(LEVELS)}")
    if not all(isinstance(each, str) for each in ([value] if name == "account" else listed)):
        raise ValueError(f"{value!r} is not a string")
    return tuple(listed) if name in ("ignore", "without") else value


def _objects(value: Any, base: Path) -> tuple[Object, ...]:
    """Read and validate the objects in manifests. Paths are relative to `base`, the scenario's directory."""
    if isinstance(value, list | tuple):
        return tuple(obj for each in value for obj in _objects(each, base))
    is_path = isinstance(value, Path) or (isinstance(value, str) and not set(value) & set("\n{"))
    found = tuple(manifests.read(base / value if is_path else value))
    for obj in found:
        metadata = obj.get("metadata")
        named = isinstance(metadata, Mapping) and (metadata.get("name") or metadata.get("generateName"))
        if not (named and obj.get("apiVersion") and obj.get("kind")):
            raise ValueError(f"an object needs apiVersion, kind and metadata.name: {obj!r:.100}")
    return found


def _numbered(number: int, given: Any, base: Path) -> Step:
    if callable(given):
        return Step(getattr(given, "__name__", "a function"), given)
    try:
        return _step(_fields(given, (*ACTIONS, "until", "faults")), base)
    except ValueError as error:
        raise ValueError(f"step {number}: {error}") from None


def _step(given: dict[str, Any], base: Path) -> Step:
    until = _objects(given.pop("until", []), base)
    named = given.pop("faults", [])
    faults = tuple(map(Fault.read, named if isinstance(named, list) else [named]))
    if len(given) != 1:
        raise ValueError(f"it needs exactly one of {', '.join(ACTIONS)}")
    ((action, value),) = given.items()
    if action == "simulate":
        _fields(value, SIMULATED)
        return Step(f"simulate {value}", lambda namespace: namespace.simulate(**value), until, faults)
    objects = _objects(value, base)
    if action == "status" and not all("status" in obj for obj in objects):
        raise ValueError("an object has no status")
    names = (
        f"{obj['kind']} {obj['metadata'].get('name') or obj['metadata']['generateName']}" for obj in objects
    )
    title = f"{action} {', '.join(names)}"
    return Step(title, functools.partial(_do, action, objects), until, faults)


def _do(action: str, objects: tuple[Object, ...], namespace: Namespace) -> None:
    for obj in objects:
        match action:
            case "apply":
                namespace.apply(obj)
            case "patch":
                namespace.patch(obj, obj)
            case "status":
                namespace.set_status(obj, obj["status"])
            case "delete":
                namespace.delete(obj)
