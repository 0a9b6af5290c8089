"""The `doctor` checks for optional features: IPVS, NFS, iSCSI, disks and other container runtimes."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from deploy.bringup.finding import Finding, check
from deploy.plan import handlers
from deploy.system import kernel, packages, preflight, rootless
from deploy.topology import Topology

INSTALL = "hardway install-packages"


def ipvs(scheduler: str) -> Finding:
    """Check that IPVS works by creating a virtual server, which also makes the kernel load the modules."""
    other = "or choose another `network.proxyMode`"
    if rootless.inside():
        return check("IPVS", False, "only the machine's root user can configure IPVS", f"use sudo, {other}")
    if not packages.IPVSADM.present():
        return check("IPVS", False, "absent: ipvsadm", INSTALL)
    kernel.modprobe("dummy", "numdummies=0")  # otherwise the module may add an interface to the machine
    if error := preflight.virtual_server(scheduler) or preflight.links(preflight.DUMMY):
        advice = f"sudo modprobe --all ip_vs ip_vs_{scheduler} dummy, {other}"
        return check("IPVS", False, f"the kernel rejected it: {error}", advice)
    return check("IPVS", True, f"virtual servers with the scheduler {scheduler} can be created")


def runtimes(topology: Topology) -> Iterator[Finding]:
    """Check that the runtime program for each of the topology's `runtimeClasses` is installed."""
    for name, handler in topology.handlers.items():
        title, program = f"class {name}", handlers.program_of(handler)
        if topology.runtime == "embedded":
            yield check(title, False, "the embedded runtime has no handlers", "use sudo", fatal=False)
        elif found := packages.which(program):
            yield check(title, True, found)
        else:
            detail = f"absent: {program}, so pods with this runtime cannot start"
            yield check(title, False, detail, "install it, or set its full path in the topology", fatal=False)


def _lacks_module(name: str, proof: bool) -> str:
    """Return an error message if a kernel module is unavailable, or "".

    If `proof` is true, the module is already known to be loaded.
    """
    why = "" if proof else kernel.modprobe("--dry-run", name)
    return why and f"the kernel has no module {name} ({why})"


def _volume(name: str, works: str, *problems: tuple[object, str, str]) -> Finding:
    """Report the first of `problems` that applies, or success. Each is a (condition, text, fix) tuple."""
    for is_there, detail, fix in problems:
        if is_there:
            return check(name, False, detail, fix, fatal=False)
    return check(name, True, works)


def volumes(topology: Topology) -> Iterator[Finding]:
    """Check this machine's prerequisites for NFS, disk and iSCSI volumes."""
    another_kernel = "use a kernel that has it, if pods need such volumes"
    nfs = _lacks_module("nfs", "\tnfs\n" in Path("/proc/filesystems").read_text())
    helper = (not packages.NFS.present(), "absent: mount.nfs", INSTALL)
    yield _volume("NFS volumes", "the module and mount.nfs are present", (nfs, nfs, another_kernel), helper)
    mkfs = (not packages.which("mkfs.ext4"), "absent: mkfs.ext4", "sudo apt-get install e2fsprogs")
    yield _volume("disk volumes", "blank disks can be formatted", mkfs)
    if not topology.network.lends_initiator:
        yield check("iSCSI volumes", True, "disabled; set `network: {outsideAllow: [iscsi]}` to enable them")
        return
    tcp = _lacks_module("iscsi_tcp", Path("/sys/class/iscsi_transport/tcp").exists())
    admin = (not packages.which("iscsiadm"), "absent: iscsiadm", "sudo apt-get install open-iscsi")
    yield _volume("iSCSI volumes", "hosts use the machine's initiator", (tcp, tcp, another_kernel), admin)
