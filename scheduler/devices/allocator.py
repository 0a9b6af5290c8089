"""The search for devices that meet all open requests of a pod on one node.

To take the first fitting device for each request is not enough: a later request may need just that one. So
the search *backtracks*. If a request cannot be met, the one before it makes its next choice.

Invariants:

* Options and devices are tried in a fixed order, so the same cluster gives the same result.
* The search can take exponential time, and nothing else runs meanwhile. So it has a budget of steps.

Upstream: k8s.io/dynamic-resource-allocation/structured.
"""

from __future__ import annotations

import contextlib
import itertools
from collections import Counter
from collections.abc import Container, Iterator, Sequence
from typing import NamedTuple

from apimachinery.api import DeviceAttribute
from apimachinery.tolerations import untolerated
from componentbase.cel import devices as cel
from componentbase.cel.runtime import Failed, Overspent, Unusable
from scheduler.devices.inventory import Device, DeviceId, PoolState, Slice
from scheduler.devices.requests import Option, Request

MAX_DEVICES = 32  # in one claim; the API stores no more
NO_DEVICES = "cannot allocate all claims"
_TOO_MANY = f"number of requested devices {{}} exceeds the claim limit of {MAX_DEVICES}"
_OPTIONAL_HINT = ". If only some devices have that key, test it with has(), or read it with .? and orValue()"
FILTER_TIMEOUT = 10.0  # seconds
_LONGEST_TIMEOUT = 60.0  # also for 0, which upstream takes as no limit
_STEPS_PER_SECOND = 50_000  # far fewer than a CPU makes, because the scheduler does nothing else meanwhile
_STEPS_PER_NODE = 2_000  # on top of those, so that one hard node does not fail all later ones
_COST_LIMITS = (50, 2_000, 100_000)  # of one selector on one device
_MAX_VERDICTS = 64  # that a device remembers

# The value of the attribute of each constraint, by the constraint's position in its claim.
Values = dict[int, DeviceAttribute | None]


class DoesNotFit(Exception):
    """This node lacks the devices. Others may have them."""


class AllocationError(Exception):
    """Nobody can say whether the devices fit, for example because a selector fails."""


class Choice(NamedTuple):
    """How one request is met."""

    option: Option
    devices: Sequence[Device]  # at least one


class Budget:
    """The steps that are left for one pod, on all nodes together."""

    def __init__(self, timeout: float) -> None:
        seconds = min(timeout or _LONGEST_TIMEOUT, _LONGEST_TIMEOUT)
        self.steps = int(seconds * _STEPS_PER_SECOND)

    def begin_node(self) -> None:
        self.steps = max(self.steps, 0) + _STEPS_PER_NODE

    def spend(self, steps: int) -> None:
        self.steps -= steps
        if self.steps < 0:
            raise AllocationError("timed out trying to allocate devices")


