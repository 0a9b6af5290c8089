"""The file that says which container has which devices, so that a restarted kubelet gives none away twice.

Neither the API nor the runtime knows that: a pod only asks for a number of devices. The file is JSON with
a version. It is not the real kubelet's `kubelet_internal_checkpoint`, whose checksum covers Go's types.
"""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import orjson
from google.protobuf import json_format

from apimachinery import atomicfile
from kubelet.devices.plugin import DeviceError
from kubelet.pb import deviceplugin_pb2 as pb

FILE = "device_checkpoint.json"  # in the kubelet's root, because plugins can write to their own directory
VERSION = 1


@dataclass(frozen=True, slots=True)
class Allocation:
    """The devices of one resource that one container has for the life of its pod."""

    pod_uid: str
    container: str
    resource: str
    device_ids: tuple[str, ...]
    response: pb.ContainerAllocateResponse
    """Kept so that the container can restart while its plugin is away."""
    needs_pre_start: bool


class CheckpointFile:
    """A file that is replaced as a whole, also that of DRA. Reading and writing raise `DeviceError`.

    A missing one has the content `empty`, whose version is the only known one.
    """

    def __init__(self, path: Path, empty: bytes) -> None:
        self._path = path
        self._empty = empty
        self._newest = empty
        self._on_disk = empty
        self._writing = threading.Lock()

    async def read[Decoded](self, decode: Callable[[Any], Decoded]) -> Decoded:
        empty = orjson.loads(self._empty)
        try:
            content = await asyncio.to_thread(self._path.read_bytes)
            document = orjson.loads(content)
            if document["version"] != empty["version"]:
                raise ValueError(
                    f"it has version {document['version']}, and only {empty['version']} is known"
                )
            decoded = decode(document)
        except FileNotFoundError:
            return decode(empty)
        except (OSError, ValueError, LookupError, TypeError, json_format.ParseError) as error:
            advice = "remove it when no pod uses devices"
            raise DeviceError(f"{self._path} cannot be read ({error}): {advice}") from error
        self._on_disk = content
        return decoded

    async def write(self, content: bytes) -> None:
        self._newest = content
        try:
            await asyncio.to_thread(self._write_newest)
        except OSError as error:
            raise DeviceError(f"failed to write checkpoint file: {error}") from error

    def _write_newest(self) -> None:
        # Threads run in any order, also after their caller was cancelled. None may write older content.
        with self._writing:
            content = self._newest
            if content != self._on_disk:
                atomicfile.write(self._path, content, 0o600)
                self._on_disk = content


def encode(resources: Iterable[str], allocations: Iterable[Allocation]) -> bytes:
    entries = [
        {
            "podUID": allocation.pod_uid,
            "container": allocation.container,
            "resource": allocation.resource,
            "deviceIDs": allocation.device_ids,
            "response": json_format.MessageToDict(allocation.response),
            "preStart": allocation.needs_pre_start,
        }
        for allocation in allocations
    ]
    return orjson.dumps({"version": VERSION, "resources": sorted(resources), "allocations": entries})


def decode(document: Any) -> tuple[list[str], list[Allocation]]:
    """The names of the plugins' resources, and the allocations."""
    allocations = [
        Allocation(
            pod_uid=entry["podUID"],
            container=entry["container"],
            resource=entry["resource"],
            device_ids=tuple(entry["deviceIDs"]),
            response=json_format.ParseDict(entry["response"], pb.ContainerAllocateResponse()),
            needs_pre_start=entry["preStart"],
        )
        for entry in document["allocations"]
    ]
    return list(document["resources"]), allocations
