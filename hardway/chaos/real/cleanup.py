"""Removes everything that a run has created: its faults, cordons, objects, namespaces, etcd keys and files.

Cleanup reads only the run's file, so it works the same at the normal end of a run and after a SIGKILL. Each
step is idempotent. If the API server does not respond, the file is kept and the watchdog retries.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import os
import shutil
import signal
import sys
import time
from collections.abc import Callable

from apimachinery import errors
from apimachinery import objects as o
from deploy.advice import hardway
from deploy.system import polling
from hardway.chaos import active
from hardway.chaos.checks.observed import Remark
from hardway.chaos.cluster import Cluster
from hardway.chaos.faults import locks, members
from hardway.chaos.faults.fault import FaultError
from hardway.chaos.load import etcd
from hardway.chaos.load.api import FAILURES
from hardway.chaos.load.setup import insist
from hardway.chaos.owned import REMOVE_TIMEOUT, Owned
from hardway.chaos.real import runfiles
from hardway.chaos.real.runfiles import RunFile
from hardway.chaos.running.maintenance import api
from hardway.chaos.running.maintenance.faults import CORDONED_BY, set_cordon
from hardway.why.chain import Ref
from hardway.why.terminal import plain
from kubeclient.resources import NAMESPACES, NODES
from kubeclient.rest import RestClient

API_TIMEOUT = 60.0  # seconds to wait for the API server to recover after the last fault
NAMESPACE_TIMEOUT = 30.0  # seconds to wait; the cluster then finishes the deletion on its own
POLL = 0.25
NOT_GONE = "The run created this object, and its deletion has not finished yet."
Warn = Callable[[Remark], None]


def print_warning(remark: Remark) -> None:
    with contextlib.suppress(OSError):  # the terminal may be gone
        print(plain([f"warning: {remark}"]), file=sys.stderr, flush=True)


async def clean_up(cluster: Cluster, run: RunFile, warn: Warn) -> bool:
    """Remove everything that a chaos run has created, and warn about leftovers.

    Returns False if the cleanup must be retried.
    """
    # Undo the faults first, because pods on a powered-off worker would never finish terminating.
    await asyncio.to_thread(_undo_faults, cluster, run, warn)
    await asyncio.to_thread(shutil.rmtree, run.scratch, ignore_errors=True)
    entries = await asyncio.to_thread(run.entries, cluster)
    try:
        async with RestClient.from_kubeconfig(cluster.kubeconfig, user_agent="hardway-chaos") as client:
            async with asyncio.timeout(API_TIMEOUT):
                nodes = await api.list_all(client, NODES, "")
            # Remove the application next, because one of its webhooks may reject the other writes.
            for ref in await Owned.from_entries(client, run.id, entries).remove_all():
                warn(Remark(ref, NOT_GONE))
            for node in nodes:
                if o.annotations_of(node).get(CORDONED_BY) == run.id:
                    await set_cordon(client, run.id, o.name(node), cordoned=False)
            await _delete_namespaces(client, run, warn)
    except FAILURES as error:
        cause = str(error) or "the API server is not responding"
        warn(
            Remark(None, f"The run's objects could not be removed ({cause}). The watchdog will remove them.")
        )
        return False
    await asyncio.to_thread(_delete_keys, cluster, run)
    await asyncio.to_thread(run.path(cluster).unlink)
    return True


def _undo_faults(cluster: Cluster, run: RunFile, warn: Warn) -> None:
    owner = (run.owner, run.owner_started)
    own = [each for each in active.recorded(cluster) if (each.owner, each.owner_started) == owner]
    for record, error in active.undo_each(cluster, own):
        if error is not None:
            warn(Remark(None, f"`{record}` is still active ({error}). Run `{hardway('chaos undo')}`."))


async def _delete_namespaces(client: RestClient, run: RunFile, warn: Warn) -> None:
    names = [name for name in (run.load_namespace, run.probe_namespace) if name]
    for name in names:
        try:
            await insist(functools.partial(client.delete, NAMESPACES, name))
        except errors.StatusError as error:
            if not errors.is_not_found(error) and not errors.is_conflict(error):
                raise
    give_up_at = time.monotonic() + NAMESPACE_TIMEOUT
    for name in names:
        while namespace := await api.find(client, NAMESPACES, name, ""):
            if time.monotonic() > give_up_at:
                warn(Remark(Ref.to(namespace), NOT_GONE))
                break
            await asyncio.sleep(POLL)


def _delete_keys(cluster: Cluster, run: RunFile) -> None:
    """Delete the keys that the etcd load wrote. The load does this itself unless it was killed."""
    if run.load_namespace:
        prefix = etcd.prefix_of(run.load_namespace)
        with contextlib.suppress(FaultError):  # etcdctl is optional, and Kubernetes never reads these keys
            members.etcdctl(cluster, cluster.hosts("controller"), "del", "--prefix", prefix)


def after_kill(cluster: Cluster, run: RunFile) -> bool:
    """Clean up after a chaos run whose process has died. This call blocks.

    Returns False if the cleanup must be retried.
    """
    with locks.held(cluster, ["cleanup"]):
        is_done = not run.path(cluster).exists()
        return is_done or asyncio.run(clean_up(cluster, run, print_warning))


def after_killed_runs(cluster: Cluster) -> bool:
    """Clean up after all killed chaos runs, and return True on success.

    If the watchdog is already cleaning up, this waits for it.
    """
    results = [after_kill(cluster, run) for run in runfiles.unfinished(cluster) if run.is_abandoned]
    return all(results)


def end_runs(cluster: Cluster) -> None:
    """Interrupt all runs in progress, and block until they have cleaned up."""
    for run in runfiles.unfinished(cluster):
        if not run.is_abandoned:
            with contextlib.suppress(ProcessLookupError):
                os.kill(run.owner, signal.SIGTERM)
                os.kill(run.owner, signal.SIGCONT)  # in case it was suspended with Ctrl-Z
    active.sweep(cluster)  # the cleanup needs a working API server
    timeout = API_TIMEOUT + REMOVE_TIMEOUT
    polling.wait(lambda: all(run.is_abandoned for run in runfiles.unfinished(cluster)), timeout, POLL)
    after_killed_runs(cluster)
