"""Types the labs with slips, and notes what each has done and what the check says of it."""

from __future__ import annotations

import re
import shlex
import time
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

from deploy.bringup.plan import Plan
from deploy.plan.steps import HOSTS
from hardway.labs import executor, ownstate, solo
from hardway.labs.check.marks import Step
from hardway.labs.text import WORKSTATION, Command, Lab
from tests.hardway.labs.slips import snapshot
from tests.hardway.labs.slips.generate import REPEATED, SKIPPED, WITHOUT_DAEMONS, Slip, blocks_by_step
from tests.hardway.labs.slips.snapshot import DAEMON, FILE, OBJECT, Key, Snapshot

Stretch = tuple[Step, ...]
"""The steps between two checks: one step, or a whole lab that starts no daemon."""
GIVES_UP = 40  # seconds, after a slip
IMPATIENT = f'eval "$(declare -f retry | sed s/120/{GIVES_UP}/)"'
SETTLES = 90.0


class Stuck(Exception):
    """A step does not work, and no slip of its own is the cause."""


@dataclass
class Result:
    slip: Slip
    differs: list[Key]
    harm: str  # its evidence
    said: str

    @property
    def is_accepted(self) -> bool:
        """True if the check finds nothing broken. It may send the reader back to an experiment."""
        return bool(re.search(r"^Lab .*(\. Next step |as it must be)", self.said, re.MULTILINE))

    @property
    def names_the_step(self) -> bool:
        step = self.slip.step
        return bool(re.match(rf'Lab {step.lab.name} [^"]*"{re.escape(step.title)}"', self.said))

    @property
    def is_passed(self) -> bool:
        """True if the check calls the lab complete, or goes beyond a step that has harmed the cluster."""
        is_lasting = any(key[:2] != (OBJECT, "default") for key in self.differs)
        return "as it must be" in self.said or (is_lasting and self.is_accepted and not self.names_the_step)

    def __str__(self) -> str:
        is_right = self.names_the_step if self.harm else self.is_accepted
        effect = f"{self.harm[:160] or 'harmless'}; {len(self.differs)} differ {self.differs[:2]}"
        return f"{'right' if is_right else 'WRONG'} {self.slip}\n    {effect}\n    {self.said[:600]}"


def stretches(labs: Sequence[Lab]) -> list[Stretch]:
    found: list[Stretch] = []
    for lab in labs:
        steps = [step for step in blocks_by_step(lab) if step.title not in ("Look at", "Clean up")]
        found += [tuple(steps)] if lab in WITHOUT_DAEMONS else [(step,) for step in steps]
    return found


