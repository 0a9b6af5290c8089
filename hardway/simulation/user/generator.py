"""Generates the user's actions at random. The same seed always produces the same actions.

Each seed uses only some workloads and activities (swarm testing), so that a few objects get a long history
instead of many objects being touched once. All names come from short lists, so objects are often recreated
under an old name and their number stays bounded however long the run is.
"""

from __future__ import annotations

import itertools
from collections.abc import Callable, Sequence
from dataclasses import replace
from random import Random

from apimachinery.objects import Object
from hardway.simulation.user import manifests, stories
from hardway.simulation.user.actions import (
    FINALIZER,
    METRICS,
    WEBHOOK,
    WIDGETS,
    Action,
    Verb,
)
from hardway.simulation.user.manifests import SCALABLE
from hardway.simulation.user.script import BETWEEN_REQUESTS, Script, Target

NODES = ("worker-0", "worker-1", "worker-2")
WORKLOADS = {
    "Deployment": "web",
    "StatefulSet": "db",
    "DaemonSet": "agent",
    "Job": "batch",
    "CronJob": "report",
    "ReplicaSet": "queue",
    "ReplicationController": "legacy",
    "Pod": "single",
}
COMMON_WORKLOADS = ("Deployment", "StatefulSet", "DaemonSet", "Job")
TEAM = "team"  # the namespace that the user may delete
VOLUMES = 6
# In seconds. The user is idle at the end of each round, because a spec change restarts the judges' timeouts.
ROUND = 300.0
BUSY = 120.0
# Short pauses make an action overlap with the previous one. Long pauses let the cluster converge.
PAUSES = (0.02, 0.3, 1.0, 3.0, 7.0, 9.0)
# The user repeats one activity for a while, because other events would hide a daemon's missed update.
REPEATS = (1, 2, 3)
ROLLOUTS = (8.0, 15.0, 25.0)  # seconds; three pods may or may not become available meanwhile
HEALTHY_IMAGES = ("server:1", "server:2", "server:3")
BUDGET_SETTLES = 5.0  # seconds
SHARE_WITH_DISKS = 0.6
SHARE_INTERFERED_WITH = 0.2  # of the workload changes
DEFINITION = Target("CustomResourceDefinition", WIDGETS.qualified)


def generate_actions(random: Random, seconds: float, nodes: Sequence[str] = NODES) -> list[Action]:
    """Generate the user's actions for one run, in time order."""
    user = _User(random, nodes)
    activities = user.set_up()
    while user.now < seconds:
        activity = random.choice(activities)
        for _ in range(random.choice(REPEATS)):
            user.now += random.choice(PAUSES)
            activity()
        since_start_of_round = user.now % ROUND
        if since_start_of_round > BUSY:
            user.now += ROUND - since_start_of_round
    user.add_single_actions(min(seconds, BUSY))
    user.interfere_with_changes()
    user.add_stories(seconds)
    for turn in range(1, int(seconds / ROUND) + 1):
        user.actions.append(Action(turn * ROUND, "prune", "Pod"))
    in_time = [action for action in user.actions if action.at < seconds]
    return sorted(in_time, key=lambda action: action.at)


