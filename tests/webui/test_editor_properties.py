"""Random edits in a browser, interleaved with somebody else's writes.

The rule: every stored value was typed by the user or written by the other side, and none is lost without a
question. Each value is unique, and lives in a *slot* of the object, such as the port of a container.
"""

from __future__ import annotations

import base64
import contextlib
import itertools
import random
from collections.abc import Callable
from dataclasses import dataclass

import pytest
import yaml

from hardway.testing import Namespace
from tests.support.seeds import sample
from tests.webui.driving import SLOW_CPU, Page
from tests.webui.objects import IMAGE, Object, made, workload

pytestmark = [pytest.mark.slow, pytest.mark.needs("chromedriver"), pytest.mark.timeout(300)]
Slots = dict[str, list[str]]  # a slot has several values if a save has duplicated an item of a list
ROUNDS, STEPS = 3, 7
FIXED_SEED = 8  # it begins with a conflict, a discard and an undo
OVERTYPE = """
    const [before, old] = arguments, anchor = text.indexOf(before + old) + before.length;
    if (anchor < before.length) return false;
    view.focus();
    view.dispatch({ selection: { anchor, head: anchor + old.length } });
    return true"""


def shop_with(values: dict[str, str]) -> Object:
    container = {
        "name": "web",
        "image": IMAGE,
        "env": [{"name": "A", "value": values["value"]}, {"name": values["name"]}],
        "ports": [{"containerPort": int(values["containerPort"])}],
        "volumeMounts": [{"name": "scratch", "mountPath": values["mountPath"]}],
    }
    volumes = [{"name": "scratch", "emptyDir": {}}]
    return workload(
        spec={"replicas": 0, "paused": True}, of_pod={"containers": [container], "volumes": volumes}
    )


def slots_of_shop(found: Object) -> Slots:
    [container] = found["spec"]["template"]["spec"]["containers"]
    return {
        "value": [each["value"] for each in container["env"] if each["name"] == "A"],
        "name": [each["name"] for each in container["env"] if each["name"] != "A"],
        "containerPort": [str(each["containerPort"]) for each in container["ports"]],
        "mountPath": [each["mountPath"] for each in container["volumeMounts"]],
    }


def secret_with(values: dict[str, str]) -> Object:
    return made("Secret", "shop", data={"coded": values["coded"]}, stringData={"plain": values["plain"]})


def slots_of_secret(found: Object) -> Slots:
    """The user writes the key `plain` through `stringData`, and the key `coded` as Base64."""
    plain = (found.get("stringData") or {}).get("plain") or base64.b64decode(found["data"]["plain"]).decode()
    return {"plain": [plain], "coded": [found["data"]["coded"]]}


@dataclass(frozen=True)
class Subject:
    resource: str
    slots: tuple[str, ...]
    make: Callable[[dict[str, str]], Object]
    read: Callable[[Object], Slots]


SUBJECTS = {
    "Deployment": Subject(
        "deployments.apps", ("value", "name", "containerPort", "mountPath"), shop_with, slots_of_shop
    ),
    "Secret": Subject("secrets", ("plain", "coded"), secret_with, slots_of_secret),
}


