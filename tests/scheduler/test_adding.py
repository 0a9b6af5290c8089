"""The recipe in scheduler/DESIGN.md adds a plugin with one file and one line.

It then filters nodes with a reason.
"""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support import adding

pytestmark = pytest.mark.medium


def test_one_file_and_one_line(tmp_path: Path) -> None:
    adding.check_plugin_recipe(tmp_path)
