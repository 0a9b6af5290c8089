"""Decodes the documents of CNI: a network's configuration, and a plugin's result or error. Pure.

Specification 1.1, sections 1 and 5. libcni reads them with Go's `encoding/json`, which ignores case.
"""

from __future__ import annotations

import codecs
import ipaddress
from collections.abc import Mapping
from typing import Any

from apimachinery.schema import responses
from apimachinery.schema.responses import MapOf, Schema

MAX_MESSAGE = 1000
_NETWORK: Schema = {"cniVersion": "string", "name": "string", "plugins": [MapOf("raw")]}
_PLUGIN: Schema = {"type": "string", "capabilities": MapOf("boolean"), "ipam": {"type": "string"}}
_INTERFACE: Schema = {
    "name": "string",
    "mac": "string",
    "mtu": "int64",
    "sandbox": "string",
    "socketPath": "string",
    "pciID": "string",
}
_ROUTE: Schema = {
    "dst": "string",
    "gw": "string",
    "mtu": "int64",
    "advmss": "int64",
    "priority": "int64",
    "table": "int64",
    "scope": "int64",
}
_RESULT: Schema = {
    "cniVersion": "string",
    "interfaces": [_INTERFACE],
    "ips": [{"version": "string", "interface": "int64", "address": "string", "gateway": "string"}],
    "routes": [_ROUTE],
    "dns": {"nameservers": ["string"], "domain": "string", "search": ["string"], "options": ["string"]},
}


def decode_network(content: bytes) -> dict[str, Any]:
    """A `.conflist` file. The settings of each plugin are its own business. Raises ValueError."""
    network = responses.decode(content.removeprefix(codecs.BOM_UTF8), _NETWORK)
    if not network.get("name") or not network.get("plugins"):
        raise ValueError("a network needs a name and plugins")
    for plugin in network["plugins"]:
        if not responses.decode_parsed(plugin, _PLUGIN).get("type"):
            raise ValueError("a plugin has no type")
    return {"cniVersion": "", **network}


def decode_result(output: str) -> dict[str, Any]:
    """What a plugin prints after an ADD. Raises ValueError."""
    result: dict[str, Any] = responses.decode(output.encode(), _RESULT, ignore_case=True)
    for entry in result.get("ips", ()):
        address = entry.get("address", "")[:MAX_MESSAGE]
        if "/" not in address:
            raise ValueError(f"invalid CIDR address: {address}")
        ipaddress.ip_interface(address)
    return result


def addresses_of(result: Mapping[str, Any]) -> list[str]:
    """The pod's addresses in a result, without prefix lengths."""
    return [each["address"].partition("/")[0] for each in result.get("ips", ())]


def decode_error(output: str, errors: str) -> str:
    """The message of a plugin that has failed, from its standard output and standard error."""
    try:
        error = responses.decode(output.encode(), {"msg": "string", "details": "string"}, ignore_case=True)
    except responses.Malformed:
        error = {}
    message = "; ".join(error[field] for field in ("msg", "details") if error.get(field))
    return (message or errors or output).strip()[:MAX_MESSAGE]
