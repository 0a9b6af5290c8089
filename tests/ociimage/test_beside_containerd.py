"""Our tree of an image is containerd's, for layers of other tools and for generated ones."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path
from random import Random

import pytest

from ociimage import files, layers
from ociimage.errors import BadImage
from ociimage.layout import read_images
from tests.kubelet import containerd
from tests.ociimage.making import BIND_SERVICE, Entry, Layout, described, layer, named, unpacked
from tests.support.seeds import sample

pytestmark = [pytest.mark.slow, pytest.mark.needs("root", *containerd.NEEDS)]
Compare = Callable[..., int]


def run(*command: object, cwd: Path | None = None) -> str:
    done = subprocess.run([*map(str, command)], cwd=cwd, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()


@pytest.fixture(scope="module")
def daemon() -> Iterator[containerd.Containerd]:
    with containerd.running(f"hardway-layers-{os.getpid()}") as made:
        yield made


@pytest.fixture(scope="module")
def compare(daemon: containerd.Containerd, tmp_path_factory: pytest.TempPathFactory) -> Compare:
    """Unpacks an archive with both, compares the trees, and returns the number of their entries."""
    ctr = daemon.inside("ctr", "-a", f"{daemon.root}/containerd.sock")

    def both(archive: Path, snapshotter: str = "overlayfs") -> int:
        ours, theirs = (tmp_path_factory.mktemp(name) for name in ("ours", "theirs"))
        with files.opened(archive) as opened:
            [image] = read_images(opened)
            for blob in image.layers:
                with blob.open() as raw:
                    layers.unpack(blob.descriptor["mediaType"], raw, ours)
        run(*ctr, "images", "import", "--snapshotter", snapshotter, archive)
        if snapshotter == "native":  # its newest directory is the whole tree
            made = daemon.root / "root/io.containerd.snapshotter.v1.native/snapshots"
            # Those of the replaced image are called rm-N while containerd removes them.
            theirs = max(made.glob("[0-9]*"), key=lambda path: int(path.name))
        else:
            run(*ctr, "images", "mount", image.references[0], theirs)
        found = described(ours)
        assert found == described(Path(f"/proc/{daemon.process.pid}/root{theirs}"))
        return len(found)

    return both


def archive_of(folder: Path, *stack: bytes) -> Path:
    layout = Layout()
    path = folder / "image.tar"
    path.write_bytes(layout.archive(named(layout.image(*stack), "example.org/made:1")))
    return path


def fill(root: Path) -> Path:
    """A tree with every kind of file."""
    deep = root / "usr" / ("long" * 30) / "grüße 世界"
    deep.mkdir(parents=True)
    (root / "etc").mkdir()
    for name in ("etc/gone", "etc/changed", "usr/ping", "usr/su", os.fsdecode(b"etc/latin-\xe4")):
        (root / name).write_bytes(os.fsencode(name))
    with (deep / "sparse").open("wb") as file:
        file.seek(3 << 20)
        file.write(b"end")
    os.chown(root / "usr/su", 3_000_000, 7)
    (root / "usr/su").chmod(0o6755)
    (root / "usr/same").hardlink_to(root / "usr/su")
    (root / "far").symlink_to(Path("/") / deep.relative_to(root))
    os.setxattr(root / "usr/ping", "security.capability", BIND_SERVICE)
    os.setxattr(root / "etc", "user.note", b"a=b\n")
    os.mkfifo(root / "pipe")
    deep.chmod(0o2555)
    return root


def change(root: Path) -> None:
    (root / "etc/gone").unlink()
    (root / "etc/changed").write_text("again")
    (root / "far").unlink()
    (root / "far/now").mkdir(parents=True)
    run("rm", "-r", root / "usr" / ("long" * 30))


@pytest.mark.parametrize("options", ["--format=gnu", "--format=posix --xattrs --sparse", "--format=oldgnu"])
def test_layers_of_gnu_tar(compare: Compare, tmp_path: Path, options: str) -> None:
    run("tar", "-C", fill(tmp_path / "root"), *options.split(), "-cf", tmp_path / "layer", ".")
    assert compare(archive_of(tmp_path, (tmp_path / "layer").read_bytes())) == 13


@pytest.mark.needs("umoci")
def test_layers_of_umoci(compare: Compare, tmp_path: Path) -> None:
    def umoci(verb: str, *words: object) -> None:
        run("umoci", verb, "--image", "layout:example.org/umoci:1", *words, cwd=tmp_path)

    run("umoci", "init", "--layout", tmp_path / "layout")
    umoci("new")
    umoci("insert", fill(tmp_path / "root"), "/")
    umoci("unpack", "bundle")
    change(tmp_path / "bundle/rootfs")
    umoci("repack", "bundle")
    umoci("insert", "--opaque", tmp_path / "root/usr", "/etc")
    umoci("insert", "--whiteout", "/pipe")
    run("tar", "-C", tmp_path / "layout", "-cf", tmp_path / "image.tar", ".")
    assert compare(tmp_path / "image.tar") == 13


@pytest.mark.needs("buildah")
@pytest.mark.parametrize("form", ["oci-archive", "docker-archive", "oci-archive --compression-format=zstd"])
def test_layers_of_buildah(compare: Compare, tmp_path: Path, form: str) -> None:
    buildah = ("buildah", "--root", tmp_path / "store", "--runroot", tmp_path / "run", "--storage-driver=vfs")
    for base, name, work in (("scratch", "one", fill), ("one", "two", change)):
        container = run(*buildah, "from", "--pull-never", base)
        work(Path(run(*buildah, "mount", container)))
        run(*buildah, "commit", "--rm", container, name)
    kind, *options = form.split()
    run(*buildah, "push", *options, "two", f"{kind}:{tmp_path}/image.tar:example.org/buildah:1")
    assert compare(tmp_path / "image.tar") == 10


@pytest.mark.needs("mmdebstrap")
@pytest.mark.timeout(900)
def test_a_layer_of_mmdebstrap(compare: Compare, tmp_path: Path) -> None:
    """It downloads a few packages of the machine's release of Debian."""
    release = run("sh", "-c", ". /etc/os-release; echo $VERSION_CODENAME")
    packages = "--include=base-files,iputils-ping,login,gzip"
    run("mmdebstrap", "--variant=extract", packages, release, tmp_path / "layer.tar")
    assert compare(archive_of(tmp_path, (tmp_path / "layer.tar").read_bytes())) > 500


