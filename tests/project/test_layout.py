"""A test file can be read, moved and deleted alone, because what files share is in helper modules."""

from __future__ import annotations

import re

import pytest

from tests.support.needs import ROOT

IMPORT_OF_TEST_FILE = re.compile(
    r"""^[ ]*(?:from|import)[ ]tests[\w.]*
        (?:\.test_ | [ ]import[ ](?:\([^)]*|.*)\btest_)""",
    re.MULTILINE | re.VERBOSE,
)


@pytest.mark.parametrize(
    ("source", "is_found"),
    [
        ("from tests.kubelet.test_plan import plan", True),
        ("    import tests.kubelet.test_plan", True),
        ("from tests.kubelet import (\n    api,\n    test_plan,\n)", True),
        ("from tests.kubelet import api\n\ndef test_plan(): ...", False),
    ],
)
def test_each_form_of_import_is_found(source: str, is_found: bool) -> None:
    assert bool(IMPORT_OF_TEST_FILE.search(source)) == is_found


def test_no_file_imports_a_test_file() -> None:
    files = [*ROOT.glob("tests/**/*.py"), *ROOT.glob("bench/**/*.py")]
    assert [file for file in files if IMPORT_OF_TEST_FILE.search(file.read_text())] == []


def test_every_test_and_helper_is_in_a_folder() -> None:
    assert {file.name for file in ROOT.glob("tests/*.py")} == {"__init__.py", "conftest.py"}
