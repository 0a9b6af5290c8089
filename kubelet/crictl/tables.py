"""The tables and documents that `crictl` prints. Pure."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping, Sequence
from datetime import UTC, datetime
from typing import Any

import yaml
from google.protobuf.json_format import MessageToDict
from google.protobuf.message import Message

from apimachinery import columns
from kubelet.cri.pb import api_pb2 as pb

POD, NAMESPACE = "io.kubernetes.pod.name", "io.kubernetes.pod.namespace"
SHORT = 13
Row = Sequence[str]


def table(head: str, rows: Iterable[Row]) -> str:
    """Rows below the comma-separated headers, in columns at least 20 wide."""
    return columns.table(head.split(","), rows, min_width=20)


def document(value: Any, output_format: str) -> str:
    """JSON or YAML."""
    return yaml.safe_dump(value).rstrip() if output_format == "yaml" else json.dumps(value, indent=2)


def plain(message: Message) -> dict[str, Any]:
    """A message with all its fields."""
    return MessageToDict(message, always_print_fields_with_no_presence=True)


def with_dates(status: Message) -> dict[str, Any]:
    """A status whose times are dates instead of nanoseconds."""
    found = plain(status)
    for name in found.keys() & {"createdAt", "startedAt", "finishedAt"}:
        date = datetime.fromtimestamp(int(found[name]) / 1e9, UTC).isoformat().replace("+00:00", "Z")
        found[name] = date if int(found[name]) else "0001-01-01T00:00:00Z"
    return found


def age(created: int, now: float) -> str:
    """The age of a time in nanoseconds."""
    seconds = max(0, int(now - created / 1e9))
    units = (("days", 86400), ("hours", 3600), ("minutes", 60))
    word, length = next((unit for unit in units if seconds >= 2 * unit[1]), ("seconds", 1))
    return f"{seconds // length} {word} ago"


def size(count: float) -> str:
    """Bytes, in powers of 1000."""
    for unit in ("B", "kB", "MB", "GB"):
        if count < 999.5:
            return f"{count:.3g}{unit}"
        count /= 1000
    return f"{count:.3g}TB"


def short(name: str, length: int | None = SHORT) -> str:
    """The start of an id or a digest. With None, all of it."""
    return name if length is None else name.removeprefix("sha256:")[:length]


def state(item: pb.Container | pb.PodSandbox) -> str:
    """The state in one word."""
    if isinstance(item, pb.PodSandbox):
        return "Ready" if item.state == pb.SANDBOX_READY else "NotReady"
    return str(pb.ContainerState.Name(item.state)).removeprefix("CONTAINER_").capitalize()


def containers(found: Iterable[pb.Container], now: float, length: int | None) -> str:
    """The table of `ps`."""
    rows = [
        (
            short(one.id, length),
            short(one.image.image, length) if one.image.image.startswith("sha256:") else one.image.image,
            *(age(one.created_at, now), state(one), one.metadata.name, str(one.metadata.attempt)),
            *(short(one.pod_sandbox_id, length), one.labels.get(POD, ""), one.labels.get(NAMESPACE, "")),
        )
        for one in found
    ]
    return table("CONTAINER,IMAGE,CREATED,STATE,NAME,ATTEMPT,POD ID,POD,NAMESPACE", rows)


def pods(found: Iterable[pb.PodSandbox], now: float, length: int | None) -> str:
    """The table of `pods`."""
    rows = [
        (
            *(short(one.id, length), age(one.created_at, now), state(one), one.metadata.name),
            *(one.metadata.namespace, str(one.metadata.attempt), one.runtime_handler or "(default)"),
        )
        for one in found
    ]
    return table("POD ID,CREATED,STATE,NAME,NAMESPACE,ATTEMPT,RUNTIME", rows)


def images(found: Iterable[pb.Image], length: int | None) -> str:
    """The table of `images`: a row for each tag."""
    rows = [
        (*tag.rpartition(":")[::2], short(image.id, length), size(image.size))
        for image in found
        for tag in image.repo_tags or ["<none>:<none>"]
    ]
    return table("IMAGE,TAG,IMAGE ID,SIZE", sorted(rows))


def stats(found: Iterable[pb.ContainerStats], before: Mapping[str, pb.ContainerStats]) -> str:
    """The table of `stats`. The use of the processor is that since the samples `before`."""
    rows = []
    for one in found:
        old = before.get(one.attributes.id, one).cpu
        used = one.cpu.usage_core_nano_seconds.value - old.usage_core_nano_seconds.value
        percent = 100 * used / max(1, one.cpu.timestamp - old.timestamp)
        memory, disk = one.memory.working_set_bytes.value, one.writable_layer.used_bytes.value
        about = short(one.attributes.id), one.attributes.metadata.name
        rows.append(
            (*about, f"{percent:.2f}", size(memory), size(disk), str(one.writable_layer.inodes_used.value))
        )
    return table("CONTAINER,NAME,CPU %,MEM,DISK,INODES", rows)
