"""Sends a sequence of CSI calls to the simulated driver."""

import grpc

from componentbase.csi.pb import csi_pb2 as pb
from hardway.simulation.storage.disks import Mode
from hardway.simulation.storage.driver import make_call

METHODS = {
    "attach": "ControllerPublishVolume",
    "stage": "NodeStageVolume",
    "publish": "NodePublishVolume",
    "expand": "NodeExpandVolume",
    "unpublish": "NodeUnpublishVolume",
    "unstage": "NodeUnstageVolume",
    "detach": "ControllerUnpublishVolume",
    "delete": "DeleteVolume",
}


def send(driver, folder, steps, mode=Mode.SINGLE_NODE_WRITER):
    """A step is `verb`, `verb@node` or `verb/pod`. Returns the names of the errors."""
    errors = []
    for step in steps.split():
        verb, _, node = step.partition("/")[0].partition("@")
        node = node or "a"
        if verb in ("reboot", "force"):
            driver.reboot(node) if verb == "reboot" else driver.excuse_detach("disk", node)
            continue
        target = str(folder / f"{node}-{step.partition('/')[2]}")
        fields = {"volume_id": "disk", "node_id": node, "staging_target_path": str(folder)}
        fields |= {"target_path": target, "volume_path": target}
        fields["volume_capability"] = {"mount": {}, "access_mode": {"mode": mode}}
        kind = getattr(pb, f"{METHODS[verb]}Request")
        request = kind(**{name: fields[name] for name in fields.keys() & kind.DESCRIPTOR.fields_by_name})
        try:
            driver.respond(make_call(node, METHODS[verb], request))
        except grpc.aio.AioRpcError as error:
            errors.append(error.code().name)
    return errors
