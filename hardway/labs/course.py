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
    """A lab in the course. `numbers` are its names in earlier releases, which commands still accept."""

    name: str
    numbers: tuple[int, ...] = ()
    is_simulated: bool = False  # such a lab needs neither hosts nor root


PARTS: dict[str, tuple[Entry, ...]] = {
    BUILD: tuple(Entry(f"{number:02}", (number,)) for number in range(13)),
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
        Entry("members", (14,)),
        Entry("backup", (17, 18)),
        Entry("drain"),
        Entry("join", (15,)),
        Entry("certificates", (13,)),
        Entry("upgrade", (16, 19)),
        Entry("static", (23,)),
        Entry("kubeadm"),
        Entry("overlay", (20,)),
        Entry("csi", (21,)),
        Entry("ingress", (24,)),
        Entry("requests", (42,), is_simulated=True),
        Entry("chaos", (22,)),
    ),
    WRITE: (
        Entry("breakpoints", (26,)),
        Entry("controller", (30,)),
        Entry("admission", (25,)),
        Entry("plugin", (27,)),
        Entry("field", (41,)),
        Entry("stale", (29,)),
        Entry("raft", (28,)),
        # The exercises, from easy to hard.
        Entry("filter", (38,)),
        Entry("rbac", (34,)),
        Entry("queue", (35,)),
        Entry("replicaset", (36,)),
        Entry("revisions", (33,)),
        Entry("rollout", (37,)),
        Entry("rules", (40,)),
        Entry("vote", (31,)),
        Entry("commit", (32,)),
        Entry("podplan", (39,)),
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
            has_number = any(number in numbers for number in entry.numbers)
            if has_number or word in (entry.name, part, f"{part}-{entry.name}"):
                found.append(entry)
    return found
