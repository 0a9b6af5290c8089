"""From a CRI request to the `config.json` that runc gets (OCI runtime specification 1.0). Pure.

Begin with `for_container`. containerd does this step in its CRI plugin, and the results here follow it.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from kubelet.cri.interface import RuntimeFailure
from kubelet.cri.pb import api_pb2 as pb
from kubelet.embedded import mounts, seccomp
from kubelet.embedded.accounts import Accounts, Identity, identity
from kubelet.embedded.isolation import Privileges
from kubelet.embedded.mounts import Bind, Device
from kubelet.embedded.rootfs import ROOTFS
from kubelet.linux.capabilities import CAPABILITIES
from kubelet.pods.security import MASKED_PATHS, READONLY_PATHS

Config = dict[str, Any]

OCI_VERSION = "1.0.2"
DEFAULT_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
DEFAULT_CAPABILITIES = frozenset(
    {
        "CHOWN",
        "DAC_OVERRIDE",
        "FSETID",
        "FOWNER",
        "MKNOD",
        "NET_RAW",
        "SETGID",
        "SETUID",
        "SETFCAP",
        "SETPCAP",
        "NET_BIND_SERVICE",
        "SYS_CHROOT",
        "KILL",
        "AUDIT_WRITE",
    }
)
LAST_PING_GROUP = 2147483647
HOLDER_USER = 65535  # as in the pause image
HOLDER_OOM_SCORE = -998
SLEEP = ["/bin/busybox", "sleep", "2147483647"]
# If the containers share a PID namespace, the holder is their process 1. A waiting shell reaps their orphans.
REAP = ["/bin/busybox", "sh", "-c", f"trap exit TERM; while :; do {' '.join(SLEEP)} & wait $!; done", "pause"]


@dataclass(frozen=True, slots=True, kw_only=True)
class Facts:
    """What a request does not say, or says only by a name. `bundle` looks it up."""

    image: Mapping[str, Any]  # the image's settings, such as Entrypoint
    accounts: Accounts
    hostname: str
    cgroup: str
    holder_pid: int
    target_pid: int = 0  # of the container that `kubectl debug --target` names
    binds: Sequence[Bind] = ()
    devices: Sequence[Device] = ()
    local_seccomp: Config | None = None


def for_container(request: pb.ContainerConfig, facts: Facts, privileges: Privileges) -> Config:
    """The configuration of a container. Raises `RuntimeFailure` for what this node cannot provide."""
    context = request.linux.security_context
    _refuse_unsupported_devices(request, privileges)
    granted = capabilities(context, privileges)
    kernel_mounts = mounts.kernel_mounts(privileges, privileged=context.privileged)
    in_user_namespace = has_user_namespace(context.namespace_options) or not privileges.real_root
    device_nodes, device_binds = mounts.device_files(facts.devices, in_user_namespace=in_user_namespace)
    linux: Config = {
        "namespaces": _container_namespaces(context, facts, privileges),
        **_id_mappings(context.namespace_options),
        "devices": device_nodes,
    }
    if not context.privileged:
        linux["maskedPaths"] = list(context.masked_paths)
        linux["readonlyPaths"] = list(context.readonly_paths)
        if profile := _seccomp(context, facts, granted, privileges):
            linux["seccomp"] = profile
    if privileges.limits:
        linux["cgroupsPath"] = facts.cgroup
        linux["resources"] = resources(request.linux.resources, privileges)
        linux["resources"]["devices"] = mounts.device_rules(facts.devices, privileged=context.privileged)
        kernel_mounts.append(mounts.cgroup_mount(privileged=context.privileged))
    return {
        "ociVersion": OCI_VERSION,
        "root": {"path": ROOTFS, "readonly": context.readonly_rootfs},
        "process": _process(request, facts, granted, privileges),
        "mounts": mounts.combined(kernel_mounts, [*facts.binds, *device_binds]),
        "linux": linux,
    }


def for_sandbox(sandbox_id: str, request: pb.PodSandboxConfig, tree: str, privileges: Privileges) -> Config:
    """The configuration of the holder, which creates the pod's namespaces.

    A container that shares its PID namespace can reach its files below /proc/1/root. So the holder has no
    privilege, and no mount that a container would be denied.
    """
    options = request.linux.security_context.namespace_options
    linux: Config = {
        "namespaces": [{"type": kind} for kind in ("mount", "pid", *_pod_namespaces(options))],
        **_id_mappings(options),
        "sysctl": {**_default_sysctls(options, privileges), **request.linux.sysctls},
        "maskedPaths": list(MASKED_PATHS),
        "readonlyPaths": list(READONLY_PATHS),
    }
    if privileges.limits:
        linux["cgroupsPath"] = cgroup_path(request, sandbox_id)
        linux["resources"] = resources(pb.LinuxContainerResources(cpu_shares=2), privileges)
        linux["resources"]["devices"] = mounts.device_rules((), privileged=False)
    if options.pid == pb.POD and privileges.seccomp:
        linux["seccomp"] = seccomp.profile(privileges.machine, ())
    user = min(HOLDER_USER, privileges.ids - 1)
    return {
        "ociVersion": OCI_VERSION,
        "root": {"path": tree, "readonly": True},
        "hostname": "" if options.network == pb.NODE else request.hostname,
        "process": {
            "args": REAP if options.pid == pb.POD else SLEEP,
            "cwd": "/",
            "user": {"uid": user, "gid": user},
            "capabilities": _capability_sets(()),
            "noNewPrivileges": True,
            "oomScoreAdj": max(HOLDER_OOM_SCORE, privileges.lowest_oom_score),
        },
        "mounts": mounts.kernel_mounts(privileges, privileged=False),
        "linux": linux,
    }


def _default_sysctls(options: pb.NamespaceOption, privileges: Privileges) -> dict[str, str]:
    """In a network of its own, any user of a pod may listen on port 80, and send pings."""
    if options.network == pb.NODE:
        return {}
    sysctls = {"net.ipv4.ip_unprivileged_port_start": "0"}
    if not has_user_namespace(options):  # the kernel refuses a range with groups that do not exist
        sysctls["net.ipv4.ping_group_range"] = f"0 {min(LAST_PING_GROUP, privileges.ids - 1)}"
    return sysctls


# -- the process


def _process(
    request: pb.ContainerConfig, facts: Facts, granted: Sequence[str], privileges: Privileges
) -> Config:
    context = request.linux.security_context
    who = identity(context, facts.image, facts.accounts)
    user: Config = {"uid": 0, "gid": 0}
    if privileges.identities:
        _refuse_missing_ids(who, privileges)
        user = {"uid": who.uid, "gid": who.gid, "additionalGids": list(who.groups)}
    return {
        "args": command(request, facts.image),
        "env": environment(request, facts.image, facts.hostname, who.home),
        "cwd": mounts.clean(request.working_dir or facts.image.get("WorkingDir") or "/"),
        "terminal": request.tty,
        "user": user,
        "capabilities": _capability_sets(granted),
        "noNewPrivileges": context.no_new_privs,
        "oomScoreAdj": max(request.linux.resources.oom_score_adj, privileges.lowest_oom_score),
    }


def _refuse_missing_ids(who: Identity, privileges: Privileges) -> None:
    """A cluster without root has only the IDs of its account's ranges."""
    wanted = [("user", who.uid), *(("group", each) for each in who.groups)]
    for kind, number in wanted:
        if number >= privileges.ids and not privileges.real_root:
            raise RuntimeFailure(
                f"{kind} {number} is not supported on this node, whose IDs end at {privileges.ids - 1}: "
                "choose a lower one in the pod's securityContext, give your account a larger range in "
                "/etc/subuid and /etc/subgid, or start the cluster with sudo"
            )


