"""Implements `hardway chaos`, with one subcommand per fault and subcommands that run scenarios."""

from __future__ import annotations

import argparse
import contextlib
import functools
import math
import signal
import sys
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from types import FrameType

from componentbase import interrupts
from componentbase.flags import parse_duration
from deploy.advice import hardway
from deploy.hosts import network
from deploy.plan import lock
from deploy.plan.state import State
from deploy.topology import Topology
from deploy.topology.origin import APPLIED
from hardway.chaos import active, catalogue, machines, targets, watchdog
from hardway.chaos.catalogue import FAULTS, Entry
from hardway.chaos.cluster import UNDOING_FAULTS, Cluster
from hardway.chaos.faults import disks, machine
from hardway.chaos.faults.fault import FaultError
from hardway.chaos.real import runfiles
from hardway.chaos.running import preflight
from hardway.chaos.scenarios import schema

Commands = argparse._SubParsersAction
LONGEST_SLEEP_SECONDS = 0.5


def options(chaos: argparse.ArgumentParser) -> None:
    """Add the subcommands of `hardway chaos` to the parser.

    The `run` function executes all of them except `list` and the simulations.
    """
    chaos.set_defaults(chaos_run=_run, scenarios=[], seed=None, report=None)
    chaos.set_defaults(show_result=lambda data: None)  # receives the result of scenarios, for `--output`
    chaos.set_defaults(simulate=False, length=None, only=None, stop_at=None, command=[])
    actions = chaos.add_subparsers(
        metavar="action", dest="action", help="without an action, run all built-in scenarios"
    )
    run_ = actions.add_parser("run", help="run scenarios by name, or from files")
    run_.add_argument(
        "scenarios",
        nargs="*",
        metavar="scenario",
        help=(
            "a name from `chaos list`, or a file (default: `maintenance` with -f, "
            "otherwise all cluster scenarios)"
        ),
    )
    run_.add_argument("--seed", type=int, help="replay with this seed instead of the scenario's own")
    run_.add_argument("--report", type=Path, help="where to write the HTML report")
    run_.set_defaults(chaos_run=_run)
    actions.add_parser("search", help="simulate many seeds on all cores, and shrink the first failure")
    actions.add_parser("list", help="list all faults with their parameters, and all scenarios")
    actions.add_parser("active", help="list the active faults").set_defaults(chaos_run=_active)
    undo = actions.add_parser("undo", help="undo the faults with the given IDs, or all faults")
    undo.add_argument("ids", nargs="*", metavar="id", help="a fault ID from `chaos active` (default: all)")
    undo.set_defaults(chaos_run=_undo)
    for entry in FAULTS.values():
        _fault_command(actions, entry)


def _fault_command(actions: Commands[argparse.ArgumentParser], entry: Entry) -> None:
    parser = actions.add_parser(entry.name, help=entry.summary)
    several = entry.takes_several
    form = "host" if entry.target in (catalogue.HOST, catalogue.HOSTS) else "host/unit"
    who = f"{form}, or a selector such as leader"
    if entry.only == "balancer":
        parser.set_defaults(targets=["balancer"])
    elif entry.target == catalogue.CLUSTER:
        parser.add_argument(
            "targets",
            nargs="*",
            default=["all"],
            metavar="all",
            help="this fault always targets the whole cluster",
        )
    else:
        parser.add_argument("targets", nargs="+" if several else 1, metavar="target", help=who)
    parser.add_argument(
        "--for",
        dest="duration",
        type=_duration,
        metavar="TIME",
        help="undo the fault after this time, such as 30s",
    )
    parser.add_argument(
        "--detach",
        action="store_true",
        help="return immediately; the fault lasts until --for expires or you run `chaos undo`",
    )
    for parameter in entry.parameters:
        parser.add_argument(
            f"--{parameter.name}",
            dest=f"value_{parameter.name}",
            metavar="|".join(parameter.choices) or parameter.name.upper(),
            help=f"{parameter.help} (default {parameter.default})",
        )
    parser.set_defaults(chaos_run=_inject, fault=entry.name)


def _duration(text: str) -> float:
    seconds = parse_duration(text)
    if seconds <= 0:
        raise argparse.ArgumentTypeError("must be greater than 0")
    return seconds


def cluster_of(topology: Topology, state: State, arguments: argparse.Namespace) -> Cluster:
    return Cluster(topology, state, Path(arguments.topology).absolute())


def run(topology: Topology, state: State, arguments: argparse.Namespace) -> int:
    """Run the selected `hardway chaos` subcommand and return its exit code.

    Raises ValueError if the subcommand cannot be used on this cluster.
    """
    if arguments.chaos_run not in (_active, _undo, _run):
        _refuse_static_pods(topology)
    return int(arguments.chaos_run(cluster_of(topology, state, arguments), arguments))


