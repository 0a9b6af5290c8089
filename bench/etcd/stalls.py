"""A member that notes the stalls of its event loop: `python -m bench.etcd.stalls <file> <flags of etcdlite>`.

A stall is the CPU time that the process uses between two turns of the loop, on all its threads. So other
processes on the machine hardly matter. The file gets one line for each, in seconds.
"""

from __future__ import annotations

import asyncio
import gc
import sys
import time
from typing import TextIO

import uvloop

from componentbase import tasks
from etcdlite import app

INTERVAL = 0.002
SHORTEST = 0.005


def watched_loop(file: TextIO) -> asyncio.AbstractEventLoop:
    loop = uvloop.new_event_loop()

    def look(before: float) -> None:
        now = time.process_time()
        if now - before >= SHORTEST:
            print(now - before, file=file, flush=True)
        loop.call_later(INTERVAL, look, now)

    look(time.process_time())
    return loop


if __name__ == "__main__":
    gc.freeze()  # as `python -m etcdlite` does
    with open(sys.argv[1], "a") as output:  # noqa: PTH123
        tasks.loop_factory = lambda: watched_loop(output)
        sys.exit(app.main(sys.argv[2:]))