class _User(Script):
    """Generates the user's activities, each of which appends a few actions.

    It never learns whether an action succeeded.
    """

    def __init__(self, random: Random, nodes: Sequence[str]) -> None:
        super().__init__(random, nodes)
        self.namespace = random.choice(("default", "default", TEAM))
        kinds = dict.fromkeys([*random.sample(COMMON_WORKLOADS, 2), *random.sample(list(WORKLOADS), 2)])
        self.workloads = [Target(kind, WORKLOADS[kind], self.namespace) for kind in kinds]
        if self.namespace == TEAM:
            # The same name and labels in two namespaces must not be confused.
            self.workloads.append(self.workloads[0]._replace(namespace="default"))
        self.services = [Target("Service", name, self.namespace) for name in ("front", "back")]
        self.traits = random.sample(manifests.COMPETING_TRAITS, 2) + random.sample(
            manifests.PLACING_TRAITS, 2
        )
        self.traits += [*random.sample(manifests.RUNNING_TRAITS, 2), "readiness probe"]
        if self.chance(0.5):
            self.traits += manifests.PROBE_TRAITS
        self.owner_kinds = ["ConfigMap"]

    def set_up(self) -> list[Callable[[], None]]:
        """Add the actions that create the initial objects, and return the activities chosen for this seed."""
        optional = [self.replace_workload, self.delete_pod, self.relabel_pod, self.change_service]
        optional += [self.drain_node, self.change_node, self.close_all_nodes, self.delete_owner]
        activities = [self.change_workload, self.change_workload, *self.random.sample(optional, 4)]
        if self.namespace == TEAM:
            activities.append(self.change_namespace)
        if self.chance(0.4):
            self.set_up_storage()
            activities.append(self.change_storage)
        if self.chance(0.4):
            self.add("create", DEFINITION, manifests.widget_definition(["v1alpha1"]), comment="v1alpha1")
            self.owner_kinds += [WIDGETS.kind] * 3
            activities += [self.change_definition, self.delete_owner]
        if self.chance(0.4):
            self.add("create", Target("PriorityClass", manifests.PRIORITY_CLASS), {"value": 1000})
            self.traits.append("priority")
        if "node selector" in self.traits:
            self.add("patch", self.pick_node(), {"metadata": {"labels": {"disk": "ssd"}}})
        activities += self.set_up_extras()
        self.create_applications()
        return activities

    def set_up_extras(self) -> list[Callable[[], None]]:
        activities: list[Callable[[], None]] = []
        if self.chance(0.35):
            self.traits += self.random.sample(manifests.ZONE_TRAITS, 2)
            for name, zone in zip(self.nodes, itertools.cycle(manifests.ZONES)):
                self.move_to_zone(Target("Node", name), zone)
            activities.append(self.change_zone)
        if self.chance(0.35):
            self.traits += manifests.SETTINGS_TRAITS
            for kind in manifests.SETTINGS_TRAITS:
                self.add("create", Target(kind, manifests.SETTINGS, self.namespace), {})
            activities.append(self.change_settings)
        if self.chance(0.25):
            self.change_webhook()
            activities.append(self.change_webhook)
        if self.chance(0.3) and any(workload.kind in SCALABLE for workload in self.workloads):
            self.add("create", DEFINITION._replace(name=METRICS.qualified), manifests.metrics_definition())
            self.change_autoscaler()
            activities.append(self.change_autoscaler)
        return activities

    def add_single_actions(self, seconds: float) -> None:
        """Add the action sequences that happen at most once per run and take up most of its first round."""
        self.now = 0.0
        if self.chance(0.3):
            self.apply_exported_objects()
        if self.chance(0.3):
            self.add("delete", self.pick_node(), {}, later=self.random.uniform(0.1, 0.5) * seconds)
        for story, share in (
            (self.tend_healthy_workload, 0.8),
            (self.run_healthy_job, 0.5),
            (self.preempt, 0.3),
        ):
            self.now = self.random.uniform(0, 0.4) * seconds
            if self.chance(share):
                story()

    def interfere_with_changes(self) -> None:
        """Add actions that wait until a workload change affects a pod, and then interfere with that pod.

        Only a fraction of the workload changes get such an action.
        """
        changes = [action for action in self.actions if action.kind in WORKLOADS and action.verb != "delete"]
        for change in changes:
            if change.kind != "Pod" and change.at > 0 and self.chance(SHARE_INTERFERED_WITH):
                self.now = max(change.at - BETWEEN_REQUESTS, 0.0)
                stories.interfere(self, Target(change.kind, change.name, change.namespace))

    def add_stories(self, seconds: float) -> None:
        if self.chance(0.25):
            self.now = self.random.uniform(0, BUSY / 2)
            stories.exceed_limits(self)
        if self.chance(SHARE_WITH_DISKS):
            database = stories.DatabaseStory(self)
            self.now = 2.0
            database.install()
            for turn in range(int(seconds / ROUND) + 1):
                self.now = turn * ROUND + self.random.uniform(10, BUSY / 4)
                database.tend()

    # -- single actions --------------------------------------------------------------------------------------

    def add_for_pod(self, verb: Verb, body: Object) -> None:
        _, name, namespace = self.random.choice(self.workloads)
        number = self.random.randrange(manifests.MAX_REPLICAS)
        self.actions.append(Action(round(self.now, 2), verb, "Pod", name, namespace, body, number))

    def delete(self, target: Target, later: float = 0.0) -> None:
        policy = self.random.choice(("Background", "Background", "Foreground", "Orphan"))
        self.add("delete", target, {"propagationPolicy": policy}, later=later)
        if self.chance(0.3):
            # This update races with the deletion.
            patch = {"metadata": {"annotations": {"touched": f"{self.now:.0f}"}}}
            self.actions.append(replace(self.actions[-1], verb="patch", body=patch))

    # -- workloads -------------------------------------------------------------------------------------------

    def create_applications(self, later: float = 0.0) -> None:
        for workload in self.workloads:
            self.create_workload(workload, later)
        for service in self.services:
            self.create_service(service, later)

    def create_workload(self, workload: Target, later: float = 0.0) -> None:
        traits = [trait for trait in self.traits if self.chance(0.5)]
        manifest = manifests.workload(self.random, workload.kind, workload.name, traits)
        self.add("create", workload, manifest, later=later, comment=", ".join(traits))

    def replace_workload(self) -> None:
        workload = self.random.choice(self.workloads)
        self.delete(workload)
        self.create_workload(workload, self.pick_delay())

    def change_workload(self) -> None:
        workload = self.random.choice(self.workloads)
        if self.chance(0.3):
            # The last attempt to create the workload may have failed.
            self.create_workload(workload)
        if workload.kind in ("Job", "CronJob"):
            self.change_job(workload)
        elif workload.kind in ("DaemonSet", "Pod") or self.chance(0.5):
            self.roll_out(workload, self.random.choice(manifests.server_images(self.traits)))
        else:
            self.add(
                "scale", workload, {"spec": {"replicas": self.random.randint(0, manifests.MAX_REPLICAS)}}
            )

    def roll_out(self, workload: Target, image: str) -> None:
        if workload.kind == "StatefulSet" and self.chance(0.3):
            strategy = {"rollingUpdate": {"partition": self.random.randint(0, 2)}}
            self.add("patch", workload, {"spec": {"updateStrategy": strategy}})
        patch: Object = {"spec": {"containers": [{"name": "main", "image": image}]}}
        if workload.kind != "Pod":
            patch = {"spec": {"template": patch}}
        self.add("patch", workload, patch, comment=f"set image {image}")
        if workload.kind == "Deployment" and self.chance(0.15):
            self.add("patch", workload, {"spec": {"paused": True}})
            self.add("patch", workload, {"spec": {"paused": False}}, later=self.pick_delay())

    def tend_healthy_workload(self) -> None:
        """Create an always schedulable workload, then roll it out, scale it, or evict or orphan its pods.

        The other workloads compete for nodes, so most of them have a pending pod that blocks their rollouts.
        """
        kind = self.random.choice(("Deployment", "Deployment", "StatefulSet", "StatefulSet", "DaemonSet"))
        workload = Target(kind, "healthy", "default")
        traits = self.pick_easy_traits()
        manifest = manifests.workload(self.random, kind, workload.name, traits)
        manifest["spec"]["template"] = manifests.pod_template(workload.name, HEALTHY_IMAGES[0], traits)
        if kind != "DaemonSet":
            manifest["spec"]["replicas"] = 3
        self.add("create", workload, manifest, comment=", ".join(traits))
        self.create_budget(workload)
        # The second image may be the first one again, as in a rollback.
        images = iter((HEALTHY_IMAGES[1], self.random.choice(HEALTHY_IMAGES[::2])))
        for step in self.random.sample(("roll out", "roll out", "evict", "scale", "orphan"), 4):
            self.now += self.random.choice(ROLLOUTS)
            if step == "roll out":
                self.roll_out(workload, next(images))
            elif step == "orphan":
                self.add("delete", workload, {"propagationPolicy": "Orphan"})
                self.add("create", workload, manifest, later=self.random.choice((1.0, 5.0)))
            elif step == "scale" and kind != "DaemonSet":
                self.add("scale", workload, {"spec": {"replicas": self.random.choice((1, 2, 4))}})
            else:
                self.evict_all(workload)

    def pick_easy_traits(self) -> list[str]:
        """Pick two pod traits that never prevent a pod from being scheduled."""
        return self.random.sample(("readiness probe", "quick failover", "hooks", "init container"), 2)

    def run_healthy_job(self) -> None:
        job = Target("Job", "chore", "default")
        manifest = manifests.workload(self.random, job.kind, job.name, self.pick_easy_traits())
        manifest["spec"] |= {"completions": manifests.MAX_REPLICAS, "parallelism": 2}
        self.add("create", job, manifest)
        self.now += self.random.choice(PAUSES)
        if self.chance(0.5):
            self.actions.append(Action(round(self.now, 2), "evict", "Pod", job.name, job.namespace, pod=0))

    def preempt(self) -> None:
        """Fill the nodes with pods, and then create and delete higher-priority pods to trigger preemption."""
        crowd, urgent = (Target("ReplicaSet", name, "default") for name in ("crowd", "rush"))
        self.add("create", Target("PriorityClass", manifests.PRIORITY_CLASS), {"value": 1000})
        for workload, trait, replicas in ((crowd, "hooks", len(self.nodes)), (urgent, "priority", 2)):
            manifest = manifests.workload(self.random, workload.kind, workload.name, ("much memory", trait))
            manifest["spec"]["replicas"] = replicas
            self.add("create", workload, manifest, comment=f"much memory, {trait}")
            self.now += self.random.choice((1.0, 3.0, 15.0))
        self.delete(urgent)
        self.delete(crowd, later=20.0)

    def change_job(self, workload: Target) -> None:
        if workload.kind == "Job":
            self.delete(workload)
            self.create_workload(workload)
        if self.chance(0.3):
            self.add("patch", workload, {"spec": {"suspend": True}}, later=2.0)
            self.add("patch", workload, {"spec": {"suspend": False}}, later=2.0 + self.pick_delay())

    def delete_pod(self) -> None:
        if self.chance(0.25):
            self.add_for_pod("evict", {})
        else:
            self.add_for_pod("delete", {"gracePeriodSeconds": 0} if self.chance(0.5) else {})

    def relabel_pod(self) -> None:
        """Change a pod's labels to remove it from its workload or to move it between Services."""
        labels = self.random.choice(({"app": "debug"}, {"tier": "back"}, {"tier": "front"}))
        self.add_for_pod("patch", {"metadata": {"labels": labels}})

    def change_settings(self) -> None:
        """Update a ConfigMap or Secret that pods use, or delete and recreate it.

        While it is missing, new pods must wait and running pods must keep running.
        """
        kind = self.random.choice(manifests.SETTINGS_TRAITS)
        settings = Target(kind, manifests.SETTINGS, self.random.choice(self.workloads).namespace)
        content = {"data" if kind == "ConfigMap" else "stringData": {"CHANGED_AT": f"{self.now:.0f}"}}
        if self.chance(0.4):
            self.add("patch", settings, content)
            return
        self.add("delete", settings, {})
        self.delete_pod()
        self.add("create", settings, content, later=self.pick_delay())

    def change_autoscaler(self) -> None:
        workload = next(each for each in self.workloads if each.kind in SCALABLE)
        autoscaler = workload._replace(kind="HorizontalPodAutoscaler")
        if self.chance(0.3):
            self.add("delete", autoscaler, {})
        self.add("create", autoscaler, manifests.autoscaler(self.random, workload.kind, workload.name))
        metric = workload._replace(kind=METRICS.kind)
        length = {"value": str(self.random.randint(1, manifests.MAX_REPLICAS + 1))}
        self.add("create", metric, length, later=1.0)
        self.add("patch", metric, length, later=1.0)

    def change_webhook(self) -> None:
        webhook = Target("MutatingWebhookConfiguration", WEBHOOK)
        policy = self.random.choice(("Fail", "Fail", "Ignore"))
        self.add("delete", webhook, {})
        self.add("create", webhook, manifests.webhook(policy), later=self.pick_delay(), comment=policy)
        self.delete_pod()

    # -- Services --------------------------------------------------------------------------------------------

    def pick_selector(self) -> Object:
        if self.chance(0.5):
            return {"tier": "front"}
        return {"app": self.random.choice(self.workloads).name}

    def create_service(self, service: Target, later: float) -> None:
        self.add("create", service, manifests.service(self.random, self.pick_selector()), later=later)

    def change_service(self) -> None:
        service = self.random.choice(self.services)
        if self.chance(0.25):
            self.add("delete", service, {})
            self.create_service(service, self.pick_delay())
            return
        # These fields affect only kube-proxy, so changing them does not update any EndpointSlice.
        routing = {
            "type": self.random.choice(("ClusterIP", "NodePort")),
            "internalTrafficPolicy": self.random.choice(("Cluster", "Local")),
        }
        changes: Sequence[Object] = (
            {"selector": {"app": None, "tier": None, **self.pick_selector()}},
            {"ports": [*manifests.service_ports(self.random), {"$patch": "replace"}]},
            routing,
            routing,
        )
        self.add("patch", service, {"spec": self.random.choice(changes)})

    # -- nodes -----------------------------------------------------------------------------------------------

    def create_budget(self, workload: Target) -> None:
        field = self.random.choice(("minAvailable", "minAvailable", "maxUnavailable"))
        limit = self.random.choice((1, 2, "50%"))
        spec = {field: limit, "selector": {"matchLabels": {"app": workload.name}}}
        self.add(
            "create",
            workload._replace(kind="PodDisruptionBudget"),
            {"spec": spec},
            comment=f"{field} {limit}",
        )

    def evict_all(self, workload: Target, later: float = 0.0) -> None:
        """Evict all pods of a workload in quick succession, so that they race for its disruption budget.

        The same happens when several nodes are drained at once.
        """
        pause = self.random.choice((0.0, 0.0, 0.02, 1.0))
        for number in range(manifests.MAX_REPLICAS):
            at = round(self.now + later + number * pause, 2)
            self.actions.append(Action(at, "evict", "Pod", workload.name, workload.namespace, pod=number))

    def drain_node(self) -> None:
        workload = self.random.choice(self.workloads)
        if self.chance(0.7):
            self.create_budget(workload)
        else:
            self.add("delete", workload._replace(kind="PodDisruptionBudget"), {})
        if self.chance(0.5):
            self.evict_all(workload, later=BUDGET_SETTLES)
        node = self.pick_node()
        self.add("drain", node, {})
        self.add(
            "patch", node, {"spec": {"unschedulable": None}}, later=self.pick_delay(), comment="uncordon"
        )

    def change_node(self) -> None:
        node = self.pick_node()
        if self.chance(0.5):
            self.add("patch", node, {"metadata": {"labels": {"disk": self.random.choice(("ssd", None))}}})
            return
        effect = self.random.choice(("NoSchedule", "NoExecute"))
        self.add("taint", node, {"key": manifests.TAINT, "effect": effect})
        self.add("taint", node, {"key": manifests.TAINT}, later=2 * self.pick_delay())

    def move_to_zone(self, node: Target, zone: str) -> None:
        self.add("patch", node, {"metadata": {"labels": {manifests.ZONE: zone}}})

    def change_zone(self) -> None:
        self.move_to_zone(self.pick_node(), self.random.choice(manifests.ZONES))
        self.delete_pod()

    def close_all_nodes(self) -> None:
        """Taint all nodes so that new pods stay pending, and then untaint one node before the others.

        That Node update is the only event that can make the scheduler retry the pods.
        """
        nodes = [Target("Node", name) for name in self.random.sample(self.nodes, len(self.nodes))]
        for node in nodes:
            self.add("taint", node, {"key": manifests.TAINT, "effect": "NoSchedule"})
        self.delete_pod()
        self.delete_pod()
        self.now += self.random.choice(PAUSES)
        first, *others = nodes
        self.add("taint", first, {"key": manifests.TAINT})
        for node in others:
            self.add("taint", node, {"key": manifests.TAINT}, later=self.pick_delay())

    # -- storage ---------------------------------------------------------------------------------------------

    def set_up_storage(self) -> None:
        self.traits += ["claim", "claim template"]
        for name, mode in manifests.STORAGE_CLASSES.items():
            manifest = {"provisioner": "kubernetes.io/no-provisioner", "volumeBindingMode": mode}
            self.add("create", Target("StorageClass", name), manifest)
        # The claims come first, so that they compete for each new volume.
        for name in manifests.CLAIMS:
            claim = Target("PersistentVolumeClaim", name, self.namespace)
            self.add("create", claim, manifests.claim(self.random))
        for number in range(VOLUMES):
            volume = Target("PersistentVolume", f"disk-{number}")
            self.add("create", volume, manifests.volume(self.random, self.nodes))

    def change_storage(self) -> None:
        if self.chance(0.5):
            target = Target("PersistentVolumeClaim", self.random.choice(manifests.CLAIMS), self.namespace)
            manifest = manifests.claim(self.random)
        else:
            target = Target("PersistentVolume", f"disk-{self.random.randrange(VOLUMES)}")
            manifest = manifests.volume(self.random, self.nodes)
        self.add("delete", target, {})
        self.add("create", target, manifest, later=self.pick_delay())

    # -- owners, custom resources and namespaces -------------------------------------------------------------

    def delete_owner(self) -> None:
        """Create a dependent object with one or two owners, and then delete one of the owners."""
        kind = self.random.choice(("ConfigMap", self.owner_kinds[-1]))
        dependent = Target(kind, f"part-{self.random.randrange(6)}", self.namespace)
        self.add("create", dependent, {})
        for number in self.random.sample(range(3), self.random.choice((1, 1, 2))):
            owner = Target(self.random.choice(self.owner_kinds), f"owner-{number}", self.namespace)
            self.add("create", owner, {})
            self.add("own", dependent, {"kind": owner.kind, "name": owner.name})
        delay = self.pick_delay()
        if self.chance(0.3):
            held = self.random.choice((owner, dependent))
            self.add("patch", held, {"metadata": {"finalizers": [FINALIZER]}})
            self.add("patch", held, {"metadata": {"finalizers": None}}, later=delay + 10.0)
        self.delete(owner, delay)
        if self.chance(0.3):
            self.add("create", owner, {}, later=delay)

    def apply_exported_objects(self) -> None:
        """Create objects as if exported from another cluster, so that an owner reference has a stale UID."""
        owner = Target("ConfigMap", "exported-owner", self.namespace)
        self.add("create", owner, {})
        reference = {"apiVersion": "v1", "kind": owner.kind, "name": owner.name, "uid": "of-another-cluster"}
        manifest = {"metadata": {"ownerReferences": [reference]}}
        self.add("create", owner._replace(name="exported-part"), manifest, comment="its owner has a new UID")

    def change_definition(self) -> None:
        served = self.random.choice((["v1"], ["v2"], ["v1alpha1", "v1"], ["v1", "v2"]))
        manifest = manifests.widget_definition(served)
        comment = f"serve {' and '.join(served)}"
        if self.chance(0.15):
            self.add("delete", DEFINITION, {})
            self.add("create", DEFINITION, manifest, later=self.pick_delay(), comment=comment)
        elif self.chance(0.6):
            self.add("patch", DEFINITION, manifest, comment=comment)
        else:
            self.add("create", DEFINITION, manifest, comment=comment)

    def change_namespace(self) -> None:
        quota = Target("ResourceQuota", "limits", TEAM)
        if self.chance(0.3):
            self.add("delete", Target("Namespace", TEAM), {})
            self.create_applications(later=25.0)
        elif self.chance(0.7):
            self.add("create", quota, {"spec": {"hard": {"pods": "100", "configmaps": "5", "services": "2"}}})
        else:
            self.add("delete", quota, {})
