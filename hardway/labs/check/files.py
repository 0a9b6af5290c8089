"""Checks the lab hosts, and the configuration and service files on them.

A missing file fails the check. A file whose content differs from the lab page only produces a hint.
"""

from __future__ import annotations

import difflib
import re
from collections.abc import Iterator
from pathlib import PurePath

from deploy import systemd
from deploy.advice import hardway
from deploy.plan import configs
from deploy.systemd import services, unitfile
from deploy.topology import Host
from hardway.labs import given
from hardway.labs.check.verdict import Observations, Problem, on
from hardway.labs.check.work import Work
from hardway.labs.text import Lab

TYPED = re.compile(r"^put \S+ (\S+)[^\n]* <<'EOF'\n(.*?)^EOF$", re.DOTALL | re.MULTILINE)


def start_hosts() -> str:
    return f"`{hardway('lab hosts')}` restarts the hosts and keeps all your work"


def hosts(work: Work) -> Observations:
    """Check that each host is up and has the environment file that the service files read."""
    for host in work.plan.topology.hosts:
        if not work.plan.control(host).is_up():
            yield Problem(f"host {host.name} is not up", start_hosts(), is_absent=True)
        elif not work.file(host, configs.HOST_ENV).exists():
            yield Problem(f"{host.name}: {configs.HOST_ENV} is absent", f"`{hardway('lab hosts')}` writes it")
        else:
            yield None


def names(work: Work) -> Observations:
    """Check that each host's /etc/hosts has the correct address for every host and for `localhost`."""
    wanted = {host.name: host.address for host in work.plan.topology.hosts} | {"localhost": "127.0.0.1"}
    for host in work.plan.topology.hosts:
        file = work.file(host, "/etc/hosts")
        found = addresses(file.read_text(errors="replace") if file.exists() else "")
        wrong = [name for name in wanted if found.get(name) != wanted[name]]
        if not wrong:
            yield None
            continue
        name = wrong[0]
        has = f"the address {found[name]}" if name in found else "no address"
        text = f"{host.name}: /etc/hosts gives {name} {has}, must be {wanted[name]}"
        is_new = found.keys() & wanted.keys() <= {"localhost", host.name}
        yield Problem(text, "Write the file again", is_absent=is_new)


def addresses(text: str) -> dict[str, str]:
    """Parse the content of /etc/hosts into a mapping from name to IPv4 address. The first entry wins."""
    found: dict[str, str] = {}
    for line in text.splitlines():
        words = line.partition("#")[0].lower().split()
        for name in words[1:]:
            if ":" not in words[0]:
                found.setdefault(name, words[0])
    return found


def _places(work: Work, name: str, only: str) -> Iterator[tuple[Host, str, str]]:
    """Yield the host, path and expected final content for every copy of the file called `name`."""
    if name.endswith(".service"):
        unit = name.removesuffix(".service")
        for host in work.hosts_of(unit, only):
            yield host, f"{systemd.DIRECTORY}/{name}", services.lab_service_file(unit) or ""
        return
    for host in work.plan.topology.hosts:
        for path, text in configs.files_for(work.plan.topology, host, work.machine).items():
            if PurePath(path).name == name:
                yield host, path, text


def _copy_again(host: Host, path: str) -> str:
    mode = 0o644 if path.endswith(".service") else configs.mode(path)
    install = f"install -D -m {mode:o} {given.copy_of(path)} {path}"
    return f"{on(host.name, install)} copies the ready-made file"


def file(work: Work, name: str, only: str = "") -> Observations:
    """Check that a file exists on its hosts and, if it is a service file, that systemd can parse it."""
    for host, path, _ in _places(work, name, only):
        found = work.file(host, path)
        if not found.is_file():
            yield Problem(f"{host.name}: {path} is absent", "Paste its block again", is_absent=True)
        elif name.endswith(".service") and (problem := _service_problem(work, host, path)):
            yield Problem(f"{host.name}: {problem}")
        else:
            yield None


def _service_problem(work: Work, host: Host, path: str) -> str | None:
    def read(other: str) -> str:
        return work.file(host, other).read_text(encoding="utf-8-sig", errors="replace")

    try:
        unitfile.parse(PurePath(path).stem, read(path), read, {})
    except unitfile.UnitFileError as error:
        return str(error)
    return None


def differences(work: Work, lab: Lab, name: str, only: str = "") -> Iterator[str]:
    """Yield a hint for each host whose copy of the file differs from the content that the lab specifies."""
    typed = dict(TYPED.findall("".join(block.text for block in lab.commands)))
    for host, path, finished in _places(work, name, only):
        if not work.file(host, path).is_file():
            continue
        found = work.file(host, path).read_text(encoding="utf-8-sig", errors="replace")
        # In lab 07 the reader writes a short service file first, and replaces it later.
        expected = _nearest(found, [typed.get(path, finished), finished])
        if difference := text_difference(expected, found):
            fix = "Paste its block again" if expected == typed.get(path) else _copy_again(host, path)
            yield f"{host.name}: {path} {difference}. {fix}, then restart the daemon"


def _settings(text: str) -> list[str]:
    """Return the lines that are neither empty nor comments."""
    lines = [line.rstrip() for line in text.splitlines()]
    return [line for line in lines if line and not line.lstrip().startswith("#")]


def _nearest(found: str, texts: list[str]) -> str:
    return min(texts, key=lambda text: len(set(_settings(text)) ^ set(_settings(found))))


def text_difference(expected: str, found: str) -> str | None:
    """Describe the first line that differs between two texts, ignoring comments, or return None."""
    ours, theirs = _settings(expected), _settings(found)
    for change, our_index, _, their_index, _ in difflib.SequenceMatcher(None, ours, theirs).get_opcodes():
        if change == "delete":
            return f"lacks the line {_shown(ours[our_index])}"
        if change == "insert":
            return f"has the extra line {_shown(theirs[their_index])}"
        if change == "replace":
            wanted, line = _shown(ours[our_index]), _shown(theirs[their_index])
            if wanted == line:
                return f"has different indentation or a different ending in the line {line}"
            return f"has {line} where the lab has {wanted}"
    return None


def _shown(line: str) -> str:
    return repr(line.removesuffix("\\").strip())
