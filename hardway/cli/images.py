"""`hardway load`, which copies images to the nodes, and the cleanup of images after `hardway up`."""

from __future__ import annotations

import argparse
import contextlib
import time
from collections.abc import Callable, Iterator

from apimachinery.columns import table
from deploy.access.api import APIError, Unreachable
from deploy.advice import hardway
from deploy.hostkinds import ImageReceivers, image_receivers
from deploy.images import cleanup, folder, stored, usage
from deploy.images.errors import LoadError
from deploy.images.load import Loader
from deploy.inventory import unusedimages
from deploy.inventory.unusedimages import Selection
from deploy.plan.lock import Busy
from deploy.system import rootless
from hardway.cli import confirmation, output
from hardway.cli.context import Context
from hardway.status.images import megabytes

LOADING = "loading images"  # the purpose with which `load` holds the cluster's lock
BUSY_TIMEOUT = 60.0  # seconds to wait for a command other than `load`, such as `up`
QUEUE_TIMEOUT = 3600.0  # seconds to wait for another load
POLL = 0.1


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
    parser.add_argument(
        "--nodes",
        action="extend",
        type=lambda text: text.split(","),
        default=[],
        metavar="NODE,...",
        help="load the images only on these nodes (default: on all, including those that are added later)",
    )
    instead = parser.add_mutually_exclusive_group()
    for action, help_ in (
        ("list", "list the loaded images"),
        ("remove", "remove the loaded images with these names"),
        ("prune", "list the loaded and pushed images that have no tag and are unused, and then delete them"),
    ):
        instead.add_argument(f"--{action}", dest="action", action="store_const", const=action, help=help_)
    parser.add_argument("--all", action="store_true", help="with --prune: also the unused images with a tag")
    parser.add_argument("--yes", action="store_true", help="with --prune: do not ask for confirmation")
    output.options(parser)
    parser.set_defaults(refuse=parser.error)
    plain = parser.add_argument_group("an image from a plain folder", hardway("load ./site", folder.EXAMPLE))
    plain.add_argument(
        "--base",
        metavar="NAME",
        help="the base image: nginx, busybox, hardway.internal/toolbox, or a loaded image",
    )
    plain.add_argument(
        "--to", metavar="PATH", help="the directory in the image to copy the folder's files to"
    )
    plain.add_argument("--command", help="the command to run in that directory, instead of the base image's")
    plain.add_argument(
        "--entrypoint", help="the program that gets --command, or a pod's args, as its arguments"
    )
    plain.add_argument("--user", metavar="USER[:GROUP]", help="the user that containers run as")
    plain.add_argument("--workdir", metavar="PATH", help="the working directory of containers")
    plain.add_argument(
        "--env", action="append", default=[], metavar="NAME=VALUE", help="set a variable; can be repeated"
    )


def load(context: Context) -> int:
    _check(context.arguments)
    if context.arguments.action == "list":
        return _list(context)
    only, nodes = set(context.arguments.nodes), _receivers(context)

    @contextlib.contextmanager
    def turn() -> Iterator[cleanup.Workers]:
        nonlocal nodes
        with _locked(context) as current:
            nodes = _receivers(current)
            yield _workers(current, nodes)

    if context.arguments.action == "prune":
        code = _prune(context, turn)
    else:
        loader = Loader(context.state.images, _workers(context, nodes), only=only, turn=turn)
        code = loader.run_command(context.arguments, any_tag=context.topology.substitute_any_tag)
    action = "removes the copies" if context.arguments.action else "loads the images"
    for absent in () if only and only <= {node.host for node in nodes.reached} else nodes.absent:
        print(absent, f"`{hardway('up')}` {action} there")
    return code


def _receivers(context: Context) -> ImageReceivers:
    """Find the nodes that can import images. Raises ValueError if `--nodes` names an unknown node."""
    nodes = image_receivers(context.topology, context.state)
    # A machine may have joined by itself.
    known = {node.host for node in nodes.reached} | {host.name for host in context.topology.nodes}
    if unknown := set(context.arguments.nodes) - known:
        raise ValueError(
            f"--nodes: there is no node {min(unknown)!r}; the nodes are {', '.join(sorted(known))}"
        )
    return nodes


