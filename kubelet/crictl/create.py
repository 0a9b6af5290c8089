"""The commands of `crictl` that make pods and containers from files, which hold messages of CRI."""

from __future__ import annotations

import argparse
import uuid
from pathlib import Path

from google.protobuf import json_format

from apimachinery import yamldoc
from kubelet.cri.interface import Runtime
from kubelet.cri.pb import api_pb2 as pb
from kubelet.crictl.settings import read_settings
from ociimage import ownimages


def _read_into(config: pb.PodSandboxConfig | pb.ContainerConfig, path: Path) -> None:
    """Read JSON or YAML. Like the real crictl, it skips unknown fields. Raises OSError, ValueError."""
    try:
        document = yamldoc.load(path.read_bytes())
        if not isinstance(document, dict):
            raise ValueError(f"not a {config.DESCRIPTOR.name}")  # noqa: TRY004
        json_format.ParseDict(document, config, ignore_unknown_fields=True)
    except (ValueError, json_format.ParseError) as error:
        raise ValueError(f"{path}: {error}") from error
    if not config.metadata.name:
        raise ValueError(f"{path}: metadata.name is not set")


def _read_pod(path: Path) -> pb.PodSandboxConfig:
    config = pb.PodSandboxConfig()
    _read_into(config, path)
    if not config.metadata.namespace:
        raise ValueError(f"{path}: metadata.namespace is not set")
    config.metadata.uid = config.metadata.uid or str(uuid.uuid4())
    return config


def _read_container(path: Path) -> pb.ContainerConfig:
    config = pb.ContainerConfig()
    _read_into(config, path)
    return config


async def runp(runtime: Runtime, args: argparse.Namespace) -> int:
    """run a new pod"""
    print(await runtime.run_sandbox(_read_pod(args.pod_config), args.runtime))
    return 0


async def _pull(runtime: Runtime, container: pb.ContainerConfig, pod: pb.PodSandboxConfig) -> None:
    """Pull the container's image, and give the container the name under which the runtime has stored it."""
    container.image.image = ownimages.current_name(container.image.image)
    await runtime.pull_image(container.image.image, None, pod)


async def create(runtime: Runtime, args: argparse.Namespace) -> int:
    """create a container in a pod"""
    container = _read_container(args.container_config)
    pod = _read_pod(args.pod_config)
    pulls_by_default = read_settings(Path(args.config))["pull-image-on-create"]
    if args.with_pull or (pulls_by_default and not args.no_pull):
        await _pull(runtime, container, pod)
    print(await runtime.create_container(args.pod, container, pod))
    return 0


async def start(runtime: Runtime, args: argparse.Namespace) -> int:
    """start created containers"""
    for container_id in args.ids:
        await runtime.start_container(container_id)
        print(container_id)
    return 0


async def run(runtime: Runtime, args: argparse.Namespace) -> int:
    """run a container in a new pod"""
    container = _read_container(args.container_config)
    pod = _read_pod(args.pod_config)
    pulls_by_default = not read_settings(Path(args.config))["disable-pull-on-run"]
    if args.with_pull or (pulls_by_default and not args.no_pull):
        await _pull(runtime, container, pod)
    pod_id = await runtime.run_sandbox(pod, args.runtime)
    container_id = await runtime.create_container(pod_id, container, pod)
    await runtime.start_container(container_id)
    print(container_id)
    return 0


def add_arguments(name: str, parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of the command `name`, if it is one of this file."""
    if name == "start":
        parser.add_argument("ids", nargs="+", metavar="id")
    if name == "create":
        parser.add_argument("pod")
    if name in ("create", "run"):
        parser.add_argument("container_config", type=Path)
        parser.add_argument("--with-pull", action="store_true")
        parser.add_argument("--no-pull", action="store_true")
    if name in ("runp", "run"):
        parser.add_argument("-r", "--runtime", default="", help="the handler of a RuntimeClass")
    if name in ("runp", "create", "run"):
        parser.add_argument("pod_config", type=Path)
