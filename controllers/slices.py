"""Writes EndpointSlices, for the two controllers that plan them."""

from __future__ import annotations

from dataclasses import dataclass

from apimachinery import errors
from apimachinery import objects as o
from apimachinery.api import EndpointSlice
from controllers.podcontrol import namespace_terminating
from controllers.runtime import ignore_not_found
from kubeclient.manager.written import Written
from kubeclient.resources import ENDPOINTSLICES
from kubeclient.rest import RestClient


@dataclass(frozen=True, slots=True)
class SlicePlan:
    """Slices to create, update and delete."""

    create: tuple[EndpointSlice, ...] = ()
    update: tuple[EndpointSlice, ...] = ()
    delete: tuple[EndpointSlice, ...] = ()


@dataclass(frozen=True, slots=True)
class SliceWriter:
    """Executes plans. Every write is recorded under the key it was made for."""

    client: RestClient
    written: Written

    async def execute(self, key: str, namespace: str, plan: SlicePlan) -> None:
        """Create and update before deleting, so that an endpoint that moves is always in some slice.

        A terminating namespace refuses new slices, which does no harm.
        """
        with errors.ignoring(namespace_terminating):
            for body in plan.create:
                self.written.wrote(key, await self.client.create(ENDPOINTSLICES, body, namespace))
            for body in plan.update:
                self.written.wrote(key, await self.client.update(ENDPOINTSLICES, body))
            for existing in plan.delete:
                await ignore_not_found(self.client.delete(ENDPOINTSLICES, o.name(existing), namespace))
                self.written.deleted(key, existing)
