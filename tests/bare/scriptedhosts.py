"""Bare hosts that seem to have booted, on a private machine. They record commands instead of running them."""

from __future__ import annotations

import contextlib
import json
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

from componentbase.version import VERSION
from deploy.bare import layout
from deploy.hosts import started
from deploy.plan.state import State
from tests.support.privatemachine import PrivateMachine

STEPS, RESPONSES, STATUS = Path("/run/steps"), Path("/run/responses"), Path("/run/status")
# One process is the supervisor of all hosts.
SUPERVISOR = f"""
import select, socket, sys
listeners = [socket.socket(socket.AF_UNIX) for _ in sys.argv[1:]]
for listener, path in zip(listeners, sys.argv[1:]):
    listener.bind(path)
    listener.listen(64)
print(flush=True)
while True:
    with select.select(listeners, [], [])[0][0].accept()[0] as client:
        if client.recv(4096):
            client.sendall(open("{STATUS}", "rb").read())
"""
# In place of `python -P -m deploy.bare.enter PROCESS CGROUP env -i VARIABLE... COMMAND...`.
ENTER = f"""
host=${{5%/root}}; host=${{host##*/}}
until [ "${{1%%=*}}" = TZ ]; do shift; done; shift
[ "$2" = -ec ] && shift 2
echo "$host:" $* >> {STEPS}
. {RESPONSES}
"""


class ScriptedHosts:
    def __init__(self, state: State, supervisor: subprocess.Popen[bytes]) -> None:
        self.state, self.supervisor = state, supervisor
        self._cases: list[str] = []
        RESPONSES.touch()
        self.fail_boots(0)

    def respond(self, pattern: str, script: str) -> None:
        """Run a script for each command that matches "HOST: COMMAND". Later patterns come first."""
        self._cases.insert(0, f"*{pattern.replace(' ', '?')}) {script};;\n")
        RESPONSES.write_text(f'set -f; case "$host: $*" in\n{"".join(self._cases)}esac\n')

    def fail_boots(self, times: int) -> None:
        unit = {"state": "running", "pid": 2, "seconds": 1, "restarts": 0, "last_exit": "", "failures": times}
        STATUS.write_text(json.dumps({"units": {"boot": unit}}) + "\n")

    def hosts_that_ran(self, words: str) -> list[str]:
        return sorted(line.partition(":")[0] for line in self.steps(words))

    def steps(self, words: str = "") -> list[str]:
        """The lines "HOST: COMMAND" that contain these words."""
        return [line for line in STEPS.read_text().splitlines() if words in line]


@contextlib.contextmanager
def booted(machine: PrivateMachine, state: State) -> Iterator[ScriptedHosts]:
    """The machine's programs must be hidden, so that Python can be replaced."""
    state.run.mkdir(parents=True)
    (state.run / started.STARTED_BY).write_text(VERSION)
    sockets = [state.socket(host.name) for host in (*layout.HOSTS, layout.REGISTRY)]
    command = [sys.executable, "-I", "-S", "-c", SUPERVISOR, *sockets]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as supervisor:
        try:
            assert supervisor.stdout and supervisor.stdout.readline()
            if not Path(f"/proc/{supervisor.pid}").exists():
                machine.show_process(supervisor.pid)
            machine.write(layout.PID_FILE, str(supervisor.pid))
            machine.write("/run/systemd/private")
            machine.write(STEPS)
            machine.install(sys.executable, f"set -f{ENTER}")
            yield ScriptedHosts(state, supervisor)
        finally:
            supervisor.kill()
