"""The size of a simulated cluster and the internal thresholds of its daemons.

With the default thresholds, a run of a few minutes never compacts a log, sends a snapshot or reads a second
page, so each seed lowers some of them. Some thresholds are flags, and the others are constants that users
cannot set.
"""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from random import Random

from apiserver.storage import cacher
from etcdlite import app as etcd_app
from etcdlite import steps as etcd_steps
from etcdlite.consensus import config as consensus_config
from etcdlite.mvcc import watch as mvcc_watch
from etcdlite.server import statemachine
from hardway.simulation.machine.patches import Patcher
from kubeclient import reflector

# Five members use much more CPU time, but only they keep a quorum with two members down.
CONTROLLERS = (1, 1, 1, 3, 3, 3, 3, 3, 3, 5)
TWO_TO_SPARE = 5  # members
WORKERS = (2, 3, 3, 3, 4)

# The choices for each unit's flags. None keeps the usual value.
_FLAGS: Mapping[str, Mapping[str, tuple[str | None, ...]]] = {
    "etcdlite": {
        "snapshot-count": ("20", "50", "200", None),
        "snapshot-catchup-entries": ("1", "10", "50"),
        "pre-vote": ("false", None, None, None),
        "lease-reads": ("false", "true"),
    },
    "apiserver": {"etcd-compaction-interval": ("5s", "15s", "40s", None)},
}


@dataclass(frozen=True)
class _Limit:
    """A daemon threshold that a seed may lower.

    It is a module constant or, if `parameter` is set, an argument of a class that the module uses.
    """

    module: object
    name: str
    choices: tuple[int, ...]
    parameter: str = ""


_LIMITS = {
    "events in a watch cache": _Limit(cacher, "ResourceCache", (4, 16), "capacity"),
    "keys per etcd page": _Limit(cacher, "PAGE", (25, 100)),
    "objects per informer page": _Limit(reflector, "PAGE_SIZE", (5, 12)),
    "changes per watch catch-up step": _Limit(mvcc_watch, "CATCH_UP", (2, 10)),
    "keys per compaction step": _Limit(statemachine, "COMPACT_KEYS", (30,)),
    "bytes per WAL segment": _Limit(etcd_app, "ConsensusConfig", (32768, 262144), "wal_segment_bytes"),
    "bytes per Raft append": _Limit(consensus_config, "RaftConfig", (1, 4096), "max_append_bytes"),
    "appends in flight": _Limit(consensus_config, "RaftConfig", (2, 8), "max_inflight"),
    "keys per step of an etcd request": _Limit(etcd_steps, "KEYS_PER_STEP", (2, 20)),
}


@dataclass(frozen=True)
class Settings:
    """The size, flags and thresholds of a simulated cluster.

    The defaults match a real cluster and are used for scenario files.
    """

    controllers: int = 3
    workers: int = 3
    flags: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    limits: Mapping[str, int] = field(default_factory=dict)

    def hosts(self, role: str) -> tuple[str, ...]:
        count = self.controllers if role == "controller" else self.workers
        return tuple(f"{role}-{number}" for number in range(count))

    def describe(self) -> tuple[str, ...]:
        texts = [f"controllers: {self.controllers}", f"workers: {self.workers}"]
        for unit, flags in self.flags.items():
            texts += [f"{unit} --{name}={value}" for name, value in flags.items()]
        return (*texts, *(f"{name}: {value}" for name, value in self.limits.items()))

    @contextlib.contextmanager
    def limits_applied(self) -> Iterator[None]:
        with Patcher() as patcher:
            for name, number in self.limits.items():
                limit = _LIMITS[name]
                value: object = number
                original = getattr(limit.module, limit.name)
                if limit.parameter:
                    value = functools.partial(original, **{limit.parameter: number})
                patcher.set(limit.module, limit.name, value)
            yield


def generate_settings(random: Random) -> Settings:
    controllers, workers = random.choice(CONTROLLERS), random.choice(WORKERS)
    flags = {}
    for unit, choices in _FLAGS.items():
        chosen = {name: random.choice(values) for name, values in choices.items()}
        flags[unit] = {name: value for name, value in chosen.items() if value is not None}
    if controllers >= TWO_TO_SPARE:  # by default, etcd refuses to add a member while another is down
        flags["etcdlite"]["strict-reconfig-check"] = "false"
    limits = {name: random.choice(limit.choices) for name, limit in _LIMITS.items() if random.random() < 0.5}
    return Settings(controllers, workers, flags, limits)
