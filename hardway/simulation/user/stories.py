"""Scripted sequences of quick actions on one object, which independent random actions rarely produce."""

from __future__ import annotations

from collections.abc import Sequence

from apimachinery.objects import Object
from hardway.simulation import images
from hardway.simulation.situations import Situation
from hardway.simulation.storage.objects import storage_class
from hardway.simulation.user import manifests
from hardway.simulation.user.actions import Verb
from hardway.simulation.user.script import Script, Target

CLAIM = "PersistentVolumeClaim"
DISKS = Target("StorageClass", "disks")
STORE = Target("StatefulSet", "store", "default")
STORE_REPLICAS = 2
BETWEEN_STEPS = (4.0, 10.0, 18.0)  # seconds; a disk takes about 8 seconds to follow its pod to another node
POD_MOMENTS = (Situation.POD_CREATION, Situation.BINDING, Situation.POD_START, Situation.POD_DELETION)
DISK_MOMENTS = (Situation.BINDING, Situation.ATTACH, Situation.DETACH, Situation.POD_DELETION)
FORCE = {"gracePeriodSeconds": 0}


def interfere(script: Script, workload: Target, moments: Sequence[Situation] = POD_MOMENTS) -> None:
    """Add an action that waits until a workload's pod is in transition, then changes it or its owner."""
    pod = workload._replace(kind="Pod")
    choices: list[tuple[Verb, Target, Object]] = [
        ("delete", pod, {}),
        ("delete", pod, FORCE),
        ("evict", pod, {}),
    ]
    if workload == STORE:
        choices.append(("delete", workload._replace(kind=CLAIM), {}))
    else:
        choices.append(("patch", pod, {"metadata": {"labels": {"app": "debug"}}}))
    if workload.kind in manifests.SCALABLE:
        choices.append(("scale", workload, {"spec": {"replicas": script.random.randint(1, 3)}}))
    script.add(*script.random.choice(choices), moment=script.random.choice(moments).value)


class DatabaseStory:
    """Scripts a StatefulSet with simulated CSI disks, and actions that move, expand or delete those disks."""

    def __init__(self, script: Script) -> None:
        self._script = script
        self._random = script.random
        self._gibibytes = 1

    def install(self) -> None:
        script, random = self._script, self._random
        disks = storage_class(DISKS.name, local=script.chance(0.15))
        if script.chance(0.25):
            disks["volumeBindingMode"] = "Immediate"
        script.add("create", DISKS, disks)
        script.add("create", STORE, manifests.database(random, STORE.name, DISKS.name, STORE_REPLICAS))

    def tend(self) -> None:
        moves = [self._roll_out, self._drain, self._delete_pod, self._scale]
        changes = [self._expand, self._expand, self._delete_claim, self._remove_volume, self._delete_node]
        steps = self._random.sample(moves, 2) + self._random.sample(changes, 2)
        self._random.shuffle(steps)
        for step in steps:
            self._script.now += self._random.choice(BETWEEN_STEPS)
            if step in moves and self._script.chance(0.4):
                interfere(self._script, STORE, DISK_MOMENTS)
            step()

    def _pick_pod_and_claim(self) -> tuple[Target, Target]:
        pod = f"{STORE.name}-{self._random.randrange(STORE_REPLICAS)}"
        return Target("Pod", pod, STORE.namespace), Target(CLAIM, f"data-{pod}", STORE.namespace)

    def _roll_out(self) -> None:
        image = self._random.choice(("server:2", images.SLOW_TO_STOP, images.CRASHES_ONCE))
        template = {"spec": {"containers": [{"name": "main", "image": image}]}}
        self._script.add("patch", STORE, {"spec": {"template": template}}, comment=f"set image {image}")

    def _drain(self) -> None:
        """Cordon a node and evict only this StatefulSet's pods, which is cheaper than a full drain."""
        node = self._script.pick_node()
        self._script.add("patch", node, {"spec": {"unschedulable": True}}, comment="cordon")
        for ordinal in range(STORE_REPLICAS):
            self._script.add("evict", Target("Pod", f"{STORE.name}-{ordinal}", STORE.namespace), {})
        self._script.add("patch", node, {"spec": {"unschedulable": None}}, later=20.0, comment="uncordon")

    def _delete_pod(self) -> None:
        pod, _ = self._pick_pod_and_claim()
        self._script.add("delete", pod, FORCE)

    def _scale(self) -> None:
        self._script.add("scale", STORE, {"spec": {"replicas": STORE_REPLICAS - 1}})
        self._script.add(
            "scale", STORE, {"spec": {"replicas": STORE_REPLICAS}}, later=self._script.pick_delay()
        )

    def _expand(self) -> None:
        pod, claim = self._pick_pod_and_claim()
        if self._script.chance(0.4):
            self._script.add("delete", pod._replace(name=STORE.name), {}, moment=Situation.EXPANSION.value)
        self._gibibytes += 1
        requests = {"storage": f"{self._gibibytes}Gi"}
        self._script.add("patch", claim, {"spec": {"resources": {"requests": requests}}})

    def _delete_claim(self) -> None:
        pod, claim = self._pick_pod_and_claim()
        self._script.add("delete", claim, {})
        self._script.add("delete", pod, self._random.choice(({}, FORCE)), later=self._script.pick_delay())

    def _remove_volume(self) -> None:
        """Force-delete a claim's volume, so that the claim becomes Lost.

        The claim and its pod are deleted later, so that the StatefulSet recreates them.
        """
        pod, claim = self._pick_pod_and_claim()
        self._script.add("remove volume", claim, {})
        self._script.add("delete", claim, {}, later=15.0)
        self._script.add("delete", pod, {}, later=15.0)

    def _delete_node(self) -> None:
        self._script.add("delete", self._script.pick_node(), {})


