"""Fetches the scheduler's filter results and scores for a pod, which `hardway why` shows per node.

Each scheduler is queried on its host's loopback address with the admin certificate. Only the leader has a
record of decisions.
"""

from __future__ import annotations

import http.client
import ssl
import urllib.parse
from collections.abc import Iterable
from pathlib import Path

from deploy.access import probes
from deploy.access.control import HostDown
from deploy.access.host import HostAccess
from kubeclient.tls import tls_context
from pki.kubeconfig import load

PORT = 10259
TIMEOUT = 15.0
"""The timeout in seconds. It is generous because a busy scheduler or machine can respond slowly."""


class Unknown(ValueError):
    """Raised when no scheduler knows the pod. The message contains the response of each scheduler."""


def ask(controllers: Iterable[HostAccess], admin: Path, pod: str) -> str:
    """Return the scheduler's table of node results for a pod, given as `[namespace/]name`.

    `admin` is the path of the admin kubeconfig. Raises Unknown if no scheduler knows the pod.
    """
    key = pod if "/" in pod else f"default/{pod}"
    context = tls_context(load(admin))
    # The scheduler generates a new serving certificate at every start, so it cannot be verified. Connecting
    # to the host's loopback address identifies the scheduler instead.
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    said = []
    for place in controllers:
        try:
            with place.dial(PORT, TIMEOUT) as connection:
                path = "/debug/why/" + urllib.parse.quote(key)
                status, body = probes.get(connection, "127.0.0.1", path, context)
        except (HostDown, OSError, http.client.HTTPException) as error:
            said.append(f"{place.host}: {str(error) or type(error).__name__}")
            continue
        text = body.decode(errors="replace").strip()
        if status == 200:
            return text
        said.append(f"{place.host}: {status} {text}")
    raise Unknown("\n".join(line.rstrip(": ") for line in said))
