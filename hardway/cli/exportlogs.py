"""`hardway export-logs`: copies the logs of all hosts and pods into one directory."""

from __future__ import annotations

import argparse
import contextlib
import json
import shlex
import shutil
import subprocess
import sys
import time
from collections.abc import Iterable, Iterator
from pathlib import Path

from apimachinery import objects as o
from deploy.access.api import Api, APIError, Unreachable
from deploy.access.host import HOST_ERRORS
from deploy.machines import plan, ssh
from deploy.machines.ssh import each
from deploy.system import invoker
from deploy.topology import Host, Topology
from hardway.cli import status, why
from hardway.cli.context import Context
from hardway.status import logs as export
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
        raise ValueError("there is no cluster yet; run `hardway up` to create it")
    target = context.arguments.folder or Path(
        f"hardway-{topology.name}-logs-{time.strftime('%Y%m%d-%H%M%S')}"
    )
    export.begin(target)
    if remote := [host for host in topology.hosts if context.access(host).state_folder is None]:
        _warn(each(remote, lambda host: _fetch(topology, host, target)))
        _warn(export.redact_archives(target))
    else:
        _warn(export.local_logs(state, target))
    shutil.copyfile(context.arguments.topology, target / "topology.yaml")
    (target / "versions.json").write_text(json.dumps(versions(), indent=1))
    report = status.inspector(context).report()
    (target / "status.txt").write_text(report.text() + "\n")
    if report.is_up:
        _warn(export.objects(context.admin_kubeconfig, target))
        _warn(_diagnose_namespaces(context, target / "why"))
    for path in (target, *target.rglob("*")):
        invoker.give_to_sudoer(path)
    print(target)
    return 0


def _diagnose_namespaces(context: Context, folder: Path) -> Iterator[str]:
    """Save the output of `why` for each namespace that is not healthy. Yields a message for each failure."""
    try:
        with contextlib.closing(Api.from_kubeconfig(context.admin_kubeconfig)) as api:
            names = [o.name(each) for each in api.get("/api/v1/namespaces")["items"]]
        for name in names[:MAX_NAMESPACES]:
            found = why.diagnose(context, [f"namespace/{name}"], None)
            if found.explanation.state != "healthy":
                folder.mkdir(exist_ok=True)
                (folder / f"{name}.txt").write_text(render(found.explanation, found.logs) + "\n")
    except (Unreachable, APIError, *HOST_ERRORS, OSError, ValueError) as error:
        yield f"not all namespaces were diagnosed: {error}"
    else:
        if len(names) > MAX_NAMESPACES:
            yield f"only the first {MAX_NAMESPACES} of {len(names)} namespaces were diagnosed"


def _warn(sentences: Iterable[str]) -> None:
    for sentence in filter(None, sentences):
        print(f"warning: {sentence}", file=sys.stderr)


def _fetch(topology: Topology, host: Host, target: Path) -> str:
    """Download a machine's daemon and pod logs as an archive. Return an error message, or "" on success."""
    logs = [*(unit.log.lstrip("/") for unit in plan.units(topology, host)), "var/log/pods"]
    command = f"tar -C / -cz --ignore-failed-read {shlex.join(logs)}"
    archive = target / f"{host.name}.tar.gz"
    with archive.open("xb") as out:
        try:
            code, errors = ssh.run(host, command, out.write, timeout=WAIT_TIMEOUT)
        except ssh.NoSession as error:
            archive.unlink()
            return str(error)
        except subprocess.TimeoutExpired:
            return (
                f"{host.name}: {archive.name} is incomplete, because copying timed out after "
                f"{WAIT_TIMEOUT:g} s"
            )
    # Tar exits with 1 if a log grew while being read.
    if code in (0, 1) and archive.stat().st_size:
        return ""
    archive.unlink()
    return f"{host.name}: {ssh.complaint(errors)}"