def fail_over(script: Script, lost_at: float, back_at: float) -> None:
    """Place a pod with a disk on the script's only node, and mark the node out of service while it is lost.

    This is how an administrator would free the disk.
    """
    node = script.pick_node()
    ledger = STORE._replace(name="ledger")
    manifest = manifests.database(script.random, ledger.name, DISKS.name, replicas=1)
    is_the_node = {"key": "kubernetes.io/hostname", "operator": "In", "values": [node.name]}
    preferred = [{"weight": 100, "preference": {"matchExpressions": [is_the_node]}}]
    affinity = {"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": preferred}}
    manifest["spec"]["template"]["spec"]["affinity"] = affinity
    script.now = max(lost_at - max(BETWEEN_STEPS), 0.0)
    script.add("create", ledger, manifest, comment=f"prefers {node.name}")

    script.now = lost_at + script.random.choice((20.0, 45.0))
    script.add("taint", node, {"key": manifests.OUT_OF_SERVICE, "effect": "NoExecute"})
    # The pod garbage collector would do this too, but most node outages end before it runs.
    script.add("delete", Target("Pod", f"{ledger.name}-0", ledger.namespace), FORCE, later=1.0)
    script.now = back_at
    script.add("taint", node, {"key": manifests.OUT_OF_SERVICE})


def exceed_limits(script: Script) -> None:
    """Add requests that must be rejected by a full quota, by a kubelet and by a terminating namespace."""
    namespace = "trial"
    script.add("create", Target("ResourceQuota", "tight", namespace), {"spec": {"hard": {"secrets": "1"}}})
    for name in ("first", "second"):
        script.now += 5.0  # longer than the lag that the judges allow for an API server's cache
        script.add("create", Target("Secret", name, namespace), {})
    for name, cpus in (("small", 0), ("huge", 1000)):
        pod = manifests.pod_on_node(script.pick_node().name, cpus)
        script.add("create", Target("Pod", name, namespace), pod, comment=f"with a nodeName and {cpus} CPUs")
    script.now += 3.0
    script.add("delete", Target("Namespace", namespace), {})
    script.add("create", Target("ConfigMap", "late", namespace), {}, later=5.0)
