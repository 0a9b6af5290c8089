"""`--tracing-config-file`. Upstream only the API server has it; here the scheduler and controllers too."""

from __future__ import annotations

import sys
from pathlib import Path

from apimachinery import yamldoc
from componentbase import tracing
from componentbase.flags import Flags, Values

API_VERSIONS = tuple(f"apiserver.config.k8s.io/{version}" for version in ("v1", "v1beta1", "v1alpha1"))
KIND = "TracingConfiguration"


def add_flags(flags: Flags) -> None:
    flags.string("tracing-config-file", "", f"File with a {KIND}. It turns tracing on.")


def read(path: Path) -> tracing.Config:
    """Raises OSError, ValueError."""
    document = yamldoc.load(path.read_bytes())
    if document is None:  # as upstream, an empty file means the defaults
        return tracing.Config()
    is_known = (
        isinstance(document, dict)
        and document.pop("kind", None) == KIND
        and document.pop("apiVersion", None) in API_VERSIONS
    )
    if not is_known:
        raise ValueError(f"expected a {KIND} of {API_VERSIONS[0]}")
    return tracing.Config.parse(document)


def apply(service: str, values: Values) -> None:
    """Turn tracing on if the flag is set. For a wrong file it exits with 2, as for any wrong flag."""
    if not values.tracing_config_file:
        return
    try:
        config = read(Path(values.tracing_config_file))
    except (OSError, ValueError) as error:
        print(f"{service}: --tracing-config-file: {error}", file=sys.stderr)
        raise SystemExit(2) from None
    tracing.setup(service, config)
