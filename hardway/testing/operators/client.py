"""A test's API client identity, with its own kubeconfig, permissions and fault injection."""

from __future__ import annotations

import json
import os
import tempfile
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Self

from hardway.testing.basenamespace import BaseNamespace
from hardway.testing.faults.control import Faults
from hardway.testing.faults.rules import Request
from hardway.testing.http import ApiError
from hardway.testing.operators import rbac as rbac_rules


@dataclass(frozen=True, slots=True)
class Activity:
    """A client's recent requests, the index to poll from next, whether it is busy, and what it watches."""

    requests: list[Request]
    next: int
    busy: bool
    watched: list[str]


class Client:
    """A client identity whose `kubeconfig` sends all requests through the fault proxy.

    It authenticates as the admin, or as the ServiceAccount given by `account` or defined in the `rbac`
    manifests.
    """

    restarts = False
    """True if the client is a process that can be killed and restarted."""

    def __init__(self, namespace: BaseNamespace, account: str = "", rbac: Any = None) -> None:
        self.namespace = namespace
        self.account = rbac_rules.install(namespace, account, rbac) if account or rbac else ""
        token = rbac_rules.token(namespace, self.account) if self.account else ""
        self._proxy = namespace.cluster.proxy
        given = json.dumps(namespace.config(token)).encode()
        made = self._proxy.call("POST", f"{self._proxy.url}/clients", given)
        self._control, self.url = made["url"], made["server"]
        self.faults = Faults(self._proxy, self._control, self.restarts)
        descriptor, name = tempfile.mkstemp(".kubeconfig", "client-", namespace.cluster.folder)
        with os.fdopen(descriptor, "w") as file:
            file.write(made["kubeconfig"])
        self.kubeconfig = Path(name)

    def activity(self, start: int = 0) -> Activity:
        found = self._proxy.call("GET", f"{self._control}/requests?from={start}")
        found["requests"] = [Request(**each) for each in found["requests"]]
        return Activity(**found)

    def requests(self) -> list[Request]:
        """Return the client's requests so far, in the order in which they were answered."""
        return self.activity().requests

    def writes(self) -> list[Request]:
        """Return the client's successful write requests, excluding dry runs."""
        return [each for each in self.requests() if each.wrote]

    def missing_rules(self) -> list[str]:
        """Return the RBAC rules that would have allowed the client's forbidden requests."""
        return rbac_rules.missing(self.requests(), self.namespace.name)

    def least_role(self, name: str = "operator") -> str:
        """Return YAML for the minimal Role, and ClusterRole if needed, that allow the client's requests."""
        return rbac_rules.roles(rbac_rules.needs(self.requests(), self.namespace.name), name)

    def verify(self) -> None:
        """Raise Unmatched if any of the client's faults was never injected."""
        self.faults.verify()

    def close(self) -> None:
        self.kubeconfig.unlink(missing_ok=True)
        try:
            self._proxy.call("DELETE", self._control)
        except ApiError as error:
            if error.status != 409:  # 409 means an unmatched fault, which `verify` reports
                raise

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, *details: object) -> None:
        if kind is None:
            self.verify()
