"""The commands of docs/postgres.md work as written, and print what the page shows."""

from __future__ import annotations

import os
import shutil
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from deploy import ROOT
from hardway.labs.session import Session
from tests.e2e.cluster import Cluster, eventually
from tests.e2e.postgres import MANIFESTS, POLL_SECONDS, RECOVERY_SECONDS
from tests.support import readme
from tests.support.ports import free_port

pytestmark = pytest.mark.minutes(4)

PAGE = (ROOT / "docs/postgres.md").read_text()
BLOCK_SECONDS = 600


@pytest.fixture
def terminal() -> Iterator[Session]:
    """A shell in a folder that stands for the checkout. Only the API's port differs from the guide's."""
    with tempfile.TemporaryDirectory(prefix="hardway-guide-") as name:
        folder = Path(name)
        (folder / ".venv").symlink_to(sys.prefix)
        (folder / "tests").symlink_to(ROOT / "tests")
        shutil.copytree(MANIFESTS, folder / "docs/postgres")
        cluster = Cluster(folder / "docs/postgres/cluster.yaml", folder / "state")
        topology = yaml.safe_load(cluster.topology.read_text())
        cluster.topology.write_text(yaml.safe_dump({**topology, "outside": f"127.0.0.1:{free_port()}"}))
        environment = {**os.environ, "HARDWAY_STATE": str(cluster.state)}
        session = Session(["bash", "--norc", "-o", "pipefail"], environment=environment, directory=name)
        try:
            yield session
        finally:
            session.abandon()
            cluster.hardway("clean")


def follow(terminal: Session, block: readme.Block) -> None:
    """Paste a block, and repeat it only if the page tells the reader to."""

    def prints_what_the_page_shows() -> bool:
        assert not (difference := readme.paste(terminal, block, BLOCK_SECONDS)), difference
        return True

    if f"<!-- repeat -->\n```sh\n{block.commands}" in PAGE:
        eventually("the output of the page", prints_what_the_page_shows, RECOVERY_SECONDS, POLL_SECONDS)
    else:
        prints_what_the_page_shows()


def test_the_page_shows_the_settings_of_the_topology() -> None:
    shown = PAGE.partition("```yaml\n")[2].partition("```")[0]
    assert yaml.safe_load(shown) == {
        "units": yaml.safe_load((MANIFESTS / "cluster.yaml").read_text())["units"]
    }


@pytest.mark.timeout(1800)
@pytest.mark.needs("containerd", "curl", "jq", "x86-64", "patroni-image", "prometheus-image")
def test_the_guide(terminal: Session) -> None:
    blocks = readme.blocks(PAGE)
    assert blocks
    for block in blocks:
        follow(terminal, block)
