"""The substitutes for the images of lessons: their tags, and their programs in the images' own files."""

from __future__ import annotations

import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from deploy.images import python, standard, substitutes
from deploy.images.errors import ImageError
from deploy.system import debs
from ociimage import layers
from ociimage.files import Tar
from ociimage.layout import read_images

pytestmark = pytest.mark.medium

TEMPLATE = """mkdir /etc/nginx/templates
echo 'return 200 $OWN$uri-${OWN}${NONE};' > /etc/nginx/templates/a.template
OWN='a&b' /docker-entrypoint.sh nginx -v && cat /etc/nginx/conf.d/a >&2"""
OWN_SCRIPT = """cd /docker-entrypoint.d
echo 'N=1' > 9.envsh; echo 'echo own script, then $N >&2' > 100.envsh; echo 'exit 1' > not-executable.sh
chmod +x *.envsh; /docker-entrypoint.sh nginx -v"""


@pytest.mark.parametrize(
    ("name", "tags", "unknown"),
    [
        ("library/nginx", "latest 1.14.2 1.16.1 1.9.1 1.27 alpine stable 1.25-alpine", "1.161 1.91 2 stabel"),
        ("library/busybox", "latest 1.28 1.28.4 1.36.1 glibc stable", "1.288 alpine"),
        ("hardway/toolbox", "latest 1", "2"),
        ("registry.k8s.io/pause", "latest 2.0 3.1 3.8 3.10 3.10.1", "3.88 4"),
        ("gcr.io/google-containers/busybox", "latest 1.27.2", "1.288"),
        ("library/redis", "", "latest"),
    ],
)
def test_a_misspelt_tag_is_unknown(name: str, tags: str, unknown: str) -> None:
    assert [tag for tag in f"{tags} {unknown}".split() if substitutes.has(name, tag)] == tags.split()


@pytest.mark.slow
@pytest.mark.needs("root")
@pytest.mark.parametrize(
    ("name", "script", "words"),
    [
        ("library/nginx", "nginx -t", "test is successful"),
        ("library/nginx", TEMPLATE, "return 200 a&b$uri-a&b${NONE};"),
        ("library/nginx", OWN_SCRIPT, "own script, then 1"),
        ("hardway/toolbox", "dig -v && nc -h", "OpenBSD netcat"),
    ],
)
def test_an_image_has_all_that_its_programs_need(tmp_path: Path, name: str, script: str, words: str) -> None:
    with substitutes.build(name, tmp_path).open("rb") as file:
        [image] = read_images(Tar(file))
        layers.unpack(image.blobs[1].descriptor["mediaType"], image.blobs[1].open(), tmp_path / "root")
    # A runtime would give it these. The machine's own PATH may lack /bin.
    (tmp_path / "root/dev").mkdir()
    (tmp_path / "root/dev/null").touch()
    environment = standard.busybox_image().environment
    command = ["unshare", "--net", f"--root={tmp_path / 'root'}", "/bin/bash", "-c", f"curl -V && {script}"]
    done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=30, check=False)
    assert done.returncode == 0 and done.stdout.startswith("curl") and words in done.stderr, done.stderr


def test_an_image_is_built_once_also_by_several(tmp_path: Path) -> None:
    (tmp_path / "lesson-busybox-older.tar").touch()
    with ThreadPoolExecutor(3) as pool:
        (archive,) = set(pool.map(lambda _: substitutes.build("library/busybox", tmp_path), range(3)))
    built = archive.stat().st_ino
    assert substitutes.build("library/busybox", tmp_path).stat().st_ino == built
    assert list(tmp_path.iterdir()) == [archive]


def test_errors_name_the_cause(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def absent(*names: str, spare: Path | None = None) -> Path:
        raise debs.DebError("package nginx: no network")

    with pytest.raises(ImageError, match="no substitute image for library/redis"):
        substitutes.build("library/redis", tmp_path)
    dig = debs.unpacked("bind9-dnsutils", "netcat-openbsd") / "usr/bin/dig"
    (tmp_path / "dig").write_bytes(dig.read_bytes().replace(b"libc.so.6\0", b"libc.so.9\0"))
    with pytest.raises(python.PackingError, match=r"library \S+ is not installed on this machine"):
        python.libraries([tmp_path / "dig"], needed_from=[])
    monkeypatch.setattr(debs, "unpacked", absent)
    with pytest.raises(ImageError, match="cannot build nginx: package nginx: no network"):
        substitutes.build("library/nginx", tmp_path)
