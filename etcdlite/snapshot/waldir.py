"""`--wal-dir`: the log lies outside the data directory, often on a disk of its own.

A log and a database fit only each other. Apart, one of them can be missing because its disk is not mounted,
or be left over from another member. The ids in the log do not show that, since equal flags give equal ids.
So both directories get the same random token:

    DATA/member/wal-dir.json    the token, and where the log was last
    WAL/owner                   the token

Both appear at the first start with the flag, once the log has been accepted. So a log can still be moved by
hand, as with etcd.
"""

from __future__ import annotations

import json
import secrets
import shutil
from pathlib import Path
from typing import Final, NamedTuple

from apimachinery import atomicfile, strictpath
from etcdlite.consensus.engine import WAL_FOLDER
from etcdlite.consensus.errors import ConfigurationError
from etcdlite.wal.disk import PosixDisk
from etcdlite.wal.segments import is_segment

RECORD: Final = "member/wal-dir.json"
_OWNER: Final = "owner"
_VERSION: Final = 1


class _Record(NamedTuple):
    token: str
    path: Path


def chosen(data_dir: Path, flag: str) -> Path | None:
    """The directory that the flag names; None for the usual one. Raises ConfigurationError."""
    if not flag or Path(flag).resolve() == (data_dir / WAL_FOLDER).resolve():
        return None
    if data_dir.resolve().is_relative_to(Path(flag).resolve()):
        raise ConfigurationError(
            f"--wal-dir {flag} must be a directory of its own, without the data directory"
        )
    if Path(flag).resolve().is_relative_to((data_dir / "member").resolve()):
        raise ConfigurationError(f"--wal-dir {flag} must lie outside {data_dir / 'member'}")
    return Path(flag).absolute()


def has_log(folder: Path) -> bool:
    return any(map(is_segment, PosixDisk(folder).list(".")))


def check_owner(data_dir: Path, folder: Path) -> None:
    """Refuse a folder that lacks this member's log, or has another. Raises ConfigurationError."""
    record = _read_record(data_dir)
    if not has_log(folder):
        if record is not None:
            raise ConfigurationError(
                f"{folder} has no log, and that of {data_dir} was last in {record.path}:"
                " check --wal-dir, and whether its disk is mounted"
            )
        return
    if token := _read_token(folder):
        is_own = record is not None and token == record.token
    else:  # `bind` writes the token last
        is_own = record is None or record.path.resolve() == folder.resolve()
    if not is_own:
        raise foreign(data_dir, folder)


def foreign(data_dir: Path, folder: Path) -> ConfigurationError:
    return ConfigurationError(
        f"{folder} has the log of another data directory than {data_dir}: check --wal-dir and --data-dir."
        " A new or restored member needs an empty --wal-dir"
    )


def check_unused(folder: Path, *expected: str) -> None:
    """Refuse a folder for a new log if it has other than the expected files. Raises ConfigurationError."""
    harmless = ("lost+found", _OWNER, "*.wal.tmp", ".*.wal.*.tmp", *expected)
    for name in PosixDisk(folder).list("."):
        if not any(map(Path(name).match, harmless)):
            raise ConfigurationError(f"--wal-dir {folder} has {name!r}: a new log needs an empty directory")


def bind(data_dir: Path, wal_dir: Path | None) -> None:
    """Give both directories their token, and record where the log is now. Raises OSError."""
    record = _read_record(data_dir)
    if record is None and wal_dir is None:
        return
    folder = (wal_dir or data_dir / WAL_FOLDER).absolute()
    token = record.token if record else secrets.token_hex(16)
    if record != (token, folder):
        content = {"version": _VERSION, "token": token, "path": str(folder)}
        atomicfile.write(data_dir / RECORD, json.dumps(content).encode(), atomicfile.PRIVATE)
    if _read_token(folder) != token:
        atomicfile.write(folder / _OWNER, token.encode(), atomicfile.PRIVATE)


def last_place(data_dir: Path) -> Path:
    """The folder of a data directory's log, for tools without the flag. Raises ConfigurationError."""
    record = _read_record(data_dir)
    return record.path if record else data_dir / WAL_FOLDER


def is_copy(data_dir: Path, wal_dir: Path) -> bool:
    """True if all that `wal_dir` has of a log comes from an interrupted `move_log`."""
    for name in filter(is_segment, PosixDisk(wal_dir).list(".")):
        original = data_dir / WAL_FOLDER / name
        if not strictpath.exists(original) or original.read_bytes() != (wal_dir / name).read_bytes():
            return False
    return True


def move_log(data_dir: Path, wal_dir: Path) -> None:
    """Move the log of a restore. The original counts until one rename removes it. Raises OSError."""
    original = data_dir / WAL_FOLDER
    for segment in sorted(strictpath.glob(original, "*.wal")):
        atomicfile.write(wal_dir / segment.name, segment.read_bytes(), atomicfile.PRIVATE)
    moved = original.rename(original.with_suffix(".moved"))
    atomicfile.sync_folder(original.parent)
    shutil.rmtree(moved)


def _read_token(folder: Path) -> str:
    try:
        return (folder / _OWNER).read_text(errors="replace")
    except FileNotFoundError:
        return ""


def _read_record(data_dir: Path) -> _Record | None:
    path = data_dir / RECORD
    try:
        content = json.loads(path.read_bytes())
        if content["version"] != _VERSION:
            raise ConfigurationError(f"{path} has the version {content['version']}, which is not supported")
        return _Record(content["token"], Path(content["path"]))
    except FileNotFoundError:
        return None
    except (ValueError, KeyError, TypeError) as error:
        raise ConfigurationError(f"{path} is damaged: {error}") from error
