"""Kubernetes' TracingConfiguration: the kubelet's field `tracing` and the file of `--tracing-config-file`."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

MILLION = 1_000_000
DEFAULT_ENDPOINT = "localhost:4317"
_SCHEMES = ("dns", "unix", "unix-abstract")


@dataclass(frozen=True, slots=True)
class Config:
    """`endpoint` receives OTLP over gRPC, without TLS. The rate applies to work that is in no trace yet."""

    endpoint: str = DEFAULT_ENDPOINT
    sampling_rate_per_million: int = 0

    @classmethod
    def parse(cls, fields: Mapping[str, Any]) -> Config:
        """Raises ValueError, which names the field."""
        for name in fields:
            if name not in ("endpoint", "samplingRatePerMillion"):
                raise ValueError(f'unknown field "tracing.{name}"')
        return cls(_endpoint(fields.get("endpoint")), _rate(fields.get("samplingRatePerMillion")))


def _endpoint(value: object) -> str:
    if value is None or value == "":
        return DEFAULT_ENDPOINT
    if not isinstance(value, str):
        raise ValueError(f"tracing.endpoint: expected host:port, got {value!r}")  # noqa: TRY004
    scheme, has_scheme, _ = value.partition("://")
    if has_scheme and scheme not in _SCHEMES:
        options = "Options are none, dns, unix, or unix-abstract"
        raise ValueError(f"tracing.endpoint: unsupported scheme: {scheme}. {options}")
    return value


def _rate(value: object) -> int:
    if value is None:
        return 0
    if type(value) is not int or not 0 <= value <= MILLION:
        raise ValueError(f"tracing.samplingRatePerMillion: expected 0 to {MILLION}, got {value!r}")
    return value
