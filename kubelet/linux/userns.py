"""User namespaces of pods with `hostUsers: false`: assigns each pod a range of host ids.

Each such pod has its own range of user and group ids on the host. So root in the pod has no privileges on the
host or in other pods. The range is stored in the pod's directory, in the same format as in Kubernetes, and
becomes free when the directory is removed. Everything here blocks.
"""

from __future__ import annotations

import threading
from pathlib import Path

import orjson

from apimachinery import atomicfile, strictpath
from kubelet.cri.pb import api_pb2 as pb
from kubelet.pods.environment import ConfigError

UNIT = 65536  # ids for each pod; ids below the first 65536 belong to the host
INVALID_ID = 2**32 - 1  # the kernel maps only the ids below it
FILE = "userns"


class UserRanges:
    """The id ranges of the pods below the directory `pods`: at most `count` ranges of `size` ids."""

    def __init__(self, pods: Path, count: int, size: int = UNIT) -> None:
        self._pods, self._size = pods, size
        self._count = min(count, INVALID_ID // size - 1)  # the first range is the host's
        self._choosing = threading.Lock()

    def of(self, uid: str) -> pb.UserNamespace:
        """The pod's range. A free one is chosen if the pod has none. Raises `ConfigError`, OSError."""
        with self._choosing:
            first = self._read(uid) or self._choose(uid)
        mapping = pb.IDMapping(host_id=first, container_id=0, length=self._size)
        return pb.UserNamespace(mode=pb.POD, uids=[mapping], gids=[mapping])

    def _choose(self, uid: str) -> int:
        taken = {self._read(pod.name) for pod in strictpath.glob(self._pods, "*")}
        free = (self._size * number for number in range(1, self._count + 1))
        first = next((start for start in free if start not in taken), None)
        if first is None:
            raise ConfigError("could not find an empty slot to allocate a user namespace")
        mapping = [{"hostId": first, "containerId": 0, "length": self._size}]
        content = orjson.dumps({"uidMappings": mapping, "gidMappings": mapping})
        atomicfile.write(self._pods / uid / FILE, content)
        return first

    def _read(self, uid: str) -> int | None:
        """The first host id of the pod's range; None if it has none."""
        try:
            held = orjson.loads((self._pods / uid / FILE).read_bytes())
            return int(held["uidMappings"][0]["hostId"])
        except FileNotFoundError:
            return None
        except (orjson.JSONDecodeError, LookupError, TypeError, ValueError) as error:
            raise ConfigError(f"invalid user namespace mappings file of pod {uid}: {error}") from error
