"""`--tracing-config-file`. Upstream only the API server has it; here the scheduler and controllers too."""

from __future__ import annotations

import sys
from pathlib import Path

from apimachinery.userfiles import configfile
from componentbase import tracing
from componentbase.flags import Flags, Values

API_VERSIONS = tuple(f"apiserver.config.k8s.io/{version}" for version in ("v1", "v1beta1", "v1alpha1"))
KIND = "TracingConfiguration"
SCHEMA = {"endpoint": str, "samplingRatePerMillion": int}


def add_flags(flags: Flags) -> None:
    flags.string("tracing-config-file", "", f"File with a {KIND}. It turns tracing on.")


def read(path: Path) -> tracing.Config:
    """Raises OSError, ValueError."""
    file = configfile.load(path)
    if file.root.value == {}:  # as upstream, an empty file means the defaults
        return tracing.Config()
    with file.locating():
        file.check_type(KIND, API_VERSIONS)
        document = file.decode(SCHEMA)
        return tracing.Config.parse({name: document.get(name) for name in SCHEMA})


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
