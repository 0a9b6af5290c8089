"""The commands of `crictl`, with the names and options of the real one. Others are refused by name."""

from __future__ import annotations

import argparse
import asyncio
import getpass
import json
import os
import re
import sys
import time
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from datetime import datetime
from pathlib import Path
from typing import NoReturn

from google.protobuf.message import Message

from componentbase import gotemplate, wellknown
from componentbase.flags import parse_duration
from componentbase.version import GIT_VERSION
from kubelet.base import defaults
from kubelet.cri.client import CriRuntime
from kubelet.cri.interface import RuntimeFailure, Unavailable
from kubelet.cri.pb import api_pb2 as pb
from kubelet.crictl import create, settings, tables, terminal
from kubelet.runtime import logs
from kubelet.server import cri
from ociimage.reference import full_name

SOCKETS = (Path(wellknown.CONTAINERD_SOCKET), Path(wellknown.KUBELET_ROOT) / cri.SOCKET)
SAMPLE = 1.0  # seconds between the two samples of `stats`, and between two polls of `logs --follow`
Arguments = argparse.Namespace


def one_of[Item: (pb.Container, pb.PodSandbox)](items: Iterable[Item], start: str, kind: str) -> Item:
    """The item whose id begins like this. Raises RuntimeFailure."""
    found = [item for item in items if start and item.id.startswith(start)]
    if len(found) != 1:
        raise RuntimeFailure(
            f"{'more than one' if found else 'no'} {kind} has an id that begins with {start!r}"
        )
    return found[0]


def chosen[Item: (pb.Container, pb.PodSandbox)](
    items: Iterable[Item], args: Arguments, *, states: Sequence[str] = ()
) -> list[Item]:
    """The items that pass the options of a list, the newest first."""
    labels = dict(label.partition("=")[::2] for label in args.label)
    states = [args.state.lower()] if args.state else states
    found = [
        item
        for item in items
        if item.id.startswith(args.id)
        and re.search(args.name, item.metadata.name)
        and re.search(args.namespace, item.labels.get(tables.NAMESPACE, ""))
        and labels.items() <= dict(item.labels).items()
        and (not states or tables.state(item).lower() in states)
    ]
    return sorted(found, key=lambda item: -item.created_at)[: 1 if args.latest else args.last]


def _list(args: Arguments, key: str, items: Sequence[Message], ids: Iterable[str], table: str) -> int:
    if args.output != "table":
        print(tables.document({key: [tables.plain(item) for item in items]}, args.output))
    elif lines := list(ids) if args.quiet else [table]:
        print(*lines, sep="\n")
    return 0


async def ps(runtime: CriRuntime, args: Arguments) -> int:
    """list containers"""
    of_pod = [one for one in await runtime.list_containers() if one.pod_sandbox_id.startswith(args.pod)]
    found = chosen(of_pod, args, states=() if args.all or args.latest or args.last else ("running",))
    table = tables.containers(found, time.time(), args.length)
    return _list(args, "containers", found, (one.id for one in found), table)


async def pods(runtime: CriRuntime, args: Arguments) -> int:
    """list pods"""
    found = chosen(await runtime.list_sandboxes(), args)
    return _list(
        args, "items", found, (one.id for one in found), tables.pods(found, time.time(), args.length)
    )


async def images(runtime: CriRuntime, args: Arguments) -> int:
    """list images"""
    found = await runtime.list_images()
    if args.repository not in (None, "ls", "list"):
        found = [image for image in found if _has_name(image, args.repository)]
    return _list(args, "images", found, (one.id for one in found), tables.images(found, args.length))


def _has_name(image: pb.Image, name: str) -> bool:
    """A name without a tag stands for all tags."""
    wanted = full_name(name)
    if ":" in name.rpartition("/")[2]:
        return wanted in (*image.repo_tags, *image.repo_digests)
    return any(tag.startswith(wanted.removesuffix("latest")) for tag in image.repo_tags)


async def _find_image(runtime: CriRuntime, name: str) -> pb.Image:
    """The image with this name, or whose id begins like this."""
    if image := await runtime.image_status(name):
        return image
    start = f"sha256:{name.removeprefix('sha256:')}"
    matching = [image for image in await runtime.list_images() if name and image.id.startswith(start)]
    if len(matching) != 1:
        raise RuntimeFailure(f'no such image "{name}" present')
    return matching[0]


async def pull(runtime: CriRuntime, args: Arguments) -> int:
    """pull an image from a registry"""
    auth = pb.AuthConfig(auth=args.auth) if args.auth else None
    if args.creds:
        username, _, password = args.creds.partition(":")
        auth = pb.AuthConfig(username=username, password=password)
    elif args.username:
        auth = pb.AuthConfig(username=args.username, password=getpass.getpass("Enter Password:"))
    print(f"Image is up to date for {await runtime.pull_image(args.image, auth, pb.PodSandboxConfig())}")
    return 0


