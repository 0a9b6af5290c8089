"""Drops its update after a conflict."""

import kit


def reconcile(order: kit.Object) -> None:
    if not kit.is_ready(order):
        kit.call("POST", kit.MAPS, kit.owned(order, name=order["metadata"]["name"]), accept=409)
        ready = {**order, "status": {"phase": "Ready"}}
        kit.call("PUT", f"{kit.path(order)}/status", ready, accept=0 if kit.FIXED else 409)


kit.run(reconcile)
