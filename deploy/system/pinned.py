"""Downloads, verifies and unpacks the pinned packages, without installing them or requiring root.

`HARDWAY_CONDA_CHANNEL` is the URL of a conda-forge mirror. `HARDWAY_DEBIAN_MIRROR` is the URL of the Debian
archive, and defaults to the one that the machine's apt uses.

`pinnedpython` imports this module on an older Python without libraries, so those are imported on first use.
"""

from __future__ import annotations

import contextlib
import hashlib
import os
import platform
import ssl
import tarfile
import tempfile
import zipfile
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import IO, TYPE_CHECKING, ClassVar, Protocol

from deploy.system import debs
from ociimage.errors import BadImage

if TYPE_CHECKING:
    import httpx

MAX_MEBIBYTES = 1024  # the size limit for one download
CONNECT_SECONDS = 10
CONDA_MACHINE = "x86_64"
CONDA_SUBDIR = "linux-64"
KEYRING = "usr/share/keyrings/debian-archive-keyring.gpg"
UNKNOWN_CA = (
    "add the CA of your proxy or mirror to the system's trust store, or set SSL_CERT_FILE to its file"
)
NO_CONNECTION = "set HTTPS_PROXY to use an HTTP proxy, or {} to use a mirror"


@dataclass(frozen=True)
class Conda:
    """A pinned conda-forge package, by default for x86-64. The channel never replaces a published file."""

    file: str
    sha256: str

    @property
    def format(self) -> str:
        """The package's file extension: `conda`, or the older `tar.bz2`."""
        return "conda" if self.file.endswith(".conda") else "tar.bz2"

    def unpack(self, scratch: Path, root: Path) -> None:
        from ociimage import streams

        if platform.machine() != CONDA_MACHINE:
            raise FetchError(f"{self.file} is not pinned for {platform.machine()}")
        archive = scratch / self.file
        with new_client() as client:
            download(client, conda_url(self), self.sha256, archive, "HARDWAY_CONDA_CHANNEL")
        with self._compressed_tar(archive) as compressed, streams.uncompressed(compressed, self.file) as tar:
            extract(tar, root)

    @contextlib.contextmanager
    def _compressed_tar(self, archive: Path) -> Iterator[IO[bytes]]:
        """Open the compressed tar archive that contains a downloaded conda package's files."""
        if self.format == "tar.bz2":
            with archive.open("rb") as compressed:
                yield compressed
            return
        # The package is a zip file with two compressed tars: one for its metadata and one for its files.
        with zipfile.ZipFile(archive) as package, package.open(f"pkg-{archive.stem}.tar.zst") as member:
            yield member


@dataclass(frozen=True)
class Debian13:
    """Pinned Debian 13 packages for the machine's architecture, given as apt patterns.

    Debian replaces a package when it publishes a fix, so a pin names the upstream version and leaves the
    revision open. apt verifies each file against its SHA-256 in the signed index.
    """

    packages: tuple[str, ...]
    keep: str  # a glob that selects the .deb files to unpack, among these and their dependencies
    codename: ClassVar[str] = "trixie"

    def unpack(self, scratch: Path, root: Path) -> None:
        apt = [*debs.APT, "-c", str(_apt_configuration(scratch, self.codename))]
        apt += ["-o", f"Dir::Cache::srcpkgcache={scratch}/lists.bin"]  # so these lists are parsed only once
        debs.run_download([*apt, "update", "--error-on=any"])
        debs.run_download([*apt, "install", "--download-only", "--no-install-recommends", *self.packages])
        for package in sorted((scratch / "archives").glob(self.keep)):
            debs.run(["dpkg-deb", "--extract", package, root])


@dataclass(frozen=True)
class Debian14(Debian13):
    """The same for Debian 14. It is not released yet, so its upstream versions still change."""

    codename: ClassVar[str] = "forky"


class Source(Protocol):
    """A pinned package. Its `repr` identifies its content."""

    def unpack(self, scratch: Path, root: Path) -> None:
        """Download the package into `scratch`, and unpack it as `root`."""


