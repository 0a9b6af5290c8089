"""Machines for tests without any: a program `ssh` that runs commands here, in a folder for each address."""

from __future__ import annotations

import shlex
import sys
from pathlib import Path
from typing import Any

import yaml

from hardway.cli import app

# A folder holds the programs that only its machine has. `-W` connects to the port in its file `port`.
SSH = """
import os, sys
*_, before, last = sys.argv
forwards = "-W" in sys.argv
address = (last if forwards else before).rpartition("@")[2]
folder = os.path.join(os.path.dirname(sys.argv[0]), address)
if not os.path.isdir(folder):
    sys.exit(f"ssh: connect to host {address} port 22: No route to host")
if not forwards:
    os.environ["PATH"] = folder + ":" + os.environ["PATH"]
    os.chdir(folder)
    os.execvp("sh", ["sh", "-c", last])
if not os.path.exists(folder + "/port"):
    sys.exit("channel 0: open failed: connect failed: Connection refused\\nstdio forwarding failed")
import socket, threading  # only here, because they double the time of a start
far = socket.create_connection(("127.0.0.1", int(open(folder + "/port").read())))
def give():
    while data := os.read(0, 65536):
        far.sendall(data)
    far.shutdown(socket.SHUT_WR)
threading.Thread(target=give, daemon=True).start()
while data := far.recv(65536):
    os.write(1, data)
"""
# Programs that a test must bring along, so that it never uses those of this machine.
ABSENT = ("systemctl", "ctr", "etcdctl", "nft")
SUBNET = "10.0.0."
HOSTS = {
    "controller-0": "10.0.0.10",
    "controller-1": "10.0.0.11",
    "controller-2": "10.0.0.12",
    "worker-0": "10.0.0.20",
    "worker-1": "10.0.0.21",
    "balancer": "10.0.0.30",
}
DOCUMENT: dict[str, Any] = {
    "name": "far",
    "network": {
        "router": "10.0.0.1/24",
        "pods": "10.200.0.0/16",
        "services": "10.32.0.0/24",
        "clusterDNS": "10.32.0.10",
    },
    "hosts": [
        {"name": name, "role": name.partition("-")[0], "machine": f"ssh://root@{address}"}
        for name, address in HOSTS.items()
    ],
}


def python_script(code: str) -> str:
    """A program for this Python. A line with `#!` could not name it if its path has a space."""
    return f"#!/bin/sh\n'''exec' {shlex.quote(sys.executable)} -IS \"$0\" \"$@\"\n'''\n{code}"


class Machines:
    """The machines of DOCUMENT, below `folder`. Put the folder `ssh` on the PATH.

    `subnet` replaces the first bytes of their addresses.
    """

    def __init__(self, folder: Path, subnet: str = SUBNET) -> None:
        self.state, self.ssh = folder / "state", folder / "ssh"
        self._topology = folder / "far.yaml"
        self._topology.write_text(yaml.safe_dump(DOCUMENT).replace(SUBNET, subnet))
        self._addresses = {name: address.replace(SUBNET, subnet) for name, address in HOSTS.items()}
        for address in self._addresses.values():
            (self.ssh / address).mkdir(parents=True)
            for name in ABSENT:
                self.program(self.ssh / address / name, "#!/bin/sh\necho is not there >&2; exit 1\n")
        self.program(self.ssh / "ssh", python_script(SSH))

    def folder(self, host: str) -> Path:
        """The folder with the files of one machine."""
        return self.ssh / self._addresses[host]

    def program(self, path: Path, text: str) -> None:
        """Write a program."""
        path.write_text(text)
        path.chmod(0o755)

    def hardway(self, *words: str) -> int:
        """Run a command of `hardway` for these machines; return its exit code."""
        return app.main(["--topology", str(self._topology), "--state", str(self.state), *words])