async def rmi(runtime: CriRuntime, args: Arguments) -> int:
    """remove images"""
    if args.prune:
        containers = await runtime.list_containers()
        used = {name for container in containers for name in (container.image_ref, container.image.image)}
        doomed = [
            image
            for image in await runtime.list_images()
            if not image.pinned and used.isdisjoint([image.id, *image.repo_tags, *image.repo_digests])
        ]
    else:
        doomed = [
            await _find_image(runtime, name) for name in _named_or_all(args, await runtime.list_images())
        ]
    for image in doomed:
        await runtime.remove_image(image.id)
        for name in image.repo_tags or image.repo_digests or [image.id]:
            print(f"Deleted: {name}")
    return 0


async def inspecti(runtime: CriRuntime, args: Arguments) -> int:
    """show the status of images"""
    named = [await _find_image(runtime, name) for name in args.ids]
    responses = [await runtime.image_in_full(image.id) for image in named]
    return _statuses([(response.image, response.info) for response in responses], args)


async def imagefsinfo(runtime: CriRuntime, args: Arguments) -> int:
    """show the file system of images"""
    return _statuses([(await runtime.filesystems_in_full(), {})], args)


def _named_or_all(args: Arguments, known: Iterable[pb.Container | pb.PodSandbox | pb.Image]) -> list[str]:
    if args.all:
        return [item.id for item in known]
    if not args.ids:
        raise ValueError("give an id, or --all")
    return list(args.ids)


async def stats(runtime: CriRuntime, args: Arguments) -> int:
    """show what containers use"""
    before = {one.attributes.id: one for one in await runtime.container_stats()}
    await asyncio.sleep(SAMPLE)
    running = {one.id for one in await runtime.list_containers() if one.state == pb.CONTAINER_RUNNING}
    wanted = {name for name in running if name.startswith(args.container or args.id)}
    found = [one for one in await runtime.container_stats() if one.attributes.id in wanted]
    return _list(args, "stats", found, (one.attributes.id for one in found), tables.stats(found, before))


async def _containers(runtime: CriRuntime, names: Sequence[str]) -> list[pb.Container]:
    known = await runtime.list_containers()
    return [one_of(known, name, "container") for name in names]


async def _pods(runtime: CriRuntime, names: Sequence[str]) -> list[pb.PodSandbox]:
    known = await runtime.list_sandboxes()
    return [one_of(known, name, "pod") for name in names]


def _decoded(text: str) -> object:
    """containerd sends a few values as plain text."""
    try:
        return json.loads(text)
    except ValueError:
        return text


def _statuses(found: Sequence[tuple[Message, Mapping[str, str]]], args: Arguments) -> int:
    """Print statuses, each with what its runtime adds as JSON texts."""
    documents = [
        {"status": tables.with_dates(status), **{key: _decoded(text) for key, text in more.items()}}
        for status, more in found
    ]
    if args.output != "go-template":
        print(tables.document(documents[0] if len(documents) == 1 else documents, args.output))
        return 0
    for document in documents:
        print(gotemplate.render(args.template, document))
    return 0


async def inspect(runtime: CriRuntime, args: Arguments) -> int:
    """show the status of containers"""
    found = await _containers(runtime, args.ids)
    responses = [await runtime.container_in_full(one.id) for one in found]
    return _statuses([(one.status, one.info) for one in responses], args)


async def inspectp(runtime: CriRuntime, args: Arguments) -> int:
    """show the status of pods"""
    found = await _pods(runtime, args.ids)
    responses = [await runtime.sandbox_status(one.id, verbose=True) for one in found]
    return _statuses([(one.status, one.info) for one in responses], args)


def _since(text: str) -> float:
    """The epoch seconds of `--since`: a duration, or a time, which is local unless it has an offset."""
    return datetime.fromisoformat(text).timestamp() if "T" in text else time.time() - parse_duration(text)


async def show_log(runtime: CriRuntime, args: Arguments) -> int:
    """print the log of a container"""
    (container,) = await _containers(runtime, [args.container])
    status = await runtime.container_status(container.id)
    path = Path(status.log_path)
    if args.previous:
        path = path.with_name(f"{status.metadata.attempt - 1}.log")
        if not path.exists():
            raise RuntimeFailure(f"container {status.metadata.name} has no earlier log")

    async def watch() -> None:
        while args.follow:
            if (await runtime.container_status(container.id)).state != pb.CONTAINER_RUNNING:
                return
            await asyncio.sleep(SAMPLE)

    options = logs.LogOptions(args.follow, None if args.tail < 0 else args.tail, args.since, args.timestamps)
    async with asyncio.TaskGroup() as group:
        watching = group.create_task(watch(), name="watch")
        async for chunk in logs.read_log(path, options, lambda: not watching.done() and not args.previous):
            await terminal.Descriptor(1).write(chunk)
        watching.cancel()
    return 0


