"""The pages of labs 01 to 12 are fit for a reader who knows only Linux."""

from __future__ import annotations

import re

import pytest

from hardway.labs import ownstate, text

LABS = text.select("01-12")
MOST_PASTES = 120
each_lab = pytest.mark.parametrize("lab", LABS, ids=lambda lab: lab.path.stem)
# The words with which each term's explanation links to Kubernetes' page.
TERMS = (
    *("container", "pod", "node", "object", "Service", "kubeconfig", "Secret", "RBAC", "Deployment"),
    *("ReplicaSet", "Lease", "taint", "label", "ConfigMap", "EndpointSlice", "readiness probe"),
)


def test_the_number_of_pastes() -> None:
    assert len(LABS) == 12
    assert sum(len(lab.commands) for lab in LABS) <= MOST_PASTES


@each_lab
def test_a_lab_begins_with_its_problem_and_its_map(lab: text.Lab) -> None:
    _, *problem, picture = lab.path.read_text().partition("\n## ")[0].strip().split("\n\n")
    assert problem
    assert picture.endswith(f"](../images/labs/map-{lab.number:02}.svg)")


@each_lab
def test_no_command_hides_its_errors(lab: text.Lab) -> None:
    hiding = re.compile(r"2> */dev/null|&> */dev/null|> */dev/null 2>&1|\|\| *true|curl (--silent|-f?s )")
    assert [command.line for command in lab.commands if hiding.search(command.text)] == []


@each_lab
def test_one_paste_is_enough(lab: text.Lab) -> None:
    """A block waits for the daemons by itself. With `within`, only the tests would."""
    assert [command.line for command in lab.commands if command.within] == []


@each_lab
def test_a_lab_enters_its_own_cluster_first(lab: text.Lab) -> None:
    first = next(command for command in lab.commands if not command.manual)
    assert first.text.startswith(ownstate.ENTER)


@pytest.mark.parametrize("term", TERMS)
def test_a_term_is_explained_in_the_paragraph_that_first_has_it(term: str) -> None:
    """The picture of lab 01 and the titles come before all explanations."""
    pages = "\n\n".join(lab.path.read_text() for lab in LABS)
    prose = re.sub(r"^```.*?^```|^(#|Next:|!\[).*?$", "", pages, flags=re.MULTILINE | re.DOTALL)
    first = next(paragraph for paragraph in prose.split("\n\n") if re.search(rf"\b{term}s?\b", paragraph))
    assert f"[**{term}**](https://kubernetes.io/docs/" in first
