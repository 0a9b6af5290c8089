"""The samples in docs/simulation.md are real output.

Each change of a daemon may move times, addresses and counts. So only the words are compared.
"""

import os
import re
import subprocess
import sys

import pytest

from tests.support.launcher import ROOT

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]

IGNORE_THE_POLICY = """
from kubeproxy.proxy import Proxy

def ignore_the_policy(proxy, service, on_service=Proxy._on_service):
    service["spec"]["internalTrafficPolicy"] = "Cluster"
    on_service(proxy, service)

Proxy._on_service = ignore_the_policy
"""


def without_numbers(line):
    return " ".join(re.sub(r"[0-9a-f]{16}|[0-9]+", "0", line).split())


@pytest.mark.parametrize(
    ("scenario", "bug"), [("leader-killed", ""), ("generated", IGNORE_THE_POLICY)], ids=["run", "failure"]
)
def test_a_sample_has_the_lines_that_its_command_prints(tmp_path, scenario, bug):
    manual = (ROOT / "docs/simulation.md").read_text()
    command = re.search(rf"chaos run {scenario} .*", manual)[0]
    sample = re.search(rf"(?s)```text\n({scenario} .*?)```", manual)[1]
    program = f"{bug}\nfrom hardway.main import main\nraise SystemExit(main())"
    # With another hash seed, the command would start again, without the bug.
    environment = {**os.environ, "TMPDIR": str(tmp_path), "PYTHONHASHSEED": "0"}
    done = subprocess.run(
        [sys.executable, "-c", program, *command.split()],
        env=environment,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == (1 if bug else 0), done.stdout + done.stderr
    printed = map(without_numbers, done.stdout.splitlines())
    for line in sample.splitlines():
        beginning = without_numbers(line.removesuffix("..."))
        assert any(each.startswith(beginning) for each in printed), f"{line}\nis not in\n{done.stdout}"
