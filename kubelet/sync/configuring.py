"""Gathers what the runtime must be told about a sandbox or a container.

The runtime knows nothing of ConfigMaps, Secrets, Services or volumes. It gets plain variables and paths on
the node. This file fetches those objects and prepares the files; `pods/config.py` then builds the message.

Values are read at each start of a container. So a changed ConfigMap reaches a variable only with a restart.

Upstream: `GenerateRunContainerOptions` in kubelet_pods.go.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import cast

from apimachinery.api import Container, EphemeralContainer, Pod
from kubelet.base.blocking import BlockingCalls
from kubelet.cri.interface import Handler
from kubelet.cri.pb import api_pb2 as pb
from kubelet.devices.manager import DeviceManager
from kubelet.devices.plugin import DeviceError
from kubelet.dra import cdi
from kubelet.dra.manager import ClaimManager
from kubelet.linux.driver import CgroupDriver
from kubelet.linux.userns import UserRanges
from kubelet.objects.source import Objects
from kubelet.pods.config import (
    HOSTS_FILE,
    MESSAGE_PATH,
    NodeFacts,
    container_config,
    hosts_file,
    sandbox_config,
)
from kubelet.pods.environment import ConfigError, Sources, environment, file_references, references
from kubelet.pods.isolation import require_users
from kubelet.pods.observed import RUNNING, PodView
from kubelet.pods.status import pod_ips
from kubelet.volumes.claims import read_only
from kubelet.volumes.host import DEVICES
from kubelet.volumes.manager import SUB_PATHS
from kubelet.volumes.mounts import PodVolumes, bind_sub_path, devices, mounts, read_in_volume

VOLUME_TIMEOUT = 120.0  # seconds for a subPath or an env file, whose volume may have lost its server
ETC_HOSTS = "/etc/hosts"


@dataclass(frozen=True, slots=True)
class ContainerStart:
    """One attempt to start one container."""

    pod: Pod
    container: Container
    attempt: int
    view: PodView
    volume_paths: Mapping[str, Path]
    """Where each of the pod's volumes is mounted on the node."""

    @property
    def name(self) -> str:
        return self.container["name"]

    @property
    def uid(self) -> str:
        return self.pod["metadata"]["uid"]


def termination_message_file(pod_dir: Path, container: str, attempt: int) -> Path:
    """Where a container can say why it exits. The file is on the node, so that it outlives the container."""
    return pod_dir / "containers" / container / str(attempt)


