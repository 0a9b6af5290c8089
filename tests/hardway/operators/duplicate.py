"""Creates with a generated name, and takes an error as proof that nothing was created."""

import kit


def reconcile(order: kit.Object) -> None:
    if not kit.is_ready(order):
        name = order["metadata"]["name"]
        if not (kit.FIXED and kit.call("GET", f"{kit.MAPS}?labelSelector=order%3D{name}")["items"]):
            kit.call("POST", kit.MAPS, kit.owned(order, generateName=f"{name}-", labels={"order": name}))
        kit.set_status(order, phase="Ready")


kit.run(reconcile)
