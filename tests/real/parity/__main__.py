"""Plays scenarios on a node of a running cluster, and compares with the record or replaces it.

    python -m tests.real.parity --node worker-0 [--record] [TABLE or SCENARIO ...]

KUBECONFIG names the cluster. `--hardway` is its command line, for outages and for scripts on the node.
The cluster has one controller.
"""

from __future__ import annotations

import argparse
import asyncio
import os
import shlex
import sys
from collections.abc import Sequence
from dataclasses import replace

from kubeclient.resources import NODES
from kubeclient.rest import RestClient
from tests.programs.identity import assert_real_kubelet
from tests.real.parity import tables
from tests.real.parity.play import play
from tests.real.parity.tables import Scenario


def batches(chosen: Sequence[Scenario]) -> list[list[Scenario]]:
    """The scenarios that play side by side. The table of an outage plays alone."""
    found: dict[str, list[Scenario]] = {}
    for each in chosen:
        found.setdefault(each.table if each.table.endswith("-down") else "", []).append(each)
    return list(found.values())


async def describe(kubeconfig: str, node: str) -> str:
    async with RestClient.from_kubeconfig(kubeconfig) as client:
        about = (await client.get(NODES, node))["status"]["nodeInfo"]
    return f"kubelet {about['kubeletVersion']} on {about['containerRuntimeVersion']}"


async def main(arguments: argparse.Namespace) -> int:
    async def hardway(*words: str) -> None:
        command = await asyncio.create_subprocess_exec(
            *shlex.split(arguments.hardway), *words, stdout=asyncio.subprocess.DEVNULL
        )
        if await command.wait():
            raise OSError(f"hardway {shlex.join(words)}: exit code {command.returncode}")

    def told(scenario: Scenario, result: tables.Result) -> None:
        if arguments.record and "never" not in result:
            records[scenario.table][scenario.name] = result
            tables.record(scenario.table, records[scenario.table], kubelet)
        found = tables.differences(scenario, result, records[scenario.table].get(scenario.name, {}))
        print(
            f"{'DIFFERS' if found else 'agrees'} {scenario.table}/{scenario.name}",
            *found,
            sep="\n  ",
            flush=True,
        )
        wrong.extend(found[:1])

    names, kubeconfig, wrong = set(arguments.names), os.environ["KUBECONFIG"], list[str]()
    chosen = [each for each in tables.scenarios() if not names or names & {each.table, each.name}]
    records = {table: tables.recorded(table) for table in {each.table for each in chosen}}
    kubelet = await describe(kubeconfig, arguments.node)
    if " on embedded:" in kubelet:
        chosen = tables.on_embedded(chosen)
    if arguments.record:
        assert_real_kubelet(kubelet)
        chosen = [replace(each, given={**each.given, "differs": {}}) for each in chosen]
    for batch in batches(chosen):
        await play(kubeconfig, arguments.node, batch, hardway, told)
    print(f"{len(chosen) - len(wrong)} of {len(chosen)} scenarios agree with the record")
    return int(bool(wrong))


if __name__ == "__main__":
    parser = argparse.ArgumentParser(prog="python -m tests.real.parity", description=__doc__)
    parser.add_argument("names", nargs="*", help="tables or scenarios (default: all)")
    parser.add_argument("--node", required=True)
    parser.add_argument(
        "--record", action="store_true", help="the node runs the real kubelet: store its results"
    )
    parser.add_argument("--hardway", default="hardway")
    sys.exit(asyncio.run(main(parser.parse_args())))
