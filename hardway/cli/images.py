"""`hardway load`, which copies images to the nodes, and the cleanup of replaced images after `hardway up`."""

from __future__ import annotations

import argparse
from collections.abc import Callable

from deploy.access.api import APIError, Unreachable
from deploy.hostkinds import ImageReceivers, image_receivers
from deploy.images import cleanup, folder, stored
from deploy.images.load import Loader
from hardway.cli import output
from hardway.cli.context import Context
from hardway.status.report import table


def load_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "images",
        nargs="*",
        metavar="IMAGE",
        help="a Docker or OCI archive (- : standard input), an OCI layout directory, or the name of an "
        "image that docker, podman or containerd has on this machine; with --base, a plain folder",
    )
    parser.add_argument(
        "--as",
        dest="name_as",
        metavar="NAME",
        help="load the image under this name (required if its archive has no name)",
    )
    instead = parser.add_mutually_exclusive_group()
    for action, help_ in (
        ("list", "list the loaded images"),
        ("remove", "remove the loaded images with these names"),
    ):
        instead.add_argument(f"--{action}", dest="action", action="store_const", const=action, help=help_)
    output.options(parser)
    parser.set_defaults(refuse=parser.error)
    plain = parser.add_argument_group("an image from a plain folder", f"hardway load ./site {folder.EXAMPLE}")
    plain.add_argument(
        "--base",
        metavar="NAME",
        help="the base image: nginx, busybox, hardway.internal/toolbox, or a loaded image",
    )
    plain.add_argument(
        "--to", metavar="PATH", help="the directory in the image to copy the folder's files to"
    )
    plain.add_argument("--command", help="the command to run in that directory, instead of the base image's")


def load(context: Context) -> int:
    _check(context.arguments)
    if context.arguments.action == "list":
        return _list(context)
    nodes = image_receivers(context.topology, context.state)
    code = Loader(context.state.images, _workers(context, nodes)).run_command(context.arguments)
    action = "removes the copies" if context.arguments.action else "loads the images"
    for absent in nodes.absent:
        print(absent, f"`{nodes.start_command}` {action} there")
    return code


def free_replaced(context: Context, warn: Callable[[str], None]) -> None:
    """Delete the image versions that a load, upgrade or code change has replaced and that no pod needs."""
    try:
        workers = _workers(context, image_receivers(context.topology, context.state))
    except (Unreachable, APIError) as error:  # only the API knows the machines that have joined
        warn(f"warning: replaced images were not removed: {error}")
        return
    cleanup.free_loaded_after_up(context.state.images, workers, warn)
    cleanup.free_builds(workers, warn)


def _workers(context: Context, nodes: ImageReceivers) -> cleanup.Workers:
    return cleanup.Workers.of_cluster(
        nodes.reached, context.state.kubeconfig, are_all=not nodes.absent, embedded=nodes.embedded
    )


def _check(arguments: argparse.Namespace) -> None:
    """Exit with code 2 if the options of `hardway load` conflict or an image argument is missing."""
    is_list = arguments.action == "list"
    if is_list and arguments.images:
        arguments.refuse("--list takes no IMAGE")
    if not is_list and not arguments.images:
        arguments.refuse("the following arguments are required: IMAGE")
    if not is_list and arguments.output != "text":
        arguments.refuse("--output is only for --list")
    if arguments.action and (arguments.name_as or arguments.base or arguments.to or arguments.command):
        arguments.refuse(f"--{arguments.action} does not take --as, --base, --to or --command")


def _list(context: Context) -> int:
    """Print the loaded images. Each size includes the layers that the image shares with others."""
    images = []
    for archive in stored.current(context.state.images):
        size = sum(part.stat().st_size for part in stored.parts(archive))
        images += [(name, archive.digest, size) for name in archive.references]
    images.sort()
    rows = [(name, digest[:19], f"{size / 1e6:.1f} MB") for name, digest, size in images]
    text = table(("NAME", "DIGEST", "SIZE"), rows) if rows else "no image is loaded"
    data = [{"name": name, "digest": digest, "size": size} for name, digest, size in images]
    output.show(context.arguments, text, data)
    return 0