def before_down(topology: Topology, state: State, arguments: argparse.Namespace) -> None:
    """Undo all faults, such as small disks and forged certificates, before the cluster is taken down.

    The caller holds the cluster's lock.
    """
    cluster = cluster_of(topology, state, arguments)
    lock.announce(state.lock_file, UNDOING_FAULTS)
    if runfiles.unfinished(cluster) and network.is_namespace(state.router_netns):  # or after `up`
        # Imported here because it loads the API client.
        from hardway.chaos.real import cleanup

        print(f"Stopping a `{hardway('chaos')}` run and removing what it created.", flush=True)
        cleanup.end_runs(cluster)
    active.undo_all(cluster)
    lock.announce(state.lock_file, "")


def resume_watchdog(topology: Topology, state: State) -> None:
    """Start the watchdog if a machine crash has left faults or chaos runs to clean up."""
    cluster = Cluster(topology, state, state.root / APPLIED)
    if watchdog.has_work(cluster):
        active.ensure_watchdog(cluster)


def _clean_up_killed_runs(cluster: Cluster) -> bool:
    """Remove what killed chaos runs have left behind, and return False if anything remains."""
    if not runfiles.unfinished(cluster):
        return True
    if not network.is_namespace(cluster.state.router_netns):
        print(
            f"A killed chaos run left objects in the cluster. They will be removed after `{hardway('up')}`.",
            file=sys.stderr,
        )
        return False
    # Imported here because it loads the API client.
    from hardway.chaos.real import cleanup

    return cleanup.after_killed_runs(cluster)


def _refuse_static_pods(topology: Topology) -> None:
    if topology.has_static_pods:
        raise ValueError(
            "chaos: `controlPlane: pods` is not supported: faults need the daemons to run as host services"
        )


def check_runnable(cluster: Cluster, scenarios: Sequence[schema.Scenario]) -> None:
    """Clean up after killed runs, and raise ValueError unless the cluster is up and supports every fault."""
    _refuse_static_pods(cluster.topology)
    if cluster.topology.on_machines:
        raise ValueError(
            f"chaos: a cluster on machines cannot run scenarios, only the faults {', '.join(machines.UNDO)}"
        )
    _clean_up_killed_runs(cluster)  # their faults and objects would interfere with this run
    if any(record.fault == "sleep" for record in active.recorded(cluster)):  # its hosts would seem to be down
        raise ValueError(
            f"chaos: the fault `sleep` has frozen the cluster; `{hardway('chaos undo')}` ends it"
        )
    down = [host.name for host in cluster.topology.hosts if not cluster.is_up(host.name)]
    if down:
        raise ValueError(
            f"chaos: these hosts are down: {', '.join(down)}; run `{hardway('up')}` to start them"
        )
    for scenario in scenarios:
        if problem := _why_not_runnable(cluster, scenario):
            raise ValueError(f"chaos: {scenario.name}: {problem}")


def _why_not_runnable(cluster: Cluster, scenario: schema.Scenario) -> str | None:
    for fault in scenario.faults:
        if fault not in FAULTS and fault not in catalogue.MAINTENANCE:
            return f"the fault {fault} needs --simulate"
    if problem := preflight.why_unfit(scenario, cluster) or preflight.why_overlapping(scenario, cluster):
        return problem
    try:
        for step in (step for step in (*scenario.prepare, *scenario.steps) if step.fault in FAULTS):
            if step.fault in machine.CONTROL_FILES:
                machine.control_file(cluster, step.fault)
            # Building a fault changes nothing, but raises FaultError if the fault is not possible.
            for group in step.entry.groups(preflight.choices(step, cluster)[0]):
                step.entry.build(cluster, group, step.values, "preflight")
    except FaultError as error:
        return str(error)
    return None


def _shipped_for(cluster: Cluster) -> Iterator[schema.Scenario]:
    for scenario in schema.for_the_cluster():
        if problem := _why_not_runnable(cluster, scenario):
            print(f"{scenario.name} was skipped: {problem}")
        else:
            yield scenario


def _check_load(cluster: Cluster, scenarios: Sequence[schema.Scenario]) -> None:
    """Raise ValueError if the cluster is not healthy enough for the scenarios' test load to start."""
    for scenario in scenarios:
        if problem := preflight.why_no_load(scenario, cluster):
            raise ValueError(f"chaos: {scenario.name}: {problem}")
    stopped = [
        host
        for host in cluster.hosts("controller")
        if (member := cluster.control(host).units().get(disks.UNIT)) and member.is_stopped
    ]
    if stopped:
        way = (
            f"run `{hardway('chaos undo')}` to end the active faults"
            if active.active(cluster)
            else f"run `{hardway('up')}` to start it"
        )
        raise ValueError(
            f"chaos: a scenario needs all etcd members, but etcd is stopped on {', '.join(stopped)}; {way}"
        )


