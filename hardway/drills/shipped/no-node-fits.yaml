version: 2
title: A small pod fits on no node
level: 1
area: scheduling
symptom: >
  The Deployment `web` in the namespace $NS must run on $WORKER, because only that node has a fast disk. Its pod
  requests no resources, but is still not scheduled.
break: |
  kubectl label node $WORKER hardway.dev/$NS-disk=SSD --overwrite
  web 'nodeSelector: {hardway.dev/$NS-disk: ssd}'
shows: eventually happened FailedScheduling
check:
  The Deployment web is ready, and serves its page: serves
  Its pod runs on $WORKER: runs_on_worker web
experiments:
  The scheduler cannot place its pods on any other node: fits_only_worker web
hints:
  - The scheduler reports its reasons in the events of `kubectl -n $NS describe pods --show-events`.
  - Compare the pod's Node-Selectors with `kubectl get node $WORKER --show-labels`, letter by letter.
  - Run `kubectl label node $WORKER hardway.dev/$NS-disk=ssd --overwrite`.
solve: kubectl label node $WORKER hardway.dev/$NS-disk=ssd --overwrite
cause: >
  The nodeSelector required the value ssd, but the node's label had the value SSD. A nodeSelector is a hard requirement,
  and label values are case-sensitive.
code: scheduler/plugins/node_affinity.py
reset: kubectl label nodes --all hardway.dev/$NS-disk-
object: deployment/web
why: [hardway.dev/$NS-disk]
proof:
  half: kubectl label node $WORKER hardway.dev/$NS-disk=fast --overwrite
  wrong: kubectl delete deployment web
  other: |
    kubectl patch deployment web -p '{"spec": {"template": {"spec": {"nodeSelector": {"hardway.dev/$NS-disk": "SSD"}}}}}'
