"""Every scenario file in the manual runs, and accuses nobody."""

from __future__ import annotations

import os
import re
import subprocess
import sys
import textwrap
from pathlib import Path

import pytest

from hardway.chaos.scenarios import schema
from hardway.simulation import faults
from tests.support.launcher import ROOT
from tests.support.seeds import sample

# From its `name` to the end of its block, which is fenced, indented, or a here-document.
FILE = re.compile(r"(?m)^( *)name: \S+.*\n\1title: .*\n(?:\1(?!```|END$|EOF$).+\n)+")
PAGES = {page: page.read_text() for page in sorted((ROOT / "docs").rglob("*.md"))}
FILES = {
    f"{page.stem}-{number}": textwrap.dedent(found[0])
    for page, text in PAGES.items()
    for number, found in enumerate(FILE.finditer(text))
    if "faults:" in found[0]
}
SHOP = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: shop}
spec:
  replicas: 2
  selector: {matchLabels: {app: shop}}
  template:
    metadata: {labels: {app: shop}}
    spec:
      containers:
      - name: shop
        image: shop:1
        readinessProbe: {tcpSocket: {port: 80}}
        lifecycle: {preStop: {sleep: {seconds: 5}}}
---
apiVersion: v1
kind: Service
metadata: {name: shop}
spec: {selector: {app: shop}, ports: [{port: 80}]}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: shop}
spec: {maxUnavailable: 1, selector: {matchLabels: {app: shop}}}
"""


def test_no_step_of_the_manual_stands_outside_these_files() -> None:
    assert sum(text.count("- {at: ") for text in PAGES.values()) == "".join(FILES.values()).count("- {at: ")
    assert len(FILES) >= 3


@pytest.mark.parametrize("name", FILES)
def test_it_is_valid(name: str, tmp_path: Path) -> None:
    (file := tmp_path / "scenario.yaml").write_text(FILES[name])
    assert faults.why_not_simulated(schema.load(file)) is None


@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.parametrize("name", sample(FILES, 1))
def test_it_passes(name: str, tmp_path: Path) -> None:
    (tmp_path / "scenario.yaml").write_text(FILES[name])
    (tmp_path / "shop.yaml").write_text(SHOP)
    application = ["-f", "shop.yaml"] if "shop" in FILES[name] else []
    done = subprocess.run(
        [sys.executable, "-m", "hardway", "chaos", "run", "scenario.yaml", "--simulate", *application],
        cwd=tmp_path,
        env={**os.environ, "TMPDIR": str(tmp_path), "PYTHONPATH": str(ROOT)},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    assert "NOT JUDGED" not in done.stdout
