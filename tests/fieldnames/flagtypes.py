"""Gives mypy the type of each command-line flag, so that the flag's declaration stays the only one.

After `flags.duration("sync-period", ...)`, `values.sync_period` is a float, and `values.sync_perod` is an
error. A package knows its own flags and those of the shared code. The declarations are read as text, since
mypy must also work on code that cannot be imported.
"""

from __future__ import annotations

import functools
import re
import zlib
from collections.abc import Callable
from pathlib import Path

from mypy import errorcodes
from mypy.plugin import AttributeContext, CheckerPluginInterface, Plugin, ReportConfigContext
from mypy.types import AnyType, Type, UnionType, get_proper_type

VALUES = "componentbase.flags.Values"
ROOT = Path(__file__).resolve().parents[2]
SHARED = ("componentbase", "kubeclient")
RUN_INSIDE = {"hardway": ("kubelet", "kubeproxy")}  # the simulation parses their command lines itself
# The methods of `Flags`, and the types of their values.
TYPES = {
    "string": "str",
    "integer": "int",
    "port": "int",
    "number": "float",
    "duration": "float",
    "boolean": "bool",
    "strings": "list",
}
DECLARATION = re.compile(rf'\.({"|".join(TYPES)})\(\s*"([\w-]+)"')


@functools.cache
def declared_in(package: str) -> list[tuple[str, str]]:
    """The attribute and the type of each flag that a package declares by a literal name."""
    declared = set()
    for path in (ROOT / package).rglob("*.py"):
        source = path.read_text()
        if "Flags" in source:
            for method, name in DECLARATION.findall(source):
                declared.add((name.replace("-", "_"), TYPES[method]))
    return sorted(declared)


def known_to(file: str) -> list[tuple[str, str]]:
    """The flags that a source file may read. A file outside our packages knows only the shared ones."""
    own = package_of(file)
    packages = list(SHARED)
    if own is not None:
        packages += [own, *RUN_INSIDE.get(own, ())]
    return [flag for package in packages for flag in declared_in(package)]


def package_of(file: str) -> str | None:
    path = Path(file).absolute()
    if not path.is_relative_to(ROOT):
        return None
    folder = path.relative_to(ROOT).parts[0]
    return folder if (ROOT / folder / "__init__.py").exists() else None


def type_of_flag(attribute: str, access: AttributeContext) -> Type:
    """The type of `values.attribute`. It is a union if the package's daemons declare different types."""
    if not isinstance(get_proper_type(access.default_attr_type), AnyType):
        return access.default_attr_type  # a real attribute of the class
    names = {name for flag, name in known_to(access.api.path) if flag == attribute}
    if not names:
        message = f"No flag --{attribute.replace('_', '-')} is declared by a literal name"
        access.api.fail(message, access.context, code=errorcodes.ATTR_DEFINED)
        return access.default_attr_type
    return UnionType.make_union([_builtin_type(access.api, name) for name in sorted(names)])


def _builtin_type(api: CheckerPluginInterface, name: str) -> Type:
    arguments = [_builtin_type(api, "str")] if name == "list" else []
    return api.named_generic_type(f"builtins.{name}", arguments)


class FlagTypes(Plugin):
    def get_attribute_hook(self, fullname: str) -> Callable[[AttributeContext], Type] | None:
        owner, _, attribute = fullname.rpartition(".")
        return functools.partial(type_of_flag, attribute) if owner == VALUES else None

    def report_config_data(self, module: ReportConfigContext) -> int | None:
        """mypy checks a file again when this value changes. It cannot see that a declaration matters."""
        if package_of(module.path) is None:
            return None
        return zlib.crc32(repr(known_to(module.path)).encode())


def plugin(version: str) -> type[Plugin]:
    return FlagTypes
