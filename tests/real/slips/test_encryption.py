"""A slip in the encryption file loses no data: not at a reload, and not at an upgrade from 0.3.0."""

from __future__ import annotations

import asyncio
import base64
from collections.abc import Iterator
from pathlib import Path

import pytest

from apiserver import encryptionconfig
from apiserver.app import key_transformer
from apiserver.storage import transform
from apiserver.storage.etcd import EtcdStore
from etcdlite.client import EtcdClient
from tests.apiserver.harness import harness
from tests.apiserver.reloading import change
from tests.etcdlite.server import members
from tests.real.slips import files
from tests.real.slips.files import FILES, KEY

SECRETS = "/api/v1/namespaces/default/secrets"
STORAGE_KEY = "/registry/secrets/default/s"
SECRET = b'{"metadata":{"name":"s","namespace":"default"},"type":"Opaque","data":{"a":"Yg=="}}'


@pytest.fixture
def etcd(tmp_path: Path) -> Iterator[str]:
    with members.serving("etcdlite", tmp_path / "store") as url:
        yield url


def with_key_name(name: str) -> transform.Transformer:
    key = transform.AesCbc(name, base64.b64decode(KEY))
    return transform.Transformer(key, [key], plain_readable=False)


@pytest.mark.slow
@pytest.mark.parametrize("before", [transform.PLAIN, with_key_name("")], ids=["plain", "unnamed key"])
def test_the_upgrade_step_encrypts_all_and_a_bad_reload_changes_nothing(
    before: transform.Transformer, etcd: str, tmp_path: Path
) -> None:
    path = files.write(tmp_path, "encryption", FILES["encryption"])
    corrected = key_transformer(encryptionconfig.load(str(path)))
    flags = f"--encryption-provider-config={path}", "--encryption-provider-config-automatic-reload"

    async def main() -> None:
        async with EtcdClient([etcd], timeout=60) as client:
            await EtcdStore(client, lambda key: before).create(STORAGE_KEY, SECRET)
            async with harness(*flags, store=EtcdStore(client, corrected)) as api:
                await change(api, path, FILES["encryption"].replace("secrets", "Secrets").encode())
                [secret] = (await api.ok("GET", SECRETS))["items"]
                assert secret["data"] == {"a": "Yg=="}
                await api.ok("PUT", f"{SECRETS}/s", secret)
            assert (
                (await client.range(STORAGE_KEY.encode()))
                .kvs[0]
                .value.startswith(b"k8s:enc:aescbc:v1:first:")
            )

    asyncio.run(main())


@pytest.mark.parametrize("name", ["", "None"])
def test_a_wrong_key_is_not_taken_for_the_unnamed_one(name: str) -> None:
    # One in 256 wrong keys gives a valid padding.
    wrong_keys = [transform.AesCbc("other", number.to_bytes(32)) for number in range(2000)]
    reader = transform.Transformer(None, wrong_keys, plain_readable=False).followed_by(with_key_name("first"))
    assert reader.from_storage(STORAGE_KEY, with_key_name(name).to_storage(STORAGE_KEY, SECRET)) == SECRET
