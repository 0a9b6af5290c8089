"""Makes a folder unreadable, and makes `pathlib` hide that, as the newest supported Python does."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

_QUESTIONS = ("exists", "is_dir", "is_file", "is_symlink")


def hide_errors(patch: pytest.MonkeyPatch) -> None:
    """Let the methods of `Path` report a file as missing after any error, on every version of Python."""

    def question(method: Callable[..., bool]) -> Callable[..., bool]:
        def call(*arguments: Any, **options: Any) -> bool:
            with contextlib.suppress(OSError):
                return method(*arguments, **options)
            return False

        return call

    def search(method: Callable[..., Iterator[Path]]) -> Callable[..., Iterator[Path]]:
        def call(*arguments: Any, **options: Any) -> Iterator[Path]:
            with contextlib.suppress(OSError):
                yield from method(*arguments, **options)

        return call

    for name in (*_QUESTIONS, "glob", "rglob"):
        patch.setattr(Path, name, (question if name in _QUESTIONS else search)(getattr(Path, name)))


@contextlib.contextmanager
def unreadable(folder: Path, code: int) -> Iterator[None]:
    """In this block, listing `folder` or examining anything in it fails with the error number `code`."""

    def failing(function: Callable[..., Any], *, lists: bool) -> Callable[..., Any]:
        def call(path: Any = ".", *arguments: Any, **options: Any) -> Any:
            if isinstance(path, str | Path) and (
                folder in Path(path).parents or (lists and Path(path) == folder)
            ):
                raise OSError(code, os.strerror(code), str(path))
            return function(path, *arguments, **options)

        return call

    with pytest.MonkeyPatch.context() as patch:
        hide_errors(patch)
        for name in ("stat", "lstat", "listdir", "scandir"):
            patch.setattr(os, name, failing(getattr(os, name), lists="stat" not in name))
        yield
