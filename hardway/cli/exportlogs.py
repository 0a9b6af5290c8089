"""`hardway export-logs`: copies the logs of all hosts and pods into one directory."""

from __future__ import annotations

import argparse
import contextlib
import os
import shlex
import subprocess
from collections.abc import Iterable, Iterator
from pathlib import Path

from apimachinery import objects as o
from deploy.access.api import Api, APIError, Unreachable
from deploy.access.host import HOST_ERRORS
from deploy.advice import hardway
from deploy.machines import plan, ssh
from deploy.machines.ssh import each
from deploy.system import invoker, scratch
from deploy.topology import Host, Topology
from hardway.cli import output, status, why
from hardway.cli.context import Context
from hardway.status import logs
from hardway.status.redaction import Redactor
from hardway.status.versions import versions
from hardway.why.terminal import render

MAX_NAMESPACES = 100
WAIT_TIMEOUT = 600.0  # seconds for the logs of one machine


def options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "folder", nargs="?", type=Path, help="the folder to create (default: hardway-NAME-logs-TIME)"
    )


def export_logs(context: Context) -> int:
    """Export the cluster's logs, status and objects to a directory, and print its path.

    Anything that cannot be collected only causes a warning, because the command is meant for broken clusters.
    """
    topology, state = context.topology, context.state
    if not state.kubeconfig.exists() and not (state.root / "hosts").exists():
        raise ValueError(f"there is no cluster yet; run `{hardway('up')}` to create it")
    target = context.arguments.folder or Path(logs.default_name(topology.name))
    if os.path.lexists(target) and any(target.iterdir()):
        raise ValueError(f"export-logs: {target} is not empty; specify a new or empty folder")
    with scratch.output_folder(target) as folder:
        _collect(context, folder)
    for path in (target, *target.rglob("*")):
        invoker.give_to_sudoer(path)
    print(target)
    return 0


def _collect(context: Context, folder: Path) -> None:
    topology, report = context.topology, status.inspector(context).report()
    lists, redactor = _read_objects(context) if report.is_up else ({}, Redactor())
    export = logs.Export(folder, redactor)
    export.write_text("topology.yaml", Path(context.arguments.topology).read_text(errors="replace"))
    export.write_json("versions.json", versions())
    export.write_text("status.txt", report.text() + "\n")
    for name, found in lists.items():
        export.write_json(f"{name}.json", found)
    if remote := [host for host in topology.hosts if context.access(host).state_folder is None]:
        _warn(each(remote, lambda host: _fetch(topology, host, export)))
    else:
        _warn(logs.local_logs(context.state, export))
    if lists:  # `why` quotes pods, so it is exported only if their private values are known
        _warn(_diagnose_namespaces(context, export))


def _read_objects(context: Context) -> tuple[dict[str, o.Object], Redactor]:
    try:
        with contextlib.closing(Api.from_kubeconfig(context.admin_kubeconfig)) as api:
            return logs.read_objects(api, output.warn)
    except (Unreachable, APIError, FileNotFoundError) as error:
        output.warn(f"nodes, events, pods were not exported: the API did not respond ({error})")
        return {}, Redactor()


def _diagnose_namespaces(context: Context, export: logs.Export) -> Iterator[str]:
    """Save the output of `why` for each namespace that is not healthy. Yields a message for each failure."""
    try:
        with contextlib.closing(Api.from_kubeconfig(context.admin_kubeconfig)) as api:
            names = [o.name(each) for each in api.get("/api/v1/namespaces")["items"]]
        for name in names[:MAX_NAMESPACES]:
            found = why.diagnose(context, [f"namespace/{name}"], None)
            if found.explanation.state != "healthy":
                export.write_text(f"why/{name}.txt", render(found.explanation, found.logs) + "\n")
    except (Unreachable, APIError, *HOST_ERRORS, OSError, ValueError) as error:
        yield f"not all namespaces were diagnosed: {error}"
    else:
        if len(names) > MAX_NAMESPACES:
            yield f"only the first {MAX_NAMESPACES} of {len(names)} namespaces were diagnosed"


def _warn(sentences: Iterable[str]) -> None:
    for sentence in filter(None, sentences):
        output.warn(sentence)


def _fetch(topology: Topology, host: Host, export: logs.Export) -> str:
    """Export a machine's daemon and pod logs as an archive. Return an error message, or "" on success."""
    paths = [*(unit.log.lstrip("/") for unit in plan.units(topology, host)), "var/log/pods"]
    command = f"tar -C / -cz --ignore-failed-read {shlex.join(paths)}"
    name, problem = f"{host.name}.tar.gz", ""
    with export.scratch_file() as download:
        try:
            code, errors = ssh.run(host, command, download.write, timeout=WAIT_TIMEOUT)
        except ssh.NoSession as error:
            return str(error)
        except subprocess.TimeoutExpired:
            problem = f"{host.name}: {name} is incomplete, because copying timed out after {WAIT_TIMEOUT:g} s"
        else:
            if code not in (0, 1) or not download.tell():  # tar exits with 1 if a log grew while being read
                return f"{host.name}: {ssh.complaint(errors)}"
        download.seek(0)
        if export.write_archive(name, download):
            return problem
    return problem or f"{name} lacks some logs, because the download was damaged"
