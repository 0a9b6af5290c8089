"""`python -m bench addons`: a control plane full of add-ons, beside the real one.

The load is that of `addonload.py`: 300 large CRDs with one object each, the informers of 20 operators, and
ten webhooks. The daemons are etcd, the API server and the controller manager. Memory is anonymous memory.

Our side then deletes the CRDs, waits for two compactions, and repeats the installation in further rounds.
"""

import argparse
import asyncio
import contextlib
import ssl
import subprocess
import time
from collections import defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Sequence

import orjson
import uvloop
from starlette.requests import Request
from starlette.responses import JSONResponse
from starlette.types import Receive, Scope, Send

from apimachinery.objects import Object
from bench.api import addonload
from bench.harness import equalwork, plane
from bench.harness.processes import anonymous_memory
from componentbase.tasks import Background
from controllers import discovery
from kubeclient import resources as r
from kubeclient.informer import InformerFactory
from kubeclient.rest import RestClient
from tests.support.ports import free_port
from tests.support.wholedaemon.clients import serving

BUILT_IN = (r.PODS, r.SECRETS, r.CONFIGMAPS, r.DEPLOYMENTS)  # each operator watches these too
WRITERS = 4
DEADLINE = 600.0
SETTLE_SECONDS = discovery.PERIOD + 10  # until the controller manager watches the new kinds
IDLE_SECONDS = 60.0
MIB = 1 << 20
Figures = dict[str, float]


async def _for_each[T](items: Iterable[T], call: Callable[[T], Awaitable[object]]) -> None:
    waiting = iter(items)

    async def work() -> None:
        for item in waiting:
            await call(item)

    async with asyncio.timeout(DEADLINE), asyncio.TaskGroup() as tasks:
        for _ in range(WRITERS):
            tasks.create_task(work())


async def _until_served(client: RestClient, count: int) -> list[r.GVR]:
    """Wait until discovery has this many of the load's resources."""
    async with asyncio.timeout(DEADLINE):
        while True:
            found = (each.gvr for each in (await discovery.discover(client)).resources)
            served = [each for each in found if each.group.endswith(addonload.DOMAIN)]
            if len(served) == count:
                return served
            await asyncio.sleep(0.1)


async def _allow(scope: Scope, receive: Receive, send: Send) -> None:
    review = await Request(scope, receive).json()
    response = {"uid": review.pop("request")["uid"], "allowed": True}
    await JSONResponse({**review, "response": response})(scope, receive, send)


@contextlib.asynccontextmanager
async def _webhooks(running: plane.Plane, client: RestClient) -> AsyncIterator[None]:
    port, context = free_port(), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(running.pki("apiserver.pem"), running.pki("apiserver-key.pem"))
    async with serving(_allow, port, context):
        for each in addonload.webhooks(f"https://127.0.0.1:{port}", running.pki("ca.pem").read_bytes()):
            await client.create(r.VALIDATINGWEBHOOKCONFIGURATIONS.untyped, each)
        yield
    await client.delete_collection(r.VALIDATINGWEBHOOKCONFIGURATIONS)


@contextlib.asynccontextmanager
async def _operators(running: plane.Plane, served: Sequence[r.GVR]) -> AsyncIterator[None]:
    kubeconfig = await equalwork.ordinary_kubeconfig(running)
    async with contextlib.AsyncExitStack() as clients, Background("operators") as background:
        for group in sorted({each.group for each in served}):
            factory = InformerFactory(
                await clients.enter_async_context(RestClient.from_kubeconfig(kubeconfig))
            )
            for resource in (*BUILT_IN, *(each for each in served if each.group == group)):
                factory.informer(resource)
            background.spawn(group, factory.run())
            await factory.wait_synced(DEADLINE)
        yield


async def _kubectl(running: plane.Plane, *words: str, given: Object | None = None) -> float:
    """The seconds of a command that has no cache yet."""
    cache = running.directory / f"kubectl-{time.monotonic_ns()}"
    kubeconfig = await equalwork.ordinary_kubeconfig(running)
    argv = ["kubectl", f"--kubeconfig={kubeconfig}", f"--cache-dir={cache}", *words]
    began = time.perf_counter()
    await asyncio.to_thread(
        subprocess.run,
        argv,
        input=orjson.dumps(given),
        stdout=subprocess.DEVNULL,
        timeout=DEADLINE,
        check=True,
    )
    return time.perf_counter() - began


