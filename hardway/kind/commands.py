"""Runs the `hardway` commands that do the work of each kind command.

kind's cluster NAME is Hardway's cluster `kind-NAME`, so these commands never reach any other cluster. As with
kind, standard output has only results, and all progress goes to standard error.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import socket
import stat
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any, NoReturn

import yaml

from apimachinery import atomicfile
from apimachinery.userfiles import nodes
from componentbase import version
from deploy import advice, topology
from deploy.bringup import applied, clusters, crashloop, privileges
from deploy.plan import folder
from deploy.plan.state import State
from deploy.system import invoker, statedir
from hardway.kind import companions, config, kubeconfig, machine
from hardway.kind.config import DEFAULT_NAME, PREFIX
from hardway.status import logs

KIND_VERSION = "0.33.0"  # the version of kind whose command line this is


class Failed(ValueError):
    """A command has failed. The message is for the user."""


def _say(arguments: argparse.Namespace, text: str) -> None:
    if not arguments.quiet:
        print(text, file=sys.stderr, flush=True)


def _command(name: str, command: str, *operands: str) -> str:
    """Return a `hardway` command line for a message about this cluster."""
    return advice.hardway(command, *operands, on=advice.Cluster(("--name", PREFIX + name), made_by="kind"))


def _hardway(
    arguments: argparse.Namespace, name: str, *words: str, shows: bool = True, **options: Any
) -> bytes:
    """Run a `hardway` command on a cluster, and return its output unless it `shows` it. Raises Failed."""
    environment = {
        key: value for key, value in os.environ.items() if key not in ("HARDWAY_TOPOLOGY", "HARDWAY_STATE")
    }
    if getattr(arguments, "kubeconfig", ""):
        environment["KUBECONFIG"] = arguments.kubeconfig
    command = [sys.executable, "-P", "-m", "hardway", "--name", PREFIX + name, *words]
    options.setdefault("stdout", sys.stderr if shows and not arguments.quiet else subprocess.PIPE)
    done = subprocess.run(command, env=environment, check=False, **options)
    if done.returncode:
        sys.stderr.write((done.stdout or b"").decode(errors="replace"))  # it may have the cause
        raise Failed(f"`{_command(name, words[0])}` has failed")
    return done.stdout or b""


def _names() -> list[str]:
    """Return the names, as kind spells them, of the clusters that exist."""
    roots = (root for root in statedir.known() if root.name.startswith(PREFIX) and folder.is_state(root))
    return sorted({root.name.removeprefix(PREFIX) for root in roots})


def _chosen(arguments: argparse.Namespace) -> str:
    return str(arguments.name or DEFAULT_NAME)


def _existing(arguments: argparse.Namespace) -> str:
    if (name := _chosen(arguments)) not in _names():
        raise Failed(f"no nodes found for cluster {json.dumps(name)}")
    return name


def _nodes(name: str) -> list[str]:
    found = applied.load(statedir.state(PREFIX + name)) if name in _names() else None
    return [host.name for host in found.nodes] if found else []


def _free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as server:
        return int(server.getsockname()[1])


def _source(option: str) -> Path | nodes.Node:
    """Return the configuration that `--config` names. A socket or another user's pipe cannot be reopened."""
    if option != "-":
        return Path(option) if option else config.DEFAULT
    try:
        return nodes.document(sys.stdin.buffer.read(nodes.MAX_BYTES + 1))
    except nodes.Invalid as error:
        raise Failed(nodes.located(error, "")) from None


def _translated(arguments: argparse.Namespace) -> config.Translation:
    given = config.Given(
        name=arguments.name,
        image=arguments.image,
        other_version=os.environ.get(version.VARIABLE, ""),
        folder=Path.cwd(),
        free_port=_free_port(),
        spare_ports=iter(_free_port, None),
    )
    source = _source(arguments.config)  # first, or a script that writes to the pipe could get SIGPIPE
    config.check_options(given)
    with nodes.reading(source, Failed) as root:
        translation = config.translate(root, given)
        config.check_with_daemons(translation)
    return translation


def _continue_with_sudo(config_option: str) -> NoReturn:
    more = []
    if config_option.startswith(("/dev/fd/", "/proc/self/fd/")):  # sudo closes the pipe of `--config <(...)`
        os.dup2(os.open(config_option, os.O_RDONLY), 0)
        more.append("--config=-")
    privileges.ask_sudo(f"{privileges.USE_SUDO} is set", *more)


def _write_logins(file: Path, logins: dict[str, Any]) -> None:
    if logins:
        file.parent.mkdir(mode=0o700, exist_ok=True)
        atomicfile.write(file, json.dumps({"auths": logins}).encode(), 0o600)


def _wait_for_router(state: State) -> None:
    """`up` only warns about the router's units, but pulls and port mappings need them."""
    try:
        crashloop.wait_for_router(state)
    except crashloop.CannotStart as error:
        raise Failed(str(error)) from None


