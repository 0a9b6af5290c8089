"""etcd's `--config-file`: a YAML file whose keys are the names of flags.

The file is turned into flags, so both ways have the same rules. As in etcd, the file replaces the command
line and the environment, and an unknown key is no error: the files of many guides have some. etcd drops such
keys in silence, and we name each.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final, NamedTuple

from apimachinery.userfiles import nodes, shapes
from apimachinery.userfiles.nodes import Invalid, Node
from componentbase.flags import FlagError, Flags, Values

_TLS_KEYS: Final = (
    "cert-file",
    "key-file",
    "client-cert-file",
    "client-key-file",
    "client-cert-auth",
    "trusted-ca-file",
    "auto-tls",
)
# The mappings of the file. Each gives the flags for its keys.
_SECTIONS: Final = {
    "client-transport-security": {
        **{key: key for key in _TLS_KEYS},
        "allowed-hostname": "client-cert-allowed-hostname",
    },
    "peer-transport-security": {
        **{key: f"peer-{key}" for key in _TLS_KEYS},
        "allowed-cn": "peer-cert-allowed-cn",
        "allowed-hostname": "peer-cert-allowed-hostname",
        "skip-client-san-verification": "peer-skip-client-san-verification",
    },
    "discovery-config": {"token": "discovery-token"},  # so that it is refused, and not ignored
    "socket-options": {"reuse-port": "socket-reuse-port", "reuse-address": "socket-reuse-address"},
}


class Loaded(NamedTuple):
    """The flags of a file, and one line for each setting that has no effect."""

    values: Values
    notes: list[str]


class _Setting(NamedTuple):
    where: str
    flag: str
    node: Node


def load(path: Path, flags: Flags) -> Loaded:
    """Read the file. Raises FlagError with file, line and key, and OSError."""
    defaults = flags.parse_or_raise([]).as_dict()
    names = [attribute.replace("_", "-") for attribute in defaults if attribute != "config_file"]
    arguments: list[str] = []
    unknown: list[Invalid] = []
    repeated: list[Invalid] = []
    with nodes.reading(path, FlagError, empty=Node({}), repeated=repeated) as root:
        for setting in _settings(root, names, unknown):
            if setting.node.value in (None, "", []):  # etcd's sample file has many keys without a value
                continue
            text = _as_text(setting, defaults[setting.flag.replace("-", "_")])
            argument = f"--{setting.flag}={text}"
            try:
                flags.parse_or_raise([argument])
            except FlagError as error:
                raise Invalid(setting.where, str(error), setting.node.line) from None
            arguments.append(argument)
    values = flags.parse_or_raise(arguments)
    notes = [f"{nodes.located(each, path)} (it is ignored, as in etcd)" for each in unknown]
    notes += [f"{nodes.located(each, path)} (the last one counts, as in etcd)" for each in repeated]
    return Loaded(values, notes + values.notes())


def _settings(root: Node, names: list[str], unknown: list[Invalid]) -> Iterator[_Setting]:
    """The keys of the file that stand for a flag. The others are added to `unknown`."""
    for key, node in shapes.members(root, "").items():
        if key in names:
            yield _Setting(key, key, node)
        elif key not in _SECTIONS:
            unknown.append(shapes.unknown(root, "", key, [*names, *_SECTIONS]))
        elif node.value is not None:
            section = _SECTIONS[key]
            for inner_key, inner_node in shapes.members(node, key).items():
                if inner_key in section:
                    yield _Setting(nodes.below(key, inner_key), section[inner_key], inner_node)
                else:
                    unknown.append(shapes.unknown(node, key, inner_key, section))


def _as_text(setting: _Setting, default: Any) -> str:
    """A value as the command line has it. The flag's default shows its type."""
    node = setting.node
    items = node.value if isinstance(node.value, list) else [node]
    if any(isinstance(item.value, dict | list) for item in items):
        raise Invalid(setting.where, "must be one value, or a list of such", node.line)
    if isinstance(default, bool) and isinstance(node.value, bool):
        return str(node.value).lower()  # YAML also has `yes` and `off`
    if isinstance(default, float) and isinstance(node.value, int):
        return f"{node.value}ns"  # Go reads a number as a duration in nanoseconds
    return ",".join(item.text for item in items)
