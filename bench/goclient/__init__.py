"""Builds the load of client-go in this folder. No Go module is fetched: the library is Debian 13's package.

It is taken from `GOPATH` or from the machine if it is there. Otherwise apt downloads it from the machine's
Debian mirror, and it is unpacked below `build/`. Nothing is installed.
"""

from __future__ import annotations

import os
import subprocess
import tempfile
from pathlib import Path

SOURCE = Path(__file__).resolve().parent
BUILD = SOURCE.parents[1] / "build" / "goclient"
_GOCODE = "usr/share/gocode"
_PACKAGES = ("golang-k8s-client-go-dev", "golang-github-golang-protobuf-1-5-dev")


def build() -> Path:
    """The program. Needs `go` 1.23 or newer. Raises OSError, CalledProcessError."""
    places = [*filter(None, os.environ.get("GOPATH", "").split(":")), f"/{_GOCODE}", BUILD / _GOCODE]
    library = next((each for each in places if Path(each, "src/k8s.io/client-go").is_dir()), None)
    settings = {"GO111MODULE": "off", "GOPROXY": "off", "GOTOOLCHAIN": "local", "CGO_ENABLED": "0"}
    settings["GOPATH"] = str(library or fetch(BUILD))
    program = BUILD.with_name("goclient-load")
    files = sorted(SOURCE.glob("*.go"))
    subprocess.run(["go", "build", "-o", program, *files], env=os.environ | settings, check=True)
    return program


def fetch(folder: Path) -> Path:
    """Unpack client-go and what it imports into a new folder. Returns their GOPATH."""
    asked = ["apt-get", "indextargets", "--format", "$(REPO_URI)", "Label: Debian"]
    mirrors = subprocess.check_output(asked, text=True).split()
    if not mirrors:
        raise OSError("apt knows no mirror of Debian: put client-go into GOPATH")
    folder.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=folder.parent) as name:
        own = Path(name)
        apt = ["apt-get", "-qq", "-c", _settings(own, mirrors[0])]
        subprocess.run([*apt, "update"], check=True)
        subprocess.run(
            [*apt, "install", "--download-only", "--no-install-recommends", *_PACKAGES], check=True
        )
        for package in own.glob("archives/golang-*-dev_*.deb"):
            subprocess.run(["dpkg-deb", "-x", package, own / "root"], check=True)
        (own / "root").rename(folder)
    return folder / _GOCODE


def _settings(own: Path, mirror: str) -> Path:
    """A configuration with which apt sees only Debian 13, and writes only below `own`."""
    for name in ("lists/partial", "archives/partial", "none"):
        (own / name).mkdir(parents=True)
    (own / "status").touch()
    (own / "sources.list").write_text(f"deb {mirror} trixie main\n")
    (own / "apt.conf").write_text(
        f'Dir::Etc::SourceList "{own}/sources.list"; Dir::Etc::SourceParts "{own}/none";\n'
        f'Dir::State "{own}"; Dir::State::Status "{own}/status"; Dir::Cache "{own}";\n'
        "#clear APT::Update::Post-Invoke;\n#clear APT::Update::Post-Invoke-Success;\n"
    )
    return own / "apt.conf"
