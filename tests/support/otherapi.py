"""Stands for the API of another cluster of the user. It counts connections, which come before any request."""

from __future__ import annotations

import contextlib
import json
import socket
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from pki import exported


@dataclass(frozen=True)
class OtherApi:
    listener: socket.socket

    @property
    def url(self) -> str:
        return f"https://127.0.0.1:{self.listener.getsockname()[1]}"

    def connections(self) -> int:
        """The number of connections since the last call. They wait in the kernel until then."""
        count = 0
        with contextlib.suppress(BlockingIOError):
            while True:
                self.listener.accept()[0].close()
                count += 1
        return count

    def switch(self, file: Path) -> None:
        """Add this API to a kubeconfig, and make it the current context."""
        document = exported.with_entry(exported.read(file), "cluster", "work", {"server": self.url})
        document = exported.with_entry(document, "user", "work", {"token": "any"})
        document = exported.with_entry(document, "context", "work", {"cluster": "work", "user": "work"})
        exported.write(file, {**document, "current-context": "work"})

    def kuberc(self) -> str:
        """Preferences that send each `kubectl get` to this API."""
        defaults = [{"command": "get", "options": [{"name": "server", "default": self.url}]}]
        return json.dumps(
            {"apiVersion": "kubectl.config.k8s.io/v1beta1", "kind": "Preference", "defaults": defaults}
        )


@contextlib.contextmanager
def listening() -> Iterator[OtherApi]:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.setblocking(False)
        yield OtherApi(listener)
