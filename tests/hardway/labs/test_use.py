"""Each lab of the part "Use" is short, has a picture, and keeps the method of the course."""

from __future__ import annotations

import re

import pytest

from hardway.labs import course, text

MOST_PASTES = 15

pytestmark = pytest.mark.parametrize(
    "lab", [lab for lab in text.load() if lab.part == course.USE], ids=lambda lab: lab.name
)


def test_it_is_short_and_has_a_picture(lab: text.Lab) -> None:
    assert len(lab.commands) <= MOST_PASTES
    assert f"(../images/labs/{lab.path.stem}.svg)" in lab.path.read_text()


def test_the_reader_describes_a_failure_visits_a_node_and_gets_a_task(lab: text.Lab) -> None:
    typed = "".join(command.text for command in lab.commands)
    assert re.search(r"kubectl .*describe ", typed)
    assert re.search(r"\bon (\$node|worker-\d) ", typed)
    assert "\n## Your task\n" in lab.path.read_text()


def test_it_deletes_exactly_the_namespaces_that_it_makes(lab: text.Lab) -> None:
    typed = "".join(command.text for command in lab.commands)
    made = re.findall(r"kubectl create namespace (\S+)", typed)
    (deleted,) = re.findall(r"kubectl delete namespace (.+)", typed)
    assert deleted.removesuffix(" --wait=false").split() == made
