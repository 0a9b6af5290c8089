"""The topology that the manual's page on machines shows."""

from __future__ import annotations

import re
from pathlib import Path

import yaml

from deploy.plan.configs import SHARED_DISK

PAGE = (Path(__file__).parents[2] / "docs/machines.md").read_text()
TOPOLOGY = yaml.safe_load(re.findall(r"```yaml\n(.*?)```", PAGE, re.DOTALL)[0]) | {"kubelet": SHARED_DISK}
