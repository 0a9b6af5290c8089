"""A cluster that runs from a copy of the source, which a test may edit."""

from __future__ import annotations

import ast
import contextlib
import json
import os
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import yaml

from deploy.plan import sizes
from deploy.topology import TOPOLOGIES
from hardway.labs import sourcecopy
from tests.e2e.cluster import Cluster, run
from tests.e2e.terminal import Terminal
from tests.support import elsewhere
from tests.support.ports import free_port

PROMPT = r"\(Pdb\) "


@dataclass(frozen=True)
class Workbench:
    root: Path
    cluster: Cluster

    def terminal(self, *arguments: str) -> Terminal:
        """Type a command of `hardway` at a terminal."""
        where = ["--topology", str(self.cluster.topology), "--state", str(self.cluster.state)]
        return Terminal(*self.cluster.front, sys.executable, "-m", "hardway", *where, *arguments)

    def save(self, name: str, text: str) -> None:
        """Put a new file in the place of the old one, as many editors do."""
        new = self.root / f"{name}.new"
        new.write_text(text)
        new.replace(self.root / name)

    def first_statement(self, name: str, function: str) -> ast.stmt:
        for node in ast.walk(ast.parse((self.root / name).read_text())):
            if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef) and node.name == function:
                return node.body[1 if ast.get_docstring(node) else 0]
        raise AssertionError(f"{name} has no function {function}")

    @contextlib.contextmanager
    def inserted(self, name: str, function: str, code: str) -> Iterator[int]:
        """During the block, a function begins with this line of code. Gives the number of the line."""
        original = (self.root / name).read_text()
        first = self.first_statement(name, function)
        lines = original.splitlines(keepends=True)
        lines.insert(first.lineno - 1, " " * first.col_offset + code + "\n")
        self.save(name, "".join(lines))
        try:
            yield first.lineno
        finally:
            self.save(name, original)

    def outdated(self) -> set[str]:
        """The daemons of which `status` says that they run older code."""
        troubles = json.loads(self.cluster.hardway("status", "-o", "json", code=None))["troubles"]
        return {trouble["detail"].split()[0] for trouble in troubles if trouble["name"] == "older code"}

    def create_pod(self, name: str) -> None:
        self.cluster.kubectl("run", name, "--image=busybox:1.35", "--", "sleep", "3600", timeout=300)

    def wait_for_pod(self, name: str) -> None:
        self.cluster.kubectl("wait", f"pod/{name}", "--for=condition=Ready", "--timeout=110s")


@contextlib.contextmanager
def running(controllers: int, workers: int, *, rootless: bool = False, **fields: str) -> Iterator[Workbench]:
    """`fields` are those of the topology."""
    with sourcecopy.temporary() as copy:
        document = sizes.named(yaml.safe_load((TOPOLOGIES / "lab.yaml").read_text()), f"bench{os.getpid()}")
        document = sizes.sized(document, controllers, workers)
        topology = copy.root / "workbench.yaml"
        topology.write_text(yaml.safe_dump({**document, "outside": f"127.0.0.1:{free_port()}", **fields}))
        front = ["env", f"--chdir={copy.root}", f"PYTHONPATH={copy.root}"]
        with contextlib.ExitStack() as stack:
            if rootless:
                run(["chown", "-R", f"{elsewhere.USER}:{elsewhere.USER}", str(copy.root)])
                front = [*stack.enter_context(elsewhere.machine()), *elsewhere.as_user(copy.root), *front]
            cluster = Cluster(topology, copy.state, tuple(front))
            stack.callback(cluster.hardway, "clean")
            cluster.hardway("up")
            yield Workbench(copy.root, cluster)