class Session:
    """One object in the editor, and the record of who has written which value."""

    def __init__(self, page: Page, namespace: Namespace, subject: Subject, seed: int) -> None:
        self.page, self.namespace, self.subject, self.chance = page, namespace, subject, random.Random(seed)
        self.numbers, self.steps = itertools.count(10), list[str]()
        first = {slot: self.new_value(slot, "t") for slot in subject.slots}
        self.written, self.typed = set(first.values()), set[str]()
        self.given_up = set[str]()  # the values that the user has removed from the text
        self.unsaved = set[str]()
        self.object = namespace.create(subject.make(first))
        page.visit(f"#/object/{subject.resource}/{namespace.name}/shop?tab=yaml")
        page.until("the editor", page.document)

    def new_value(self, slot: str, writer: str) -> str:
        """Two ports that are joined are still a valid port. Any other value is valid Base64."""
        number = next(self.numbers)
        return str(number) if slot == "containerPort" else f"{writer}{number}x"

    def stored(self) -> Slots:
        return self.subject.read(self.namespace.get(self.object))

    def shown(self) -> Slots:
        """Return the editor's values, or none if an undo has left half of a typed text."""
        with contextlib.suppress(yaml.YAMLError, ValueError, LookupError, TypeError):
            return self.subject.read(yaml.safe_load(self.page.document()))
        return {}

    def edit(self, name: str, act: Callable[[], object]) -> None:
        before = self.shown()
        act()
        after = self.shown()
        self.given_up |= {
            value for slot in before for value in before[slot] if before[slot] != after.get(slot)
        }
        self.steps.append(f"{name} -> {after}")

    def type_into(self, slot: str) -> None:
        if not (old := self.shown().get(slot)):
            return
        value = self.new_value(slot, "m")
        typed = {value[:length] for length in range(1, len(value) + 1)}  # undo may stop at a pause
        self.typed |= typed
        self.unsaved.add(value)
        if slot == "plain" and "stringData" not in self.page.document():
            self.page.retype("type: Opaque", f"type: Opaque\nstringData:\n  plain: {value}")
        elif self.page.with_editor(OVERTYPE, f"{slot}: ", old[0]):
            self.page.press(value)

    def write_as_other(self, slot: str) -> None:
        values = {name: each[0] for name, each in self.stored().items()} | {slot: self.new_value(slot, "t")}
        self.written.add(values[slot])
        text, is_edited = self.page.document(), "unsaved changes" in self.page.text("#saving")
        label = {"metadata": {"labels": {"last": f"write{values[slot]}"}}}
        self.namespace.patch(self.object, self.subject.make(values) | label)
        self.page.shows(f"last=write{values[slot]}", within="#about")
        self.steps.append(f"the other side writes {slot}={values[slot]}")
        assert not is_edited or self.page.document() == text, f"an event has changed the text: {self}"

    def step(self, slot: str) -> None:
        match self.chance.choice(["type", "type", "type", "write", "write", "undo", "redo", "discard"]):
            case "type":
                self.edit(f"type into {slot}", lambda: self.type_into(slot))
            case "write":
                self.write_as_other(slot)
            case "discard":
                self.page.click("button", "Discard")
                self.steps.append("discard")
                if self.chance.random() < 0.7:
                    self.edit("undo", lambda: self.page.in_editor("z"))
            case name:
                self.edit(name, lambda: self.page.in_editor("z" if name == "undo" else "y"))

    def answer(self) -> dict[str, str]:
        """Save, and choose a side in each question. Returns the chosen side for the text of each question."""
        self.page.submit()
        questions = self.page.browser.all(".conflicts fieldset")
        answers = {question: self.chance.choice(["mine", "theirs"]) for question in questions}
        for number, side in enumerate(answers.values(), 1):
            self.page.click(f".conflicts fieldset:nth-of-type({number}) [value={side}]")
        if self.page.browser.all(".conflicts"):
            self.page.submit()
        self.steps.append(f"save, with the answers {answers}")
        return answers

    def save(self) -> None:
        mine, theirs = self.shown(), self.stored()
        answers = self.answer()
        after = self.stored()
        if self.page.text(".problems"):
            assert after == theirs, f"a refused save has stored something: {self}"
            is_whole = mine and all(each[0] in self.unsaved | self.written for each in mine.values())
            assert not is_whole, f"{self.page.text('.problems')}: {self}"
            self.page.click("button", "Discard")
            return
        for slot, values in after.items():
            assert len(values) == 1, f"{slot} is stored as {values}: {self}"
            self.check(values[0], mine[slot][0], theirs[slot][0], answers)
        self.written |= {value for [value] in after.values()}
        self.unsaved.clear()

    def check(self, stored: str, mine: str, theirs: str, answers: dict[str, str]) -> None:
        def is_shown(value: str, question: str) -> bool:
            return bool({value, base64.b64encode(value.encode()).decode()} & set(question.split()))

        assert stored in self.typed | self.written, f"nobody has written {stored}: {self}"
        side = next((side for question, side in answers.items() if is_shown(theirs, question)), None)
        if side:
            assert stored == {"mine": mine, "theirs": theirs}[side], f"{stored} was not chosen: {self}"
        else:
            assert stored == theirs or theirs in self.given_up, f"{theirs} is lost without a question: {self}"
            assert stored == mine or mine not in self.unsaved, f"{mine} is lost without a question: {self}"

    def __str__(self) -> str:
        return "\n".join(["", *self.steps])

    def run(self, rounds: int) -> None:
        for _ in range(rounds):
            contested = self.chance.sample(self.subject.slots, 2)
            for _ in range(STEPS):
                self.step(self.chance.choice(contested))
            self.save()


@pytest.mark.parametrize("kind", SUBJECTS)
@pytest.mark.parametrize("seed", [pytest.param(FIXED_SEED, marks=pytest.mark.ci), *sample(range(9, 40), 1)])
def test_every_stored_value_has_a_writer_and_none_is_lost_without_a_question(
    page: Page, namespace: Namespace, kind: str, seed: int
) -> None:
    Session(page, namespace, SUBJECTS[kind], seed).run(ROUNDS)


def test_the_same_holds_with_a_slow_cpu(page: Page, namespace: Namespace) -> None:
    session = Session(page, namespace, SUBJECTS["Deployment"], FIXED_SEED)
    with page.browser.slowed(SLOW_CPU):
        session.run(1)
