"""Translates small kind configurations, and reads what the daemons would get."""

import re
from pathlib import Path

import yaml

from apimachinery.userfiles.nodes import document
from deploy import topology
from deploy.plan import configs
from deploy.plan.units import units_for
from deploy.topology import Topology
from hardway.kind import config

HEAD = "kind: Cluster\napiVersion: kind.x-k8s.io/v1alpha4\n"
MACHINE = configs.Machine(restrict_oom=False)


def translate(text: str, **given: str) -> config.Translation:
    root = document((text if re.search("^apiVersion:", text, re.M) else HEAD + text).encode())
    outside = config.Given(folder=Path("/project"), free_port=40000, spare_ports=range(40001, 40100), **given)
    return config.translate(root, outside)


def parsed(text: str, **given: str) -> Topology:
    return topology.parse(translate(text, **given).topology)


def flags(found: Topology, host: str, unit: str) -> dict[str, str]:
    units = units_for(found, found.host(host), cgroup_root="/")
    return dict(next(each for each in units if each.name == unit).flags)


def patches(*texts: str) -> str:
    return yaml.safe_dump({"kubeadmConfigPatches": list(texts)})