def _run(cluster: Cluster, arguments: argparse.Namespace) -> int:
    # Imported here because it loads the API client, which no other command needs.
    from hardway.chaos.real import testbed as real
    from hardway.chaos.running import campaign

    names: Sequence[str] = arguments.scenarios
    scenarios = [schema.find_for_the_cluster(name) for name in names]
    check_runnable(cluster, scenarios)
    scenarios = scenarios or list(_shipped_for(cluster))
    _check_load(cluster, scenarios)
    report = campaign.checked_report(arguments.report or campaign.default_report(cluster.folder / "reports"))
    on_cluster = campaign.Campaign(
        cluster.topology.name, functools.partial(real.run_scenario, cluster), report
    )
    outcome = campaign.run(on_cluster, scenarios, seed=arguments.seed)
    arguments.show_result(outcome.data)
    return outcome.exit_code


def _active(cluster: Cluster, arguments: argparse.Namespace) -> int:
    now = time.time()
    for record in active.active(cluster):
        print(record.say(now))
    return 0


def _undo(cluster: Cluster, arguments: argparse.Namespace) -> int:
    records = active.recorded(cluster)
    known = {record.id for record in records}
    for unknown in (id_ for id_ in arguments.ids if id_ not in known):
        raise ValueError(
            f"no active fault has the ID {unknown!r} (active faults: {', '.join(sorted(known)) or 'none'})"
        )
    chosen = [
        each for each in records if each.id in arguments.ids or not (arguments.ids or each.needed_by in known)
    ]
    exit_code = 0
    for record, error in active.undo_each(cluster, chosen):
        if error is None:
            print(f"undone: {record}", flush=True)
        else:
            print(f"still active: {record}: {error}", file=sys.stderr)
            exit_code = 1
    if not arguments.ids and not _clean_up_killed_runs(cluster):
        exit_code = 1
    return exit_code


def _inject(cluster: Cluster, arguments: argparse.Namespace) -> int:
    """Inject a fault and, unless `--detach` is given, wait until it ends. Exiting also ends the fault."""
    entry = catalogue.entry(arguments.fault)
    duration = machines.checked_duration(cluster, entry, arguments.duration)
    given = {name.removeprefix("value_"): value for name, value in vars(arguments).items()}
    params = {each.name: given[each.name] for each in entry.parameters if given[each.name] is not None}
    choice = active.choice(cluster, leaders=targets.needs_leaders(arguments.targets, params))
    chosen = [target for spec in arguments.targets for target in targets.resolve(spec, choice, entry.only)]
    params.update(targets.resolve_peers(params, chosen, choice))
    where = " ".join([", ".join(map(str, chosen)), *schema.as_options(params)])
    if entry.target == catalogue.ANY and not entry.only and chosen and chosen[0].unit is None:
        units = cluster.units(chosen[0].host)
        print(
            "Targeting a host affects all its daemons. "
            f"To target one daemon, use a name such as: {arguments.targets[0]}/{units[0]}"
        )
    with _finishing(f"{entry.name} {where}") as signals:
        handle = active.inject(cluster, entry.name, chosen, duration, detached=arguments.detach, **params)
    if arguments.detach or (not entry.lasting and duration is None):
        print(_final_line(entry, where, handle))
        return 0
    if not signals:
        _wait(f"{entry.name} {where}", duration)
    with _finishing(f"the end of {entry.name} {where}"):
        handle.undo()
    print("undone")
    return 0


@contextlib.contextmanager
def _finishing(what: str) -> Iterator[list[int]]:
    """Defer stop signals until the block ends, and yield the list of signals received.

    A second signal exits immediately.
    """
    received: list[int] = []

    def on_signal(number: int, frame: FrameType | None) -> None:
        received.append(number)
        if len(received) == 1:
            _print_notice(f"Finishing {what} first. Press Ctrl-C again to leave it to the watchdog.")
            return
        _print_notice(
            f"The watchdog will take over. Run `{hardway('chaos active')}` to see the remaining faults."
        )
        # Raising an exception would start undoing the fault here, which can take just as long.
        signal.signal(number, signal.SIG_DFL)
        signal.raise_signal(number)

    with interrupts.handled_by(on_signal):
        yield received


def _print_notice(text: str) -> None:
    with contextlib.suppress(OSError):  # the terminal may be gone
        print(text, file=sys.stderr, flush=True)


def _wait(fault: str, duration: float | None) -> None:
    """Wait until the fault's duration has passed or a stop signal arrives."""
    with contextlib.suppress(KeyboardInterrupt):
        ends = "until you press Ctrl-C" if duration is None else f"for {duration:g} s"
        print(f"{fault}: active {ends}", flush=True)
        deadline = math.inf if duration is None else time.monotonic() + duration
        # Python notices a signal that arrives just before a sleep only when that sleep ends.
        while (remaining := deadline - time.monotonic()) > 0:
            time.sleep(min(remaining, LONGEST_SLEEP_SECONDS))


def _final_line(entry: Entry, where: str, handle: active.Handle) -> str:
    """Return the line to print for a fault that is detached or has already completed."""
    if handle.record.until is None and not entry.lasting:
        return f"{entry.name} {where}: done"
    id_ = handle.record.id
    return f"{id_}: {entry.name} {where} is active; run `{hardway('chaos undo', id_)}` to undo it"