@contextlib.contextmanager
def _locked(context: Context) -> Iterator[Context]:
    """Wait for the cluster's lock, because a refusal would waste the image that was read. Raises Busy."""
    if rootless.wanted() and not context.topology.on_machines:
        # The lock is inside the cluster's namespaces. It is not needed, since these nodes get no copies.
        yield context.reread(context)
        return
    deadlines: dict[tuple[str, str], float] = {}  # one for each holder of the lock
    with contextlib.ExitStack() as held:
        while True:
            try:
                current = held.enter_context(context.locked(LOADING))
                break
            except Busy as busy:
                if not deadlines:
                    print(f"waiting, because {busy}", flush=True)
                now, timeout = time.monotonic(), QUEUE_TIMEOUT if busy.purpose == LOADING else BUSY_TIMEOUT
                if now >= deadlines.setdefault((str(busy), busy.purpose), now + timeout):
                    raise
            time.sleep(POLL)
        yield current


def free_replaced(context: Context, warn: Callable[[str], None], *, builds: bool = True) -> None:
    """Finish the removal of loaded images. With `builds`, also delete the unused images of our daemons."""
    try:
        workers = _workers(context, image_receivers(context.topology, context.state))
    except (Unreachable, APIError) as error:  # only the API knows the machines that have joined
        warn(f"warning: replaced images were not removed: {error}")
        return
    cleanup.free_loaded_after_up(context.state.images, workers, warn)
    if builds:
        cleanup.free_builds(workers, warn)


def _workers(context: Context, nodes: ImageReceivers) -> cleanup.Workers:
    return cleanup.Workers.of_cluster(
        nodes.reached, context.state.kubeconfig, are_all=not nodes.absent, embedded=nodes.embedded
    )


def _check(arguments: argparse.Namespace) -> None:
    """Exit with code 2 if the options of `hardway load` conflict or an image argument is missing."""
    is_list, takes_images = arguments.action == "list", arguments.action not in ("list", "prune")
    if arguments.images and not takes_images:
        arguments.refuse(f"--{arguments.action} takes no IMAGE")
    if takes_images and not arguments.images:
        arguments.refuse("the following arguments are required: IMAGE")
    if arguments.action != "prune" and (arguments.all or arguments.yes):
        arguments.refuse("--all and --yes are only for --prune")
    if not is_list and arguments.output != "text":
        arguments.refuse("--output is only for --list")
    for_loading = {name: getattr(arguments, name) for name in ("nodes", *folder.OPTIONS)}
    for name, value in {"as": arguments.name_as, **for_loading}.items():
        if arguments.action and value:
            arguments.refuse(f"--{arguments.action} does not take --{name}")


def _prune(context: Context, turn: Callable[[], contextlib.AbstractContextManager[cleanup.Workers]]) -> int:
    """List the unused images, and delete them once the user has confirmed. Raises LoadError."""
    listed = _unused(context)
    if not listed.chosen:
        print("no image is unused" if context.arguments.all else "no image without a tag is unused")
        return 0
    rows = [
        (", ".join(each.names), each.origin, megabytes(unusedimages.size(each.files)) if each.files else "-")
        for each in listed.chosen
    ]
    print(table(("UNUSED IMAGE", "ORIGIN", "SIZE"), rows))
    print(f"Deleting these images frees {megabytes(listed.size())}, and their copies on the workers.")
    confirmation.require(context.arguments, "Delete them?", "nothing was deleted")
    from deploy.inventory import pruning  # its HTTP client would delay every `load` and `up`

    with turn() as workers:
        now = _unused(context.reread(context))  # an image may have been tagged or deployed in the meantime
        confirmed = Selection(
            [each for each in now.chosen if each in listed.chosen],
            [*now.others, *(each for each in now.chosen if each not in listed.chosen)],
        )
        return pruning.delete(confirmed, context.state.images, workers, print)


def _unused(context: Context) -> Selection:
    try:
        found = unusedimages.versions(context.topology, context.state)
        mentioned = usage.mentioned(context.state.kubeconfig) if found else set()
    except unusedimages.FAILURES as error:
        raise LoadError(f"nothing was deleted: {error}") from error
    return unusedimages.unused(found, mentioned, tagged=context.arguments.all)


def _list(context: Context) -> int:
    """Print the loaded images. Each size includes the layers that the image shares with others."""
    images = []
    for archive in stored.current(context.state.images):
        size = sum(part.stat().st_size for part in stored.parts(archive))
        images += [(name, archive.digest, size, sorted(archive.nodes)) for name in archive.references]
    images.sort()
    rows = [(name, digest[:19], megabytes(size), ",".join(on) or "all") for name, digest, size, on in images]
    text = table(("NAME", "DIGEST", "SIZE", "NODES"), rows) if rows else "no image is loaded"
    data = [dict(zip(("name", "digest", "size", "nodes"), image, strict=True)) for image in images]
    output.show(context.arguments, text, data)
    return 0
