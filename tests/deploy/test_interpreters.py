"""The comparison of Python interpreters. Scripts that print a time stand in for them."""

from __future__ import annotations

import importlib.util
import sys
import venv
from pathlib import Path

import pytest

from componentbase import peerverify
from deploy.bringup import doctor
from deploy.system import interpreters


def interpreter(path: Path, prints: str) -> Path:
    path.write_text(f"#!/bin/sh\necho {prints}\n")
    path.chmod(0o755)
    return path


@pytest.mark.parametrize(
    ("others", "expected"),
    [
        (["0.01", "0.005"], ("1", 2.0)),
        (["0.004", "0.005"], ("0", 2.5)),
        (["0.009"], None),  # hardly faster
        (["Traceback"], None),
        ([], None),
    ],
)
def test_the_fastest_interpreter_is_found(
    tmp_path: Path, others: list[str], expected: tuple[str, float] | None
) -> None:
    own = interpreter(tmp_path / "own", "0.01")
    found = interpreters.faster(own, [interpreter(tmp_path / str(n), text) for n, text in enumerate(others)])
    assert found == (None if expected is None else (tmp_path / expected[0], expected[1]))


def test_an_interpreter_is_not_compared_with_itself(tmp_path: Path) -> None:
    own = interpreter(tmp_path / "own", "0.01")
    (tmp_path / "link").symlink_to(own)
    assert interpreters.faster(own, [tmp_path / "link", tmp_path / "absent"]) is None


def test_an_interpreter_is_measured_if_it_can_make_environments() -> None:
    measured = interpreters.seconds(Path(sys.executable))
    assert bool(measured) == (importlib.util.find_spec("ensurepip") is not None)


def test_an_interpreter_that_hides_openssl_is_not_recommended(tmp_path: Path) -> None:
    venv.create(tmp_path, symlinks=True)
    (next(tmp_path.glob("lib/*/site-packages")) / "hide.pth").write_text("import _ssl; del _ssl.__file__")
    assert interpreters.seconds(tmp_path / "bin/python") is None


def test_doctor_names_a_faster_interpreter(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(interpreters, "faster", lambda: (Path("/usr/bin/python3"), 1.66))
    result = doctor.speed()
    assert (result.ok, result.fatal) == (False, False)
    assert result.text.startswith("/usr/bin/python3 was 1.7 times as fast")
    assert "PYTHON=/usr/bin/python3" in result.fix


def test_doctor_warns_of_a_python_that_hides_openssl(monkeypatch: pytest.MonkeyPatch) -> None:
    assert doctor.interpreter().ok
    monkeypatch.setattr(peerverify, "_openssl", lambda: None)
    result = doctor.interpreter()
    assert (result.ok, result.fatal) == (False, False)
    assert "hides OpenSSL" in result.text and result.fix.endswith("rm -r .venv; make up")
