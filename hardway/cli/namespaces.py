"""The `-n`/`--namespace` option, for commands whose operands have the form `[KIND/][NAMESPACE/]NAME`."""

from __future__ import annotations

import argparse
from collections.abc import Container

from apimachinery.meta import dns1123_label
from kubeclient import resources

# Common names for resource kinds, used when the API server cannot be asked for them.
KINDS = {"no", "po", "ns", "svc", "deploy", "rs", "ds", "sts", "pv", "pvc", "ing"} | {
    word
    for each in vars(resources).values()
    if isinstance(each, resources.GVR)
    for word in (each.kind.lower(), each.resource)
}


def name(text: str) -> str:
    """Validate the value of `--namespace` as a DNS label, and return it."""
    if dns1123_label(text):
        raise argparse.ArgumentTypeError(f"{text!r} is not a valid namespace name")
    return text


def option(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "-n",
        "--namespace",
        type=name,
        help="the namespace for names that do not include one (default: default)",
    )


def qualified(operand: str, namespace: str | None, kinds: Container[str]) -> str:
    """Return the operand with `namespace` inserted before the name, unless it already has a namespace."""
    *qualifiers, last = operand.split("/")
    has_only_a_kind = len(qualifiers) == 1 and qualifiers[0] in kinds
    if namespace is None or (qualifiers and not has_only_a_kind):
        return operand
    return "/".join([*qualifiers, namespace, last])
