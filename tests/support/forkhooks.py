"""Keeps the fork hooks of libraries from disturbing the children that tests fork."""

from __future__ import annotations

from collections.abc import Callable


def without_tracing_hooks(register: Callable[..., None]) -> Callable[..., None]:
    """Wrap `os.register_at_fork`, so that it ignores the hooks of the tracing SDK.

    They start threads in each forked child, even for a recorder that an earlier test has closed. A process
    with more than one thread cannot create a user namespace.
    """

    def register_others(**hooks: Callable[[], object]) -> None:
        modules = [getattr(hook, "__module__", None) or "" for hook in hooks.values()]
        if not any(module.startswith("opentelemetry.") for module in modules):
            register(**hooks)

    return register_others
