"""`--config-file` and `--log-outputs`."""

from __future__ import annotations

import asyncio
import codecs
import json
import logging
import socket
from pathlib import Path

import pytest
from hypothesis import given, strategies

from componentbase.flags import FlagError, Values
from etcdlite import app, logoutputs
from etcdlite.client import EtcdClient
from tests.etcdlite.server.members import member
from tests.support.ports import free_port


def read(folder: Path, content: str | bytes, *flags: str, **environ: str) -> Values:
    (folder / "etcd.yaml").write_bytes(content.encode() if isinstance(content, str) else content)
    return app.read_flags([f"--config-file={folder / 'etcd.yaml'}", *flags], environ)


@pytest.mark.parametrize(
    ("content", "flags"),
    [
        ("", ""),
        ("wal-dir:\ncors:\npeer-transport-security:\nlog-outputs: []", ""),
        ("name: 007", "--name=007"),
        ("proxy: off\nenable-v2: yes", "--enable-v2"),
        ("listen-peer-urls: 'http://a:1,http://b:2'", "--listen-peer-urls=http://a:1,http://b:2"),
        ("log-outputs: [stdout, /var/log/etcd]", "--log-outputs=stdout,/var/log/etcd"),
        ("auto-compaction-retention: 1", "--auto-compaction-retention=1"),
        ("grpc-keepalive-interval: 3000000000", "--grpc-keepalive-interval=3s"),
        ("grpc-keepalive-interval: 3s", "--grpc-keepalive-interval=3s"),
        ("client-transport-security: {cert-file: a, auto-tls: true}", "--cert-file=a --auto-tls"),
        ("peer-transport-security: {allowed-cn: [a, b]}", "--peer-cert-allowed-cn=a,b"),
        (codecs.BOM_UTF16_LE + "name: a\r\n".encode("utf-16-le"), "--name=a"),
    ],
)
def test_a_file_equals_its_flags(content: str | bytes, flags: str, tmp_path: Path) -> None:
    assert read(tmp_path, content).as_dict() == app.read_flags(flags.split(), {}).as_dict()


@pytest.mark.parametrize(
    ("content", "message"),
    [
        ("name: a\nelection-timeout: soon", r"etcd.yaml:2: election-timeout: invalid argument"),
        ("discovery-srv: example.test", "--discovery-srv is not supported"),
        ("discovery-config: {token: a}", "--discovery-token is not supported"),
        ("feature-gates: PriorityRequest=true", "PriorityRequest cannot be set to true"),
        ("v2-deprecation: write-only-drop-data", "--v2-deprecation is not supported"),
        ("name: {a: b}", "must be one value"),
        ("peer-transport-security: yes", "must be a mapping"),
        ("ETCD_NAME=a", "must be a mapping"),
    ],
)
def test_a_mistake_is_named(content: str, message: str, tmp_path: Path) -> None:
    with pytest.raises(FlagError, match=message):
        read(tmp_path, content)


