"""Finds out from /proc whether a signal would have any effect on a process.

The kernel drops a signal that a process ignores. It also drops one for which the first process of a PID
namespace has no handler (pid_namespaces(7)). In both cases, a signal that the process blocks is kept, because
the process may fetch it with signalfd(2) or sigtimedwait(2), as tini and dumb-init do.

Whatever cannot be established counts as an effect, so a doubt costs time and never data. All functions block.
"""

import contextlib
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from kubelet.base.directories import read_text

PROC = Path("/proc")
SAMPLES = 20
PAUSE = 0.01  # seconds between two samples
ANY = (1 << 64) - 1


@dataclass(frozen=True, slots=True)
class Sample:
    """The state of a process's main thread, which alone decides whether a signal is dropped."""

    fields: dict[str, str]
    waits_in: str
    """The kernel function in which it sleeps; "" if it does not sleep, or the kernel does not say."""
    ticks: int

    @property
    def sleeps(self) -> str:
        """How often it has gone to sleep."""
        return self.fields["voluntary_ctxt_switches"]

    def mask(self, name: str) -> int:
        return int(self.fields[name], 16)

    def acts_on(self, signals: int) -> bool:
        """Return True if it has a handler for one of the signals, or their default action applies."""
        is_init = self.fields["NSpid"].split()[-1] == "1"
        dropped = ANY if is_init else self.mask("SigIgn")
        return bool(signals & (self.mask("SigCgt") | ~dropped)) or self.fields["TracerPid"] != "0"

    def keeps(self, signals: int) -> bool:
        # While a thread is in sigtimedwait(2), /proc does not show the signals that it waits for as blocked.
        return bool(signals & self.mask("SigBlk")) or "sigtimedwait" in self.waits_in


def _sample(pid: int) -> Sample:
    """Raises OSError, LookupError or ValueError if the process is gone."""
    lines = (PROC / f"{pid}/status").read_text(errors="replace").splitlines()
    fields = {name: value.strip() for name, _, value in (line.partition(":") for line in lines)}
    waits_in = read_text(PROC / f"{pid}/wchan")
    times = read_text(PROC / f"{pid}/stat").rpartition(")")[2].split()[11:13]
    return Sample(fields, "" if waits_in == "0" else waits_in, sum(map(int, times)))


def _mask(number: int | None) -> int:
    return ANY if number is None else 1 << (number - 1)


def has_effect(pid: int, number: int | None) -> bool:
    """Return False if the kernel would drop this signal. With None, it must drop every signal.

    A process that has just woken from sigtimedwait(2) shows no sign of that call. So two samples must prove
    that it has not: it has slept elsewhere all the time, or it has computed without sleeping.
    """
    signals, earlier = _mask(number), None
    with contextlib.suppress(OSError, LookupError, ValueError):
        for count in range(SAMPLES):
            time.sleep(PAUSE if count > 1 else 0)
            now = _sample(pid)
            if now.acts_on(signals):
                return True
            if now.keeps(signals):  # a shell blocks all signals for a moment when it starts a program
                earlier = None
            elif earlier is None or earlier.sleeps != now.sleeps:
                earlier = now
            elif (earlier.waits_in and now.waits_in) or now.ticks > earlier.ticks:
                return False
            elif now.waits_in:  # the earlier sample saw it fall asleep, while it was still on a run queue
                earlier = now
    return True


def is_handled_in_container(pid: int, number: int | None) -> bool:
    """Return True if a process in the mount namespace of this one catches or blocks the signal."""
    signals = _mask(number)
    return any(each.mask("SigCgt") & signals or each.keeps(signals) for each in _neighbours(pid))


def _neighbours(pid: int) -> Iterator[Sample]:
    for process in PROC.glob("[0-9]*"):
        with contextlib.suppress(OSError, LookupError, ValueError):
            if (process / "ns/mnt").samefile(PROC / f"{pid}/ns/mnt"):
                yield _sample(int(process.name))
