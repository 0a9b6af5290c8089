"""The description of a cluster, read from one YAML file.

fields.py      each field's type, default and meaning
model.py       the values that the other packages use
reading.py     from a file to those values, with the rules between fields
origin.py      where the copy in a state folder came from
changes.py     how a changed field reaches a running cluster
reference.py   the page docs/topology.md
"""

from deploy.topology.model import (
    API_PORT,
    DEFAULT_NAME,
    ROUTER,
    Handler,
    Host,
    HostPort,
    Network,
    Registry,
    Share,
    Topology,
    TopologyError,
    UnitOverride,
    loopback_of,
)
from deploy.topology.reading import (
    OUTSIDE_VARIABLE,
    TOPOLOGIES,
    closed_by,
    load,
    opened,
    parse,
)

__all__ = [
    "API_PORT",
    "DEFAULT_NAME",
    "OUTSIDE_VARIABLE",
    "ROUTER",
    "TOPOLOGIES",
    "Handler",
    "Host",
    "HostPort",
    "Network",
    "Registry",
    "Share",
    "Topology",
    "TopologyError",
    "UnitOverride",
    "closed_by",
    "load",
    "loopback_of",
    "opened",
    "parse",
]