NODE = Conda(
    "kubernetes-node-1.34.3-h6950dcc_0.conda",
    "d1f62e267993e810823d9feecd9937b0295115d285a703e345630a9df4131c16",
)
CLIENT = Conda(
    "kubernetes-client-1.34.3-h6950dcc_0.conda",
    "1d64241b9bc5bd6513094543b98e19ce80918b9df392cee6e001aebaafadcc8e",
)
HELM = Conda(
    "kubernetes-helm-4.2.0-h519d9b9_0.conda",
    "3ffe57d53a8e727ac8c896efad0c2cd334bda2aa9d79332a0b63beccbbff693b",
)
CLIENT_OF_DEBIAN = Debian13(("kubectl=1.32.3+*",), "kubectl_*.deb")
NEWEST_CLIENT = Debian14(("kubectl",), "kubectl_*.deb")
CONTAINERD = Debian13(("containerd=1.7.24~*",), "containerd_*.deb")
ETCD = Debian13(("etcd-client=3.5.*", "etcd-server=3.5.*"), "etcd-*.deb")


class FetchError(Exception):
    """A pinned package could not be downloaded or failed verification. The message is one line."""


def home(place: Path) -> Path:
    """Return the folder for pinned packages that corresponds to an entry of `debs.folders`."""
    return place.with_name("programs") if place == debs.SHARED else place / "programs"


def folder_of(source: Source) -> Path:
    """Return a package's cache folder, which exists once it is downloaded. The files are in its `root`."""
    name = hashlib.sha256(repr(source).encode()).hexdigest()[:12]
    folders = (home(place) / name for place in debs.folders())
    return next((each for each in folders if os.access(each, os.X_OK)), home(debs.SHARED) / name)


def fetch(source: Source) -> Path:
    """Download and unpack a package unless it is cached, and return its root. Blocks. Raises FetchError."""
    folder = folder_of(source)
    if os.access(folder, os.X_OK):
        return folder / "root"
    try:
        with debs.workshop([home(place) for place in debs.folders()]) as scratch:
            made = scratch / "package"
            made.mkdir()
            with tempfile.TemporaryDirectory(prefix="hardway-") as downloads:
                Path(downloads).chmod(0o755)  # apt downloads as an unprivileged user
                source.unpack(Path(downloads), made / "root")
            debs.publish(made, scratch.with_name(folder.name))
    except (OSError, debs.DebError, BadImage) as error:
        raise FetchError(str(error)) from error
    return folder_of(source) / "root"


def extract(content: IO[bytes], root: Path) -> None:
    """Unpack the tar archive of a package whose hash has been verified."""
    with tarfile.open(fileobj=content, mode="r|") as tar:
        tar.extraction_filter = lambda member, _: member
        for member in tar:
            # Otherwise root would make the package builder's account the owner of the files.
            member.uid, member.gid = os.geteuid(), os.getegid()
            member.mode &= 0o755
            tar.extract(member, root, numeric_owner=True)


def conda_url(source: Conda, subdir: str = CONDA_SUBDIR) -> str:
    """Return a package's download URL at the configured mirror, or at conda-forge by default."""
    if mirror := os.environ.get("HARDWAY_CONDA_CHANNEL"):
        return f"{mirror.rstrip('/')}/{subdir}/{source.file}"
    from packageurl.contrib import purl2url

    name, version, build = source.file.removesuffix(f".{source.format}").rsplit("-", 2)
    qualifiers = f"build={build}&channel=conda-forge&subdir={subdir}&type={source.format}"
    resolve: Callable[[str], str] = purl2url.get_download_url
    return resolve(f"pkg:conda/{name}@{version}?{qualifiers}")


