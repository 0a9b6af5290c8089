"""The VXLAN device, with output of `ip` that only some kernels cause."""

from __future__ import annotations

import asyncio

import pytest

from kubeproxy.overlay import device


def test_the_device_is_created_before_the_kernel_has_loaded_vxlan(monkeypatch: pytest.MonkeyPatch) -> None:
    batches = []

    async def ip(*command: str, stdin: str | None) -> tuple[int, bytes, str]:
        if stdin is not None:
            batches.append(stdin)
            return 0, b"", ""
        if "address" in command:
            return 0, b'[{"ifname": "eth0", "mtu": 1500}]', ""
        return 0, b"[{}, {}]", ""  # lo and eth0, which are of another type

    monkeypatch.setattr(device, "capture", ip)
    assert asyncio.run(device.Device("10.240.0.20").ensure())
    (batch,) = batches
    assert batch.startswith("link add vxlan0 mtu 1450 ")
