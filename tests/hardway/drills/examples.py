"""An example drill, and those that we ship."""

from __future__ import annotations

from deploy import ROOT, topology
from hardway.drills import catalogue
from hardway.drills.schema import load

PAGE = (ROOT / "docs" / "drills.md").read_text()
EXAMPLE = PAGE.split("```yaml\n")[1].split("```")[0]
SHIPPED = [load(file) for file in sorted(catalogue.SHIPPED.glob("*.yaml"))]
TOPOLOGY = topology.load(topology.TOPOLOGIES / "lab.yaml")
