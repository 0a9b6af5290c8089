from __future__ import annotations

from pathlib import Path

import pytest

from tests.kubelet.command.node import Node


@pytest.fixture
def node(short_path: Path, monkeypatch: pytest.MonkeyPatch) -> Node:
    """A kubelet without servers, so that its time passes at once."""
    made = Node(short_path, monkeypatch)
    made.close_ports(monkeypatch)
    return made


@pytest.fixture
def serving(short_path: Path, monkeypatch: pytest.MonkeyPatch) -> Node:
    return Node(short_path, monkeypatch)
