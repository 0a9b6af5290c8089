"""The old Python names that a released manual used. Nothing else in the source knows them.

An old name works as before, and gives a DeprecationWarning with the new one. To rename something public
(docs/python.md), add a row here. `make test-released` fails without the row.

A package that has lost a module calls `install`. A module that has lost a name takes its `__getattr__` from
`renamed_in`. A function that has lost an argument gets `with_old_arguments`. Nothing in the tables is
imported until a program asks for it.
"""

from __future__ import annotations

import functools
import importlib
import sys
import warnings
from collections.abc import Callable, Sequence
from importlib.machinery import ModuleSpec, PathFinder
from types import FunctionType, ModuleType
from typing import Any, TypeVar, cast

Function = TypeVar("Function", bound=Callable[..., Any])

MOVED_MODULES = {
    "controllers.objects": "apimachinery.objects",
    "deploy.chaos": "hardway.chaos",
    "deploy.chaos.active": "hardway.chaos.active",
    "deploy.chaos.catalogue": "hardway.chaos.catalogue",
    "deploy.chaos.lab": "hardway.chaos.cluster",
    "deploy.chaos.targets": "hardway.chaos.targets",
    "deploy.control": "deploy.access.control",
    "deploy.faults": "hardway.chaos.faults",
    "deploy.faults.fault": "hardway.chaos.faults.fault",
    "deploy.state": "deploy.plan.state",
}
# The other tables have today's name of the module, and then pairs of an old name and a new one.
RENAMED = {
    "hardway.chaos.active": {"end_all": "undo_all", "ensure_keeper": "ensure_watchdog"},
    "hardway.chaos.cluster": {"Lab": "Cluster"},
    "scheduler.framework": {"Verdict": "FilterResult"},
}
RENAMED_ARGUMENTS = {
    "hardway.chaos.active": {"lab": "cluster"},
    "hardway.testing.exploring.search": {"tell": "report"},
}
RENAMED_MEMBERS = {
    "hardway.chaos.active": {"Handle.lab": "cluster"},
    "hardway.chaos.cluster": {"Cluster.store_leader": "etcd_leader"},
}


def install() -> None:
    """Let programs import the modules of MOVED_MODULES by their old names."""
    if _IMPORTER not in sys.meta_path:
        # It comes first, since an updated checkout keeps the old folders for their `__pycache__`.
        # Python would take such a folder for an empty package.
        sys.meta_path.insert(0, _IMPORTER)


def renamed_in(module_name: str) -> Callable[[str], Any]:
    """The `__getattr__` (PEP 562) that gives a module its old names of RENAMED."""

    def get_old_name(name: str) -> Any:
        new_name = RENAMED[module_name].get(name)
        if new_name is None:
            raise AttributeError(f"module {module_name!r} has no attribute {name!r}")
        _warn(f"{module_name}.{name}", f"{module_name}.{new_name}")
        return getattr(sys.modules[module_name], new_name)

    return get_old_name


def _warn(old_name: str, new_name: str) -> None:
    # The warning points to the line of the user's program. Only then does Python show it by default.
    warnings.warn(f"{old_name} is deprecated: use {new_name}", DeprecationWarning, stacklevel=3)


class _MovedModule(ModuleType):
    """A module under its old name. It takes each attribute from the new module."""

    def __getattr__(self, name: str) -> Any:
        new_module = importlib.import_module(MOVED_MODULES[self.__name__])
        renamed = RENAMED.get(new_module.__name__, {})
        if name == "__all__":
            return [public for public in (*vars(new_module), *renamed) if not public.startswith("_")]
        # After this error, Python imports a submodule by its old name.
        if name.startswith("__") or f"{self.__name__}.{name}" in MOVED_MODULES:
            raise AttributeError(f"module {self.__name__!r} has no attribute {name!r}")
        new_name = renamed.get(name, name)
        value = getattr(new_module, new_name)
        _warn(f"{self.__name__}.{name}", f"{new_module.__name__}.{new_name}")
        if isinstance(value, FunctionType) and value.__module__ in RENAMED_ARGUMENTS:
            return with_old_arguments(value)
        return value


def with_old_arguments(function: Function) -> Function:
    """The function, which also takes its old arguments of RENAMED_ARGUMENTS."""
    import inspect  # it is slow to import, and each command loads this module

    renamed = RENAMED_ARGUMENTS[function.__module__]

    @functools.wraps(function)
    def call(*arguments: Any, **keywords: Any) -> Any:
        for old_name in renamed.keys() & keywords.keys():
            _warn(f"the argument {old_name}", renamed[old_name])
            keywords[renamed[old_name]] = keywords.pop(old_name)
        return function(*arguments, **keywords)

    # The signature shows the old names too. A position can have only one name, and keeps the old one.
    signature = inspect.signature(function)
    parameters = dict(signature.parameters)
    for old_name, new_name in renamed.items():
        if parameter := parameters.get(new_name):
            place = old_name if parameter.kind is parameter.KEYWORD_ONLY else new_name
            parameters[place] = parameter.replace(name=old_name)
    vars(call)["__signature__"] = signature.replace(parameters=list(parameters.values()))
    return cast("Function", call)


def _add_old_member(owner: type, old_name: str, new_name: str) -> None:
    def get_member(instance: object) -> Any:
        _warn(f"{owner.__name__}.{old_name}", f"{owner.__name__}.{new_name}")
        return getattr(instance, new_name)

    setattr(owner, old_name, property(get_member))


class _Importer:
    """The finder and loader (PEP 451) of moved modules."""

    def find_spec(self, name: str, path: Sequence[str] | None, target: object = None) -> ModuleSpec | None:
        if name not in MOVED_MODULES:
            return None
        users_module = PathFinder.find_spec(name, path)
        if users_module is not None and users_module.origin is not None:
            return None  # the user has a `controllers/objects.py`, for example
        is_package = any(other.startswith(f"{name}.") for other in MOVED_MODULES)
        return ModuleSpec(name, self, is_package=is_package)  # type: ignore[arg-type]

    def create_module(self, spec: ModuleSpec) -> ModuleType:
        return _MovedModule(spec.name)

    def exec_module(self, module: ModuleType) -> None:
        new_module = importlib.import_module(MOVED_MODULES[module.__name__])
        _warn(module.__name__, new_module.__name__)
        for member, new_name in RENAMED_MEMBERS.get(new_module.__name__, {}).items():
            class_name, old_name = member.split(".")
            _add_old_member(getattr(new_module, class_name), old_name, new_name)


_IMPORTER = _Importer()
