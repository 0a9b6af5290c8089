"""Loading images on workers with containerd: in parallel, only missing ones, and never a part of one."""

from __future__ import annotations

import json
import random
import signal
import threading
import time
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace

import pytest

from deploy.images import cleanup, delivery, folder, nodes, stored
from deploy.images.catchup import CatchUp
from deploy.images.load import Loader
from tests.deploy import archives
from tests.deploy.fakectr import Worker, Workers

pytestmark = pytest.mark.slow


@pytest.fixture
def workers(tmp_path: Path) -> Workers:
    return Workers(tmp_path)


@pytest.fixture
def load(workers: Workers) -> Callable[[Path], int]:
    return lambda path: workers.loader().run([str(path)], None)


def test_all_workers_get_an_image_once(
    workers: Workers, load: Callable[[Path], int], tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    archive = archives.oci(tmp_path / "web.tar")
    assert load(archive) == 0
    assert workers.images("one") == workers.images("two") != {}
    capsys.readouterr()
    (tmp_path / "one.json").write_text("{}")
    assert load(archive) == 0
    said = capsys.readouterr().out
    assert "two has it already" in said and "one has it (it had 1 of the layers)\n" in said


def test_a_worker_gets_only_the_layers_that_it_lacks(
    workers: Workers, load: Callable[[Path], int], tmp_path: Path
) -> None:
    assert load(archives.oci(tmp_path / "web.tar")) == 0
    (tmp_path / "two.blobs").unlink()
    (tmp_path / "site").mkdir()
    (tmp_path / "site/index.html").write_text("mine")
    loader = workers.loader()
    assert loader.run([str(tmp_path / "site")], "site:1", folder.planned("web:1", "/www", None)) == 0
    site = stored.current(tmp_path / "images")[-1]
    assert f"docker.io/library/site@{site.digest}" in workers.pinned("one")
    layers = stored.layers(site)
    for name in ("one", "two"):
        received = (tmp_path / f"{name}.blobs").read_text().split()
        assert [received.count(layer) for layer in layers] == [1, 1]


@pytest.mark.parametrize(
    ("problem", "cause"), [("full", "its disk is full"), ("broken", "failed to extract")]
)
def test_a_failed_import_leaves_nothing_of_the_new_image(
    workers: Workers,
    load: Callable[[Path], int],
    tmp_path: Path,
    capsys: pytest.CaptureFixture[str],
    problem: str,
    cause: str,
) -> None:
    assert load(archives.oci(tmp_path / "web.tar", text=b"old")) == 0
    old = workers.images("one")
    for name in ("one", "two"):
        (tmp_path / f"{name}.{problem}").touch()
    assert load(archives.oci(tmp_path / "web.tar", text=b"new")) == 1
    assert f"one: {cause}" in capsys.readouterr().out
    pinned = {name: digest for name, digest in old.items() if "@" in name}  # still of the old image
    assert workers.images("one") == (old if problem == "full" else pinned)
    [left] = stored.current(tmp_path / "images")
    assert dict.fromkeys((archives.NAME, *pinned), left.digest) == old


@pytest.mark.parametrize("obstacle", ["full", "slow", "down"])
def test_an_image_that_reached_only_one_worker_is_kept(
    workers: Workers, tmp_path: Path, capsys: pytest.CaptureFixture[str], obstacle: str
) -> None:
    loader = workers.loader(timeout=0)
    assert loader.run([str(archives.oci(tmp_path / "web.tar", text=b"old"))], None) == 0
    old, new = workers.images("one"), str(archives.oci(tmp_path / "web.tar", text=b"new"))
    (tmp_path / f"one.{obstacle}").write_text("99")
    if obstacle == "down":
        (tmp_path / "one.json").unlink()
    assert loader.run([new], None) == 1
    assert f"The cluster keeps {archives.NAME}, because it is on two." in capsys.readouterr().out
    _, kept = stored.archives(tmp_path / "images")
    assert kept.digest == workers.images("two")[archives.NAME] != old[archives.NAME]

    (tmp_path / f"one.{obstacle}").unlink()
    (tmp_path / "one.json").write_text(json.dumps(old))
    assert loader.run([new], None) == 0
    assert workers.images("one") == workers.images("two")


def test_an_image_that_a_worker_had_already_is_kept(
    workers: Workers, load: Callable[[Path], int], tmp_path: Path
) -> None:
    assert load(archive := archives.oci(tmp_path / "web.tar")) == 0
    stored.current(tmp_path / "images")[0].path.unlink()
    (tmp_path / "one.json").unlink()
    assert load(archive) == 1
    assert len(stored.current(tmp_path / "images")) == 1


def test_load_and_remove_wait_for_a_slow_containerd(
    workers: Workers, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    loader = workers.loader()
    (tmp_path / "one.slow").write_text("3")
    assert loader.run([str(archives.oci(tmp_path / "web.tar"))], None) == 0
    assert workers.images("one") == workers.images("two") != {}
    assert capsys.readouterr().out.count("waiting up to 90 s for one: containerd: ctr: context deadline") == 1
    (tmp_path / "two.slow").write_text("2")
    assert loader.remove([archives.NAME]) == 0
    assert workers.images("one") == workers.images("two") == {}


def test_an_image_is_removed_from_all_workers_at_once(
    workers: Workers, load: Callable[[Path], int], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert load(archives.oci(tmp_path / "web.tar")) == 0
    both, remove = threading.Barrier(2, timeout=30), nodes.remove

    def remove_together(worker: Worker, names: list[str]) -> None:
        both.wait()
        remove(worker, names)

    monkeypatch.setattr(nodes, "remove", remove_together)
    assert workers.loader().remove([archives.NAME]) == 0
    assert workers.images("one") == workers.images("two") == {}


def test_ctrl_c_ends_the_retries_of_a_removal(
    workers: Workers, load: Callable[[Path], int], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert load(archives.oci(tmp_path / "web.tar")) == 0
    (tmp_path / "one.slow").write_text("3")
    sleep, interrupted = time.sleep, []

    def interrupt_once(seconds: float) -> None:
        if not interrupted:
            interrupted.append(True)
            signal.pthread_kill(threading.main_thread().ident, signal.SIGINT)
        sleep(seconds)

    monkeypatch.setattr(delivery, "time", SimpleNamespace(sleep=interrupt_once, monotonic=time.monotonic))
    handler = signal.signal(signal.SIGINT, signal.default_int_handler)  # a run in the background has another
    try:
        with pytest.raises(KeyboardInterrupt):
            workers.loader().remove([archives.NAME])
    finally:
        signal.signal(signal.SIGINT, handler)
    assert archives.NAME in workers.images("one")
    assert len(stored.current(tmp_path / "images")) == 1


def test_an_image_stays_loaded_if_a_containerd_never_responds_to_its_removal(
    workers: Workers, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    loader = workers.loader(timeout=0)
    assert loader.run([str(archives.oci(tmp_path / "web.tar"))], None) == 0
    (tmp_path / "one.slow").write_text("99")
    assert loader.remove([archives.NAME]) == 1
    assert "see `hardway logs one containerd`" in capsys.readouterr().out
    assert len(stored.current(tmp_path / "images")) == 1


def test_a_worker_that_comes_later_catches_up(
    workers: Workers, load: Callable[[Path], int], tmp_path: Path
) -> None:
    one, two = "docker.io/library/web:1", "docker.io/library/web:2"
    for text, names in ((b"first", (one, two)), (b"second", (one,))):
        assert load(archives.oci(tmp_path / "web.tar", *names, text=text)) == 0
    expected = workers.images("one")
    (tmp_path / "late.json").write_text(json.dumps({two: expected[two]}))
    arrived: list[bool] = []
    catch = CatchUp(Worker("late", tmp_path / "late"), tmp_path / "images", lambda: bool(arrived))
    assert catch() == "waiting for the standard images"
    arrived.append(True)
    while catch() is not None:
        pass
    assert workers.images("late") == expected and workers.pinned("late") == expected.keys()
    (tmp_path / "late.json").unlink()
    assert catch() == "host late is not up"


def test_images_share_their_layers_until_the_last_is_removed(
    workers: Workers, load: Callable[[Path], int], tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    directory, content = tmp_path / "images", random.Random(1).randbytes(1_000_000)
    loader = workers.loader()
    one, two, other = (f"docker.io/library/{name}" for name in ("web:1", "web:2", "other:1"))
    assert load(archives.oci(tmp_path / "web.tar", one, two, text=content)) == 0
    assert loader.run([str(tmp_path / "web.tar")], other) == 0
    assert sum(path.stat().st_size for path in directory.rglob("*")) < 1.1 * len(content)
    digest = workers.images("one")[one]
    (tmp_path / "one.json").write_text(json.dumps({**workers.images("one"), "sha256:id": digest}))

    assert loader.remove(["web:1", "absent", "other:1"]) == 1
    assert "NOT REMOVED  docker.io/library/absent:latest: it is not loaded" in capsys.readouterr().out
    [left] = stored.current(directory)
    assert (left.references, left.pinned) == ((two,), (f"docker.io/library/web@{digest}",))
    assert set(workers.images("one")) == {two, *left.pinned, "sha256:id"}

    assert loader.remove(["web:2"]) == 0
    assert workers.images("one") == workers.images("two") == {} and not any(directory.iterdir())


def test_the_removal_of_one_name_gives_no_other_an_older_image(tmp_path: Path) -> None:
    directory = tmp_path / "images"
    loader = Loader(directory, cleanup.Workers([], set))
    one, two, latest = (f"docker.io/library/web:{tag}" for tag in ("1", "2", "latest"))
    with_rollback = [([one, latest], b"1"), ([two, latest], b"2"), ([latest], b"1")]
    for names, text in with_rollback:
        assert loader.run([str(archives.oci(tmp_path / "web.tar", *names, text=text))], None) == 0
    _, *others = stored.current(directory)
    assert loader.remove([one]) == 0
    assert stored.current(directory) == others


def test_an_archive_of_a_release_has_its_layers_inside(workers: Workers, tmp_path: Path) -> None:
    directory = tmp_path / "images"
    directory.mkdir()
    archives.oci(directory / "loaded-0123.tar", archives.NAME, "docker.io/library/web:2")
    catch = CatchUp(workers.controls[0], directory)
    while (lacking := catch()) is not None:
        assert lacking.startswith("importing")
    assert workers.loader().remove(["web:2"]) == 0
    [left] = stored.current(directory)
    assert left.references == (archives.NAME,) == tuple(workers.images("one")) == tuple(workers.pinned("one"))
    assert stored.layers(left) <= set((tmp_path / "one.blobs").read_text().split())
