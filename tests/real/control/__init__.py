"""One suite for our controllers and scheduler and for the real ones. No container runs.

    python -m tests.real.control [--side ours|real|both] [-v] ['job/*' 'deployment/paused-*' ...]
    python -m tests.real.control.histories [--seeds 200] [--first 0]     # random steps on both sides

`scenarios/*.yaml` map a name to steps. Scenarios run concurrently on one API server, each in a namespace of
its own. They get their own nodes with the step `nodes`, and otherwise share one large node.

    scales-up:
    - create Deployment/web: {spec.replicas: 2}
    - expect Deployment/web: {status.readyReplicas: 2, status.conditions.Available.status: "True"}
    - events Deployment/web: ["Normal ScalingReplicaSet: Scaled up replica set web-* from 0 to 2"]

A step is `VERB TARGET: BODY`. A target is `Kind[.group][/NAME] [PATH=PATTERN ...]`, as in
`Pod/web-* ready=true`. A path has dots, and finds an item of a list by number, `type`, `name` or `key`. Only
the top-level keys of a body are paths. `paths.py` has the short paths (`image`, `pod.`, `labels`, `node`,
`phase`, `ready`, `terminating`, `owner`, ...), and `manifests.py` the defaults of each kind.

| step | what it does |
| --- | --- |
| `nodes: {a: {cpu: 2, labels.zone: x}}` | creates the Ready node `$ns-a`; also `nodes: [a, b]` |
| `create`, `patch`, `status` | write paths; null removes one. `owner: Kind/name` sets the controller |
| `approval`, `finalize` | write those subresources. `$(request CN=jane dns:a.example)` is a CSR's request |
| `deny pods/binding: CREATE` | an admission policy refuses that; object names may follow the resource |
| `metrics external/queue: {a: 3}` | the fake metrics adapter serves these values (`metrics.py`) |
| `delete T: Foreground` | a propagation policy, or DeleteOptions |
| `evict T` | requests an eviction |
| `report T: unready` | reports for pods as for that image, or `{state: ok, ago: 60, restarts: 2}` |
| `report Node/$ns-a: Unknown` | sets the condition Ready. The fake kubelet serves only Ready nodes |
| `stop: manager`, `start: scheduler`, `restart: ...` | scenarios with the same ones wait for each other |
| `set x: $(Pod/p uid)` | remembers a value as `$x`. Others: `$ns`, `$(now-30)`, and `$(stub)`, a pod's CSR |
| `expect T: BODY` | waits for it. `within: 90` changes the timeout; `after: 8` fails if it comes sooner |
| `keep T: BODY` | waits for it, and then it must hold for 2 s, or `for: 10` |
| `always T: BODY` | must hold from now on, after every change |
| `events T: [...]` | all events, as `Type Reason: message`; the item `...` allows others |
| `order Pod: [create a, ready a, delete a, gone a]` | all changes with these verbs since the last `order` |
| `show T: [PATH, ...]` | prints, for writing a scenario |

A body of `expect` is null (no object), a count, a list (one item for each object, in any order), or a mapping
that all objects match, with an optional `count`. Strings are patterns: `web-*`, `!web-*`, `>=2`. Null is an
absent field, and 0, false and [] match one too. A write goes to all matching objects, or to the `first: N` by
name, and waits for one to exist. `claims: [a]` gives pods volumes, and `host: NODE` ties a volume to a node.
`devices: [a]` gives pods ResourceClaims. `refused: PATTERN` expects it to fail with `CODE message`.

The image says what a bound pod does: `ok*` is Ready, `unready*` only runs, `exit-3` exits with 3, and any
other stays Pending. A deleted pod exits at once, unless it has the label `slow`.

Instead of a list, a scenario may be a mapping with `steps` and with: `alone: true` (no other scenario and no
other node, and pods get no node selector), `manager: [FLAG, ...]`, `scheduler: {its configuration}`, and
`differs: REASON`, which allows steps with `side: ours` or `side: real`. With `since: 37`, real daemons of an
older version skip a scenario, or a step. Keys that start with a dot hold YAML anchors, and nested lists of
steps are flattened. Cluster-scoped objects need `$ns` in their names.
"""
