"""A run leaves nothing behind, however it ends. The hosts are fakes, and the API is one on loopback."""

from __future__ import annotations

import asyncio
import fcntl
import json
import os
import signal
import subprocess
import threading
from dataclasses import asdict, replace

import pytest
import yaml

from apimachinery import errors
from apimachinery import objects as o
from componentbase import interrupts, listening, tasks
from componentbase.http.server import serve
from hardway.chaos import active, watchdog
from hardway.chaos.owned import Owned
from hardway.chaos.real import cleanup, runfiles, session
from hardway.chaos.running.maintenance.faults import CORDONED_BY
from kubeclient import resources as r
from tests.hardway.chaos import runs
from tests.hardway.supervisors import NO_PROCESS, Supervisors
from tests.support.fakeapi.api import FakeApi

SETTINGS = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "settings", "namespace": "shop"}}
SCHEDULER = "controller-0/scheduler"


@pytest.fixture
def hosts(tmp_path, monkeypatch):
    """The test holds the watchdog's lock, so that none starts. `nsenter` only notes its arguments."""
    made = Supervisors(tmp_path)
    made.cluster.folder.mkdir(exist_ok=True)
    made.commands = tmp_path / "commands"
    made.commands.touch()
    (tmp_path / "nsenter").write_text(f'#!/bin/sh\necho "$@" >> {made.commands}\n')
    (tmp_path / "nsenter").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    with (made.cluster.folder / "keeper.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield made


@pytest.fixture
def api(hosts):
    made, loop, stop = FakeApi(), asyncio.new_event_loop(), asyncio.Event()
    listener = listening.listen("127.0.0.1", 0)
    config = {
        "clusters": [{"name": "c", "cluster": {"server": f"http://127.0.0.1:{listener.getsockname()[1]}"}}],
        "contexts": [{"name": "c", "context": {"cluster": "c"}}],
        "current-context": "c",
    }
    hosts.cluster.kubeconfig.parent.mkdir(exist_ok=True)
    hosts.cluster.kubeconfig.write_text(yaml.safe_dump(config))
    serving = tasks.until_one_returns(serve(made, sock=listener, shutdown_grace=0), stop.wait())
    thread = threading.Thread(target=loop.run_until_complete, args=(serving,))
    thread.start()
    yield made
    loop.call_soon_threadsafe(stop.set)
    thread.join()
    loop.close()


def begin(hosts, load="", **owner):
    """A run that has begun. With an `owner`, it belongs to another process."""
    run = replace(runfiles.begin(hosts.cluster, load), **owner)
    run.path(hosts.cluster).write_text(json.dumps(asdict(run)) + "\n")
    return run


def clean_up(hosts, run):
    warnings = []
    return asyncio.run(cleanup.clean_up(hosts.cluster, run, warnings.append)), list(map(str, warnings))


def test_only_what_the_run_has_made_is_removed(hosts, api):
    run = begin(hosts, "web")
    for name in (run.load_namespace, run.probe_namespace, "shop"):
        api.put(r.NAMESPACES, {"metadata": {"name": name}})
    for name, owner in (("ours", run.id), ("theirs", "another")):
        api.put(
            r.NODES,
            {
                "metadata": {"name": name, "annotations": {CORDONED_BY: owner}},
                "spec": {"unschedulable": True},
            },
        )
    uid = o.uid(api.put(r.CONFIGMAPS, SETTINGS))
    run.add(
        hosts.cluster,
        {"number": 0, "resource": r.CONFIGMAPS[:], "object": SETTINGS, "uid": uid, "foreignVolumes": []},
    )
    active.inject(hosts.cluster, "kill", SCHEDULER, 60)
    active.inject(hosts.cluster, "kill", "worker-0/kubelet", 60, detached=True)
    assert clean_up(hosts, run) == (True, [])
    assert hosts.not_running() == ["worker-0/kubelet"]
    assert ([o.name(each) for each in api.all(r.NAMESPACES)], api.all(r.CONFIGMAPS)) == (["shop"], [])
    assert [each["spec"]["unschedulable"] for each in api.all(r.NODES)] == [False, True]
    assert hosts.commands.read_text().endswith(f" del --prefix /hardway-chaos/{run.load_namespace}/\n")
    assert (runfiles.unfinished(hosts.cluster), run.scratch.exists()) == ([], False)


@pytest.mark.parametrize(
    ("refusal", "is_done"),
    [
        (errors.conflict("", "namespaces", "any", "it is terminating"), True),
        (errors.forbidden("", "namespaces", "any", "no"), False),
    ],
)
def test_a_run_stays_on_record_if_the_api_refuses(hosts, api, refusal, is_done):
    def refuse(method, path):
        raise refusal

    run, api.before = begin(hosts), refuse
    done, warnings = clean_up(hosts, run)
    assert (done, runfiles.unfinished(hosts.cluster)) == (is_done, [] if is_done else [run])
    assert [each.endswith("no). The watchdog will remove them.") for each in warnings] == (
        [] if is_done else [True]
    )
    assert hosts.commands.read_text() == "", "this run had no keys in etcd"


def test_a_fault_that_cannot_be_undone_is_named(hosts, api):
    run = begin(hosts)
    active.inject(hosts.cluster, "kill", SCHEDULER, 60)
    del hosts["controller-0"].entries["scheduler"]
    (warning,) = clean_up(hosts, run)[1]
    assert warning.startswith(f"`kill {SCHEDULER}` is still active (")


def test_only_the_runs_of_dead_processes_are_cleaned_up_by_others(hosts, api, capsys):
    living, killed = begin(hosts), [begin(hosts, owner=NO_PROCESS) for _ in range(2)]

    def refuse(method, path):
        if killed[0].id in path:
            raise errors.forbidden("", "namespaces", "any", "no")

    api.before = refuse
    assert not cleanup.after_killed_runs(hosts.cluster)
    assert capsys.readouterr().err.startswith("warning: The run's objects could not be removed")
    assert set(runfiles.unfinished(hosts.cluster)) == {living, killed[0]}
    assert cleanup.after_kill(hosts.cluster, killed[1]), "it is safe to repeat"
    assert clean_up(hosts, living)[0]
    assert watchdog.has_work(hosts.cluster)


def test_down_ends_a_run_even_if_it_is_suspended(hosts, api):
    with subprocess.Popen(["sleep", "60"]) as process:
        try:
            begin(hosts, owner=process.pid, owner_started=active.started_at(process.pid))
            process.send_signal(signal.SIGSTOP)
            active.inject(hosts.cluster, "kill", SCHEDULER, 60, detached=True)
            cleanup.end_runs(hosts.cluster)
            assert (process.poll(), hosts.not_running()) == (-signal.SIGTERM, [])
        finally:
            process.kill()
    assert not watchdog.has_work(hosts.cluster)


@pytest.fixture
def handlers():
    """A run sets the handlers of the signals, and leaves the defaults."""
    before = {number: signal.signal(number, lambda *_: None) for number in interrupts.STOP_SIGNALS}
    yield
    for number, handler in before.items():
        signal.signal(number, handler)


@pytest.mark.parametrize("signals", [0, 2])
def test_a_run_cleans_up_also_after_ctrl_c_twice(hosts, api, handlers, capsys, signals):
    def refuse_probes(method, path):
        if path.endswith("daemonsets"):
            raise errors.forbidden("apps", "daemonsets", "any", "no")

    async def work(current):
        async def save(entry):
            current.file.add(hosts.cluster, entry)

        owned = Owned(current.client, current.file.id)
        owned.save = save
        async with current.recording(run):
            await owned.create(r.CONFIGMAPS, SETTINGS)
            for _ in range(signals):
                signal.raise_signal(signal.SIGINT)
            await asyncio.sleep(10 * signals)
        return run

    run, api.before = runs.good(), refuse_probes
    try:
        finished = session.run(hosts.cluster, work)
    except KeyboardInterrupt:
        finished = None
    assert (finished is None, api.objects, watchdog.has_work(hosts.cluster)) == (bool(signals), {}, False)
    (note,) = run.application.notes
    assert note.text.startswith(
        "The run is starting without monitoring the pod network on worker-0, worker-1"
    )
    said = capsys.readouterr().err
    assert (said.count("warning: The run is starting"), said.count("Undoing the faults")) == (1, signals)