def command(config: pb.ContainerConfig, settings: Mapping[str, Any]) -> list[str]:
    """The program and its arguments. Raises `RuntimeFailure` if there is none.

    The pod's `command` replaces the image's entrypoint and arguments. Its `args` replace only the arguments.
    """
    of_image = list(settings.get("Entrypoint") or [])
    if of_image == [""]:  # that is how a Dockerfile can clear the entrypoint of its base
        of_image = []
    entrypoint = list(config.command) or of_image
    arguments = list(config.args)
    if not arguments and not config.command:
        arguments = list(settings.get("Cmd") or [])
    if not [*entrypoint, *arguments]:
        raise RuntimeFailure("no command specified")
    return [*entrypoint, *arguments]


def environment(
    config: pb.ContainerConfig, settings: Mapping[str, Any], hostname: str, home: str
) -> list[str]:
    """The variables of the image, overridden by those of the pod."""
    held = {"PATH": DEFAULT_PATH, "HOSTNAME": hostname, "HOME": home}
    if config.tty:
        held["TERM"] = "xterm"
    for entry in settings.get("Env") or []:
        name, _, value = str(entry).partition("=")
        held[name] = value
    held.update({entry.key: entry.value for entry in config.envs})
    return [f"{name}={value}" for name, value in held.items()]


def capabilities(context: pb.LinuxContainerSecurityContext, privileges: Privileges) -> list[str]:
    """The names of a container's capabilities. Raises `RuntimeFailure`."""
    if context.privileged:
        return sorted(privileges.capabilities)
    added = _capability_names(context.capabilities.add_capabilities)
    dropped = _capability_names(context.capabilities.drop_capabilities)
    base = DEFAULT_CAPABILITIES & privileges.capabilities
    if "ALL" in added:
        base = privileges.capabilities
    if "ALL" in dropped:
        base = frozenset()
    granted = (base | added) - dropped - {"ALL"}
    if privileges.real_root and not privileges.filters_devices:
        # With MKNOD, the container could create a file for the host's disk, and open it.
        if "MKNOD" in added & granted:
            raise RuntimeFailure("capability MKNOD is not supported on this node: no cgroup filters devices")
        granted -= {"MKNOD"}
    return sorted(granted)


def _capability_names(given: Sequence[str]) -> set[str]:
    names = {name.upper().removeprefix("CAP_") for name in given}
    if unknown := names - {*CAPABILITIES, "ALL"}:
        raise RuntimeFailure(f'unknown capability "CAP_{min(unknown)}"')
    return names


