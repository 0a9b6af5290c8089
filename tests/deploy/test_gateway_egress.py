"""Hosts of a local cluster in a simulated outside world: reachable and forbidden addresses, and no change on
the machine.
"""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
import yaml

from deploy.topology import TOPOLOGIES
from tests.support import elsewhere
from tests.support.world import LINK_LOCAL, MACHINE, World, world

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.timeout(300),
    pytest.mark.needs("root", "slirp4netns", "tun"),
]

LISTEN = """
import http.server, sys, threading
class Site(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200); self.end_headers(); self.wfile.write(self.server.said)
    def log_message(self, *_): pass
for address, port, said in (("0.0.0.0", 8001, b"everywhere"), ("127.0.0.1", 8002, b"loopback")):
    server = http.server.ThreadingHTTPServer((address, port), Site)
    server.said = said
    threading.Thread(target=server.serve_forever).start()
print("ready", flush=True)
"""


def run(front: tuple[str, ...], *argv: str, timeout: float = 120) -> str:
    """Run a command, which must succeed, and return its standard output."""
    done = subprocess.run([*front, *argv], capture_output=True, text=True, timeout=timeout, check=False)
    assert done.returncode == 0, f"{' '.join(argv)}\n{done.stdout}{done.stderr}"
    return done.stdout


@dataclass(frozen=True)
class Bare:
    """A local cluster of two hosts without daemons."""

    front: tuple[str, ...]
    topology: Path
    state: Path

    def cluster(self, *words: str) -> str:
        return run(
            self.front, sys.executable, "-m", "tests.deploy.bare", str(self.topology), str(self.state), *words
        )

    def on(self, host: str, script: str) -> str:
        """Run a shell script on a host and return its output."""
        where = ["--topology", str(self.topology), "--state", str(self.state)]
        return run(
            self.front, sys.executable, "-m", "hardway", *where, "exec", host, "--", "sh", "-c", script
        )

    def fetch(self, *urls: str) -> list[str]:
        """Fetch each URL from a host. "-" means no response."""
        ask = " ".join(urls)
        script = f"for url in {ask}; do curl -s -m 8 http://$url || printf -- -; echo; done"
        return [line for line in self.on("worker-0", script).splitlines() if line]


def eventually_named(made: Bare) -> None:
    """Wait until the host can resolve the name. The bring-up does not wait for the gateway."""
    script = "for i in $(seq 100); do getent hosts host.hardway.internal && exit; sleep 0.2; done; exit 1"
    made.on("worker-0", script)


@pytest.fixture(scope="module")
def there(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    folder = tmp_path_factory.mktemp("world")
    with world(folder) as made:
        server = subprocess.Popen([*made.machine, sys.executable, "-c", LISTEN], stdout=subprocess.PIPE)
        assert server.stdout is not None and server.stdout.readline() == b"ready\n"
        try:
            yield made
        finally:
            server.kill()
            server.communicate()


@contextmanager
def cluster(
    there: World, folder: Path, *, user: bool = False, closed: bool = False, **network: Any
) -> Iterator[Bare]:
    """A local cluster in the simulated machine, started by root or by a user. It leaves no trace."""
    document = yaml.safe_load((TOPOLOGIES / "lab.yaml").read_text())
    document["network"].update(network)
    document["localRegistry"] = "none"  # it would listen on the machine
    topology = there.folder / f"{folder.name}.yaml"
    topology.write_text(yaml.safe_dump(document))
    home = there.folder / folder.name
    home.mkdir()
    os.chown(home, *((elsewhere.USER,) * 2 if user else (0, 0)))
    front = (*there.machine, *(elsewhere.as_user(home) if user else []), "env")
    made = Bare((*front, f"HARDWAY_OUTSIDE={'none' if closed else ''}"), topology, home / "state")
    before = there.network_of_the_machine()
    try:
        made.cluster("up", "worker-0")
        assert there.network_of_the_machine() == before
        yield made
    finally:
        made.cluster("down")
    assert there.network_of_the_machine() == before


@pytest.mark.parametrize("user", [False, True], ids=["root", "without-root"])
def test_hosts_reach_what_the_machine_reaches_and_no_more(there: World, tmp_path: Path, user: bool) -> None:
    with cluster(there, tmp_path, user=user) as made:
        eventually_named(made)
        name = "host.hardway.internal"
        asked = ["www.example.org", f"{name}:8001", f"{name}:8002", LINK_LOCAL, "169.254.77.2:8002"]
        assert made.fetch(*asked) == [f"hello {MACHINE}", "everywhere", "-", "-", "-"]
        nobody = made.on("router", "ip route get 10.200.9.9 2>&1; ip route show root 10.200.0.0/16")
        assert nobody == "RTNETLINK answers: Network is unreachable\n"
        there.ask_at("198.51.100.54")
        try:
            assert made.fetch("moved.example.org", "www.example.org") == [f"hello {MACHINE}", "-"]
        finally:
            there.ask_at("198.51.100.53")


def test_what_the_topology_allows_also_later(there: World, tmp_path: Path) -> None:
    with cluster(there, tmp_path) as made:
        eventually_named(made)
        asked = ("host.hardway.internal:8002", LINK_LOCAL)
        assert made.fetch(*asked) == ["-", "-"]
        document = yaml.safe_load(made.topology.read_text())
        document["network"]["outsideAllow"] = ["loopback", "linkLocal"]
        document["localRegistry"] = 8001
        made.topology.write_text(yaml.safe_dump(document))
        made.cluster("up", "worker-0")
        eventually_named(made)
        assert made.fetch(*asked) == ["loopback", "hello 169.254.10.2"]
        assert made.fetch("host.hardway.internal:8001") == ["-"], "the port of the registry stays closed"


def test_a_closed_cluster_reaches_nothing(there: World, tmp_path: Path) -> None:
    with cluster(there, tmp_path, closed=True) as made:
        assert made.fetch("198.51.100.80", f"{MACHINE}:8001") == ["-", "-"]
        assert "nameserver" not in made.on("worker-0", "cat /etc/resolv.conf")
