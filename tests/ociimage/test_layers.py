"""Layers are unpacked as the image-spec says, and never outside of their tree."""

from __future__ import annotations

import gzip
import io
import os
from compression import zstd
from pathlib import Path
from random import Random

import pytest

from ociimage import layers
from ociimage.errors import BadImage
from ociimage.layout import LAYER
from tests.ociimage.making import BIND_SERVICE, Entry, described, layer, unpacked


def stack(text: str) -> list[bytes]:
    """Layers from a text: `|` ends a layer, `a/` is a directory, `a>b` a symbolic link, `a=b` a hard link."""

    def entry(word: str) -> Entry:
        for sign, kind in ((">", "symlink"), ("=", "hardlink"), ("!", "device"), ("+", "fifo")):
            if sign in word:
                return Entry(kind, *word.split(sign))
        return Entry("dir" if word.endswith("/") else "file", word)

    return [layer(*map(entry, part.split())) for part in text.split("|")]


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        ("./ ./etc/ ./etc/a /b", "b etc etc/a"),
        ("a/b/c", "a a/b a/b/c"),
        ("", ""),
        ("old | null! old=null also=old", ""),
        ("null! null also=null", "also null"),
        ("pipe+ | also=pipe", "also pipe"),
        ("a/1 a/2 b/3 | a/.wh.1 b/.wh..wh..opq", "a a/2 b"),
        ("a/old a/sub/old | a/new a/sub/new a/.wh..wh..opq", "a a/new a/sub a/sub/new"),
        ("old | new .wh..wh..opq", "new"),
        ("a/old | a/new .wh.a", "a a/new"),
        ("| .wh.never", ""),
        ("a/1 | a", "a"),
        ("a | a/ a/1", "a a/1"),
        ("run/ var/run>/run var/run/pid", "run run/pid var var/run"),
        ("usr/bin/a bin>usr/bin | bin/b bin/.wh.a c=bin/b", "bin c usr usr/bin usr/bin/b"),
        ("to/kept way>to | .wh.way", "to to/kept"),
        ("one/ two/ way>one way/a way>two way/b", "one one/a two two/b way"),
        ("to/ way>to | way/ way/a", "to way way/a"),
        ("way>not/yet way/a", "not not/yet not/yet/a way"),
        ("a a=a", "a"),
        ("a/ a/b/ a>a", "a"),
        ("null | null!", ""),
        ("../../a ../ b/../../c", "a c"),
        ("up>../.. up/a", "a up"),
    ],
)
def test_the_tree_of_a_stack(tmp_path: Path, given: str, expected: str) -> None:
    assert list(described(unpacked(tmp_path / "tree", *stack(given)))) == expected.split()
    assert [path.name for path in tmp_path.iterdir()] == ["tree"]


@pytest.mark.parametrize("way", ["{outside}", "../outside"])
@pytest.mark.parametrize(
    "entries",
    ["way/.wh.kept", "way/.wh..wh..opq", "way/kept", "way/", "x=way/kept", "x=../outside/kept", "x=way"],
)
def test_nothing_outside_of_the_tree_is_touched(tmp_path: Path, way: str, entries: str) -> None:
    outside = tmp_path / "outside"
    outside.mkdir(mode=0o700)
    (outside / "kept").write_text("mine")
    before = described(outside), outside.stat().st_mode, outside.stat().st_mtime_ns
    try:
        unpacked(tmp_path / "tree", *stack(f"way>{way.format(outside=outside)} | {entries}"))
    except FileNotFoundError:
        assert entries.endswith("/kept") and "=" in entries
    assert (described(outside), outside.stat().st_mode, outside.stat().st_mtime_ns) == before
    assert (outside / "kept").stat().st_nlink == 1


@pytest.mark.parametrize(
    ("given", "message"), [("a/.wh...", "invalid whiteout"), ("a>a a/b", "too many symbolic")]
)
def test_absurd_entries_are_refused(tmp_path: Path, given: str, message: str) -> None:
    with pytest.raises(BadImage, match=message):
        unpacked(tmp_path, *stack(given))


