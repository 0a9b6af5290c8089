"""The web UI's entry point, which parses the flags and starts the static file server or the API relay."""

from __future__ import annotations

import sys
from collections.abc import Callable, Sequence
from pathlib import Path

from componentbase import log, tasks, tlsutil, version
from componentbase.accounts import Accounts, new_socket
from componentbase.flags import Flags
from componentbase.portguard import Guard, own_users
from deploy import advice
from hardway.webui.headers import PAGE
from hardway.webui.server import Relay, Static, run
from kubeclient import transport

LOOPBACK = "127.0.0.1"


def declare_flags() -> Flags:
    """Declare the web UI's command-line flags. Any other flag is rejected with an error that names it."""
    flags = Flags("webui", "Serves the page that shows the cluster's objects.", version=version.GIT_VERSION)
    flags.string("kubeconfig", "", "Proxy API requests with these credentials. If unset, only serve files.")
    flags.string("bind-address", LOOPBACK, "The address to listen on. Must be loopback with a kubeconfig.")
    flags.port("port", 0, "The port to listen on, or 0 for any free port.")
    flags.port(
        "secure-port", 0, "The same for HTTPS, with a self-signed certificate. Only without a kubeconfig."
    )
    flags.string("libraries", "", "The folder with the page's JavaScript libraries. If unset, download them.")
    flags.string("advice-for", "", "How the commands that the page shows select the cluster.")
    flags.integer("v", 0, "Log verbosity.", short="v")
    return flags


def main(argv: Sequence[str]) -> int:
    """Serve the web UI until SIGTERM or SIGINT. Returns the exit code, which is 2 for invalid flags."""
    values = declare_flags().parse(argv)
    log.setup("webui", values.v)
    advice.select(advice.Cluster.decoded(values.advice_for))
    libraries = Path(values.libraries) if values.libraries else fetch_libraries()
    if not values.kubeconfig:
        return add_on(values.bind_address, values.port, values.secure_port, libraries)
    if values.bind_address != LOOPBACK:
        print("webui: --bind-address must be 127.0.0.1 with --kubeconfig", file=sys.stderr)
        return 2
    return page(Path(values.kubeconfig), values.port, libraries)


def add_on(address: str, port: int, secure_port: int, libraries: Path) -> int:
    """Serve the web UI without credentials. The page sends users' objects only to `secure_port`."""
    from pki.selfsigned import serving_pair  # `hardway open` starts faster without it

    server, tls = Static(libraries), tlsutil.server_context(*serving_pair("webui"))

    async def serve() -> None:
        plain = run(address, port, lambda _: server)
        await tasks.until_one_returns(plain, run(address, secure_port, lambda _: server, tls))

    return tasks.run(serve)


def fetch_libraries() -> Path:
    """Return the browser libraries' folder. Downloads them if set-up has not, and exits if that fails."""
    from deploy.system import browserlibs, pinned  # the add-on's image has the libraries, but not these

    try:
        return browserlibs.fetch()
    except pinned.FetchError as error:
        sys.exit(f"hardway: {error}")


def page(
    kubeconfig: Path,
    port: int,
    libraries: Path,
    show: Callable[[str], object] | None = None,
    namespace: str | None = None,
) -> int:
    """Serve the web UI on loopback with the user's kubeconfig, until SIGTERM or SIGINT.

    `show` is called with the URL. Raises OSError or ValueError if the kubeconfig cannot be used.
    """
    from pki import kubeconfig as kubeconfigs  # the add-on has no kubeconfig, and starts faster without YAML

    config = kubeconfigs.load(kubeconfig)
    target = transport.target_of(config)

    def serving(found: int) -> Relay:
        address = f"http://{LOOPBACK}:{found}{PAGE}" + (f"#/?ns={namespace}" if namespace else "")
        print(f"The cluster's objects are at {address} (press Ctrl-C to stop)", flush=True)
        if show is not None:
            show(address)
        guard = Guard(Accounts(asking), own_users())
        return Relay(target, guard, libraries, namespace=namespace or config.namespace)

    with new_socket() as asking:
        return tasks.run(lambda: run(LOOPBACK, port, serving))
