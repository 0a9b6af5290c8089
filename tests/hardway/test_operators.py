"""An operator of another project, installed from its package, with tests as a new user would write them."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.hardway.suites import run_suites

pytestmark = pytest.mark.timeout(300)


@pytest.mark.slow
def test_the_operator_of_a_package(tmp_path: Path) -> None:
    run_suites(tmp_path)
