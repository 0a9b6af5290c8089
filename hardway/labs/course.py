"""Defines the labs and their order in the course. Does no I/O.

The index, the sidebar, each page's "Next" link and `hardway lab list` are generated from this list. After
changing it, run `python -m docs.course`.

A lab in the Build part is named by its number, and its page is `NN-title.md`. Every other lab has a one-word
name, and its page is `PART-NAME.md`.
"""

from __future__ import annotations

from dataclasses import dataclass

BUILD, USE, OPERATE, WRITE = "build", "use", "operate", "write"


@dataclass(frozen=True)
class Entry:
    """A lab in the course."""

    name: str
    is_simulated: bool = False  # such a lab needs neither hosts nor root


PARTS: dict[str, tuple[Entry, ...]] = {
    BUILD: tuple(Entry(f"{number:02}") for number in range(13)),
    USE: (
        Entry("services"),
        Entry("config"),
        Entry("probes"),
        Entry("resources"),
        Entry("storage"),
        Entry("jobs"),
        Entry("access"),
        Entry("releases"),
        Entry("autoscaling"),
        Entry("packages"),
    ),
    OPERATE: (
        Entry("worker"),
        Entry("members"),
        Entry("backup"),
        Entry("drain"),
        Entry("join"),
        Entry("certificates"),
        Entry("upgrade"),
        Entry("static"),
        Entry("kubeadm"),
        Entry("overlay"),
        Entry("csi"),
        Entry("mtls"),
        Entry("ingress"),
        Entry("requests", is_simulated=True),
        Entry("chaos"),
    ),
    WRITE: (
        Entry("breakpoints"),
        Entry("controller"),
        Entry("admission"),
        Entry("plugin"),
        Entry("field"),
        Entry("stale"),
        Entry("raft"),
        # The exercises, from easy to hard.
        Entry("filter"),
        Entry("rbac"),
        Entry("queue"),
        Entry("replicaset"),
        Entry("revisions"),
        Entry("rollout"),
        Entry("rules"),
        Entry("vote"),
        Entry("commit"),
        Entry("podplan"),
    ),
}


def named(word: str) -> list[Entry]:
    """Return the labs that a command-line argument selects, in course order.

    The argument is a lab name (`backup`, or `operate-backup` as in its file name), a part (`use`), a number
    (`08`), or a range of numbers (`01-05`).
    """
    word = word.lower()
    first, _, last = word.partition("-")
    last = last or first
    numbers = range(int(first), int(last) + 1) if first.isdecimal() and last.isdecimal() else range(0)
    found = []
    for part, entries in PARTS.items():
        for entry in entries:
            has_number = part == BUILD and int(entry.name) in numbers
            if has_number or word in (entry.name, part, f"{part}-{entry.name}"):
                found.append(entry)
    return found
