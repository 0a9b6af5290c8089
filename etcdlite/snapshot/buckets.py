"""Translates between the tables of our database and the buckets of etcd's (upstream: server/storage/schema).

Both keep one KeyValue for each change, sorted by revision. So a translation works row by row.

    table        bucket       in etcd
    key          key          the key is `main_sub`; the KeyValue of a delete has no revision
    meta         meta         the current revision is not stored: it is that of the last change
    lease        lease        the value is a message
    auth         auth         other names
    auth_user    authUsers    the key is always the name, however long it is
    auth_role    authRoles    the same
    v2           etcdlite_v2  unknown: etcd keeps the bucket, and never reads it

Members and their alarms are left out both ways, because a restore founds a new cluster.

From 3.6 on, etcd notes a storage version in `meta`, and refuses one that is newer than itself. We write none.
Then etcd 3.6 and 3.7 take the file for one of 3.5, and upgrade it: the buckets are the same.
"""

from __future__ import annotations

import re
import struct
from collections.abc import Generator, Iterable, Iterator
from typing import Final

from etcdlite.auth import store as auth
from etcdlite.bbolt.pages import Malformed, Row
from etcdlite.bbolt.reader import Reader
from etcdlite.bbolt.writer import Buckets
from etcdlite.lease.lessor import MAX_TTL
from etcdlite.mvcc import revision as revisions
from etcdlite.mvcc.backend import MAX_KEY_BYTES, TOMBSTONE, Content, Meta, TableRow
from etcdlite.pb import etcdfiles_pb2
from etcdlite.pb.auth_pb2 import Role, User
from etcdlite.pb.kv_pb2 import KeyValue
from etcdlite.v2.errors import V2Error
from etcdlite.v2.tree import Tree
from etcdlite.version import API_VERSION

KEYS: Final = b"key"
META: Final = b"meta"
MEMBERS: Final = b"members"
_LEASES: Final = b"lease"
_AUTH: Final = b"auth"
_USERS: Final = b"authUsers"
_ROLES: Final = b"authRoles"
_V2: Final = b"etcdlite_v2"
_OF_THE_OLD_CLUSTER: Final = (b"alarm", b"cluster", MEMBERS, b"members_removed")
_KNOWN: Final = frozenset({KEYS, META, _LEASES, _AUTH, _USERS, _ROLES, _V2, *_OF_THE_OLD_CLUSTER})

_COMPACTION_BEGUN: Final = b"scheduledCompactRev"
_COMPACTION_FINISHED: Final = b"finishedCompactRev"
_STORAGE_VERSION: Final = b"storageVersion"
_AUTH_ENABLED: Final = b"authEnabled"
_AUTH_REVISION: Final = b"authRevision"
_REVISION: Final = struct.Struct(">qcq")


def _revision_key(main: int, sub: int = 0) -> bytes:
    return _REVISION.pack(main, b"_", sub)


def parse_revision(key: bytes) -> revisions.Revision:
    """The revision in one of etcd's keys. Raises Malformed."""
    if len(key) >= _REVISION.size and key[_REVISION.size :] in (b"", TOMBSTONE):
        main, separator, sub = _REVISION.unpack_from(key)
        if separator == b"_" and main >= 0 and 0 <= sub < 1 << revisions.SUB_BITS:
            return revisions.revision(main, sub)
    raise Malformed(f"{key[:32].hex()} is not a revision")


def is_tombstone(key: bytes) -> bool:
    """True if one of etcd's keys stands for a deletion."""
    return len(key) > _REVISION.size


def _uint64(number: int) -> bytes:
    return number.to_bytes(8, "big")


# -- from our tables to etcd's buckets


def to_etcd(content: Content) -> Buckets:
    """The buckets for a state of our database. Reading them raises DatabaseDamaged."""
    settings = dict(content.rows("auth"))
    buckets: dict[bytes, Iterable[Row]] = {
        KEYS: _export_changes(content),
        META: sorted(_export_meta(content.meta)),
        _LEASES: _export_leases(content),
        _AUTH: [
            (_AUTH_ENABLED, settings.get(auth.ENABLED_ROW, b"\0")),
            (_AUTH_REVISION, settings.get(auth.REVISION_ROW, _uint64(1))),
        ],
        _USERS: sorted((User.FromString(user).name, user) for _, user in content.rows("auth_user")),
        _ROLES: sorted((Role.FromString(role).name, role) for _, role in content.rows("auth_role")),
    }
    for name in _OF_THE_OLD_CLUSTER:
        buckets[name] = ()  # etcd's restore expects that they exist
    if "v2" in content.tables:
        buckets[_V2] = content.rows("v2")
    return buckets


def _export_changes(content: Content) -> Iterator[Row]:
    main = 1
    for key, value in content.rows("key"):
        at = revisions.from_key(key)
        main = revisions.main_of(at)
        etcd_key = _revision_key(main, revisions.sub_of(at))
        if len(key) > revisions.KEY_BYTES:
            deleted = KeyValue(key=KeyValue.FromString(value).key)
            yield etcd_key + TOMBSTONE, deleted.SerializeToString()
        else:
            yield etcd_key, value
    if main < content.meta.revision:
        # No change has the current revision. `etcdutl --bump-revision` records one with an empty row too.
        yield _revision_key(content.meta.revision), b""