def _by_daemon(name: str, values: dict[str, float]) -> Figures:
    """The sum of all processes, and that of each daemon."""
    figures: Figures = defaultdict(float, {name: sum(values.values())})
    for process, value in values.items():
        figures[f"{name}: {process.partition('-')[0]}"] += value
    return figures


def _memory(running: plane.Plane, when: str) -> Figures:
    sizes = {name: anonymous_memory(each.pid) / MIB for name, each in running.processes.items()}
    return _by_daemon(f"MiB {when}", sizes)


async def _install(running: plane.Plane, client: RestClient, seed: int) -> Figures:
    """Install the add-ons, and use them. Only the first round measures the time at rest."""
    definitions, before = addonload.definitions(seed), sum(running.cpu().values())
    began = time.perf_counter()
    await _for_each(definitions, lambda each: client.create(r.CUSTOMRESOURCEDEFINITIONS.untyped, each))
    served = await _until_served(client, len(definitions))
    figures = {"s until all CRDs are served": time.perf_counter() - began}
    figures["CPU s until then"] = sum(running.cpu().values()) - before
    async with _webhooks(running, client):
        figures["s of a first kubectl get"] = await _kubectl(running, "get", served[0].qualified)
        applied = addonload.instance(served[0], "applied")
        figures["s of a first kubectl apply"] = await _kubectl(running, "apply", "-f-", given=applied)
        await _for_each(served, lambda each: client.create(each, addonload.instance(each, "one"), "default"))
        async with _operators(running, served):
            await asyncio.sleep(SETTLE_SECONDS)
            if seed == 0:
                start = running.cpu()
                await asyncio.sleep(IDLE_SECONDS)
                spent = {name: seconds - start[name] for name, seconds in running.cpu().items()}
                figures |= _by_daemon("CPU s in an idle minute", spent) | _memory(running, "with the add-ons")
    return figures


async def _uninstall(client: RestClient) -> None:
    names = [each.qualified for each in await _until_served(client, addonload.OPERATORS * addonload.KINDS)]
    await _for_each(names, lambda name: client.delete(r.CUSTOMRESOURCEDEFINITIONS, name))
    await _until_served(client, 0)


async def _measure(running: plane.Plane, rounds: Sequence[int], minutes: float) -> Figures:
    """`rounds` has the numbers of installations after which the memory is measured without add-ons."""
    async with RestClient.from_kubeconfig(await equalwork.ordinary_kubeconfig(running)) as client:
        await asyncio.sleep(SETTLE_SECONDS)
        figures = _memory(running, "before") | await _install(running, client, 0)
        for done in range(1, max(rounds, default=0) + 1):
            if done > 1:
                await _install(running, client, done)
            await _uninstall(client)
            if done in rounds:
                await asyncio.sleep(60 * minutes)
                figures |= _memory(running, f"{minutes:g} minutes after round {done}")
        return figures


def _side(real: Iterable[str], rounds: Sequence[int], minutes: float) -> Figures:
    flags = {**plane.NO_ENDPOINTS, "etcd-compaction-interval": f"{minutes / 2}m"}
    with plane.running(
        real=real, apiserver=flags, etcd=None if real else equalwork.ETCDLITE_FLAGS
    ) as running:
        running.start_controllers(secure_port="0")
        return uvloop.run(_measure(running, rounds, minutes))


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m bench addons")
    parser.add_argument("--minutes", type=float, default=10, help="the wait after the deletion of the CRDs")
    parser.add_argument(
        "--rounds", type=int, default=6, help="how often the add-ons are installed and deleted"
    )
    parser.add_argument("--alone", action="store_true", help="leave out the real daemons")
    options = parser.parse_args(arguments)
    real = {} if options.alone else _side(tuple(plane.REAL), (), options.minutes)
    ours = _side((), (1, options.rounds) if options.rounds else (), options.minutes)
    print("| measure | real | Hardway | Hardway / real |\n| --- | ---: | ---: | ---: |")
    for name, value in ours.items():
        other, ratio = (f"{real[name]:,.2f}", f"{value / real[name]:.2f}") if real.get(name) else ("", "")
        print(f"| {name} | {other} | {value:,.2f} | {ratio} |")
    return 0
