"""Removes its finalizer before it has cleaned up. Only its memory knows what is left to do."""

import kit

FINALIZER = "example.com/clean-up"


def set_finalizers(order: kit.Object, finalizers: list[str]) -> None:
    order["metadata"]["finalizers"] = finalizers
    kit.call("PUT", kit.path(order), order)


def reconcile(order: kit.Object) -> None:
    name = order["metadata"]["name"]
    if "deletionTimestamp" in order["metadata"]:
        if kit.FIXED:
            kit.call("DELETE", f"{kit.MAPS}/{name}", accept=404)
            set_finalizers(order, [])
        else:
            try:
                set_finalizers(order, [])
            finally:
                kit.call("DELETE", f"{kit.MAPS}/{name}", accept=404)
    elif FINALIZER not in order["metadata"].get("finalizers", []):
        set_finalizers(order, [FINALIZER])
    elif not kit.is_ready(order):
        kit.call("POST", kit.MAPS, {"metadata": {"name": name}}, accept=409)
        kit.set_status(order, phase="Ready")


kit.run(reconcile)
