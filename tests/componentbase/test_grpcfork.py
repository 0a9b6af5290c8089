"""The daemons that use grpcio and start programs have its fork handlers off."""

from __future__ import annotations

import os
import subprocess
import sys

import pytest

pytestmark = pytest.mark.medium

# It prints the setting at the moment at which grpcio reads it.
WATCHED_IMPORT = """\
import importlib, os, sys

def watch(event, arguments):
    if event == "import" and arguments[0] == "grpc":
        print(os.environ.get("GRPC_ENABLE_FORK_SUPPORT"), flush=True)
        os._exit(0)

sys.addaudithook(watch)
for name in sys.argv[1:]:
    importlib.import_module(name)
"""


@pytest.mark.parametrize(
    "modules",
    ["kubelet.app", "controllers.csidriver.app", "etcdlite.app apiserver.app controllers.app kubelet.app"],
)
def test_the_setting_precedes_the_import_of_grpcio(modules: str) -> None:
    environment = {name: value for name, value in os.environ.items() if not name.startswith("GRPC_")}
    argv = [sys.executable, "-c", WATCHED_IMPORT, *modules.split()]
    assert subprocess.check_output(argv, env=environment, text=True, timeout=100) == "0\n"