@dataclass
class Reader:
    """`wanted` has what each stretch adds or changes without slips. `kept` are the slips in the cluster."""

    plan: Plan
    terminal: executor.Terminal
    scratch: Path
    course: list[Stretch]
    wanted: dict[Stretch, Snapshot] = field(default_factory=dict)
    kept: list[Result] = field(default_factory=list)
    results: dict[Slip, Result] = field(default_factory=dict)

    def open_terminal(self) -> None:
        self.terminal.leave()
        self.terminal.type(WORKSTATION, f"cd {shlex.quote(str(self.scratch))}")
        if self.plan.topology is not solo.TOPOLOGY:
            self.terminal.type(WORKSTATION, ownstate.ENTER)

    def clean(self) -> None:
        self.open_terminal()
        self.terminal.type(WORKSTATION, "hardway clean")

    def begin_anew(self, until: Stretch) -> None:
        self.clean()
        if (first := self.course[0][0].lab).number > HOSTS.lab:
            prepared = self.terminal.type(WORKSTATION, f"hardway lab {first.name}")
            assert not prepared.failed, prepared.output
        for stretch in self.course[: self.course.index(until)]:
            self.follow(stretch)

    def learn(self) -> None:
        """Go through the course without a slip."""
        self.begin_anew(self.course[0])
        before = snapshot.take(self.plan)
        for stretch in self.course:
            self.follow(stretch)
            after = snapshot.take(self.plan)
            # A step may stop a daemon of an earlier one, or delete its Deployment, and must bring that back.
            self.wanted[stretch] = {
                key: value
                for key, value in after.items()
                if before.get(key) != value or key[0] == DAEMON or key[2] in ("etcd", "Deployment/clusterdns")
            }
            before = after

    def paste(self, stretch: Stretch, slips: Sequence[Slip], *, gives_up: bool = False) -> str:
        """Paste all blocks, whatever they print. Returns the first difference from the page."""
        by_block, failures = {slip.block: slip for slip in slips}, []
        for block in (block for step in stretch for block in blocks_by_step(step.lab)[step]):
            for count, pasted in enumerate(by_block[block].pasted if block in by_block else [block.text]):
                typed = replace(block, text=re.sub(r"(?m)^hardway (lab check|smoke).*", "", pasted))
                if typed.text != pasted or count:  # a second paste may well say "exists already"
                    typed = replace(typed, expected="...")
                failures.append(
                    executor.perform(self.terminal, _hasty(typed) if gives_up else typed, block.where)
                )
        return next(filter(None, failures), "")

    def follow(self, stretch: Stretch) -> None:
        if failure := self.paste(stretch, [result.slip for result in self.kept]):
            raise Stuck(f"{stretch[0].title}: {failure}")

    def compare(self, stretch: Stretch, seconds: float) -> tuple[list[Key], Snapshot]:
        deadline = time.monotonic() + seconds
        known = {key for result in self.kept if result.slip.step not in stretch for key in result.differs}
        while True:
            now = snapshot.take(self.plan)
            differs = [key for key, value in self.wanted[stretch].items() if now.get(key) != value]
            differs = [key for key in differs if key not in known or key not in now]
            if not differs or time.monotonic() >= deadline:
                return differs, now
            time.sleep(3)

    def check(self, stretch: Stretch) -> str:
        return self.terminal.type(WORKSTATION, f"hardway lab check {stretch[0].lab.name}").output.strip()

    def make(self, slips: Sequence[Slip]) -> None:
        """Go through the course with these slips."""
        self.begin_anew(self.course[0])
        for stretch in self.course:
            its_slips = [slip for slip in slips if slip.step in stretch]
            try:
                self._go_through(stretch, its_slips)
            except Stuck as error:
                if not self.kept:
                    raise
                late = self.kept.pop()  # if it was an earlier one, the second attempt fails the test
                late.harm, late.said = f"later: {error}", self.check(stretch)
                print(late)
                self.begin_anew(stretch)
                self._go_through(stretch, its_slips)

    def _go_through(self, stretch: Stretch, slips: Sequence[Slip]) -> None:
        if not slips or stretch[0].lab in WITHOUT_DAEMONS:
            for slip in slips:
                before = snapshot.take(self.plan)
                self._try(stretch, slip)
                self._undo(before, (FILE,))
                self.open_terminal()
            self.follow(stretch)
            return
        [slip], before = slips, snapshot.take(self.plan)
        goes_on, lab = self._try(stretch, slip), slip.step.lab.name
        harm = self.results[slip].harm
        if goes_on or (lab == "00" and not harm):  # its steps need no variable or function of another
            return
        if not harm or lab not in ("00", "06"):
            self._undo(before, (DAEMON, FILE) if harm else ())
            # This paste may fail without harm: a failure that the page shows may be cured by now.
            if failure := self.paste(stretch, [], gives_up=True):
                self._raise_if_kept_slip_is_named(stretch, failure, self.check(stretch))
            differs, _ = self.compare(stretch, SETTLES)
            if not differs:
                return
            print(f"The cluster is built anew, since these still differ: {differs}")
        self.begin_anew(stretch)  # jobs of a shell, and the data of etcd, cannot be undone
        self.follow(stretch)

    def _try(self, stretch: Stretch, slip: Slip) -> bool:
        """Make a slip, and note its result. Returns True if the reader can simply go on."""
        failure = self.paste(stretch, [slip], gives_up=slip.kind != REPEATED)
        said = self.check(stretch)
        differs, now = self.compare(stretch, 0 if failure or stretch[0].lab in WITHOUT_DAEMONS else 3)
        if failure:
            self._raise_if_kept_slip_is_named(stretch, failure, said)
        result = self.results[slip] = Result(slip, differs, "", said)
        if absent := [key for key in differs if key not in now]:
            result.harm = f"absent: {absent[0]}"
        elif differs and (failure or slip.kind == SKIPPED):
            result.harm = f"the page fails: {failure}" if failure else "not done"
        elif differs and not result.is_accepted:
            result.harm = "other content"
        elif differs:
            self.kept.append(result)
        print(result)
        return not (result.harm or failure or slip.kind == SKIPPED)

    def _raise_if_kept_slip_is_named(self, stretch: Stretch, failure: str, said: str) -> None:
        """Raise `Stuck` if the check blames an earlier slip. The stretch then runs again without that one."""
        if not self.kept or self.kept[-1].slip.step in stretch:
            return
        if replace(self.kept[-1], said=said).names_the_step:
            raise Stuck(failure)

    def _undo(self, before: Snapshot, kinds: Sequence[str]) -> None:
        """Remove the new things of these kinds, and the reader's new objects in any case."""
        for kind, place, name in sorted(snapshot.take(self.plan).keys() - before.keys()):
            if kind == OBJECT and place == "default":
                snapshot.kubectl(self.plan, "delete", "--now", name)
            elif kind == DAEMON and kind in kinds:
                self.plan.control(self.plan.topology.host(place)).stop(name)
            elif kind == FILE and kind in kinds:
                (self.plan.root(self.plan.topology.host(place)) / name if place else Path(name)).unlink()


def _hasty(block: Command) -> Command:
    """The block for a reader who does not wait two minutes for what a slip has broken."""
    text = re.sub(r"--timeout=\d+s", f"--timeout={GIVES_UP}s", block.text)
    if "retry " in text and block.where == WORKSTATION:
        text = f'patient=$(declare -f retry); {IMPATIENT}\n{text}\neval "$patient"'
    return replace(block, text=text, within=min(block.within, GIVES_UP / 2))
