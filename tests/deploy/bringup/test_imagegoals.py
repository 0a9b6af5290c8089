"""`up` builds the images that are absent, and imports them into the containerd of each node."""

from __future__ import annotations

import os
import subprocess
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import pytest

from deploy.bringup.imagegoals import Building, ImageImport, Images, building
from deploy.bringup.plan import Plan
from deploy.images import nodes, pinning, standard
from deploy.images.errors import ImageError
from deploy.images.standard import Archive
from deploy.plan.state import State
from deploy.system.background import Background
from tests.deploy.bringup.stubhosts import SMALL
from tests.support.fakehost import FakeHost
from tests.support.polling import poll

pytestmark = pytest.mark.filterwarnings("ignore:.*use of fork:DeprecationWarning")
IMAGE = f"{standard.DNS_REPOSITORY}:latest"
ARCHIVE = Archive((IMAGE,), Path("x.tar"))
# A verb fails while a file `VERB.fails` exists. If there is a pipe `gate`, an import waits for a line.
CTR = f"""
shift 5; [ ! -e $1.fails ] || {{ echo it has failed; exit 1; }}
case $1 in
    list) [ ! -e imported ] || echo {IMAGE};;
    import) [ ! -e gate ] || read line < gate; echo "$2" >> imported;;
    label) echo "$3" > label;;
esac
"""


@dataclass
class OneHost:
    """Stands in for the plan, of which an import needs only the way to its host."""

    host: FakeHost

    def control(self, _: object) -> FakeHost:
        return self.host


@pytest.fixture
def node(tmp_path: Path) -> FakeHost:
    (host := FakeHost("worker-0", tmp_path)).install("ctr", CTR)
    return host


def built(error: str | None = None) -> Building:
    return Building("x", Background("x", lambda: None, error=error), ARCHIVE)


def importing(node: FakeHost, error: str | None = None) -> ImageImport:
    plan: Any = OneHost(node)
    return ImageImport(plan, SMALL.nodes[0], built(error))


def outcome(goal: ImageImport) -> str | None:
    """The result of the import that has begun."""
    return poll(lambda: (said := goal()) != "an import is running" and [said], 30, pause=0.002)[0]


def test_an_archive_is_imported_once_and_pinned(node: FakeHost) -> None:
    os.mkfifo(node.folder / "gate")
    goal = importing(node)
    try:
        assert [goal(), goal(), goal.done] == ["importing x.tar", "an import is running", False]
    finally:
        os.write(gate := os.open(node.folder / "gate", os.O_RDWR), b"\n")
    assert outcome(goal) is None and goal.done
    os.close(gate)
    assert (node.folder / "label").read_text().strip() == pinning.LABEL
    (node.folder / "label").unlink()
    assert importing(node)() is None and (node.folder / "label").exists()
    assert (node.folder / "imported").read_text() == "/run/hardway/images/x.tar\n"


def test_a_node_that_has_all_images_is_asked_only_once(node: FakeHost) -> None:
    rows = f"REF TYPE DIGEST LABELS\n{IMAGE} manifest sha256:1 {pinning.LABEL}\n"
    node.install("ctr", f"echo '{rows}'")
    first = importing(node)
    assert [first(), replace(first, done=False)(), len(node.commands)] == [None, None, 1]


def test_each_step_that_fails_is_reported_and_tried_again(node: FakeHost) -> None:
    goal = importing(node)
    for verb in ("list", "import", "label"):
        (node.folder / f"{verb}.fails").touch()
    assert goal() == "containerd: it has failed"
    (node.folder / "list.fails").unlink()
    assert [goal(), outcome(goal)] == ["importing x.tar", "ctr import failed (1): it has failed"]
    (node.folder / "import.fails").unlink()
    assert [goal(), outcome(goal), goal.done] == ["importing x.tar", "containerd: it has failed", False]
    (node.folder / "label.fails").unlink()
    assert goal() is None
    node.go_down()
    assert goal() == "host worker-0 is not up"


def test_nothing_begins_before_the_archive_is_built(node: FakeHost) -> None:
    assert importing(node, "it is not finished")() == "it is not finished" and node.commands == []


def test_a_failed_build_of_either_archive_is_an_error() -> None:
    Images(built(), built()).check()
    for images in (Images(built("no space"), built()), Images(built(), built("no space"))):
        with pytest.raises(ImageError, match="no space"):
            images.check()


@pytest.mark.medium
@pytest.mark.parametrize(("control_plane", "name"), [("units", "cluster DNS"), ("pods", "all daemons")])
def test_archives_of_other_sources_are_removed_and_no_build_outlives_up(
    tmp_path: Path, control_plane: str, name: str
) -> None:
    plan = Plan(replace(SMALL, control_plane=control_plane), State("lab", tmp_path))
    plan.state.images.mkdir()
    wanted = {plan.daemons_image.path, standard.basic(plan.state.images).path}
    for path in (*wanted, plan.state.images / "clusterdns-old.tar"):
        path.touch()
    with building(plan) as images:
        assert images.dns.work.lacking(30) is None and images.dns.name == f"image of {name}"
    assert set(plan.state.images.iterdir()) == wanted
    with building(plan) as images:
        pids = [images.basic.work.pid, images.dns.work.pid]
    assert not any(Path(f"/proc/{pid}").exists() for pid in pids)


def test_a_command_runs_even_if_the_socket_never_comes(tmp_path: Path) -> None:
    command = nodes.after_socket(str(tmp_path / "absent"), ["echo", "two  words"], tries=1)
    assert subprocess.check_output(command, timeout=30) == b"two  words\n"