def new_client() -> httpx.Client:
    """Create an HTTP client that uses the system's CAs and the user's proxy settings. Raises OSError."""
    import httpx  # most commands download nothing, and should start quickly

    from componentbase import proxies, tlsutil

    context = httpx.create_ssl_context(trust_env=False)  # the public CAs, which a small system may lack
    tlsutil.trust_system_cas(context)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT  # this flag (Python 3.13) rejects many proxies' CAs
    return httpx.Client(
        transport=proxies.BlockingByEnvironment(context, proxies.with_all_proxy(os.environ)),
        timeout=httpx.Timeout(debs.SILENCE_SECONDS, connect=CONNECT_SECONDS),
        follow_redirects=True,
        trust_env=False,
    )


def download(client: httpx.Client, url: str, sha256: str, file: Path, mirror_variable: str) -> None:
    """Download and verify a file. Raises FetchError, whose advice names `mirror_variable`."""
    import httpx

    digest = hashlib.sha256()
    try:
        with client.stream("GET", url) as response, file.open("wb") as out:
            if response.status_code != 200:
                raise FetchError(f"{url}: status {response.status_code}")
            for chunk in response.iter_bytes():
                digest.update(chunk)
                out.write(chunk)
                if out.tell() > MAX_MEBIBYTES * 2**20:
                    raise FetchError(f"{url} is larger than {MAX_MEBIBYTES} MiB")
    except (httpx.HTTPError, httpx.InvalidURL) as error:
        raise unreachable(url, error, mirror_variable) from error
    if digest.hexdigest() != sha256:
        raise FetchError(f"{url} has SHA-256 {digest.hexdigest()}, but {sha256} was expected")


def unreachable(url: str, cause: object, mirror_variable: str) -> FetchError:
    """Return the error for a failed connection, with advice that fits its cause."""
    is_unknown_ca = "CERTIFICATE_VERIFY_FAILED" in str(cause)
    remedy = UNKNOWN_CA if is_unknown_ca else NO_CONNECTION.format(mirror_variable)
    return FetchError(f"{url}: {cause}; {remedy}")


def _apt_configuration(scratch: Path, codename: str) -> Path:
    """Write an apt configuration that uses one Debian release and writes only below `scratch`."""
    for name in ("lists/partial", "archives/partial", "none"):
        (scratch / name).mkdir(parents=True)
    (scratch / "status").touch()
    keys = Path("/") if Path("/", KEYRING).exists() else debs.fetched("debian-archive-keyring")
    keyring = scratch / "debian.gpg"  # sources.list cannot quote a path
    keyring.write_bytes((keys / KEYRING).read_bytes())
    (scratch / "sources.list").write_text(f"deb {debian_mirror()} {codename} main\n")
    folders = {
        "Etc::SourceList": scratch / "sources.list",
        "Etc::Trusted": keyring,
        **dict.fromkeys(("Etc::SourceParts", "Etc::TrustedParts", "Etc::PreferencesParts"), scratch / "none"),
        "Etc::Preferences": scratch / "none/preferences",
        "State": scratch,
        "State::Status": scratch / "status",
        "Cache": scratch,
    }
    lines = [f'Dir::{name} "{path}";' for name, path in folders.items()]
    lines += ["#clear APT::Update::Post-Invoke;", "#clear APT::Update::Post-Invoke-Success;"]
    lines += ["#clear APT::Default-Release;", 'Acquire::Languages "none";']
    (scratch / "apt.conf").write_text("\n".join(lines) + "\n")
    return scratch / "apt.conf"


def debian_mirror() -> str:
    if mirror := os.environ.get("HARDWAY_DEBIAN_MIRROR"):
        return mirror
    system = platform.freedesktop_os_release()
    filters = [["Label: Debian"]]
    if system.get("ID") == "debian":  # a new machine has no apt lists yet, and so no labels
        filters.append(["--no-release-info", f"Release: {system.get('VERSION_CODENAME')}", "Component: main"])
    for each in filters:
        if known := debs.run(["apt-get", "indextargets", "--format", "$(REPO_URI)", *each]).split():
            return known[0].decode()
    raise FetchError("apt has no Debian mirror configured: set HARDWAY_DEBIAN_MIRROR")
