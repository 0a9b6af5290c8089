"""The add-ons of every cluster: plain manifests with a few `${NAMES}` to fill in."""

from __future__ import annotations

import json
import string
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import yaml

DIRECTORY = Path(__file__).parent
# Helm refuses to replace an object of ours, and prints this annotation. So its value names the remedy.
HINT_FOR_HELM = "meta.helm.sh/release-name"
INGRESS_HOST_PORTS = json.dumps([{"containerPort": each, "hostPort": each} for each in (80, 443)])


def render(name: str, values: Mapping[str, str]) -> str:
    """The manifest of one add-on. Raises KeyError for a `${NAME}` without a value."""
    return string.Template((DIRECTORY / f"{name}.yaml").read_text()).substitute(values)


def load(name: str, values: Mapping[str, str]) -> list[dict[str, Any]]:
    """The objects of one add-on. Raises KeyError for a `${NAME}` without a value."""
    return [document for document in yaml.load_all(render(name, values), yaml.CSafeLoader) if document]