async def execute(runtime: CriRuntime, args: Arguments) -> int:
    """run a command in a container"""
    (container,) = await _containers(runtime, [args.container])
    if not (command := args.words[args.words[:1] == ["--"] :]):
        raise RuntimeFailure("exec: which command?")
    return await terminal.run(runtime, container.id, command, stdin=args.interactive, terminal=args.tty)


async def stop(runtime: CriRuntime, args: Arguments) -> int:
    """stop containers"""
    for name, container in zip(args.ids, await _containers(runtime, args.ids), strict=True):
        await runtime.stop_container(container.id, args.timeout)
        print(name)
    return 0


async def remove(runtime: CriRuntime, args: Arguments) -> int:
    """remove containers"""
    args.ids = _named_or_all(args, await runtime.list_containers())
    code = 0
    for name, container in zip(args.ids, await _containers(runtime, args.ids), strict=True):
        if container.state == pb.CONTAINER_RUNNING and not args.force:
            print(f"crictl: container {name} is running: stop it first, or use --force", file=sys.stderr)
            code = 1
            continue
        await runtime.stop_container(container.id, 0)
        await runtime.remove_container(container.id)
        print(name)
    return code


async def stopp(runtime: CriRuntime, args: Arguments) -> int:
    """stop pods"""
    for pod in await _pods(runtime, args.ids):
        await runtime.stop_sandbox(pod.id)
        print(f"Stopped sandbox {pod.id}")
    return 0


async def rmp(runtime: CriRuntime, args: Arguments) -> int:
    """remove pods"""
    code = 0
    for pod in await _pods(runtime, _named_or_all(args, await runtime.list_sandboxes())):
        if pod.state == pb.SANDBOX_READY and not args.force:
            print(f"crictl: pod {pod.id} is running: stop it first, or use --force", file=sys.stderr)
            code = 1
            continue
        await runtime.stop_sandbox(pod.id)
        await runtime.remove_sandbox(pod.id)
        print(f"Removed sandbox {pod.id}")
    return code


async def info(runtime: CriRuntime, args: Arguments) -> int:
    """show the conditions and settings of the runtime"""
    response = await runtime.status_in_full()
    return _statuses([(response.status, response.info)], args)


async def version(runtime: CriRuntime, args: Arguments) -> int:
    """show the version of the runtime"""
    for name, value in tables.plain(await runtime.version()).items():
        print(f"{name[0].upper()}{name[1:]}:  {value}")
    return 0


class Parser(argparse.ArgumentParser):
    """Refuses by name what this `crictl` cannot do."""

    def error(self, message: str) -> NoReturn:
        words = re.sub(
            "unrecognized arguments|argument command: invalid choice", "not supported here", message
        )
        self.exit(1, f"{self.prog}: {words}\n")


def _switches(parser: argparse.ArgumentParser, *switches: str) -> None:
    for names in switches:
        parser.add_argument(*names.split(), action="store_true")


def _output_options(name: str, parser: argparse.ArgumentParser) -> None:
    if name in ("ps", "pods", "images", "stats"):
        parser.add_argument("-o", "--output", choices=("table", "json", "yaml"), default="table")
        parser.add_argument(
            "--no-trunc", dest="length", action="store_const", const=None, default=tables.SHORT
        )
        _switches(parser, "-q --quiet", *(["-a --all"] if name == "ps" else []))
    if name in ("ps", "pods"):
        for names in ("--id", "--name", "--namespace", "-s --state", *(["-p --pod"] if name == "ps" else [])):
            parser.add_argument(*names.split(), default="")
        parser.add_argument("--label", action="append", default=[])
        parser.add_argument("-n", "--last", type=int)
        _switches(parser, "-l --latest")
    if name in ("inspect", "inspectp", "inspecti", "info", "imagefsinfo"):
        parser.add_argument("-o", "--output", choices=("json", "yaml", "go-template"), default="json")
        parser.add_argument("--template", default="")


