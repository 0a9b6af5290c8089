"""The standard add-ons: plain manifests with a few `${NAMES}` placeholders to substitute."""

from __future__ import annotations

import json
import string
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import yaml

from deploy import advice

DIRECTORY = Path(__file__).parent
# Helm prints this annotation when it refuses to replace one of our objects, so its value explains the fix.
HINT_FOR_HELM = "meta.helm.sh/release-name"
INGRESS_HOST_PORTS = json.dumps([{"containerPort": each, "hostPort": each} for each in (80, 443)])


def storage_values(default_class: str = "local-path", *, is_shared: bool = False) -> dict[str, str]:
    """Return the values of the storage add-on. With `is_shared`, the nodes have a common directory."""
    return {
        "LOCAL_PATH_IS_DEFAULT": json.dumps(default_class == "local-path"),
        "STANDARD_IS_DEFAULT": json.dumps(default_class == "standard"),
        "HAS_SHARED_DIRECTORY": json.dumps(is_shared),
    }


def advice_values(cluster: advice.Cluster) -> dict[str, str]:
    """Return the values with which the add-ons' messages name a cluster, for use inside double quotes."""
    texts = {"HARDWAY": advice.hardway(on=cluster), "ADVICE_FOR": cluster.encoded()}
    # The API rejects a policy's message that has a line break.
    printable = {name: "".join(c if c.isprintable() else "?" for c in text) for name, text in texts.items()}
    return {name: json.dumps(text, ensure_ascii=False)[1:-1] for name, text in printable.items()}


def render(name: str, values: Mapping[str, str]) -> str:
    """Return an add-on's manifest with its variables substituted. Raises KeyError if a value is missing."""
    return string.Template((DIRECTORY / f"{name}.yaml").read_text()).substitute(values)


def optional(name: str) -> str:
    """Return a manifest that users apply themselves. It has no variables."""
    return (DIRECTORY / f"optional/{name}.yaml").read_text()


def load(name: str, values: Mapping[str, str]) -> list[dict[str, Any]]:
    """Render an add-on's manifest and parse it into objects. Raises KeyError if a value is missing."""
    return [document for document in yaml.load_all(render(name, values), yaml.CSafeLoader) if document]
