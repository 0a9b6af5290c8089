"""The garbage collector deletes an object when all its owners are gone. Start with `controller.py`."""

from controllers.garbage.controller import GarbageCollector

__all__ = ["GarbageCollector"]