@pytest.mark.needs("root")
def test_files_keep_what_describes_them(tmp_path: Path) -> None:
    wanted = {"security.capability": BIND_SERVICE, "user.note": b"\xff\0"}
    foreign = {"trusted.overlay.opaque": b"y", "user.overlay.redirect": b"/"}
    entries = (
        Entry("dir", "tmp", mode=0o1777, time=7),
        Entry("file", "tmp/su", mode=0o4711, owner=5, time=9, attributes=wanted | foreign),
        Entry("fifo", "pipe", mode=0o640),
    )
    found = described(unpacked(tmp_path, layer(*entries)))
    assert found["tmp"][0] == "drwxrwxrwt" and (tmp_path / "tmp").stat().st_mtime == 7
    assert found["tmp/su"][:4] == ("-rws--x--x", 5, 10, 9) and found["tmp/su"][5] == wanted
    assert found["pipe"][0] == "prw-r-----"


def test_missing_directories_are_open_to_all_whatever_the_umask(tmp_path: Path) -> None:
    before = os.umask(0o077)
    try:
        assert described(unpacked(tmp_path, *stack("a/b")))["a"][0] == "drwxr-xr-x"
    finally:
        os.umask(before)


def test_a_layer_may_end_with_its_last_file_but_not_earlier(tmp_path: Path) -> None:
    whole = layer(Entry("file", "a", "hello"), Entry("file", "b", "world"))
    end = whole.index(b"world") + 5
    assert (unpacked(tmp_path, b"", whole[:end]) / "b").read_text() == "world"
    for length in (end - 1, end - 5, 1024 + 120, 514):
        with pytest.raises(BadImage, match="truncated or damaged"):
            unpacked(tmp_path, whole[:length])


def test_the_content_decides_the_compression(tmp_path: Path) -> None:
    plain = layer(Entry("file", "a", "x" * 300_000))
    # The format zstd:chunked has many frames, and its index is in a frame that readers skip.
    skippable = b"\x50\x2a\x4d\x18\x05\0\0\0index"
    chunked = zstd.compress(plain[:700]) + zstd.compress(plain[700:]) + skippable
    for data in (plain, gzip.compress(plain), zstd.compress(plain), chunked, skippable + chunked):
        layers.unpack("application/vnd.docker.image.rootfs.diff.tar.gzip", io.BytesIO(data), tmp_path)
        assert (tmp_path / "a").stat().st_size == 300_000
        (tmp_path / "a").unlink()
    for damaged in (zstd.compress(plain)[:-3], chunked[:4] + b"\xff" * 100):
        with pytest.raises(BadImage, match="truncated or damaged"):
            layers.unpack(f"{LAYER}+zstd", io.BytesIO(damaged), tmp_path)
    with pytest.raises(BadImage, match="not supported"):
        layers.unpack(f"{LAYER}+gzip+encrypted", io.BytesIO(plain), tmp_path)


@pytest.mark.parametrize("packed", [False, True])
def test_damaged_layers_give_one_line(tmp_path: Path, packed: bool) -> None:
    random = Random(packed)
    entries = (Entry("dir", "d" * 120), Entry("file", "a", "text" * 200, attributes={"user.a": b"1"}))
    whole = layer(*entries, Entry("hardlink", "b", "a"))[:5120]
    whole = gzip.compress(whole, mtime=0) if packed else whole
    refused = 0
    for number in range(300):
        data = bytearray(whole[: random.choice([len(whole), random.randrange(1, len(whole))])])
        data[random.randrange(len(data))] = random.randrange(256)
        try:
            unpacked(tmp_path / str(number), bytes(data))
        except (BadImage, OSError) as error:
            refused += 1
            assert "\n" not in str(error)
    assert refused > 150
