"""The simulation refuses a library in which its patches would have no effect."""

from __future__ import annotations

import time
from unittest.mock import Mock

import jwt
import pytest

from hardway.simulation.machine import internals
from hardway.simulation.workers import Worker


def expire_by_another_clock(_: object, claims: dict[str, int], *arguments: object, **options: object) -> None:
    if claims["exp"] < time.time():
        raise jwt.ExpiredSignatureError


@pytest.mark.parametrize(
    ("library", "name", "changed"),
    [
        ("pyjwt", "jwt.PyJWT._validate_claims", expire_by_another_clock),
        ("prometheus-client", "prometheus_client.values.ValueClass.get", lambda _: 0.0),
        ("prometheus-client", "prometheus_client.Gauge._samples", internals.Gauge._child_samples),
    ],
)
def test_a_changed_library_is_named_before_the_run(
    monkeypatch: pytest.MonkeyPatch, library: str, name: str, changed: object
) -> None:
    internals.check()
    internals.check.cache_clear()
    monkeypatch.setattr(name, changed)
    with pytest.raises(internals.LibraryChanged, match=f"cannot run with {library} .* install {library}=="):
        Worker(Mock(), Mock())
