"""Programs the kernel with `nft`, using the transactions that `nftables.py` renders."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import socket
import struct
import time
from collections.abc import Iterable

from componentbase import programs
from componentbase.tasks import deadline
from kubeproxy import drift
from kubeproxy.nftables import TABLE, Inventory, full, inventory, sweep, update
from kubeproxy.rules import RuleSet

log = logging.getLogger(__name__)

COMMAND_TIMEOUT = 120.0
"""Seconds; for a first transaction with 5,000 services nft needs about one."""
SLOWEST = 10_000.0
"""Minimum speed in bytes per second: iptables needs minutes for 5,000 services (5 MB)."""
UNREFERENCED = 1.0
"""Seconds after which every kernel knows that a chain is no longer referenced."""

# From linux/netlink.h and linux/netfilter/nf_tables.h.
_NETLINK_NETFILTER = 12
_NEW_GENERATION, _GET_GENERATION = 0x0A0F, 0x0A10
_GENERATION_REQUEST = struct.pack("=IHH12x", 20, _GET_GENERATION, 1)  # length, type, NLM_F_REQUEST
_GENERATION_RESPONSE = struct.Struct("=4xH14x2xH4s")  # the type, and the first attribute's type and value
_GENERATION_ID = 1


class NftError(Exception):
    """A program of the packet filter has refused; the text is its error message."""


async def capture(*argv: str, stdin: str | None = None) -> tuple[int, bytes, str]:
    """Run a program to completion. Returns its exit status, stdout and stderr.

    Raises OSError, TimeoutError.
    """
    async with deadline(COMMAND_TIMEOUT + len(stdin or "") / SLOWEST, argv[0]):
        return await programs.run(argv, stdin.encode() if stdin is not None else None)


async def output_of(*argv: str, stdin: str | None = None, error: type[Exception] = NftError) -> bytes:
    """Run a program that must succeed. Raises `error` with its message, OSError, TimeoutError."""
    status, output, stderr = await capture(*argv, stdin=stdin)
    if status:
        raise error(stderr[:2000] or f"{argv[0]} exited with status {status}")
    return output


def read_generation() -> bytes | None:
    """Return the kernel's counter of nftables transactions in this network namespace, or None on failure."""
    with (
        contextlib.suppress(OSError, struct.error),
        socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, _NETLINK_NETFILTER) as kernel,
    ):
        kernel.send(_GENERATION_REQUEST)
        kind, attribute, value = _GENERATION_RESPONSE.unpack_from(kernel.recv(4096, socket.MSG_DONTWAIT))
        if (kind, attribute) == (_NEW_GENERATION, _GENERATION_ID):
            return bytes(value)
    return None


class Nft:
    """Programs one table in the network namespace of this process."""

    def __init__(self, table: str = TABLE) -> None:
        self._table = table
        self._emptied: dict[str, float] = {}  # chains to delete -> time when they were emptied
        self._verified: tuple[bytes, RuleSet] | None = None  # a generation, and the rules that it matched

    async def program(self, old: RuleSet | None, new: RuleSet) -> bool:
        """Turn `old` into `new`. If `old` is None, replace everything. True if anything changed.

        Raises NftError, OSError, TimeoutError; then nothing has changed.
        """
        if old is None:
            present = await self.inventory()
            if present is not None:
                # This wakes a dormant table. The kernel cannot do that in a transaction that replaces hooks.
                await self.apply(f"add table {self._table}\n")
            transaction = full(new, present, table=self._table)
            before = present.chains if present is not None else frozenset()
        else:
            transaction = update(old, new, table=self._table)
            before = frozenset(old.chains)
        if transaction:
            await self.apply(transaction)
        await self._sweep(before, new)
        return bool(transaction)

    async def _sweep(self, before: Iterable[str], new: RuleSet) -> None:
        """Delete chains that have been empty for a moment. If the kernel still refuses, try again later."""
        now = time.monotonic()
        emptied = {**dict.fromkeys(before, now), **self._emptied}
        self._emptied = {name: since for name, since in emptied.items() if name not in new.chains}
        due = [name for name, since in self._emptied.items() if now - since >= UNREFERENCED]
        if due:
            try:
                await self.apply(sweep(due, table=self._table))
            except NftError as error:
                log.debug("empty chains stay for now: %s", error)
            else:
                self._emptied = {name: since for name, since in self._emptied.items() if name not in due}

    async def apply(self, transaction: str) -> None:
        """Run a transaction. Raises NftError; then nothing has changed."""
        await output_of("nft", "-f", "-", stdin=transaction)

    async def inventory(self) -> Inventory | None:
        """The content of our table; None when there is no table or it cannot be read."""
        status, output, _ = await capture("nft", "--json", "--terse", "list", "table", *self._table.split())
        try:
            return None if status else inventory(output)
        except ValueError, KeyError:
            return None

    async def keys_of(self, name: str) -> list[str]:
        """Read the keys of a map from the kernel. A missing map has none. Raises OSError, TimeoutError."""
        _, output, _ = await capture("nft", "list", "map", *self._table.split(), name)
        listed = drift.nft_listed(output.decode("utf-8", "replace"))
        return [element.partition(" : ")[0] for elements in listed.values() for element in elements[0]]

    async def differences(self, programmed: RuleSet) -> list[str]:
        """Name the parts of our table that another program has changed. Raises OSError, TimeoutError.

        Every change of a table is a transaction, so the table is listed only if there has been one.
        """
        generation = read_generation()  # before the listing, so that a concurrent change is seen next time
        if self._verified is not None and self._verified[0] == generation and self._verified[1] is programmed:
            return []
        found = await self._list_and_compare(programmed)
        self._verified = None if found or generation is None else (generation, programmed)
        return found

    async def _list_and_compare(self, programmed: RuleSet) -> list[str]:
        status, output, _ = await capture("nft", "--numeric-priority", "list", "table", *self._table.split())
        listing = output.decode("utf-8", "replace")
        if status or "\n\tflags dormant" in listing:
            return [f"table {self._table}"]
        return await asyncio.to_thread(self._compare, programmed, listing)

    def _compare(self, programmed: RuleSet, listing: str) -> list[str]:
        written = drift.nft_written(full(programmed, table=self._table))
        return drift.differing(written, drift.nft_listed(listing))

    async def remove(self) -> None:
        """Remove our table."""
        await self.apply(f"add table {self._table}\ndelete table {self._table}\n")
