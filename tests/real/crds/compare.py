"""Plays cases on both servers, and finds the first response in which they differ."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

import httpx

from apimachinery.objects import Object
from componentbase import version
from kubeclient import transport
from tests.real import servers
from tests.real.crds import cases, versions
from tests.real.crds.responses import comparable
from tests.support.needs import version_of

# The real server delays each create by 2 s while a CRD is new, so many cases wait side by side.
AT_ONCE = 50
REPEATS = 60  # of a request whose response may be a matter of chance


@dataclass(frozen=True)
class Difference:
    """`step` 0 is the CRD itself. `ours` and `real` have only the parts that differ."""

    case: Object
    step: int
    ours: Object
    real: Object
    explanation: str = ""  # see versions.py


def first_difference(
    case: Object, ours: list[Object], real: list[Object], *, is_real_older: bool
) -> Difference | None:
    """The first difference without an explanation, or else the last one with one.

    After an explained difference the comparison goes on, as long as both servers have stored the same.
    """
    explained = None
    requests = [{"verb": "define", "name": "the CRD"}, *case["steps"]]
    for step, (our_response, real_response) in enumerate(zip(ours, real, strict=False)):
        our_parts = comparable(our_response)
        real_parts = comparable(real_response)
        if is_real_older:
            real_parts = versions.with_newer_texts(real_parts, our_parts)
        if our_parts == real_parts:
            continue
        only_ours = {name: part for name, part in our_parts.items() if (name, part) not in real_parts.items()}
        only_real = {name: part for name, part in real_parts.items() if (name, part) not in our_parts.items()}
        explanation = (
            versions.explanation(requests[: step + 1], our_parts, real_parts) if is_real_older else ""
        )
        difference = Difference(case, step, only_ours, only_real, explanation)
        both_refused = "causes" in our_parts and "causes" in real_parts
        is_own_object = "name" in requests[step]
        if not explanation or not (both_refused or is_own_object):
            return difference
        explained = difference
    return explained


async def play_all(kubeconfig: Path, all_cases: Sequence[Object]) -> list[list[Object]]:
    target = transport.from_kubeconfig(kubeconfig)
    places = asyncio.Semaphore(AT_ONCE)

    async def play(case: Object) -> list[Object]:
        client = httpx.AsyncClient(
            base_url=target.server, verify=target.context, trust_env=False, timeout=120
        )
        async with places, client:
            return await cases.play(client, case)

    return await asyncio.gather(*map(play, all_cases))


@dataclass(frozen=True)
class Servers:
    ours: Path
    real: Path
    is_real_older: bool  # only then does versions.py explain differences

    def differences(self, all_cases: Sequence[Object]) -> list[Difference]:
        async def play_on_both() -> tuple[list[list[Object]], list[list[Object]]]:
            return await asyncio.gather(play_all(self.ours, all_cases), play_all(self.real, all_cases))

        ours, real = asyncio.run(play_on_both())
        return list(filter(None, map(self._lasting_difference, all_cases, ours, real, strict=True)))

    def _lasting_difference(self, case: Object, ours: list[Object], real: list[Object]) -> Difference | None:
        """A difference does not count if the real server gives our response when it is asked again.

        It compares two objects in the random order of Go's maps, and stops at the first field that is unequal
        or fails. Only a refused write can be repeated, because it has changed nothing.
        """
        while difference := first_difference(case, ours, real, is_real_older=self.is_real_older):
            step = difference.step
            if difference.explanation or step == 0 or {ours[step]["code"], real[step]["code"]} != {422}:
                return difference
            steps = case["steps"][:step]
            (again,) = asyncio.run(play_all(self.real, [{**case, "steps": steps + steps[-1:] * REPEATS}]))
            for response in again[step:]:
                remaining = first_difference(
                    case, ours, [*real[:step], response], is_real_older=self.is_real_older
                )
                if remaining is None or remaining.explanation:
                    real[step] = response
                    break
            else:
                return difference
        return None

    def unexplained(self, all_cases: Sequence[Object]) -> list[Difference]:
        return [difference for difference in self.differences(all_cases) if not difference.explanation]

    def shrunk(self, difference: Difference) -> Difference:
        """A difference of a case from which no further step or field can be removed."""
        while smaller := self.unexplained(list(cases.smaller(_up_to(difference)))):
            difference = min(smaller, key=lambda candidate: len(str(_up_to(candidate))))
        return difference


def _up_to(difference: Difference) -> Object:
    return {**difference.case, "steps": difference.case["steps"][: difference.step]}


@contextlib.contextmanager
def both_servers(folder: Path) -> Iterator[Servers]:
    for name in ("ours", "real"):
        (folder / name).mkdir()
    with servers.ours(folder / "ours") as ours, servers.real(folder / "real") as real:
        yield Servers(ours.admin, real.admin, version_of("kube-apiserver") < (1, version.MINOR))
