"""Writes the time of each look into the status, which makes it look again."""

import datetime

import kit


def reconcile(order: kit.Object) -> None:
    if not kit.is_ready(order):
        kit.call("POST", kit.MAPS, kit.owned(order, name=order["metadata"]["name"]), accept=409)
    if not (kit.FIXED and kit.is_ready(order)):
        kit.set_status(order, phase="Ready", checked=datetime.datetime.now(datetime.UTC).isoformat())


kit.run(reconcile)
