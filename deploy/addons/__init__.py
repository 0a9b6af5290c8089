"""The add-ons of every cluster: plain manifests with a few `${NAMES}` to fill in."""

from __future__ import annotations

import string
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import yaml

DIRECTORY = Path(__file__).parent


def render(name: str, values: Mapping[str, str]) -> str:
    """The manifest of one add-on. Raises KeyError for a `${NAME}` without a value."""
    return string.Template((DIRECTORY / f"{name}.yaml").read_text()).substitute(values)


def load(name: str, values: Mapping[str, str]) -> list[dict[str, Any]]:
    """The objects of one add-on. Raises KeyError for a `${NAME}` without a value."""
    return [document for document in yaml.load_all(render(name, values), yaml.CSafeLoader) if document]
