version: 2
title: A pod stays Pending on an idle cluster
level: 1
area: scheduling
symptom: >
  The pod of the Deployment `web` in the namespace $NS stays Pending, although the nodes are idle. Some CPU must be
  reserved for it.
break: |
  web 'containers: [{name: web, resources: {requests: {cpu: "2500"}}}]'
shows: eventually happened FailedScheduling
check:
  The Deployment web is ready, and serves its page: serves
  Its pod requests CPU: |
    requests=$(kubectl get pods -l app=web -o 'jsonpath={.items[*].spec.resources.requests.cpu}{.items[*].spec.containers[*].resources.requests.cpu}')
    prints '[1-9]' echo "$requests" || reject "The pod has no CPU request."
hints:
  - A pod without a node is waiting for the scheduler, which reports its reasons in `kubectl -n $NS describe pods --show-events`.
  - Compare the pod's requests with Allocatable in `kubectl describe node $WORKER`. Pay attention to the unit.
  - Run `kubectl -n $NS set resources deployment/web --requests=cpu=25m`.
solve: kubectl -n $NS set resources deployment/web --requests=cpu=25m
cause: >
  The pod requested 2500 CPUs, because the suffix "m" for millicores was missing. The scheduler adds up requests, and
  ignores the actual load. So a node can be idle and still be too small for a pod.
code: scheduler/plugins/resources_fit.py
object: deployment/web
why: [Insufficient cpu]
proof:
  half: kubectl set resources deployment/web --requests=cpu=2000
  wrong: kubectl delete deployment web