def _arguments(name: str, parser: argparse.ArgumentParser) -> None:
    if name in ("inspect", "inspectp", "inspecti", "stop", "stopp"):
        parser.add_argument("ids", nargs="+", metavar="id")
    if name in ("rm", "rmp", "rmi"):
        parser.add_argument("ids", nargs="*", metavar="id")
        _switches(parser, "-a --all", "-q --prune" if name == "rmi" else "-f --force")
    elif name == "images":
        parser.add_argument("repository", nargs="?")
    elif name == "pull":
        parser.add_argument("--creds", metavar="USERNAME[:PASSWORD]")
        parser.add_argument("--auth")
        parser.add_argument("-u", "--username")
        parser.add_argument("image")
    elif name == "stop":
        parser.add_argument("-t", "--timeout", type=int, default=0)
    elif name == "stats":
        parser.add_argument("--id", default="")
        parser.add_argument("container", nargs="?")
    elif name == "logs":
        _switches(parser, "-f --follow", "-p --previous", "-t --timestamps")
        parser.add_argument("--tail", type=int, default=-1)
        parser.add_argument("--since", type=_since)
        parser.add_argument("container")
    elif name == "exec":
        _switches(parser, "-i --interactive", "-t --tty")
        parser.add_argument("container")
        parser.add_argument("words", nargs=argparse.REMAINDER, metavar="command")


COMMANDS: dict[str, Callable[[CriRuntime, Arguments], Awaitable[int]]] = {
    **{
        run.__name__: run
        for run in (ps, pods, images, stats, inspect, inspectp, stop, stopp, rmp, info, version)
    },
    **{run.__name__: run for run in (pull, rmi, inspecti, imagefsinfo)},
    **{run.__name__: run for run in (create.runp, create.create, create.start, create.run)},
    "logs": show_log,
    "exec": execute,
    "rm": remove,
}


def parser() -> Parser:
    """The command line."""
    made = Parser(prog="crictl", description="Shows the pods, containers and images of this node's runtime.")
    made.add_argument("-r", "--runtime-endpoint", default=os.environ.get("CONTAINER_RUNTIME_ENDPOINT"))
    made.add_argument("-i", "--image-endpoint", default=os.environ.get("IMAGE_SERVICE_ENDPOINT"))
    made.add_argument("-c", "--config", default=os.environ.get("CRI_CONFIG_FILE", settings.FILE))
    made.add_argument("-t", "--timeout", dest="call_timeout", type=parse_duration)
    made.add_argument("-v", "--version", action="version", version=f"crictl version {GIT_VERSION}")
    commands = made.add_subparsers(required=True, metavar="command")
    for name, run in COMMANDS.items():
        one = commands.add_parser(
            name, help=run.__doc__, aliases=["image", "img"] if name == "images" else []
        )
        one.set_defaults(run=run)
        _output_options(name, one)
        _arguments(name, one)
        create.add_arguments(name, one)
    config = commands.add_parser("config", help=settings.configure.__doc__)
    config.set_defaults(run=settings.configure)
    config.add_argument("--get")
    config.add_argument("--set", action="append", default=[])
    config.add_argument("--list", action="store_true")
    config.add_argument("pair", nargs="*", metavar="KEY VALUE")
    return made


def _default_socket() -> Path:
    """The first socket that exists. A stopped runtime has none, so its directory tells which one is meant."""
    of_containerd, of_embedded = SOCKETS
    is_embedded = Path(wellknown.EMBEDDED_ROOT).exists() and not of_containerd.parent.exists()
    return next((path for path in SOCKETS if path.exists()), of_embedded if is_embedded else of_containerd)


def _open_runtime(args: Arguments) -> CriRuntime:
    """Flags and variables count more than the file. Without either, the first socket that exists is used."""

    def as_url(endpoint: str) -> str:
        return endpoint if "://" in endpoint else f"unix://{endpoint}"

    stored = settings.read_settings(Path(args.config))
    endpoint = args.runtime_endpoint or stored["runtime-endpoint"] or str(_default_socket())
    image_endpoint = args.image_endpoint or stored["image-endpoint"] or endpoint
    timeout = args.call_timeout or stored["timeout"] or defaults.RUNTIME_TIMEOUT
    return CriRuntime(as_url(endpoint), image_endpoint=as_url(image_endpoint), timeout=timeout)


async def _run(runtime: CriRuntime, args: Arguments) -> int:
    try:
        return int(await args.run(runtime, args))
    except Unavailable as error:
        daemon = "the kubelet, which contains it," if runtime.endpoint.endswith(cri.SOCKET) else "it"
        raise RuntimeFailure(
            f"the runtime at {runtime.endpoint} does not respond ({error}). Does {daemon} run?"
        ) from None
    finally:
        await runtime.close()


def main(argv: Sequence[str]) -> int:
    """Run one command line."""
    code = 1
    try:
        args = parser().parse_args(argv)
        if args.run is settings.configure:
            code = settings.configure(args)
        else:
            code = asyncio.run(_run(_open_runtime(args), args))
    except* (RuntimeFailure, logs.LogError, OSError, ValueError, re.error) as errors:
        print(f"crictl: {errors.exceptions[0]}", file=sys.stderr)
    except* KeyboardInterrupt:
        code = 130
    return code
