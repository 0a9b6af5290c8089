"""Defines the data that the inspection of a host returns."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from deploy.hosts.inspection import Attempt, Reply


class Process(NamedTuple):
    """A process in the host's network namespace, and the TCP ports on which it listens."""

    pid: int
    session: int
    name: str
    is_stopped: bool = False
    ports: Sequence[int] = ()


class PodNetwork(NamedTuple):
    """The state of a pod's network namespace: its listening sockets, and whether it has a default route."""

    listeners: Sequence[tuple[str, int]] = ()
    udp_listeners: Sequence[tuple[str, int]] = ()
    has_default_route: bool = True


class ImageVolume(NamedTuple):
    """A `VOLUME` of an image, which the runtime has mounted in a running container."""

    container_id: str
    path: str
    has_files: bool


@dataclass(frozen=True)
class HostFacts:
    """The network configuration and processes observed on one host.

    `links` and `routes` have the format of `ip -json`. `nftables` and `iptables` are None if the rules could
    not be read.
    """

    host: str
    links: Sequence[Mapping[str, Any]] = ()
    routes: Sequence[Mapping[str, Any]] = ()
    sysctls: Mapping[str, str] = field(default_factory=dict)
    nftables: str | None = None
    iptables: str | None = None
    ipvs: str = ""
    cni_file: str = ""
    cni_text: str = ""
    processes: Sequence[Process] = ()
    pods: Mapping[str, PodNetwork] = field(default_factory=dict)
    replies: Mapping[Attempt, Reply] = field(default_factory=dict)
    image_volumes: Sequence[ImageVolume] = ()

    def has_address(self, address: str) -> bool:
        return any(each.get("local") == address for link in self.links for each in link["addr_info"])
