"""The devices that each node can reach, for the plugins that allocate or count them."""

import numpy as np

from apimachinery.api import NodeSelector
from scheduler.columns import Columns, Ints, Rows
from scheduler.constraints import compile_node_selector
from scheduler.devices.allocator import FILTER_TIMEOUT, AllocationError, Budget, Search
from scheduler.devices.inventory import Slice
from scheduler.devices.requests import any_device_of
from scheduler.labelcolumn import Mask
from scheduler.plugins import matching


def select_nodes(selector: NodeSelector | None, nodes: Columns, rows: Rows) -> Mask:
    """The nodes that a slice or an allocation selects. Without a selector, these are all."""
    terms = compile_node_selector(selector)
    return nodes.live[rows] if terms is None else matching.any_term(terms, nodes, rows)


def slices_in_reach(nodes: Columns, rows: Rows) -> list[tuple[Slice, ...]]:
    """For each row, the node's own slices and those of the network that select it."""
    row_numbers = np.arange(nodes.top)[rows].tolist()
    reached = [list(nodes.devices.slices_of_node(nodes.names[row])) for row in row_numbers]
    for member in nodes.devices.slices_of_node(""):
        for position in np.flatnonzero(select_nodes(member.spec.get("nodeSelector"), nodes, rows)):
            reached[position].append(member)
    return [tuple(slices) for slices in reached]


def amounts_for_scoring(nodes: Columns, rows: Rows, resource: str) -> tuple[Ints, Ints]:
    """What each node has of a resource, and how much of that is requested.

    If a node has none of its own, the devices of the class that provides the resource count.
    """
    index = nodes.resource_row(resource)
    allocatable, requested = nodes.allocatable[index][rows], nodes.requested[index][rows]
    device_class = nodes.devices.classes_by_resource.get(resource)
    if device_class is None:
        return allocatable, requested
    allocatable, requested = allocatable.copy(), requested.copy()
    option, budget, taken = any_device_of(device_class), Budget(FILTER_TIMEOUT), nodes.devices.taken
    for position, slices in enumerate(slices_in_reach(nodes, rows)):
        if allocatable[position] > 0:
            continue
        try:
            devices = Search(slices, taken, budget).list_devices(option)
        except AllocationError:
            continue  # the filter reports a faulty selector, and a score must not fail the attempt
        allocatable[position] = len(devices)
        requested[position] = sum(device.id in taken for device in devices)
    return allocatable, requested
