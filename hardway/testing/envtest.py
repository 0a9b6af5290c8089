"""Creates the KUBEBUILDER_ASSETS directory, with scripts that make envtest start Hardway's daemons."""

from __future__ import annotations

import os
import shlex
import shutil
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from apimachinery import atomicfile
from hardway import importpath

DAEMONS = {"etcd": "etcdlite", "kube-apiserver": "apiserver"}
NO_KUBECTL = "echo 'kubectl is not installed on this machine' >&2; exit 127"
ERROR_LOG_VARIABLE = "HARDWAY_ENVTEST_ERRORS"
# A replacement for setup-envtest, which a kubebuilder Makefile runs to download the real daemons.
SETUP_ENVTEST = """\
case " $* " in
*" use "*) ;;
*) echo "Hardway's setup-envtest supports only the command 'use'" >&2; exit 2 ;;
esac
case " $* " in
*[\\ =]"env "*) printf '%s\\n' {export} ;;
*) printf '%s' {folder} ;;
esac"""
YEAR = 365 * 24 * 3600


def _places() -> Iterator[Path]:
    """Yield possible locations for the assets directory: the user's cache, then the temp directory."""
    cache = os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache")  # noqa: PTH111 - no error without a home
    yield Path(cache) / "hardway" / "envtest"
    yield Path(tempfile.gettempdir()) / f"hardway-envtest-{os.getuid()}"


def prepare() -> Path:
    """Write envtest's launcher scripts and return their directory.

    Raises OSError if no location is writable.
    """
    refused = None
    for place in _places():
        try:
            place.mkdir(parents=True, exist_ok=True, mode=0o700)
            if place.stat().st_uid != os.getuid():
                raise PermissionError(f"{place} belongs to another user")
            for name, package in DAEMONS.items():
                _write(place / name, _start_command(package))
            kubectl = shutil.which("kubectl", path=_path_without(place))
            _write(place / "kubectl", f'exec {shlex.quote(kubectl)} "$@"' if kubectl else NO_KUBECTL)
            _write_setup_envtest(place)
        except OSError as error:
            refused = refused or error
        else:
            return place
    assert refused is not None
    raise refused


def environment(place: Path) -> dict[str, str]:
    """Return the environment variables that make an envtest suite use Hardway's etcd and API server.

    Makefiles often set KUBEBUILDER_ASSETS themselves, so this also sets the TEST_ASSET_* variables, which
    take precedence.
    """
    programs = {f"TEST_ASSET_{name.upper().replace('-', '_')}": str(place / name) for name in DAEMONS}
    setup = str(place / "setup-envtest")
    return {**programs, "KUBEBUILDER_ASSETS": str(place), "ENVTEST": setup, "MAKEFLAGS": _make_flags(setup)}


def _make_flags(setup: str) -> str:
    """Return MAKEFLAGS extended to point ENVTEST and SETUP_ENVTEST at Hardway's setup-envtest script.

    An assignment in a Makefile overrides the environment, but not an assignment in MAKEFLAGS.
    """
    escaped = setup.replace("\\", "\\\\").replace(" ", "\\ ")
    escaped = escaped.replace("$", "$$$$")  # make expands the flags, and then the variable
    return f"{os.environ.get('MAKEFLAGS', '')} ENVTEST={escaped} SETUP_ENVTEST={escaped}"


def _write_setup_envtest(place: Path) -> None:
    folder = shlex.quote(str(place))
    export = shlex.quote(f"export KUBEBUILDER_ASSETS={folder}")
    program = place / "setup-envtest"
    _write(program, SETUP_ENVTEST.format(folder=folder, export=export))
    # Set a future modification time, because the Makefile reinstalls the real program if this file is older
    # than the project's `bin` directory.
    future = time.time() + YEAR
    os.utime(program, (future, future))


def _start_command(package: str) -> str:
    """Return the shell command that starts a daemon, with PYTHONPATH set to Hardway's own packages."""
    settings = f"PYTHONPATH={shlex.quote(str(importpath.folder()))} PYTHONSAFEPATH=1"
    return f'{settings} exec {shlex.quote(sys.executable)} -m hardway.testing.envtestdaemon {package} "$@"'


def _path_without(place: Path) -> str:
    parts = os.environ.get("PATH", os.defpath).split(os.pathsep)
    return os.pathsep.join(part for part in parts if Path(part) != place)


def _write(path: Path, command: str) -> None:
    """Write an executable shell script atomically, because another test suite may be starting it."""
    script = f"#!/bin/sh\nunset PYTHONHOME PYTHONSTARTUP PYTHONWARNINGS\n{command}\n"
    atomicfile.write(path, script.encode(), 0o700)
