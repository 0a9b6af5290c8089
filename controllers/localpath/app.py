"""The provisioner's process: flags and wiring. It runs as a pod of the cluster (add-on 30-local-path)."""

from __future__ import annotations

from collections.abc import Sequence

from componentbase import daemon, version
from componentbase.flags import Flags, Values
from controllers.localpath.controller import LocalPathController
from controllers.localpath.plan import SHARED_DIRECTORY, Settings
from controllers.options import Options
from kubeclient.manager.loops import run_controllers
from kubeclient.resources import path_segment
from kubeclient.rest import RestClient

AGENT = "local-path-provisioner"
DEFAULTS = Settings()


def declare_flags() -> Flags:
    flags = Flags(AGENT, "Makes volumes out of directories of nodes.", version=version.GIT_VERSION)
    flags.string("kubeconfig", "", "How to reach the API; without it the pod's service account is used.")
    flags.string("provisioner-name", DEFAULTS.provisioner, "The name storage classes call it by.")
    flags.string("directory", DEFAULTS.directory, "Where the volumes are, on every node.")
    flags.string("namespace", DEFAULTS.namespace, "Where the helper pods run.", check=path_segment)
    flags.string("helper-image", DEFAULTS.helper_image, "An image with mkdir and rm.")
    flags.boolean("shared-directory", False, f"All nodes share {SHARED_DIRECTORY}, so offer ReadWriteMany.")
    return flags


def main(argv: Sequence[str]) -> int:
    """Run until SIGTERM."""
    return daemon.main(AGENT, declare_flags(), run, argv)


async def run(values: Values) -> None:
    """Run the controller on one client and its informers.

    Two instances at once, as during a rollout, do no harm: every write has a fixed name and a version.
    """
    settings = Settings(
        values.provisioner_name,
        values.directory,
        values.namespace,
        values.helper_image,
        values.shared_directory,
    )
    async with RestClient.connect(values.kubeconfig, user_agent=AGENT) as client:
        await run_controllers(client, Options(), [lambda ctx: LocalPathController(ctx, settings)])
