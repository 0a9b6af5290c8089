"""A command that is told to end takes the programs along that it has started."""

from __future__ import annotations

import os
import select
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from componentbase import linux
from deploy import ROOT

pytestmark = pytest.mark.slow

WAIT_TIMEOUT = 30.0
PRELUDE = """
import signal, sys
from pathlib import Path
from componentbase import interrupts
from deploy.plan.state import State
from deploy.topology import TOPOLOGIES, load
signal.signal(signal.SIGHUP, signal.SIG_DFL)  # the tests may run under nohup
file, state, script = TOPOLOGIES / "lab.yaml", State("lab", Path(sys.argv[1])), sys.argv[2]
"""
LAB = """
from hardway.labs import command, text
lab = text.parse(Path("01-example.md"), f"# 01 Example\\n```sh workstation\\n{script}\\n```\\n")
with interrupts.like_ctrl_c():
    command.run_labs(load(file), state, [lab], file, 1.0)
"""
DRILL = """
from argparse import Namespace
from hardway.cli import drills
(state.root / "pki").mkdir()
(state.root / "pki/admin-inside.kubeconfig").touch()
drills.Executor._command = lambda self, script, host: ["sh", "-c", script]
executor = drills.Executor(load(file), state, "drill", "worker-0")
drills.ACTIONS["check"] = lambda context: executor.attempt(script, None)
with interrupts.like_ctrl_c():
    drills.drill(drills.Context(load(file), state, Namespace(action="check")))
"""
# The signal comes before the command knows its program.
SLOW_START = """
import subprocess
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGHUP])
class Popen(subprocess.Popen):
    def __init__(self, *arguments, **options):
        super().__init__(*arguments, **options)
        self.stdout.read(100000)
        signal.sigwait([signal.SIGHUP])
        signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGHUP])
        signal.raise_signal(signal.SIGHUP)
subprocess.Popen = Popen
"""
EXEC = """
import os
from deploy.access.enter import Forwarder, in_a_child
def wrap(work):
    with Forwarder() as forwarder:
        return in_a_child(forwarder, "sh", work)
wrap(lambda: wrap(lambda: os.execlp("sh", "sh", "-c", script)))
"""


@pytest.mark.parametrize(
    ("command", "number"),
    [
        (LAB, signal.SIGTERM),
        (DRILL, signal.SIGHUP),
        (SLOW_START + DRILL, signal.SIGHUP),
        (EXEC, signal.SIGTERM),
        (EXEC, signal.SIGKILL),
    ],
    ids=["lab", "drill", "drill at its start", "exec", "killed exec"],
)
def test_the_running_program_ends_too(tmp_path: Path, command: str, number: int) -> None:
    os.mkfifo(tmp_path / "pid")
    # The output is more than a pipe holds. So the signal comes when the command waits for its program.
    script = f"head -c 100000 /dev/zero; echo $$ > {tmp_path}/pid; exec sleep 60"
    argv = [sys.executable, "-c", PRELUDE + command, str(tmp_path), script]
    with (
        (tmp_path / "pid").open("r+b", buffering=0) as pipe,
        subprocess.Popen(argv, cwd=ROOT, stdout=subprocess.DEVNULL) as process,
    ):
        assert select.select([pipe], [], [], WAIT_TIMEOUT)[0], "the program has not started"
        with os.fdopen(linux.open_process(int(pipe.readline()))) as program:
            process.send_signal(number)
            assert select.select([program], [], [], WAIT_TIMEOUT)[0], "the program still runs"
