"""`hardway install-packages`: provides the programs that are missing or too old.

`python -m deploy.system.provide` does the part of that work that uses apt in advance. `make` runs it while
pip is installing the libraries, so it uses only the standard library.
"""

from __future__ import annotations

import os
import shlex
import shutil
import signal
import sys
from collections.abc import Callable, Sequence

from deploy import UMASK
from deploy.system import apt, browserlibs, debs, invoker, newer, pinned, searchpath, terminal
from deploy.system.packages import (
    CONTAINERD,
    KUBECTL,
    Package,
    Way,
    absent_for_bare_hosts,
    absent_tools_for_bare_hosts,
    extend_path,
    missing,
)


def provide(*, for_tests: Sequence[Package] = (), for_hosts: bool = True) -> int:
    """Install or unpack the missing programs, and return an exit code.

    The code is non-zero only if no cluster could start or, with `for_tests`, the tests could not run. With
    `for_hosts`, the packages for bare hosts and test machines are downloaded too.
    """
    tests = bool(for_tests)
    causes: dict[Package, str] = {}
    with terminal.step("programs for the tests" if tests else "programs") as tell, debs.cached_lists():
        warnings = [newer.bring(program, tell) for program in newer.programs()]
        warnings.append(browserlibs.provide(tell))
        if shutil.which("apt-get") is not None:
            causes = _from_apt(missing(for_tests=for_tests), tell)
            if tests:
                warnings.append(newer.bring_etcd_for_tests(tell))
            tell("checking the packages for later use")
            warnings.append(_download_for_later(tests=tests, for_hosts=for_hosts))
    for warning in filter(None, warnings):
        print(f"warning: {warning}", file=sys.stderr)
    extend_path()
    lacking = missing(for_tests=for_tests)
    for package in lacking:
        print(_advice(package, causes.get(package)), file=sys.stderr)
    if not lacking:
        print("every package is present")
    return int(any(not each.optional and (tests or not each.runtime) for each in lacking))


def provide_ahead(for_tests: Sequence[Package] = ()) -> None:
    """Install or unpack the packages that come from apt, ahead of `provide`.

    `provide` later retries and reports any failures.
    """
    if shutil.which("apt-get") is None:
        return
    with terminal.step("Debian packages") as tell, debs.cached_lists():
        newer.bring(newer.CONTAINERD, tell)
        # The distribution's kubectl is only a fallback for ours, and downloading ours needs libraries.
        _from_apt([package for package in missing(for_tests=for_tests) if package != KUBECTL], tell)
        tell("downloading packages for later use")
        _download_for_later(tests=bool(for_tests), for_hosts=not for_tests)


def _download_for_later(*, tests: bool, for_hosts: bool) -> str:
    """Download the packages that are unpacked on first use.

    Returns a warning for the first failure, or "".
    """
    if cause := debs.download_wanted():
        return f"the local registry, nginx and the toolbox will need a download on first use: {cause}"
    if tests and not debs.is_available_offline(["systemd"]) and (cause := debs.download_wanted(["systemd"])):
        return f"the unit file tests will lack systemd-analyze: {cause}"
    if not for_hosts:
        return ""
    if (names := absent_for_bare_hosts()) and (cause := debs.download_wanted(names)):
        return f"bare hosts will need a download when they first start: {cause}"
    if (names := absent_tools_for_bare_hosts()) and (cause := debs.download_wanted(names)):
        return f"bare hosts will lack {', '.join(names)}: {cause}"
    if tests and (cause := debs.download_wanted([CONTAINERD.name])):
        return f"the machine and upgrade tests will lack the distribution's containerd: {cause}"
    return ""


def _advice(package: Package, cause: str | None) -> str:
    lack = f"absent: {package.proof} ({package.purpose})"
    if cause is None:
        return f"{lack}: install it with this machine's package manager; Debian calls it {package.name}"
    if package.way is Way.UNPACK or not apt.candidate(name := package.known_as()):
        return f"{lack}: {cause}"
    return f"{lack}: {cause}; to install it yourself: sudo apt-get install {shlex.quote(name)}"


def _from_apt(wanted: Sequence[Package], tell: Callable[[str], None]) -> dict[Package, str]:
    """Install or unpack packages. Returns the cause for each one that failed."""
    causes = dict.fromkeys(wanted, "installing it needs root")
    if os.geteuid() == 0 and (plain := [each for each in wanted if each.way is not Way.UNPACK]):
        tell(f"installing {', '.join(each.name for each in plain)}")
        apt.update()
        names = {each: each.known_as() for each in plain}
        refused = apt.add(list(names.values()))
        if installed := [name for name in names.values() if name not in refused]:
            terminal.clear()
            print(f"installed with apt: {', '.join(installed)}", flush=True)
        causes = {
            each: refused.get(names.get(each, ""), "its package does not contain it") for each in wanted
        }
        wanted = [each for each in wanted if each not in names or names[each] in refused]
    to_unpack = [package for package in wanted if package.way is not Way.INSTALL]
    if len(to_unpack) > 1:
        # Each apt run takes seconds to read its lists. If this run fails, each package is tried separately.
        tell("downloading packages")
        debs.download_wanted([package.name for package in to_unpack])
    for package in to_unpack:
        tell(f"unpacking {package.name}")
        try:
            _unpack(package)
        except (debs.DebError, OSError) as error:
            causes[package] = str(error)
    return causes


def _unpack(package: Package) -> None:
    """Download and unpack a package, and add its programs to the search path. Raises DebError or OSError."""
    try:
        tree = debs.fetched(package.name)
    except debs.DebError:
        if not package.formerly:
            raise
        tree = debs.fetched(package.formerly)
    searchpath.add_to_path(tree)


def main(for_tests: Sequence[Package] = ()) -> None:
    os.umask(UMASK)
    extend_path()
    try:
        provide_ahead(for_tests)
    except KeyboardInterrupt:
        sys.exit(128 + signal.SIGINT)
    finally:
        if user := invoker.sudoer():
            for place in debs.folders():
                invoker.give_back(place, user)
                invoker.give_back(pinned.home(place), user)


if __name__ == "__main__":
    main()
