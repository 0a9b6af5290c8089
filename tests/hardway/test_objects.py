"""A test creates, changes, awaits and deletes objects."""

from __future__ import annotations

import contextlib
import os
import signal
import socket
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from componentbase.ports import Reservation
from hardway.testing import ApiError, Died, Namespace, eventually, start, waiting
from hardway.testing.controlplane.files import RunDirectory
from tests.hardway.crd import CRD

MAP = {"apiVersion": "v1", "kind": "ConfigMap"}
WIDGET = {"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "w"}}


def test_the_life_of_an_object(hardway: Namespace) -> None:
    made = hardway.create({**MAP, "metadata": {"name": "a", "finalizers": ["example.com/hold"]}})
    with pytest.raises(ApiError, match="already exists"):
        hardway.create({**MAP, "metadata": {"name": "a"}})
    assert hardway.patch("v1", "ConfigMap", "a", {"data": {"k": "1"}})["data"] == {"k": "1"}
    assert hardway.patch(made, [{"op": "replace", "path": "/data/k", "value": "2"}])["data"] == {"k": "2"}
    assert hardway.wait_for(made, {"data": {"k": "2"}}) == hardway.get(made)
    hardway.delete("v1", "ConfigMap", "a")
    with pytest.raises(TimeoutError, match=r"ConfigMap a .*example.com/hold"):
        hardway.wait_gone(made, seconds=0)
    hardway.patch(made, {"metadata": {"finalizers": None}})
    hardway.wait_gone(made)


def test_generated_names_labels_and_paths_as_text(hardway: Namespace, tmp_path: Path) -> None:
    (tmp_path / "a b.yaml").write_text("{apiVersion: v1, kind: ConfigMap, metadata: {generateName: a-}}")
    (first,) = hardway.apply(str(tmp_path / "a b.yaml"))
    second = hardway.create({**MAP, "metadata": {"generateName": "a-", "labels": {"mine": "yes"}}})
    assert first["metadata"]["name"] != second["metadata"]["name"]
    assert hardway.list("v1", "ConfigMap", {"mine": "yes"}) == [second]
    assert hardway.list("v1", "ConfigMap", "!mine") == [first]
    with pytest.raises(FileNotFoundError, match=r"none\.yaml"):
        hardway.apply("none.yaml")


@pytest.mark.parametrize("subresources", ["", "    subresources: {status: {}}\n"])
def test_a_status_is_set_and_awaited(hardway: Namespace, subresources: str) -> None:
    plural = "gauges" if subresources else "dials"
    kind = plural[:-1].title()
    crd = (CRD + subresources).replace("widgets", plural).replace("Widget", kind)
    _, made = hardway.apply([crd, {**WIDGET, "kind": kind}])
    hardway.set_status(made, {"conditions": [{"type": "Ready", "status": "False"}]})
    assert hardway.wait_for(made, "Ready=False")
    with pytest.raises(TimeoutError, match=f'{kind} w {{"status": {{"conditions'):
        hardway.wait_for(made, "Ready", seconds=0)


@pytest.mark.parametrize("which", [("v1", "ConfigMap"), ("a",), (None,), ([],), ({**MAP, "metadata": {}},)])
def test_a_half_named_object_deletes_nothing(hardway: Namespace, which: tuple[Any, ...]) -> None:
    kept = hardway.create({**MAP, "metadata": {"name": "a"}})
    with pytest.raises((TypeError, ValueError), match="name"):
        hardway.delete(*which)
    assert hardway.get(kept) == kept


class ForeignError(Exception):
    def __init__(self, status: object) -> None:
        self.status = status


@pytest.mark.parametrize(
    ("error", "waits"),
    [
        (ApiError(404, {}), True),
        (ForeignError(404), True),
        (ForeignError(SimpleNamespace(code=404)), True),
        (KeyError("status"), True),
        (IndexError(), True),
        (TypeError("'NoneType' object is not subscriptable"), True),
        (ApiError(403, {}), False),
        (TypeError("takes 3 arguments"), False),
        (AssertionError(), False),
    ],
)
def test_a_wait_goes_on_only_while_something_is_missing(error: Exception, waits: bool) -> None:
    def look() -> None:
        raise error

    with pytest.raises(TimeoutError if waits else type(error)) as raised:
        eventually(look, 0)
    assert error in (raised.value, raised.value.__cause__)


def test_a_failed_wait_shows_the_last_value() -> None:
    with pytest.raises(TimeoutError, match=r"timed out after 0 s: the last value was \[\]"):
        eventually(list, 0)


@pytest.mark.parametrize(
    ("wanted", "holds"),
    [
        ("Ready", True),
        ("Ready=false", False),
        ("Old", False),
        ("Other", False),
        ({"status": {"conditions": [{"type": "Old"}]}}, True),
        ({"status": {"conditions": []}}, False),
        ({"spec": {"gone": None}}, True),
        ({"metadata": {"generation": 3}}, False),
        (lambda obj: obj["metadata"]["generation"] == 2, True),
    ],
)
def test_what_an_object_can_be_awaited_for(wanted: Any, holds: bool) -> None:
    conditions = [
        {"type": "Ready", "status": "True"},
        {"type": "Old", "status": "True", "observedGeneration": 1},
    ]
    assert (
        waiting.holds({"metadata": {"generation": 2}, "status": {"conditions": conditions}}, wanted) is holds
    )


@pytest.mark.slow
def test_a_dead_daemon_fails_a_wait_with_its_log() -> None:
    cluster = start()
    try:
        running = RunDirectory(cluster.folder).running()
        assert running is not None
        with (cluster.folder / "controllers.log").open("a") as log:
            log.write("last words\n")
        os.kill(running.steered[0], signal.SIGKILL)
        with pytest.raises(Died, match=r"(?s)controllers of the test API was killed by signal 9.*last words"):
            eventually(bool)
    finally:
        cluster.close()


def test_a_reserved_port_is_only_for_a_server_that_names_it() -> None:
    with contextlib.closing(Reservation()) as held:
        with socket.socket() as other, pytest.raises(OSError, match="in use"):
            other.bind(("127.0.0.1", held.port))
        with socket.create_server(("127.0.0.1", held.port)) as server:
            socket.create_connection(server.getsockname()).close()
