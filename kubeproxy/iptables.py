"""Renders the rule set for `iptables-restore --noflush`, which applies each table as one transaction.

Only chains with kube-proxy's names are changed, and in the kernel's own chains only our jumps. Rendering is
pure; `Iptables` does the I/O.
"""

from __future__ import annotations

import asyncio
import shlex
import subprocess
from collections.abc import Iterable, Mapping

from apimachinery.ipfamilies import host_port
from kubeproxy import drift
from kubeproxy import rules as r
from kubeproxy.compiler import Settings
from kubeproxy.family import IPV4, IPFamily
from kubeproxy.iptables_compiler import HOOKED, MARK, assemble
from kubeproxy.nft import COMMAND_TIMEOUT, capture, output_of
from kubeproxy.nftables import MARK as MARK_BIT
from kubeproxy.rules import Chain, Rule, RuleSet

TABLES = ("nat", "filter")
_WAIT = ("-w", "5")
_PER_SERVICE = ("KUBE-SVC-", "KUBE-SVL-", "KUBE-SEP-", "KUBE-EXT-", "KUBE-FW-")
_FIXED = frozenset(name for name, chain in assemble((), Settings()).chains.items() if chain.hook is None)
_MASK = f"{MARK_BIT}/{MARK_BIT}"
assert MARK in _FIXED


# -- rendering -----------------------------------------------------------------------------------------------


def restore(old: Mapping[str, Chain], new: Mapping[str, Chain]) -> str:
    """The input that turns the chains `old` into `new`; "" when they are equal.

    It skips the kernel's chains.
    """
    lines: list[str] = []
    for table in TABLES:
        before, after = _of(table, old), _of(table, new)
        changed = {name: chain for name, chain in after.items() if before.get(name) != chain}
        gone = [name for name in before if name not in after]
        if not changed and not gone:
            continue
        # Naming a chain creates it, or empties it.
        lines += [f"*{table}", *(f":{name} - [0:0]" for name in (*changed, *gone))]
        lines += [f"-A {name} {render_rule(rule)}" for name, chain in changed.items() for rule in chain.rules]
        lines += [*(f"-X {name}" for name in gone), "COMMIT"]
    return "\n".join(lines) + "\n" if lines else ""


def _of(table: str, chains: Mapping[str, Chain]) -> dict[str, Chain]:
    prefix = f"{table}/"
    return {
        name.removeprefix(prefix): chain
        for name, chain in chains.items()
        if name.startswith(prefix) and chain.hook is None
    }


def ours(saved: str) -> dict[str, Chain]:
    """Our chains in the output of `iptables-save`, with unknown contents."""
    found: dict[str, Chain] = {}
    table = ""
    for line in saved.splitlines():
        if line.startswith("*"):
            table = line[1:].strip()
        elif line.startswith(":"):
            name = line[1:].split()[0]
            if table in TABLES and (name.startswith(_PER_SERVICE) or f"{table}/{name}" in _FIXED):
                # This differs from every real chain, so the chain will be filled again.
                found[f"{table}/{name}"] = Chain((Rule((), r.Return(), "unknown"),))
    return found


def differences(programmed: RuleSet, saved: str) -> list[str]:
    """The chains in which the output of `iptables-save` differs from our rules."""
    written = drift.iptables_chains(restore({}, programmed.chains).splitlines())
    listed = drift.iptables_chains(saved.splitlines())
    our_chains = {name: listed[name] for name in ours(saved) if name in listed}
    found = drift.differing(written, our_chains)
    # The kernel's own chains also have the rules of other programs.
    for name, chain in HOOKED.items():
        our_jumps = {terms for rule in chain.rules for terms in drift.iptables_rules(render_rule(rule))}
        if not our_jumps.issubset(listed.get(name, ())):
            found.append(name)
    return found


def render_rule(rule: Rule) -> str:
    words = [render_match(match) for match in rule.matches]
    if rule.comment:
        words.append(f'-m comment --comment "{rule.comment}"')
    return " ".join([*words, render_action(rule.action)])


