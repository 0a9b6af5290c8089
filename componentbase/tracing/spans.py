"""The spans that daemons open. The package's description shows their use.

Only sampled work gets a span of the SDK. All other work shares one span that does nothing.
"""

from __future__ import annotations

import random
import re
import sys
from collections.abc import Callable
from contextvars import ContextVar
from functools import partial
from types import FrameType, TracebackType
from typing import TYPE_CHECKING, Any

from apimachinery.errors import StatusError
from componentbase.tracing.config import MILLION, Config

if TYPE_CHECKING:
    from componentbase.tracing.sdk import Recorder, Recording

Value = str | int | float | bool
# Version, trace, parent span and flags. An ID of zeros is invalid.
_TRACEPARENT = re.compile(r"00-(?!0{32})[0-9a-f]{32}-(?!0{16})[0-9a-f]{16}-([0-9a-f]{2})")
_SAMPLED = 0x01


class Span:
    """A context manager around one step. This base class is the span of work that is not traced."""

    __slots__ = ()

    def __enter__(self) -> Span:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, stack: TracebackType | None
    ) -> None:
        pass

    def set(self, **attributes: Value) -> None:
        """Add what is known only after the step has begun."""

    def fail(self, reason: str) -> None:
        """Mark the step as failed. An exception that leaves the block does this too."""

    def runs(self, function: Callable[..., Any]) -> None:
        """Name `function` as the span's source. For a framework that opens spans around its plugins."""


class _Sampled(Span):
    __slots__ = ("_recording", "_token", "traceparent")

    def __init__(self, recording: Recording) -> None:
        self._recording = recording
        self.traceparent = recording.traceparent

    def __enter__(self) -> Span:
        self._token = _current.set(self)
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, stack: TracebackType | None
    ) -> None:
        # Never the message of an error, which may quote a Secret.
        if isinstance(error, StatusError):
            self.fail(error.reason or str(error.code))
        elif isinstance(error, Exception):
            self.fail(type(error).__name__)
        self._recording.end()
        # A task that was started in the block has inherited this span, and may live for days.
        self.traceparent = ""
        if _current.get() is self:  # not so if the garbage collector closes an abandoned coroutine
            _current.reset(self._token)

    def set(self, **attributes: Value) -> None:
        self._recording.set(attributes)

    def fail(self, reason: str) -> None:
        self._recording.fail(reason)

    def runs(self, function: Callable[..., Any]) -> None:
        if isinstance(function, partial):
            function = function.func
        code = getattr(function, "__code__", None)
        if code is not None:
            self._recording.set_source(function.__module__, code, code.co_firstlineno)


UNTRACED = Span()
_current: ContextVar[_Sampled | None] = ContextVar("span", default=None)
_recorder: Recorder | None = None


def setup(service: str, config: Config, instance: str = "") -> None:
    """Turn tracing on for this process. It imports the SDK, so call it before the event loop runs."""
    global _recorder
    from componentbase.tracing.sdk import Recorder

    shut_down()
    _recorder = Recorder(service, config, instance)


def shut_down(timeout: float = 1.0) -> None:
    """Send the last spans, and turn tracing off. It waits at most `timeout` seconds for the collector."""
    global _recorder
    if _recorder is not None:
        _recorder.close(timeout)
        _recorder = None


def enabled() -> bool:
    return _recorder is not None


def current() -> str:
    """The traceparent of the span that this task is in, or ""."""
    open_span = _current.get()
    return "" if open_span is None else open_span.traceparent


def current_span() -> Span:
    """The span that this task is in, to add to it. Do not enter it again."""
    open_span = _current.get()
    return open_span if open_span is not None and open_span.traceparent else UNTRACED


def span(name: str, /, **attributes: Value) -> Span:
    """A step of the current span. Outside a trace it does nothing."""
    parent = _current.get()
    if parent is None or not parent.traceparent or _recorder is None:
        return UNTRACED
    return _Sampled(_recorder.start(name, parent.traceparent, attributes, sys._getframe(1)))


def resume(name: str, traceparent: str, /, **attributes: Value) -> Span:
    """Continue the trace of another task or daemon. Without one, the sampling rate may begin a new trace."""
    if _recorder is None:
        return UNTRACED
    if valid := _TRACEPARENT.fullmatch(traceparent):
        is_sampled = bool(int(valid[1], 16) & _SAMPLED)
    else:
        traceparent = ""
        is_sampled = random.random() * MILLION < _recorder.config.sampling_rate_per_million
    if not is_sampled:
        return UNTRACED
    return _Sampled(_recorder.start(name, traceparent, attributes, sys._getframe(1)))


def begin(name: str, /, **attributes: Value) -> Span:
    """Begin a new trace, whatever the sampling rate is."""
    if _recorder is None:
        return UNTRACED
    return _Sampled(_recorder.start(name, "", attributes, sys._getframe(1)))


def record(name: str, traceparent: str, seconds: float, /, **attributes: Value) -> str:
    """Add a step that ends now and took `seconds`: a wait, or work done for many. Returns its traceparent."""
    if not traceparent:
        return ""
    with backdated(name, traceparent, seconds, sys._getframe(1), **attributes):
        return current()


def backdated(name: str, traceparent: str, age: float, caller: FrameType, /, **attributes: Value) -> Span:
    """Continue a trace with a step of `caller` that began `age` seconds ago."""
    if _recorder is None or not _TRACEPARENT.fullmatch(traceparent):
        return UNTRACED
    return _Sampled(_recorder.start(name, traceparent, attributes, caller, age=max(age, 0.0)))