def create_cluster(arguments: argparse.Namespace) -> None:
    if privileges.prefers_sudo():
        _continue_with_sudo(arguments.config)
    translation = _translated(arguments)
    companions.add_to(translation.topology)
    name, root = translation.name, statedir.state(PREFIX + translation.name)
    if os.path.lexists(root):
        raise Failed(f"node(s) already exist for a cluster with the name {json.dumps(name)}")
    found = topology.parse(translation.topology, root)
    if problems := list(machine.problems(translation, found)):
        raise Failed("\n       ".join(problems))
    file = kubeconfig.target(arguments.kubeconfig, root)
    _say(arguments, f"Creating cluster {json.dumps(name)} ...")
    for warning in translation.warnings:
        _say(arguments, f"warning: {warning}")
    for share in found.shares:
        if not os.path.lexists(share.folder) and share.folder != root / config.LOGINS:  # as Docker does
            invoker.make_folders(share.folder)
    invoker.make_folders(root.parent)
    clusters.write(root, translation.topology)
    # Without the option, $HARDWAY_KUBERNETES_VERSION would replace the version of the image.
    release = [f"--kubernetes-version={found.kubernetes_version}"] if found.kubernetes_version else []
    try:
        _write_logins(root / config.LOGINS, translation.logins)
        _hardway(arguments, name, "up", "--no-hints", *release)
        _wait_for_router(State(found.name, root))
        if problems := list(machine.lost_ports(translation, State(found.name, root))):
            raise Failed("\n       ".join(problems))
        _add_context(arguments, name, file)
    except ValueError, OSError, KeyboardInterrupt:
        if not arguments.retain:
            _hardway(arguments, name, "clean", "--grace-period=0", shows=False)
            _say(arguments, "The cluster was deleted. To keep it for inspection, add --retain.")
        raise
    _say(arguments, f"The cluster is ready. Use it:\n\n    kubectl cluster-info --context {PREFIX}{name}")
    command = _command(name, "exec", found.nodes[0].name, "--", "COMMAND")
    _say(arguments, f"\nNodes are not containers. In place of `docker exec`, run:\n\n    {command}")


def _kubeconfig(arguments: argparse.Namespace, name: str) -> bytes:
    address = ["--internal"] if getattr(arguments, "internal", False) else []
    return _hardway(
        arguments, name, "kubeconfig", "--print", f"--context={PREFIX}{name}", *address, shows=False
    )


def _add_context(arguments: argparse.Namespace, name: str, file: Path) -> None:
    kubeconfig.add(file, yaml.safe_load(_kubeconfig(arguments, name)))
    _say(arguments, f"Set kubectl context to {json.dumps(PREFIX + name)}")
    if file.stat().st_mode & stat.S_IROTH:
        _say(arguments, f"warning: the mode of {file} lets all users read the cluster's key")


def _delete(arguments: argparse.Namespace, name: str) -> None:
    _say(arguments, f"Deleting cluster {json.dumps(name)} ...")
    if name in _names():
        _hardway(arguments, name, "clean", "--grace-period=0")
    kubeconfig.remove(arguments.kubeconfig, PREFIX + name)


def delete_cluster(arguments: argparse.Namespace) -> None:
    _delete(arguments, _chosen(arguments))


def delete_clusters(arguments: argparse.Namespace) -> None:
    if not arguments.all and not arguments.names:
        raise Failed("no cluster names provided")
    failures = []
    for name in _names() if arguments.all else arguments.names:
        try:
            _delete(arguments, name)
        except (ValueError, OSError) as error:
            failures.append(str(error))
    if failures:
        raise Failed("; ".join(failures))


def _print_all(arguments: argparse.Namespace, lines: list[str], otherwise: str) -> None:
    if lines:
        sys.stdout.write("".join(f"{line}\n" for line in lines))  # `grep -q` closes the pipe at its match
    else:
        _say(arguments, otherwise)


def get_clusters(arguments: argparse.Namespace) -> None:
    _print_all(arguments, _names(), "No kind clusters found.")


def get_nodes(arguments: argparse.Namespace) -> None:
    name = _chosen(arguments)
    if arguments.all_clusters:
        _print_all(
            arguments, [node for each in _names() for node in _nodes(each)], "No kind nodes for any cluster."
        )
    else:
        _print_all(arguments, _nodes(name), f"No kind nodes found for cluster {json.dumps(name)}.")


def get_kubeconfig(arguments: argparse.Namespace) -> None:
    sys.stdout.write(_kubeconfig(arguments, _existing(arguments)).decode())


def export_kubeconfig(arguments: argparse.Namespace) -> None:
    name = _existing(arguments)
    _add_context(arguments, name, kubeconfig.target(arguments.kubeconfig, statedir.state(PREFIX + name)))


def export_logs(arguments: argparse.Namespace) -> None:
    """Export the logs. kind also writes into a folder that has files, so ours then get a folder inside it."""
    name = _existing(arguments)
    with invoker.acting():
        target = Path(arguments.folder or tempfile.mkdtemp()).absolute()
    _say(arguments, f"Exporting logs for cluster {json.dumps(name)} to:")
    if target.is_dir() and any(target.iterdir()):
        target /= logs.default_name(PREFIX + name)
    invoker.make_folders(target.parent)
    _hardway(arguments, name, "export-logs", str(target), stdout=None)


def _load(arguments: argparse.Namespace, *sources: str, **options: Any) -> None:
    only = [f"--nodes={each}" for each in arguments.nodes if each]
    _hardway(arguments, _existing(arguments), "load", *only, "--", *sources, **options)


def load_docker_image(arguments: argparse.Namespace) -> None:
    with tempfile.TemporaryDirectory() as empty:  # elsewhere, `load` could find a file of the image's name
        _load(arguments, *arguments.images, cwd=empty)


def load_image_archive(arguments: argparse.Namespace) -> None:
    for archive in map(Path, arguments.archives):
        with (
            contextlib.nullcontext()
            if archive.is_file() and not archive.is_symlink()
            else archive.open("rb") as pipe
        ):
            _load(arguments, "-" if pipe else str(archive.absolute()), stdin=pipe)


def show_version(arguments: argparse.Namespace) -> None:
    built_for = version.version_info()["platform"]
    print(KIND_VERSION if arguments.quiet else f"kind v{KIND_VERSION} hardway{version.VERSION} {built_for}")


def show_short_version(arguments: argparse.Namespace) -> None:
    print(f"kind version {KIND_VERSION}")