@dataclass(kw_only=True)
class ConfigBuilder:
    """Builds the configurations for all pods of the node."""

    node: NodeFacts
    objects: Objects
    devices: DeviceManager
    claims: ClaimManager
    runtime_has_cdi: Callable[[], bool]
    cgroup_driver: CgroupDriver
    user_ranges: UserRanges
    pod_dir: Callable[[str], Path]
    volume_groups: Callable[[str], list[int]]
    volumes_keeping_labels: Callable[[str], set[str]]
    downward_sources: Callable[[Pod], Sources]
    handler_features: Callable[[str], Handler]
    _volume_calls: BlockingCalls = field(default_factory=lambda: BlockingCalls(VOLUME_TIMEOUT))

    async def build_sandbox_config(self, pod: Pod, attempt: int, handler: str) -> pb.PodSandboxConfig:
        """The result is the same at each call, so it is never stored. Raises `ConfigError`, OSError."""
        users = await self._allocate_user_namespace(pod, handler)
        config = sandbox_config(pod, self.node, attempt, users)
        # With systemd, the same cgroup is named as a slice.
        config.linux.cgroup_parent = self.cgroup_driver.path(config.linux.cgroup_parent)
        return config

    async def _allocate_user_namespace(self, pod: Pod, handler: str) -> pb.UserNamespace | None:
        """The pod's own range of user ids; None if it uses those of the node."""
        if pod["spec"].get("hostUsers") is not False:
            return None
        require_users(self.handler_features(handler), handler)
        return await asyncio.to_thread(self.user_ranges.of, pod["metadata"]["uid"])

    async def build_container_config(
        self,
        start: ContainerStart,
        image: pb.Image,
        volume_images: Mapping[str, pb.ImageSpec],
        sandbox: pb.PodSandboxConfig,
        handler: str,
    ) -> pb.ContainerConfig:
        """The container's configuration. All files that it names exist. Raises `ConfigError`."""
        volumes = self._describe_volumes(start, volume_images, handler)
        users = _user_namespace_of(sandbox)
        try:
            # The variables come first, because a `subPathExpr` can refer to them.
            env = environment(start.pod, start.container, await self._fetch_env_sources(start))
            all_mounts = await self._make_volume_mounts(start, volumes, env)
            all_mounts += await self._make_managed_mounts(start, all_mounts)
        except OSError as error:
            raise ConfigError(str(error)) from error
        config = container_config(
            start.pod,
            start.container,
            attempt=start.attempt,
            env=env,
            mounts=all_mounts,
            image=image,
            node=self.node,
            devices=devices(start.container, volumes),
            target=_find_debug_target(start),
            round=start.view.round,
            users=users,
        )
        groups = config.linux.security_context.supplemental_groups
        groups.extend([group for group in self.volume_groups(start.uid) if group not in groups])
        await self._add_devices(start, config)
        if users is not None:
            _map_file_owners(config.mounts, users)
        return config

    async def _add_devices(self, start: ContainerStart, config: pb.ContainerConfig) -> None:
        """Add the devices of the container's ResourceClaims, and those that device plugins provide."""
        try:
            for name in await self.claims.cdi_ids_of(start.pod, start.container):
                config.CDI_devices.add(name=name)
            await self.devices.prepare_container(start.pod, start.container, config)
            if config.CDI_devices and not self.runtime_has_cdi():
                await asyncio.to_thread(cdi.resolve_devices, config)
        except DeviceError as error:
            raise ConfigError(str(error)) from error

    async def _fetch_env_sources(self, start: ContainerStart) -> Sources:
        """Fetch all that the container's variables refer to, so that computing them needs no I/O."""
        namespace = start.pod["metadata"].get("namespace", "default")
        configmap_names, secret_names = references({"containers": [start.container]})
        configmaps = {name: await self.objects.configmap(namespace, name) for name in configmap_names}
        secrets = {name: await self.objects.secret(namespace, name) for name in secret_names}
        files = {}
        for volume, path in file_references(start.container):
            read = partial(read_in_volume, start.volume_paths[volume], path)
            files[volume, path] = await self._volume_calls.call(start.uid, f"env file {volume}/{path}", read)
        # A new sandbox has its address before the pod's status does.
        ips = pod_ips(start.pod["spec"], start.view, self.node.ips)
        return replace(
            self.downward_sources(start.pod), configmaps=configmaps, secrets=secrets, files=files, pod_ips=ips
        )

    def _describe_volumes(
        self, start: ContainerStart, images: Mapping[str, pb.ImageSpec], handler: str
    ) -> PodVolumes:
        pod_dir = self.pod_dir(start.uid)
        paths, kept = start.volume_paths, self.volumes_keeping_labels(start.uid)
        return PodVolumes(
            paths=paths,
            images=images,
            read_only=read_only(start.pod["spec"]),
            recursive_read_only=self.handler_features(handler).recursive_read_only,
            # A new SELinux label on a hostPath could lock the node out of its own files.
            relabel=[
                name for name, path in paths.items() if path.is_relative_to(pod_dir) and name not in kept
            ],
            block=[name for name, path in paths.items() if path.is_relative_to(pod_dir / DEVICES)],
        )

    async def _make_volume_mounts(
        self, start: ContainerStart, volumes: PodVolumes, env: Mapping[str, str]
    ) -> list[pb.Mount]:
        """The container's `volumeMounts`, as paths on the node."""

        def pin_sub_path(volume: Path, sub_path: str, name: str) -> Path:
            # Another container could replace the subPath by a link to `/` before the runtime mounts it.
            # So the runtime gets a bind mount in a directory that no container can reach.
            return bind_sub_path(volume, sub_path, self.pod_dir(start.uid) / SUB_PATHS / name)

        make_mounts = partial(mounts, start.container, volumes, env, pin_sub_path)
        declared = start.container.get("volumeMounts", [])
        if any(mount.get("subPath") or mount.get("subPathExpr") for mount in declared):
            # Only a subPath looks inside a volume, which can hang.
            return await self._volume_calls.call(start.uid, f"subPaths of {start.name}", make_mounts)
        return make_mounts()

    async def _make_managed_mounts(
        self, start: ContainerStart, volume_mounts: Sequence[pb.Mount]
    ) -> list[pb.Mount]:
        """Write the files that every container gets without asking, and return their mounts."""
        has_own_hosts = any(mount.container_path.rstrip("/") == ETC_HOSTS for mount in volume_mounts)

        def write_files() -> list[pb.Mount]:
            if has_own_hosts:
                return [self._create_message_file(start)]
            return [self._write_hosts_file(start), self._create_message_file(start)]

        return await asyncio.to_thread(write_files)

    def _write_hosts_file(self, start: ContainerStart) -> pb.Mount:
        """Let the pod resolve its own name and its `hostAliases`. Blocking."""
        spec = start.pod["spec"]
        hosts_of_node = Path(ETC_HOSTS).read_text() if spec.get("hostNetwork") else ""
        ips = pod_ips(spec, start.view, self.node.ips)
        path = self.pod_dir(start.uid) / HOSTS_FILE
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(hosts_file(start.pod, self.node, ips, hosts_of_node))
        path.chmod(0o644)
        return pb.Mount(container_path=ETC_HOSTS, host_path=str(path), selinux_relabel=True)

    def _create_message_file(self, start: ContainerStart) -> pb.Mount:
        """Create the empty file for the termination message. Blocking."""
        path = termination_message_file(self.pod_dir(start.uid), start.name, start.attempt)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.touch()
        path.chmod(0o666)  # the container may run as any user
        inside = start.container.get("terminationMessagePath") or MESSAGE_PATH
        return pb.Mount(container_path=inside, host_path=str(path), selinux_relabel=True)


def _user_namespace_of(sandbox: pb.PodSandboxConfig) -> pb.UserNamespace | None:
    options = sandbox.linux.security_context.namespace_options.userns_options
    if options.mode == pb.POD and options.uids:
        return options
    return None


def _map_file_owners(all_mounts: Sequence[pb.Mount], users: pb.UserNamespace) -> None:
    """Without this, every mounted file would belong to `nobody` in a pod with users of its own."""
    for mount in all_mounts:
        mount.uidMappings.extend(users.uids)
        mount.gidMappings.extend(users.gids)


def _find_debug_target(start: ContainerStart) -> str:
    """The id of the container whose processes `kubectl debug --target` wants to see. Raises `ConfigError`."""
    name = cast(EphemeralContainer, start.container).get("targetContainerName")
    if not name:
        return ""
    target = start.view.latest(name)
    if target is None or target.state != RUNNING:
        raise ConfigError(f'unable to find target container "{name}"')
    return target.id