def _export_meta(meta: Meta) -> Iterator[Row]:
    yield b"consistent_index", _uint64(meta.applied_index)
    yield b"term", _uint64(meta.applied_term)
    if meta.compacted:
        yield _COMPACTION_BEGUN, _revision_key(meta.compacted)
    if meta.compacted_physically:
        yield _COMPACTION_FINISHED, _revision_key(meta.compacted_physically)


def _export_leases(content: Content) -> Iterator[Row]:
    for key, value in content.rows("lease"):
        lease_id = int.from_bytes(key, "big", signed=True)
        ttl = int.from_bytes(value[:8], "big")
        yield key, etcdfiles_pb2.Lease(id=lease_id, ttl=ttl).SerializeToString()


# -- from etcd's buckets to our tables


def check_names(database: Reader) -> None:
    """Refuse the database of another program, and data that a translation would drop. Raises Malformed."""
    if KEYS not in database.buckets or META not in database.buckets:
        raise Malformed("it is a bbolt database, but not one of etcd")
    for name in database.buckets:
        if name not in _KNOWN and any(database.rows(name)):
            raise Malformed(f"its bucket {name[:64].decode(errors='replace')!r} is not supported")
    version = storage_version(database)
    if _major_and_minor(version) > _major_and_minor(API_VERSION):
        raise Malformed(f"its storage version {version!r} is newer than {API_VERSION}, and is not supported")


def storage_version(database: Reader) -> str:
    """The version of etcd that has written the database; "" before 3.6. Raises Malformed."""
    return dict(database.rows(META)).get(_STORAGE_VERSION, b"")[:32].decode(errors="replace")


def _major_and_minor(version: str) -> list[int]:
    return [int(number) for number in re.findall("[0-9]+", version)[:2]]


def from_etcd(database: Reader) -> Iterator[TableRow]:
    """All rows of our database. Raises Malformed, DecodeError, UnicodeDecodeError.

    bbolt has no checksums of values. So each is decoded here, and none can stop a member later.
    """
    check_names(database)
    last_change = yield from _import_changes(database)
    yield from _import_meta(database, last_change).rows()
    yield from _import_leases(database)
    yield from _import_auth(database)
    yield from _import_v2(database)


def _import_changes(database: Reader) -> Generator[TableRow, None, int]:
    """Returns the revision of the last change."""
    main = 1
    for key, value in database.rows(KEYS):
        at = parse_revision(key)
        main = revisions.main_of(at)
        if not value:  # it only records a bumped revision
            continue
        change = KeyValue.FromString(value)
        if change.key and is_tombstone(key):
            deleted = KeyValue(key=change.key, mod_revision=main)
            yield "key", revisions.to_key(at) + TOMBSTONE, deleted.SerializeToString()
        elif change.key and change.version > 0 and 0 < change.create_revision <= change.mod_revision == main:
            yield "key", revisions.to_key(at), value
        else:
            raise Malformed(f"the change at revision {main} is damaged")
    return main


def _import_meta(database: Reader, last_change: int) -> Meta:
    stored = dict(database.rows(META))
    never = _revision_key(0)
    begun = revisions.main_of(parse_revision(stored.get(_COMPACTION_BEGUN, never)))
    finished = revisions.main_of(parse_revision(stored.get(_COMPACTION_FINISHED, never)))
    compacted = max(begun, finished)
    # If the last change was a delete, a compaction may have removed it. The revision must not go back.
    return Meta(revision=max(last_change, compacted), compacted=compacted, compacted_physically=finished)


def _import_leases(database: Reader) -> Iterator[TableRow]:
    for key, value in database.rows(_LEASES):
        lease = etcdfiles_pb2.Lease.FromString(value)
        if key != lease.id.to_bytes(8, "big", signed=True) or not 0 <= lease.ttl <= MAX_TTL:
            raise Malformed(f"the lease {key[:8].hex()} is damaged")
        yield "lease", key, _uint64(lease.ttl) + _uint64(0)  # no entry of the new log has renewed it


def _import_auth(database: Reader) -> Iterator[TableRow]:
    for key, value in database.rows(_AUTH):
        if key == _AUTH_REVISION and len(value) == 8:
            yield "auth", auth.REVISION_ROW, max(value, _uint64(1))  # 0 stands for an anonymous caller
        elif (key, value) == (_AUTH_ENABLED, b"\1"):
            yield "auth", auth.ENABLED_ROW, value
        elif (key, value) != (_AUTH_ENABLED, b"\0"):  # damage must not turn authentication off
            raise Malformed("the settings of authentication are damaged")
    for name, value in database.rows(_USERS):
        user = User.FromString(value)
        if user.name != name or not user.password.isascii():
            raise Malformed("a user is damaged")
        yield "auth_user", auth.row_of(name.decode()), value
    for name, value in database.rows(_ROLES):
        if Role.FromString(value).name != name:
            raise Malformed("a role is damaged")
        yield "auth_role", auth.row_of(name.decode()), value


def _import_v2(database: Reader) -> Iterator[TableRow]:
    try:
        Tree(lambda row, value: None).restore(database.rows(_V2))
    except (ValueError, LookupError, TypeError, AttributeError, AssertionError, V2Error) as error:
        raise Malformed("the v2 keys are damaged") from error
    for key, value in database.rows(_V2):
        if len(key) > MAX_KEY_BYTES:
            raise Malformed("the v2 keys are damaged")
        yield "v2", key, value
