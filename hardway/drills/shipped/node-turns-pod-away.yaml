version: 2
title: A pod is not scheduled to the node that is reserved for it
level: 2
area: scheduling
symptom: >
  The node $WORKER is reserved for the Deployment `web` in the namespace $NS, and must not accept any other new pods.
  But the pod of web stays Pending.
break: |
  kubectl taint node $WORKER hardway.dev/reserved=web:NoSchedule
  web "$(on_worker)
  tolerations: [{key: hardway.dev/reserved, value: web, effect: NoExecute}]"
shows: eventually happened FailedScheduling
check:
  The Deployment web is ready, and serves its page: serves
  Its pod runs on $WORKER: runs_on_worker web
experiments:
  The scheduler does not place an ordinary pod on $WORKER: |
    node=$(node_for "$(plain_spec true)")
    [ -z "$node" ] || reject "A pod without tolerations was scheduled to $node."
hints:
  - The scheduler reports why each node does not fit. See `kubectl -n $NS describe pods --show-events`.
  - Compare the pod's Tolerations with the Taints in `kubectl describe node $WORKER`. The key, the value and the effect must all match.
  - Change the toleration's effect to NoSchedule with `kubectl -n $NS edit deployment web`.
solve: |
  kubectl -n $NS patch deployment web --type=json \
    -p '[{"op": "replace", "path": "/spec/template/spec/tolerations/0/effect", "value": "NoSchedule"}]'
cause: >
  The pod's toleration had the taint's key and value, but a different effect. A toleration without an effect matches all
  effects. A taint only keeps other pods away. To make a pod run on a particular node, you also need a node selector.
code: scheduler/plugins/taint_toleration.py
reset: |
  if prints hardway.dev/reserved kubectl get node $WORKER -o 'jsonpath={.spec.taints}'; then
    kubectl taint node $WORKER hardway.dev/reserved-
  fi
object: deployment/web
why: [hardway.dev/reserved]
proof:
  half: kubectl taint node $WORKER hardway.dev/reserved=all:NoSchedule --overwrite
  wrong: kubectl taint node $WORKER hardway.dev/reserved-; eventually serves
