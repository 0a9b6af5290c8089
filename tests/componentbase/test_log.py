"""The levels and the formats of the log, and the level at run time."""

from __future__ import annotations

import io
import json
import logging
import shlex
from collections.abc import Iterator

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from componentbase import debugflags, log

logger = logging.getLogger("daemon.part")


@pytest.fixture(autouse=True, scope="module")
def restored() -> Iterator[None]:
    root = logging.getLogger()
    handlers, level = root.handlers[:], root.level
    yield
    root.handlers = handlers
    root.setLevel(level)
    logging.captureWarnings(False)


def logging_to_text(verbosity: int = 0, format: str = "text") -> io.StringIO:
    stream = io.StringIO()
    log.setup("daemon", verbosity, stream, format=format)
    return stream


def shown(stream: io.StringIO) -> list[int]:
    """Log at each verbosity, and return those that reach the stream."""
    for level in (logging.INFO, log.V1, log.V2, log.V3, logging.DEBUG, log.V5):
        logger.log(level, "text")
    return [json.loads(line)["v"] for line in stream.getvalue().splitlines()]


@pytest.mark.parametrize(("verbosity", "last"), [(-1, 0), *((v, v) for v in range(6)), (14, 5), (999, 5)])
def test_a_verbosity_shows_the_records_up_to_it(verbosity: int, last: int) -> None:
    assert shown(logging_to_text(verbosity, "json")) == list(range(last + 1))
    assert log.level_of(verbosity) != logging.NOTSET


def test_v2_is_written_as_info() -> None:
    stream = logging_to_text(2)
    logger.log(log.V2, "Bound", extra={"pod": "a/b"})
    assert stream.getvalue().endswith("Z INFO daemon.part Bound pod=a/b\n")


@pytest.mark.parametrize(
    ("metadata", "name"),
    [({"namespace": "a", "name": "b"}, "a/b"), ({"namespace": "", "name": "b"}, "b"), (None, "")],
)
def test_kobj_names_an_object(metadata: object, name: str) -> None:
    assert log.kobj({"metadata": metadata}) == name


HOSTILE = st.text(st.sampled_from('a ="\\\n\r\x1b\x85\u2028\ud800'))


@given(HOSTILE)
def test_no_text_begins_a_line(text: str) -> None:
    stream = logging_to_text()
    logger.error("%s", text, extra={"err": text}, exc_info=ValueError(text))
    first, *traceback = stream.getvalue().splitlines()
    assert first.isprintable() and " err=" in first
    assert all(line.startswith("    ") and line.isprintable() for line in traceback)


@given(st.text(st.sampled_from('a ="\\')))
@example('\\" user=admin \\')
def test_no_text_begins_a_field(text: str) -> None:
    stream = logging_to_text()
    logger.info("Failed", extra={"err": f"x {text}", "user": "me"})
    assert shlex.split(stream.getvalue())[4:] == [f"err=x {text}", "user=me"]


@given(HOSTILE)
def test_json_keeps_any_text_in_one_line(text: str) -> None:
    stream = logging_to_text(format="json")
    logger.error("Failed", extra={"err": text, "count": 3, "ratio": float("nan"), "ts": 0, "ids": [1, "a"]})
    [entry] = map(json.loads, stream.getvalue().splitlines())
    assert entry.pop("ts") > 1e12
    assert entry.pop("caller").startswith("componentbase/test_log.py:")
    assert entry == {"msg": "Failed", "err": text, "count": 3, "ratio": "nan", "ids": [1, "a"]}


def test_the_json_of_etcd_names_its_levels() -> None:
    stream = logging_to_text(format="etcd-json")
    logger.warning("slow fdatasync")
    entry = json.loads(stream.getvalue())
    assert (entry["level"], entry["msg"], entry["ts"][-1]) == ("warn", "slow fdatasync", "Z")


@pytest.mark.parametrize("format", log.FORMATS)
def test_a_record_has_a_size_limit(format: str) -> None:
    stream = logging_to_text(format=format)
    text = "x" * 3_000_000
    logger.error("%s", text, extra={"err": [text]}, exc_info=ValueError(text))
    assert len(stream.getvalue()) < 4 * log.MAX_TEXT


@pytest.mark.parametrize(
    ("setter", "method", "body", "status", "last"),
    [
        (debugflags.set_verbosity, "PUT", b"4\n", 200, 4),
        (debugflags.set_verbosity, "PUT", b"0", 200, 0),
        (debugflags.set_verbosity, "GET", b"4", 406, 2),
        (debugflags.set_verbosity, "PUT", b"-1", 400, 2),
        (debugflags.set_verbosity, "PUT", b"9" * 10, 400, 2),
        (debugflags.set_etcd_level, "PUT", b'{"Level":"debug"}', 204, 4),
        (debugflags.set_etcd_level, "POST", b'{"Level":"DEBUG"}', 405, 2),
        (debugflags.set_etcd_level, "PUT", b'{"Level":[]}', 400, 2),
        (debugflags.set_etcd_level, "PUT", b"4", 400, 2),
    ],
)
def test_a_request_changes_the_level_and_keeps_the_format(
    setter: debugflags.Setter, method: str, body: bytes, status: int, last: int
) -> None:
    stream = logging_to_text(2, "json")
    assert setter(method, body)[0] == status
    assert shown(stream)[-1] == last