def _capability_sets(granted: Sequence[str]) -> Config:
    """None is ambient. So a user other than root keeps only those that its program's file has too."""
    names = [f"CAP_{name}" for name in granted]
    return {"bounding": names, "permitted": names, "effective": names}


def _seccomp(
    context: pb.LinuxContainerSecurityContext, facts: Facts, granted: Sequence[str], privileges: Privileges
) -> Config | None:
    if context.HasField("seccomp") and context.seccomp.profile_type == pb.SecurityProfile.RuntimeDefault:
        if not privileges.seccomp:
            raise RuntimeFailure("the default seccomp profile is not supported on this machine")
        return seccomp.profile(privileges.machine, granted)
    return facts.local_seccomp


# -- namespaces


def has_user_namespace(options: pb.NamespaceOption) -> bool:
    """True for a pod with `hostUsers: false`."""
    return options.userns_options.mode == pb.POD and bool(options.userns_options.uids)


def _pod_namespaces(options: pb.NamespaceOption) -> dict[str, str]:
    """The namespaces that all containers of a pod share: their names in OCI, and in /proc/<pid>/ns."""
    shared = {}
    if has_user_namespace(options):
        shared["user"] = "user"
    if options.network != pb.NODE:
        shared |= {"network": "net", "uts": "uts"}
    if options.ipc != pb.NODE:
        shared["ipc"] = "ipc"
    return shared


def _container_namespaces(
    context: pb.LinuxContainerSecurityContext, facts: Facts, privileges: Privileges
) -> list[Config]:
    """runc joins a namespace with a path, and creates one without. One that is not listed is the host's."""
    options = context.namespace_options
    namespaces = [{"type": "mount"}]
    for kind, name in _pod_namespaces(options).items():
        namespaces.append({"type": kind, "path": f"/proc/{facts.holder_pid}/ns/{name}"})
    if options.pid == pb.CONTAINER:
        namespaces.append({"type": "pid"})
    elif options.pid != pb.NODE:
        owner = facts.target_pid if options.pid == pb.TARGET else facts.holder_pid
        namespaces.append({"type": "pid", "path": f"/proc/{owner}/ns/pid"})
    # Version 2 has one tree. Only a namespace makes the container's own cgroup the root of it.
    if privileges.cgroup_version == 2 and not context.privileged:
        namespaces.append({"type": "cgroup"})
    return namespaces


def _id_mappings(options: pb.NamespaceOption) -> Config:
    if not has_user_namespace(options):
        return {}

    def mappings(ranges: Sequence[pb.IDMapping]) -> list[Config]:
        return [
            {"containerID": one.container_id, "hostID": one.host_id, "size": one.length} for one in ranges
        ]

    users = options.userns_options
    return {"uidMappings": mappings(users.uids), "gidMappings": mappings(users.gids)}


# -- cgroups


def cgroup_path(sandbox: pb.PodSandboxConfig, identifier: str) -> str:
    """The cgroup of a container or holder, below the one that the kubelet has made for the pod."""
    parent = sandbox.linux.cgroup_parent or "/kubepods"
    return f"{parent.rstrip('/')}/{identifier}"


def resources(wanted: pb.LinuxContainerResources, privileges: Privileges) -> Config:
    """The limits. runc fails for a controller that the kernel lacks, so those are left out."""
    by_controller = {
        "cpu": {"shares": wanted.cpu_shares, "quota": wanted.cpu_quota, "period": wanted.cpu_period},
        "memory": {"limit": wanted.memory_limit_in_bytes, "swap": wanted.memory_swap_limit_in_bytes},
    }
    limits: Config = {}
    for controller, values in by_controller.items():
        if controller in privileges.controllers:
            limits[controller] = {name: value for name, value in values.items() if value}  # 0 means not set
    for file, content in wanted.unified.items():
        if file.partition(".")[0] in privileges.controllers:
            limits.setdefault("unified", {})[file] = content
    return limits


def _refuse_unsupported_devices(request: pb.ContainerConfig, privileges: Privileges) -> None:
    if request.CDI_devices:
        name = request.CDI_devices[0].name
        raise RuntimeFailure(f"device {name}: CDI is not supported by the embedded runtime")
    for device in request.devices:
        # A read-only mount does not protect a device.
        if "w" not in device.permissions and not privileges.filters_devices:
            raise RuntimeFailure(
                f"device {device.container_path}: read-only devices are not supported on this node: "
                "no cgroup filters devices"
            )


# -- what runc is not told


def resolver(config: pb.DNSConfig, of_host: str) -> str:
    """The pod's resolv.conf; the host's if the pod has no DNS configuration."""
    if not (config.servers or config.searches or config.options):
        return of_host
    lines = [f"search {' '.join(config.searches)}"] if config.searches else []
    lines += [f"nameserver {server}" for server in config.servers]
    lines += [f"options {' '.join(config.options)}"] if config.options else []
    return "\n".join(lines) + "\n"