def generated(random: Random, tree: Path) -> bytes:
    """A layer that fits on `tree`.

    Its whiteouts are first, because containerd lets them hide their own layer too. Its directories are last,
    because containerd fails if a later entry replaces one.
    """
    entries: list[Entry] = []
    for number in range(24):
        folder = "/".join(random.choices("abc", k=random.randrange(3) if number < 18 else (number - 18) // 2))
        name = random.choice(["", "./", "/"]) + f"{folder}/{random.choice('abc')}".lstrip("/")
        kind = random.choice(["file", "file", "symlink", "hardlink", "fifo"]) if number < 18 else "dir"
        other = random.choice(["", "/", "../"]) + "/".join(random.choices("abc", k=random.randrange(1, 3)))
        attributes = {"user.n": b"%d" % number} if kind == "file" and random.random() < 0.3 else {}
        if number < 3:
            kind, name = "file", f"./{folder}/.wh.{random.choice(['a', 'b', 'c', '.wh..opq'])}"
        elif kind == "hardlink":
            other = random.choice([each.name for each in entries if each.kind == "file"] or ["none"])
        mode, owner = random.choice([0o644, 0o700, 0o4755, 0o1777]), random.randrange(3)
        entry = Entry(kind, name, other, mode, owner, random.randrange(2_000_000_000), attributes)
        if _fits(entry, tree):
            entries.append(entry)
    return layer(*entries)


def _fits(entry: Entry, tree: Path) -> bool:
    """Apply an entry, unless it cannot be: below a file, in a circle of links, or a link to nothing."""
    scratch = tree.with_name("scratch")
    run("sh", "-c", 'rm -rf "$1"; cp -a "$0" "$1"', tree, scratch)
    try:
        if entry.kind == "hardlink":  # containerd first removes the name, so a file cannot link to itself
            folder, base = os.path.split(entry.name)
            unpacked(scratch, layer(Entry("file", f"{folder}/.wh.{base}")))
        unpacked(scratch, layer(entry))
    except OSError, BadImage:
        return False
    unpacked(tree, layer(entry))
    return True


@pytest.mark.parametrize("seed", sample(range(12), 3))
def test_generated_layers(compare: Compare, tmp_path: Path, seed: int) -> None:
    random, tree = Random(seed), tmp_path / "tree"
    tree.mkdir()
    # This snapshotter applies a layer to the whole tree, as the image-spec describes it.
    assert compare(archive_of(tmp_path, *(generated(random, tree) for _ in range(3))), "native") > 0
