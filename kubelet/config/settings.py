"""All settings of one kubelet."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from kubelet.base import defaults
from kubelet.config.file import KubeletConfig


@dataclass(frozen=True, slots=True)
class Settings:
    """The settings of one kubelet, from the command line and the configuration file."""

    config: KubeletConfig
    node_name: str
    node_ips: tuple[str, ...]
    root: Path
    log_root: str = defaults.LOG_ROOT
    external_cloud: bool = False  # --cloud-provider=external
    provider_id: str = ""
    certificates: Path = Path(defaults.CERTIFICATES)  # --cert-dir
    runtime_name: str = defaults.RUNTIME_NAME
    not_isolated: tuple[str, ...] = ()  # one message for each kind of isolation that the runtime lacks
    flags: Mapping[str, str] = field(default_factory=dict)  # as text
    labels: Mapping[str, str] = field(default_factory=dict)  # --node-labels
    log_links: str = ""  # the directory with a link to each container's log
    login_files: tuple[Path, ...] = ()  # searched for the registry login of the node
    verifies_node_ips: bool = False  # the address of a simulated node is on no interface
