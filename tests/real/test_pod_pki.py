"""The scripts for ClusterTrustBundles and PodCertificateRequests get the responses of the real API server."""

import contextlib
import re
import time
from pathlib import Path

import pytest

from apimachinery.objects import Object
from tests.apiserver.podpkisteps import SCRIPTS, Material, Script, Step
from tests.real import servers
from tests.real.access.client import Client, User
from tests.support.needs import version_of
from tests.support.polling import poll

pytestmark = [pytest.mark.minutes(1), pytest.mark.needs("kube-apiserver")]

# The real server shows an immutable spec with the field names of its Go struct.
_SPEC = re.compile(r"(?<=spec: Invalid value: )\{.*\}")


def _send(client: Client, step: Step, case: str) -> Object:
    """Record the response. A step is repeated until it gets its response, because caches may be behind."""
    name, _, group = step.user.partition(";")
    user = User(name, (group, "system:authenticated") if group else ()) if name else None

    def attempt() -> tuple[str, Object] | None:
        response, body = client.send(step.method, step.path, step.body, user)
        text = f"{response.status} {body.get('message', '')}"
        return (text, body) if step.expected in text else None

    text, body = poll(attempt, 30, what=f"{case} gets {step.expected}")
    client.record(case, {"response": _SPEC.sub("", text)})
    return body


def _play(client: Client, steps: Script, name: str) -> None:
    step = next(steps)
    with contextlib.suppress(StopIteration):
        while True:
            step = steps.send(_send(client, step, f"{name} {len(client.results)}"))


def test_both_servers_respond_the_same(tmp_path: Path) -> None:
    if version_of("kube-apiserver") < (1, 37):
        pytest.skip("needs the real API server of 1.37")
    with servers.real(tmp_path / "real") as real, servers.ours(tmp_path / "ours") as ours:
        clients = [Client(server, tmp_path / "no-audit-log") for server in (real, ours)]
        for script in SCRIPTS:
            material = Material(time.time())
            for client in clients:
                with contextlib.closing(client):
                    _play(client, script(material), script.__name__)
    expected, found = (client.results for client in clients)
    differing = [
        f"real: {expected[case]}\nours: {found[case]}" for case in found if found[case] != expected[case]
    ]
    assert not differing, "\n".join(differing)
