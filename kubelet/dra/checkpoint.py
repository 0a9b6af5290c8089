"""The file that says which claims the drivers have prepared, and for which pods.

A pod and its claim can be deleted while the kubelet is down. Then only this file knows what to unprepare.
It is JSON with a version, and not the real kubelet's `dra_manager_state`.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Any

import orjson

FILE = "dra_checkpoint.json"
VERSION = 1


# The names of the fields of both classes are those of the file.
@dataclass(frozen=True, slots=True)
class PreparedDevice:
    driver: str
    pool: str
    name: str
    requests: list[str]  # the requests of the claim that it serves; none means all
    cdi_ids: list[str]  # the names under which a container can get it


@dataclass(slots=True)
class ClaimRecord:
    uid: str
    namespace: str
    name: str
    drivers: list[str]
    pod_uids: list[str] = field(default_factory=list)
    devices: list[PreparedDevice] | None = None  # None unless all drivers have prepared the claim


def encode(records: Iterable[ClaimRecord]) -> bytes:
    return orjson.dumps({"version": VERSION, "claims": list(records)})


def decode(document: Any) -> list[ClaimRecord]:
    for entry in document["claims"]:
        if entry["devices"] is not None:
            entry["devices"] = [PreparedDevice(**device) for device in entry["devices"]]
    return [ClaimRecord(**entry) for entry in document["claims"]]
