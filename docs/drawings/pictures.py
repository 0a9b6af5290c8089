"""All pictures, by the names of their files."""

from __future__ import annotations

from deploy import ROOT
from docs.drawings import maps, network, onehour, operate, raft, shop, trust

FOLDER = ROOT / "docs/images/labs"


def draw_all() -> dict[str, str]:
    canvases = {
        "hour": onehour.host(None),
        **{f"hour-{step}": onehour.host(step) for step in onehour.STEPS},
        "objects": onehour.objects(),
        **{f"map-{lab:02}": maps.Map(lab).draw() for lab in maps.LABS},
        **operate.pictures(),
        "network": network.network(),
        "packet": network.packet(),
        "raft-write": raft.raft_write(),
        "trust": trust.trust(),
        **{f"use-{draw.__name__}": draw() for draw in shop.PICTURES},
    }
    return {f"{name}.svg": canvas.svg() for name, canvas in canvases.items()}
