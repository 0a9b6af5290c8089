from __future__ import annotations

import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.programs import go
from tests.real.protobuf.comparing import ClientGo
from tests.support.needs import require


@pytest.fixture(scope="package")
def client_go(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ClientGo]:
    require("client-go")
    program = go.build(tmp_path_factory.mktemp("go") / "decoder", Path(__file__).with_name("decoder.go"))
    with subprocess.Popen([program], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        yield ClientGo(process)
