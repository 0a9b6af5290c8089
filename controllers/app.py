"""kube-controller-manager: its controllers, each with its own account if a flag turns that on."""

from __future__ import annotations

import contextlib
import logging
import sys
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from componentbase import log as logs
from componentbase import tasks, tracingflags
from componentbase.clock import RealClock
from componentbase.flags import Values
from componentbase.version import GIT_VERSION
from controllers import credentials, registry
from controllers.accounttokens import load_signing_key
from controllers.flags import AGENT, declare_flags, to_options
from controllers.nodeipam import cidr_sets
from controllers.options import Options
from kubeclient import transport
from kubeclient.manager import process
from kubeclient.manager.loops import run_controllers
from kubeclient.manager.selection import Entry, usable
from kubeclient.rest import RestClient
from pki.signer import load_signer

log = logging.getLogger(__name__)


class Manager(process.Manager):
    """Runs the selected controllers."""

    def __init__(self, values: Values, options: Options, entries: Sequence[Entry[Options]]) -> None:
        super().__init__(AGENT, values)
        self._options, self._entries = options, entries

    async def lead(self, client: RestClient) -> None:
        entries = [entry for entry in self._entries if entry.is_enabled]
        async with contextlib.AsyncExitStack() as stack:
            accounts: Mapping[str, RestClient] = {}
            if self._values.use_service_account_credentials:
                wanted = {entry.controller.account for entry in entries} - {""}
                server = transport.load_anonymous(self._values.kubeconfig, self._values.master)
                clients = credentials.open_clients(client, server, wanted, RealClock(), self.open_transport)
                accounts = await stack.enter_async_context(clients)
            builders = [each.build for each in entries]
            options = replace(self._options, root_ca_pem=self._root_ca())
            await run_controllers(client, options, builders, accounts, self.fence)

    def _root_ca(self) -> str:
        """The CA that pods get. Even an empty one is published: no pod starts without kube-root-ca.crt."""
        if self._values.root_ca_file:
            return self._options.root_ca_pem
        ca = transport.load_ca(self._values.kubeconfig, self._values.master)
        if not ca:
            log.warning(
                "The kubeconfig has no CA, so kube-root-ca.crt is empty, and pods cannot verify the API "
                "server. Give --root-ca-file the CA of the API server's certificate"
            )
        return (ca or b"").decode(errors="replace")


def _check(options: Options) -> None:
    """Find now what would stop a controller once the lease is won. Raises ValueError, OSError."""
    for cert, key in set(options.signing_files.values()):
        load_signer(Path(cert), Path(key))
    if options.service_account_private_key_file:
        load_signing_key(Path(options.service_account_private_key_file))
    if options.allocate_node_cidrs:
        try:
            cidr_sets(options)
        except ValueError as error:
            raise process.BadFlags(str(error)) from None


def main(argv: Sequence[str]) -> int:
    """Run until SIGTERM. Returns 2 for unusable flags, 1 when the lease or a controller is lost."""
    values = declare_flags().parse(argv)
    logs.setup("controllers", values.v, format=values.logging_format)
    tracingflags.apply(AGENT, values)
    try:
        options = to_options(values)
        _check(options)
        entries = usable(registry.select(values.controllers), options)
    except (ValueError, OSError) as error:
        print(f"{AGENT}: {error}", file=sys.stderr)
        return 2
    log.info("Starting", extra={"version": GIT_VERSION})
    tasks.collect_garbage_rarely()
    return tasks.run(Manager(values, options, entries).run)
