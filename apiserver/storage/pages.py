"""Reads all keys below a prefix at one revision, without holding them all at once.

The first page fixes the revision, and is often all there is. The rest comes in one stream (etcd's
RangeStream), which saves a request and a count of the keys for each page. If the store has no streams, as
etcd before 3.7, or the stream breaks, single pages continue after the last key that arrived.

Upstream: `streamChunks` and `pagedChunks` in `storage/etcd3/store.go`.
"""

import contextlib
import logging
from collections.abc import AsyncGenerator
from dataclasses import replace

from apiserver.storage.interface import Page, StorageError, Store
from componentbase import features

logger = logging.getLogger("apiserver.storage")


async def read_pages(
    store: Store, prefix: str, size: int, *, start: str = "", revision: int = 0
) -> AsyncGenerator[Page]:
    """Yield the keys from `start` on, in pages of at most `size`. Raises StorageError."""
    page = await store.list(prefix, start=start, limit=size, revision=revision)
    yield page
    if page.more and features.enabled("EtcdRangeStream"):
        stream = store.stream(prefix, start=_key_after(page), revision=page.revision, size=size)
        try:
            async with contextlib.aclosing(stream):
                async for items in stream:
                    page = replace(page, items=items, count=page.count - len(page.items))
                    yield page
        except StorageError as error:
            logger.debug("cannot stream %s, reading pages instead: %s", prefix, error)
    while page.more and page.items:
        page = await store.list(prefix, start=_key_after(page), limit=size, revision=page.revision)
        yield page


def _key_after(page: Page) -> str:
    """The smallest key after the page's last one."""
    return page.items[-1].key + "\0"
