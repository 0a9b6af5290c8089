"""`hardway etcd snapshot serve` shows a snapshot read-only, and leaves nothing behind."""

from __future__ import annotations

import contextlib
import io
import os
import shlex
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from componentbase import interrupts
from deploy.access.api import Api, APIError
from deploy.etcdtools.serve import serve
from tests.etcdlite.snapshot.files import write_snapshot

pytestmark = pytest.mark.medium
SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


class User(io.StringIO):
    """Reads the output. Once it has the kubeconfig, it tries the API and then sends SIGHUP."""

    codes: tuple[int, ...] = ()
    kubeconfig = Path()

    def flush(self) -> None:
        if "export" not in self.getvalue() or self.codes:
            return
        self.kubeconfig = Path(shlex.split(self.getvalue().rpartition("=")[2])[0])
        with contextlib.closing(Api.from_kubeconfig(self.kubeconfig)) as api:
            assert api.get("/api/v1/namespaces")["items"] == []
            with pytest.raises(APIError) as refusal:
                api.request("POST", "/api/v1/namespaces", {"metadata": {"name": "new"}})
        self.codes = (refusal.value.code,)
        signal.raise_signal(signal.SIGHUP)


@pytest.fixture
def snapshot(tmp_path: Path) -> Iterator[Path]:
    handlers = {number: signal.signal(number, lambda *_: pytest.fail("not handled")) for number in SIGNALS}
    yield write_snapshot(tmp_path / "snapshot")
    for number, handler in handlers.items():
        signal.signal(number, handler)


def children() -> set[str]:
    return set(Path(f"/proc/self/task/{os.getpid()}/children").read_text().split())


def test_a_snapshot_without_a_cluster_is_served_with_a_warning(
    snapshot: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("ETCD_DATA_DIR", "/of/the/users/etcd")
    before = children()
    with interrupts.like_ctrl_c(), contextlib.redirect_stdout(user := User()):
        serve(snapshot, None, skip_hash_check=False)
    warning, serving, _ = user.getvalue().splitlines()
    assert "no cluster data under /registry" in warning and serving.startswith(
        "Serving revision 4, read-only"
    )
    assert user.codes[0] in (403, 405) and not user.kubeconfig.parent.exists() and children() == before
