"""One version of Hardway: its files, and the interpreter that runs it."""

from __future__ import annotations

import sys
from dataclasses import dataclass
from pathlib import Path

from componentbase.version import VERSION
from tests.e2e.cluster import run
from tests.support.needs import PROMISED, ROOT

NAMES_SCRIPT = str(Path(__file__).with_name("names.py"))


@dataclass(frozen=True)
class Version:
    tree: Path
    interpreter: str
    commit: str = ""

    def python(self, *arguments: str) -> list[str]:
        """A command line that imports this version, whatever the current folder is."""
        return [self.interpreter, "-P", *arguments]

    def hardway(self, *arguments: str) -> list[str]:
        """A command line of this version's `hardway`. Early releases had it in the package `deploy`."""
        has_deploy = (self.tree / "deploy/__main__.py").exists()
        return self.python("-m", "deploy" if has_deploy else "hardway", *arguments)

    def output(self, *arguments: str) -> str:
        return run(self.python(*arguments), warnings=False)

    def page(self, name: str) -> str:
        """The text of a file, or nothing if this version lacks it."""
        return (self.tree / name).read_text() if (self.tree / name).exists() else ""

    @property
    def is_current(self) -> bool:
        """True if today's code accepts this release's running hosts, because no version has followed it."""
        return self.commit != PROMISED and f'VERSION = "{VERSION}"' in self.page("componentbase/version.py")

    def python_names(self) -> list[str]:
        """The names that its manual shows, and those that a program needs to use them."""
        return self.output(NAMES_SCRIPT, "find", str(self.tree)).split()

    def etcd_page(self) -> str:
        """The page about operating etcd, under either of its names."""
        return self.page("docs/etcd.md") or self.page("docs/store.md")


TODAY = Version(ROOT, sys.executable)