def render_match(match: r.Match) -> str:
    match match:
        case r.SourceIn(networks, negate):
            return f"{'! ' if negate else ''}-s {','.join(networks)}"
        case r.DestinationIn(networks, negate):
            return f"{'! ' if negate else ''}-d {','.join(networks)}"
        case r.SourceIsHost():
            return "-m addrtype --src-type LOCAL"
        case r.DestinationIsHost():
            return "-m addrtype --dst-type LOCAL"
        case r.NewConnection():
            return "-m conntrack --ctstate NEW"
        case r.OpenConnection():
            return "-m conntrack --ctstate RELATED,ESTABLISHED"
        case r.InvalidState():
            return "-m conntrack --ctstate INVALID"
        case r.Marked(negate):
            return f"-m mark {'! ' if negate else ''}--mark {_MASK}"
        case r.Protocol(name):
            return f"-p {name}"
        case r.DestinationPort(protocol, port):
            return f"-p {protocol} -m {protocol} --dport {port}"
        case r.OneIn(count):
            return f"-m statistic --mode random --probability {1 / count:.10f}"
        case r.SeenWithin(name, seconds):
            return f"-m recent --name {name} --rcheck --seconds {seconds} --reap"
        case _:
            raise NotImplementedError(f"iptables cannot match {type(match).__name__}")


def render_action(action: r.Action) -> str:
    match action:
        case r.Jump(chain) | r.Goto(chain):
            return f"-j {chain.partition('/')[2]}"
        case r.Drop():
            return "-j DROP"
        case r.Accept():
            return "-j ACCEPT"
        case r.Reject():
            return "-j REJECT"
        case r.Return():
            return "-j RETURN"
        case r.SetMark():
            return f"-j MARK --or-mark {MARK_BIT}"
        case r.ClearMark():
            return f"-j MARK --xor-mark {MARK_BIT}"
        case r.Masquerade():
            return "-j MASQUERADE --random-fully"
        case r.Dnat(ip, port):
            return f"-j DNAT --to-destination {host_port(ip, port)}"
        case r.Remember(name):
            return f"-m recent --name {name} --set"
        case _:
            raise NotImplementedError(f"iptables cannot do {type(action).__name__}")


def jumps() -> Iterable[tuple[str, str, list[str]]]:
    """Our rules in the kernel's own chains as (table, chain, rule), in the reverse order of insertion."""
    for name, chain in HOOKED.items():
        table, _, builtin = name.partition("/")
        for rule in reversed(chain.rules):
            portal = Rule(rule.matches, rule.action, "kubernetes service portals")
            yield table, builtin, shlex.split(render_rule(portal))


# -- the kernel ----------------------------------------------------------------------------------------------


def is_usable() -> bool:
    """True if the program exists and accepts a rule like ours. It changes nothing. Blocks."""
    rule = "-m comment --comment probe -m statistic --mode random --probability 0.5 -j MASQUERADE"
    text = f"*nat\n-A POSTROUTING {rule}\nCOMMIT\n"
    argv = ["iptables-restore", *_WAIT, "--noflush", "--test"]
    try:
        subprocess.run(argv, input=text.encode(), capture_output=True, timeout=COMMAND_TIMEOUT, check=True)
    except OSError, subprocess.SubprocessError:
        return False
    return True


class Iptables:
    """Programs the chains in the network namespace of this process."""

    def __init__(self, family: IPFamily = IPV4) -> None:
        self._program = family.iptables

    async def program(self, old: RuleSet | None, new: RuleSet) -> bool:
        """Turn `old`, or all of our present rules if it is None, into `new`. True if anything changed.

        Raises NftError, OSError, TimeoutError.
        """
        text = restore(ours(await self._saved()) if old is None else old.chains, new.chains)
        if text:
            await self.apply(text)
        if old is None:
            await self._connect()
        return bool(text)

    async def apply(self, text: str) -> None:
        """Raises NftError."""
        await output_of(f"{self._program}-restore", *_WAIT, "--noflush", stdin=text)

    async def differences(self, programmed: RuleSet) -> list[str]:
        """What another program has changed in our rules. Raises NftError, OSError, TimeoutError."""
        return await asyncio.to_thread(differences, programmed, await self._saved())

    async def remove(self) -> None:
        """Remove all of our rules. If there are none, no empty table is created either."""
        chains = ours(await self._saved())
        if not chains:
            return
        for table, chain, rule in jumps():
            await capture(self._program, *_WAIT, "-t", table, "-D", chain, *rule)
        await self.apply(restore(chains, {}))

    async def _connect(self) -> None:
        for table, chain, rule in jumps():
            missing, _, _ = await capture(self._program, *_WAIT, "-t", table, "-C", chain, *rule)
            if missing:
                await output_of(self._program, *_WAIT, "-t", table, "-I", chain, *rule)

    async def _saved(self) -> str:
        return (await output_of(f"{self._program}-save")).decode("utf-8", "replace")
