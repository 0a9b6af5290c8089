"""/etc/crictl.yaml, and the command `config` that edits it. Errors are ValueError and OSError."""

from __future__ import annotations

import argparse
from pathlib import Path
from typing import Any

from apimachinery import yamldoc
from kubelet.crictl import tables

FILE = "/etc/crictl.yaml"
DEFAULTS: dict[str, Any] = {
    "runtime-endpoint": "",
    "image-endpoint": "",
    "timeout": 0,
    "debug": False,
    "pull-image-on-create": False,
    "disable-pull-on-run": False,
}


def read_settings(path: Path) -> dict[str, Any]:
    """All options. Without the file, they have their defaults."""
    try:
        document = yamldoc.load(path.read_bytes()) or {}
        if not isinstance(document, dict):
            raise ValueError("expected lines such as `runtime-endpoint: unix:///run/...`")  # noqa: TRY004
        given = {key: _convert(key, str(value)) for key, value in document.items() if value is not None}
    except FileNotFoundError:
        given = {}
    except ValueError as error:
        raise ValueError(f"{path}: {error}") from error
    return DEFAULTS | given


def _default_of(key: str) -> object:
    if key not in DEFAULTS:
        raise ValueError(f"no configuration option named {key}")
    return DEFAULTS[key]


def _convert(key: str, text: str) -> object:
    """The value with the type of the option."""
    default = _default_of(key)
    if isinstance(default, bool):
        if text.lower() not in ("true", "false"):
            raise ValueError(f"{key}: expected true or false, got {text!r}")
        return text.lower() == "true"
    if isinstance(default, int):
        if not text.isdecimal():
            raise ValueError(f"{key}: expected seconds, got {text!r}")
        return int(text)
    return text


def _format(value: object) -> str:
    return str(value).lower() if isinstance(value, bool) else str(value)


def configure(args: argparse.Namespace) -> int:
    """get, set and list the options of crictl"""
    path = Path(args.config)
    settings = read_settings(path)
    if args.get:
        print(_format(settings.get(args.get, _default_of(args.get))))
        return 0
    assignments = [pair for option in args.set for pair in option.split(",")]
    if args.pair:
        assignments.append("=".join(args.pair))
    if args.list or not assignments:
        print(tables.table("KEY,VALUE", [(key, _format(value)) for key, value in settings.items()]))
        return 0
    for assignment in assignments:
        key, has_value, text = assignment.partition("=")
        if not has_value:
            raise ValueError(f"incorrectly specified option: {assignment}")
        settings[key] = _convert(key, text)
    path.write_text(yamldoc.text(settings))
    return 0
