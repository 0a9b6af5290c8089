"""`python -m bench.etcd.snapshots`: CPU time and peak memory of the conversions of a snapshot, at two sizes.

Each step runs in a process of its own. The time leaves its imports out, and the memory includes them.
"""

from __future__ import annotations

import argparse
import contextlib
import multiprocessing
import random
import resource
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path

from etcdlite import defaults
from etcdlite.mvcc.backend import Backend, Meta, TableRow
from etcdlite.mvcc.revision import revision, to_key
from etcdlite.pb.kv_pb2 import KeyValue
from etcdlite.snapshot import datadir, file
from etcdlite.tools.restore import Layout, Restore, restore

MEAN_VALUE_BYTES = 1500
MAP_BYTES = 1 << 36


def rows(count: int) -> Iterator[TableRow]:
    chance = random.Random(1)
    for main in range(2, count + 2):
        value = chance.randbytes(chance.randrange(2 * MEAN_VALUE_BYTES))
        kv = KeyValue(key=b"/key/%d" % main, value=value, create_revision=main, mod_revision=main, version=1)
        yield "key", to_key(revision(main)), kv.SerializeToString()
    yield from Meta(revision=count + 1).rows()


def save(folder: Path) -> None:
    with contextlib.closing(Backend(folder / "db", map_bytes=MAP_BYTES)) as backend:
        _, chunks = backend.stream(file.encode)
        with (folder / "snapshot").open("wb") as output:
            output.writelines(chunks)


def restore_as(layout: Layout, folder: Path) -> None:
    wanted = Restore(
        snapshot=folder / "snapshot",
        data_dir=folder / layout.name,
        name=defaults.NAME,
        initial_cluster={defaults.NAME: [defaults.PEER_URL]},
        initial_cluster_token=defaults.CLUSTER_TOKEN,
        layout=layout,
    )
    restore(wanted)


STEPS: dict[str, Callable[[Path], object]] = {
    "save": save,
    "hardway etcd snapshot restore": lambda folder: restore_as(Layout.ETCDLITE, folder),
    "our etcdutl snapshot restore": lambda folder: restore_as(Layout.ETCD, folder),
    "conversion at the start": lambda folder: datadir.prepare(folder / Layout.ETCD.name),
}


def measure(step: str, folder: Path) -> str:
    before = resource.getrusage(resource.RUSAGE_SELF)
    STEPS[step](folder)
    after = resource.getrusage(resource.RUSAGE_SELF)
    user = after.ru_utime - before.ru_utime
    system = after.ru_stime - before.ru_stime
    return f"{user:.2f} s user, {system:.2f} s system, {after.ru_maxrss / 1024:.0f} MiB"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        "megabytes", type=int, nargs="*", default=[50, 500], help="it needs 7 times that on disk"
    )
    for megabytes in parser.parse_args().megabytes:
        with tempfile.TemporaryDirectory() as name:
            folder = Path(name)
            with contextlib.closing(Backend(folder / "db", map_bytes=MAP_BYTES)) as backend:
                backend.install_rows(rows(megabytes * 10**6 // MEAN_VALUE_BYTES))
            for step in STEPS:
                with multiprocessing.get_context("forkserver").Pool(1) as pool:
                    print(f"{megabytes} MB, {step}: {pool.apply(measure, (step, folder))}", flush=True)


if __name__ == "__main__":
    main()