class Search:
    """One search among the slices that a node can reach."""

    def __init__(self, slices: Sequence[Slice], taken: Container[DeviceId], budget: Budget) -> None:
        self._slices = sorted(slices, key=lambda member: (member.pool, member.name))
        self._taken = taken
        self._budget = budget
        self._selected: dict[Option, list[Device]] = {}
        # A device on which a selector fails counts as selected. It is an error only if the search gets there.
        self._errors: dict[tuple[Option, Device], str] = {}

    def run(self, requests: Sequence[Request]) -> list[Choice]:
        """A choice for each request. Raises DoesNotFit, AllocationError."""
        self._budget.begin_node()
        for option in itertools.chain.from_iterable(requests):
            self._selected[option] = self._select_devices(option)
        self._check_sizes_of_claims(requests)
        if not self._errors and self._has_too_few_devices(requests):
            raise DoesNotFit(self._explain_failure())

        chosen: list[Choice] = []
        untried: list[Iterator[Choice]] = []  # the further choices of each request that has been reached
        while len(chosen) < len(requests):
            if len(untried) == len(chosen):
                untried.append(self._choices(requests[len(chosen)], tuple(chosen)))
            choice = next(untried[-1], None)
            if choice is not None:
                chosen.append(choice)
            elif chosen:
                untried.pop()
                chosen.pop()
            else:
                raise DoesNotFit(self._explain_failure())
        return chosen

    def list_devices(self, option: Option) -> list[Device]:
        """All devices that pass the option's selectors, free or not. Raises AllocationError."""
        self._budget.begin_node()
        devices = self._select_devices(option)
        self._raise_selector_errors(option, devices)
        return devices

    # -- before the search -----------------------------------------------------------------------------------

    def _select_devices(self, option: Option) -> list[Device]:
        """The devices that pass the option's selectors, whether they are free or not."""
        selected: list[Device] = []
        for member in self._slices:
            if member.state is PoolState.USABLE:
                selected += [device for device in member.devices if self._passes_selectors(option, device)]
            elif option.count is None and member.state is not PoolState.OUTDATED:
                problem = f"resource pool {member.pool} is currently {member.state.value}"
                raise _error_of(option, f"asks for all devices, but {problem}")
        return selected

    def _passes_selectors(self, option: Option, device: Device) -> bool:
        for selector in option.selectors:
            verdict = device.verdicts.get(selector.expression)
            if verdict is None:
                verdict = self._evaluate(selector.expression, device)
            if isinstance(verdict, str):
                self._errors[option, device] = f"{selector.origin} on device {'/'.join(device.id)}: {verdict}"
                break
            if not verdict:
                return False
        return True

    def _evaluate(self, expression: str, device: Device) -> bool | str:
        """Run an expression, and let the device remember the result. Pods of one template ask the same."""
        verdict: bool | str
        try:
            verdict = self._run_within_budget(expression, device)
        except Failed as error:
            verdict = f"CEL runtime error: {error}{_OPTIONAL_HINT if 'no such key' in str(error) else ''}"
        except Unusable as error:
            verdict = f"CEL compile error: {error}"
        if len(device.verdicts) >= _MAX_VERDICTS:
            device.verdicts.clear()
        device.verdicts[expression] = verdict
        return verdict

    def _run_within_budget(self, expression: str, device: Device) -> bool:
        """A run that fails reports no cost. So each run pays for its limit, which begins low."""
        for limit in _COST_LIMITS:
            self._budget.spend(limit)
            with contextlib.suppress(Overspent):
                return cel.selects(expression, device.id.driver, device.source, limit)
        raise Failed("operation cancelled: actual cost limit exceeded")

    def _size_of(self, option: Option) -> int:
        return len(self._selected[option]) if option.count is None else option.count

    def _check_sizes_of_claims(self, requests: Sequence[Request]) -> None:
        least: Counter[str] = Counter()
        for request in requests:
            smallest = min(request, key=self._size_of)
            size = self._size_of(smallest)
            if size > MAX_DEVICES:
                raise _error_of(smallest, _TOO_MANY.format(size))
            least[smallest.claim] += size
        for claim, size in least.items():
            if size > MAX_DEVICES:
                raise AllocationError(f"claim {claim}: {_TOO_MANY.format(size)}")

    def _has_too_few_devices(self, requests: Sequence[Request]) -> bool:
        """True if mere counting shows that the search would fail, after it had tried every order."""
        needed = 0
        useful: set[Device] = set()
        for request in requests:
            free = {device for option in request for device in self._free_devices(option, earlier=())}
            least = min(map(self._size_of, request))
            if len(free) < least:
                return True
            if not request[0].admin_access:
                needed += least
                useful |= free
        return len(useful) < needed

    def _explain_failure(self) -> str:
        if any(member.state is PoolState.INVALID for member in self._slices):
            return "invalid resource pools were encountered"
        for device in itertools.chain.from_iterable(self._selected.values()):
            if device.unsupported:
                return f"{NO_DEVICES}: this scheduler does not support devices with {device.unsupported}"
        return NO_DEVICES

    # -- the choices of one request --------------------------------------------------------------------------

    def _choices(self, request: Request, earlier: Sequence[Choice]) -> Iterator[Choice]:
        """All ways to meet a request beside the earlier choices, the preferred one first."""
        room = MAX_DEVICES
        agreed: Values = {}
        for choice in earlier:
            if choice.option.claim == request[0].claim:
                room -= len(choice.devices)
                agreed |= _matched_values(choice.option, choice.devices[0])

        for option in request:
            self._budget.spend(1 + len(earlier) + len(self._selected[option]))
            if not 0 < self._size_of(option) <= room:
                continue
            free = self._free_devices(option, earlier)
            if option.count is not None:
                yield from self._choose_some(option, option.count, free, agreed)
            elif free == self._selected[option]:  # "all" does not mean "all that are left"
                yield self._choose_all(option, agreed)

    def _free_devices(self, option: Option, earlier: Sequence[Choice]) -> list[Device]:
        free = [device for device in self._selected[option] if _is_usable(option, device)]
        if option.admin_access:
            earlier = [choice for choice in earlier if choice.option.claim == option.claim]
        else:
            free = [device for device in free if device.id not in self._taken]
        chosen = {device for choice in earlier for device in choice.devices}
        return [device for device in free if device not in chosen]

    def _choose_some(
        self, option: Option, count: int, free: list[Device], agreed: Values
    ) -> Iterator[Choice]:
        """Each set of `count` devices, once. Its first device decides what the others have to match."""
        values = {device: _matched_values(option, device) for device in free}
        for position, first in enumerate(free):
            self._raise_selector_errors(option, [first])
            if not _agrees(values[first], agreed):
                continue
            self._budget.spend(len(free) - position)
            alike = [device for device in free[position + 1 :] if values[device] == values[first]]
            for others in itertools.combinations(alike, count - 1):
                self._raise_selector_errors(option, others)
                yield Choice(option, (first, *others))

    def _choose_all(self, option: Option, agreed: Values) -> Choice:
        devices = self._selected[option]
        self._raise_selector_errors(option, devices)
        agreed = _matched_values(option, devices[0]) | agreed
        for device in devices:
            if not _agrees(_matched_values(option, device), agreed):
                name = "/".join(device.id)
                raise _error_of(
                    option, f"cannot add device {name} because a claim constraint would not be satisfied"
                )
        return Choice(option, devices)

    def _raise_selector_errors(self, option: Option, devices: Sequence[Device]) -> None:
        for device in devices:
            if (option, device) in self._errors:
                raise AllocationError(self._errors[option, device])


def _is_usable(option: Option, device: Device) -> bool:
    """True if the device is supported, and its taints are tolerated. The effect `None` only informs."""
    effects = ("NoSchedule", "NoExecute")
    return not device.unsupported and not untolerated(device.taints, option.tolerations, effects)


def _error_of(option: Option, problem: str) -> AllocationError:
    return AllocationError(f"claim {option.claim}, request {option.name.rpartition('/')[2]}: {problem}")


def _matched_values(option: Option, device: Device) -> Values:
    """The device's value for each constraint on the option, or None where it lacks the attribute."""
    attributes = device.source.get("attributes") or {}
    values = {}
    for position, name in option.matched_attributes.items():
        short_name = name.removeprefix(f"{device.id.driver}/")  # a driver may leave out its own domain
        values[position] = attributes.get(name) or attributes.get(short_name)
    return values


def _agrees(values: Values, agreed: Values) -> bool:
    """True if a device has each constraint's attribute, with the value of the devices before it."""
    return all(
        value is not None and value == agreed.get(position, value) for position, value in values.items()
    )
