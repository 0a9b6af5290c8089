"""Which modules a command line imports. Each case starts a new Python."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from deploy import ROOT
from hardway.cli import table
from hardway.cli.lazy import LazyFunction

pytestmark = pytest.mark.medium

# The copy of the last good code is not saved, because that imports all commands after an edit.
RUN = """\
import sys
from hardway import lastgood, main
lastgood.save = lambda *_: None
try:
    main.main()
finally:
    print(*sys.modules, file=sys.stderr)
"""
COMMAND_MODULES = {
    value.module
    for command in table.COMMANDS.values()
    for value in vars(command).values()
    if isinstance(value, LazyFunction)
} - {"hardway.cli.output"}  # it has the option `-o` of many commands


def imported(*words: str) -> set[str]:
    command = [sys.executable, "-c", RUN, *words]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=100, check=True)
    assert done.stdout
    return set(done.stderr.splitlines()[-1].split())


@pytest.mark.parametrize("line", ["--help", "help", "__complete status", "completion bash"])
def test_help_and_completion_import_no_command(line: str) -> None:
    assert not imported(*line.split()) & {*COMMAND_MODULES, "deploy", "hardway.testing.commands", "asyncio"}


@pytest.mark.parametrize("line", ["help down", "__complete down --g"])
def test_the_options_of_a_command_import_no_other_command(line: str) -> None:
    assert imported(*line.split()) & COMMAND_MODULES == {"hardway.cli.down"}


def test_down_starts_without_slow_modules() -> None:
    assert not imported("down", "--help") & {
        "cryptography",
        "deploy.machines.up",
        "hardway.chaos",
        "prometheus_client",
    }


def test_status_imports_no_other_command_and_no_code_that_starts_hosts(tmp_path: Path) -> None:
    modules = imported("-o", "json", "--state", str(tmp_path / "state"), "status")
    assert modules & COMMAND_MODULES == {"hardway.cli.status"}
    assert not modules & {"deploy.hosts.start", "deploy.backup", "hardway.chaos", "prometheus_client"}


@pytest.mark.parametrize("command", ["why", "status"])
def test_the_commands_that_inspect_start_without_slow_modules(command: str) -> None:
    """`status` imports `cryptography` later, when it checks the dates of the certificates."""
    modules = imported(command, "--help")
    assert f"hardway.cli.{command}" in modules
    assert not modules & {"asyncio", "cryptography", "deploy.bringup.plan", "importlib.metadata"}
