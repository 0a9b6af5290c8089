"""Writes docs/topology.md from the declaration of the topology's fields: `python -m docs.topologypage`."""

from __future__ import annotations

from apimachinery.userfiles.shapes import REQUIRED, Field, walk
from deploy import ROOT
from deploy.topology.changes import RULES, Needs
from deploy.topology.fields import TOPOLOGY, UNITS
from deploy.topology.reading import NOT_ON_MACHINES

PATH = ROOT / "docs/topology.md"
HEAD = """\
# The topology file

<!-- `python -m docs.topologypage` writes this page from deploy/topology/fields.py. -->

A topology describes one cluster. Specify it with `--topology FILE` or `$HARDWAY_TOPOLOGY`. By default, a new
cluster uses [`lab.yaml`](../deploy/topologies/lab.yaml), which is a good file to copy. Here is a small one:

```yaml
name: small
network: {loadBalancers: auto}
hosts:
  - {name: controller-0, role: controller, address: 10.240.0.10}
  - {name: worker-0, role: worker, address: 10.240.0.20}
  - {name: balancer, role: balancer, address: 10.240.0.30}
```

The file is YAML or JSON, in any encoding of Unicode, with one document of at most 32 MiB and 500,000 keys and
values. A key that is unknown or appears twice, a wrong type and a missing value are refused with file, line
and field. A list or mapping may be empty.

A cluster can have at most 9 controllers and 200 workers. A larger cluster or backup from an earlier release
keeps working, but cannot grow. `hardway doctor` and `hardway up` warn if the machine has too little memory or
disk space for the number of hosts.

## Fields

| field | value | default | meaning |
| --- | --- | --- | --- |
"""
CHANGES = """
## Changing a running cluster

`hardway up` either applies a change, or refuses it without changing anything, and lists the commands that
each changed field requires. `down` keeps the cluster's objects and volumes, and `clean` deletes them. On
[machines](machines.md), `up` installs a change on one host after another.
To [remove a worker](workers.md#with-your-own-topology-file), you need `hardway down` and `hardway up`.

| a change of | needs |
| --- | --- |
"""


def _changes() -> list[str]:
    rows = []
    for needs in Needs:
        rules = ((name, rule) for name, rule in RULES.items() if rule.needs is needs)
        names = [f"{rule.rest} in `{name}`" if rule.rest else f"`{name}`" for name, rule in rules]
        if needs is Needs.UP:
            names += [f"{rule.live} in `{name}`" for name, rule in RULES.items() if rule.live]
        rows.append(f"| {', '.join(names)} | {needs.value} |\n")
    return rows


def _default(field: Field) -> str:
    if field.default is REQUIRED:
        return "required"
    if field.usually or field.default in (None, "", (), {}):
        return field.usually
    return f"`{str(field.default).lower() if isinstance(field.default, bool) else field.default}`"


def page() -> str:
    """The text of the page."""
    rows = [
        f"| `{where}` | {field.shape.title} | {_default(field)} | {field.meaning} |\n"
        for where, field in walk(TOPOLOGY)
    ]
    units = [f"| {role} | {', '.join(f'`{name}`' for name in names)} |\n" for role, names in UNITS.items()]
    refused = [f"- `{name}`\n" for name in NOT_ON_MACHINES]
    return "".join(
        [
            *(HEAD, *rows),
            *(CHANGES, *_changes()),
            *("\n## Units\n\n| role | units |\n| --- | --- |\n", *units),
            *("\n## Only in a local cluster\n\nHosts with a `machine` refuse these settings:\n\n", *refused),
        ]
    )


if __name__ == "__main__":
    PATH.write_text(page())
