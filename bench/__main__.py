"""`python -m bench [name ...]`: run the named measurements (by default all) and print their tables.

`python -m bench real` compares etcdlite and our API with the real etcd and kube-apiserver.
`python -m bench turns REVISION` compares etcdlite of the checkout with that of an older revision, or with
`etcd`. `python -m bench apiturns REVISION` compares the API, and `podturns` scheduler and controllers.
`python -m bench addons` compares a control plane with 300 CRDs, their operators and webhooks.
`python -m bench calls [REVISION]` counts the function calls of a put and of a pod's creation.
`python -m bench control [REVISION]` compares those two with the real ones.
`python -m bench scale` grows a cluster to 5,000 nodes, and checks Kubernetes' objectives for latency.
`python -m bench commands [--beside REVISION]` times the commands, kubectl's streams and the fixtures.
`python -m bench edits [REVISION]` measures the time from an edit to its effect, and compares `up`.
`python -m bench backup [REVISION]` measures the pause of an application during a backup.
`python -m bench costs [real | REVISION]` measures a cluster's costs at rest, and `starved` how it recovers.
`python -m bench tenfold [REVISION]` measures the daemons and commands with ten times the usual objects.
`python -m bench soak MINUTES` watches the memory, tasks and open files of all daemons for a long time.
`python -m bench simulation HOURS` does so in simulated time.

When it is interrupted or terminated, a measurement stops the processes that it has started.
"""

from __future__ import annotations

import os
import signal
import sys
from collections.abc import Callable

from bench import applications, calls, real, simulation
from bench.api import addons, apiturns, rates, testing
from bench.cluster import backup, costs, edits, page, soak, startup, starved, tenfold
from bench.commands import compare as commands
from bench.etcd import compare, turns
from bench.nodes import dns, kubelets, parts, proxy
from bench.scale import growth, hollow
from bench.scheduling import control, controllers, podturns, scheduler, tracing
from deploy.system import packages
from tests.programs import pins

REAL_PROGRAMS = ("etcd>=3.5", "kube-apiserver", "kube-controller-manager", "kube-scheduler", "go")
MEASUREMENTS: dict[str, Callable[[], object]] = {
    "api": rates.main,
    "applications": applications.main,
    "cluster": startup.main,
    "costs": lambda: costs.main([]),
    "controllers": controllers.main,
    "scheduler": scheduler.main,
    "hollow": hollow.main,
    "kubelets": kubelets.main,
    "nodes": parts.main,
    "page": page.main,
    "proxy": proxy.main,
    "dns": dns.main,
    "simulation": lambda: simulation.main([]),
    "store": compare.main,
    "testing": testing.main,
    "tracing": tracing.main,
}
WITH_ARGUMENTS = {
    "real": real.main,
    "addons": addons.main,
    "scale": growth.main,
    "calls": calls.main,
    "turns": turns.main,
    "apiturns": apiturns.main,
    "podturns": podturns.main,
    "control": control.main,
    "simulation": simulation.main,
    "soak": soak.main,
    "commands": commands.main,
    "costs": costs.main,
    "edits": edits.main,
    "backup": backup.main,
    "starved": starved.main,
    "tenfold": tenfold.main,
}


def main(names: list[str]) -> int:
    # SIGTERM acts like SIGINT: the measurement is cancelled, and stops the processes that it has started.
    # A shell starts background jobs with SIGINT ignored, so its handler must be restored.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    signal.signal(signal.SIGTERM, lambda *_: signal.raise_signal(signal.SIGINT))
    # The caller's PATH comes first, so that it can choose another etcd.
    fetched = [str(folder) for need in REAL_PROGRAMS if (folder := pins.path_entry(need))]
    os.environ["PATH"] = os.pathsep.join([*os.get_exec_path(), *fetched, packages.search_path("")])
    if names and names[0] in WITH_ARGUMENTS:
        return WITH_ARGUMENTS[names[0]](names[1:])
    unknown = [name for name in names if name not in MEASUREMENTS]
    if unknown:
        print(f"no such measurement: {', '.join(unknown)} (there are {', '.join(MEASUREMENTS)})")
        return 2
    try:
        for name in names or list(MEASUREMENTS):
            MEASUREMENTS[name]()
    except KeyboardInterrupt:
        print("interrupted", flush=True)
        return 130
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
