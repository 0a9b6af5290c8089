"""Stops the pods on bare hosts gracefully before the hosts are powered off, with `deploy.bringup.grace`."""

from collections.abc import Callable, Mapping

from apimachinery.objects import Object
from deploy.bare import access, installed
from deploy.bringup import grace, localnode
from deploy.plan.state import State


def stop_pods(state: State, limit: float | None, say: Callable[[str], None]) -> None:
    """Gracefully stop the pods on the nodes on which containerd runs."""

    def read_objects() -> Mapping[str, Object]:
        installed.export_kubeconfig(state)  # the user may have built the cluster since the last command
        return grace.objects_from_api(state)

    with grace.best_effort(say):
        python, arguments = access.python("")[:-1], list(localnode.FLAGS.values())
        hosts = access.with_containerd(state)
        nodes = [grace.SystemdNode(host.host, host.command, python, arguments) for host in hosts]
        grace.stop_pods(nodes, read_objects, limit, say)