def test_what_has_no_effect_is_named(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    values = read(tmp_path, "datadir: a\nmax-wals: 3", "--name=b", ETCD_DATA_DIR="c")
    assert (values.name, values.data_dir) == ("default", "")
    said = capsys.readouterr().err
    for part in ("did you mean data-dir?", "--max-wals has no", "--name has no", "--data-dir has no"):
        assert part in said


def test_the_last_of_a_repeated_key_counts(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert read(tmp_path, "name: a\nname: b").name == "b"
    assert "etcd.yaml:2: name: appears twice, first in line 1" in capsys.readouterr().err


def write_log(folder: Path, settings: str, records: list[tuple[int, str]]) -> str:
    """Log the records with these settings. Returns the content of the log file."""
    values = read(folder, f"log-outputs: [{folder}/etcd.log]\n{settings}")
    with pytest.MonkeyPatch.context() as patch:
        root = logging.RootLogger(logging.INFO)
        patch.setattr(logging, "root", root)
        logoutputs.setup(values)
    for level, text in records:
        root.log(level, text)
    for handler in root.handlers:
        handler.close()
    return (folder / "etcd.log").read_text()


@pytest.mark.parametrize(
    ("settings", "lines"), [("", 2), ("debug: true", 3), ("log-level: panic", 1), ("log-level: fatal", 1)]
)
def test_log_levels(settings: str, lines: int, tmp_path: Path) -> None:
    records = [(level, "text") for level in (logging.DEBUG, logging.ERROR, logging.CRITICAL)]
    assert len(write_log(tmp_path, settings, records).splitlines()) == lines


def test_a_full_log_is_rotated(tmp_path: Path) -> None:
    (tmp_path / "etcd.log").write_bytes(bytes(1 << 20))
    (tmp_path / "etcd-2020-01-01T00-00-00.000.log").touch()
    rotation = '{"MaxSize": 1, "maxbackups": 1, "compress": true}'
    settings = f"enable-log-rotation: true\nlog-rotation-config-json: '{rotation}'"
    assert write_log(tmp_path, settings, [(logging.INFO, "text")]).endswith("text\n")
    assert [path.suffix for path in tmp_path.glob("etcd-*")] == [".gz"]


def test_the_default_rotation_can_be_written_out(tmp_path: Path) -> None:
    rotation = '{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}'
    settings = f"enable-log-rotation: true\nlog-rotation-config-json: '{rotation}'"
    assert write_log(tmp_path, settings, [(logging.INFO, "text")]).endswith("text\n")


@pytest.mark.parametrize("rotation", ["{", "[]", '{"maxsize": "1"}', '{"maxage": -1}', '{"compress": 1}'])
def test_a_wrong_rotation_is_refused(rotation: str, tmp_path: Path) -> None:
    with pytest.raises(FlagError, match="--log-rotation-config-json"):
        write_log(tmp_path, f"enable-log-rotation: true\nlog-rotation-config-json: '{rotation}'", [])


KEYS = strategies.sampled_from(["name", "pre-vote", "log-outputs", "peer-transport-security", "allowed-cn"])
VALUES = strategies.recursive(
    strategies.none() | strategies.booleans() | strategies.integers() | strategies.text(max_size=3),
    lambda inner: strategies.lists(inner, max_size=2) | strategies.dictionaries(KEYS, inner, max_size=2),
)


@pytest.mark.slow
@given(content=strategies.dictionaries(KEYS, VALUES))
def test_any_content_is_read_or_refused(content: object, tmp_path_factory: pytest.TempPathFactory) -> None:
    try:
        assert read(tmp_path_factory.getbasetemp(), json.dumps(content)).config_file == ""
    except FlagError as error:
        assert "etcd.yaml:1: " in str(error)


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["etcdlite", pytest.param("etcd", marks=pytest.mark.needs("etcd>=3.5"))])
def test_a_member_starts_from_a_file(kind: str, tmp_path: Path) -> None:
    one = member(kind, tmp_path)
    (tmp_path / "etcd.yaml").write_text(
        f"data-dir: {tmp_path}/data\nwal-dir: {tmp_path}/data/wal\nlog-outputs: [{tmp_path}/etcd.log]\n"
        f"listen-client-urls: {one.client_url}\nadvertise-client-urls: {one.client_url}\n"
        f"listen-peer-urls: http://127.0.0.1:{free_port()}\nno-such-key: 1\n"
    )
    one.command.append(f"--config-file={tmp_path}/etcd.yaml")

    async def put() -> int:
        async with EtcdClient([one.client_url], timeout=60) as client:
            return (await client.put(b"k", b"v")).header.revision

    one.start()
    try:
        one.wait_ready()
        assert asyncio.run(put()) == 2
    finally:
        one.kill()
    assert list(tmp_path.glob("data/wal/*.wal"))
    assert not (tmp_path / "m0").exists(), "the file replaces the flags"
    assert "ready to serve client requests" in (tmp_path / "etcd.log").read_text()


def test_the_journal_gets_a_record_or_else_stderr(
    short_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    handler = logoutputs.JournalHandler(short_path / "socket")
    record = logging.makeLogRecord({"msg": "a\nPRIORITY=0", "levelno": logging.WARNING})
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as journal:
        journal.bind(str(short_path / "socket"))
        handler.emit(record)
        fields, _, message = journal.recv(1000).partition(b"MESSAGE\n")
    assert fields == b"PRIORITY=4\nSYSLOG_IDENTIFIER=etcd\n"
    assert message == (12).to_bytes(8, "little") + b"a\nPRIORITY=0\n"
    handler.emit(record)
    handler.close()
    assert capsys.readouterr().err == "a\nPRIORITY=0\n"
