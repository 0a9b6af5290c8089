"""Access to a cluster that is already running, so that the same tests can run against it."""

from __future__ import annotations

import tempfile
from pathlib import Path

from hardway.testing.controlplane.access import PREFIX, NotAvailable
from hardway.testing.controlplane.files import EXISTING, Running
from hardway.testing.http import SERVER_NAME, Api, ApiError


class Existing:
    """Access to an existing cluster through a kubeconfig.

    The kubeconfig's credentials are copied to a temporary folder.
    """

    shared = True

    def __init__(self, file: Path) -> None:
        """Load the kubeconfig and check that the server responds. Raises NotAvailable on failure."""
        from pki import kubeconfig
        from pki.ca import in_traditional_form

        try:
            found = kubeconfig.load(file)
        except OSError as error:
            raise NotAvailable(str(error)) from error
        if not (found.ca_pem and found.cert_pem and found.key_pem):
            raise NotAvailable(f"{file} needs a certificate authority, a client certificate and its key")
        if found.proxy:
            raise NotAvailable(f"{file}: clusters[].cluster.proxy-url: not supported in tests")
        self._folder = tempfile.TemporaryDirectory(prefix=PREFIX)
        pki = Path(self._folder.name) / "pki"
        pki.mkdir()
        key = in_traditional_form(found.key_pem)
        own = kubeconfig.build(EXISTING, found.server, found.ca_pem, found.cert_pem, key)
        if found.server_name:
            own["clusters"][0]["cluster"]["tls-server-name"] = found.server_name
        for name, content in {
            SERVER_NAME: found.server_name.encode(),
            "ca.pem": found.ca_pem,
            "admin.pem": found.cert_pem,
            "admin-key.pem": found.key_pem,
            "admin.kubeconfig": kubeconfig.dump(own),
        }.items():
            (pki / name).write_bytes(content)
        self.running = Running(supervisor=0, server=found.server, level=EXISTING, pki=str(pki), steered=[])
        self._probe(pki)

    def _probe(self, pki: Path) -> None:
        api = Api(self.running.server, pki)
        try:
            api.get("/version")
        except (ApiError, OSError) as error:
            self.close()
            raise NotAvailable(f"{self.running.server} did not respond: {error}") from error
        finally:
            api.close()

    def check(self) -> None:
        """Do nothing, because the tests do not monitor the daemons of an existing cluster."""

    explain = check

    def close(self) -> None:
        """Delete the temporary copies of the credentials. The cluster keeps running."""
        self._folder.cleanup()
