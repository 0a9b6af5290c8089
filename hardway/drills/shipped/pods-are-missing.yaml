version: 2
title: A Deployment gets only some of its pods
level: 2
area: policies
symptom: >
  The Deployment `web` in the namespace $NS should have two pods, but has only one. Its program needs 20Mi of memory,
  which each pod must request. The team's budget is fixed.
break: |
  kubectl create quota budget --hard=requests.memory=100Mi
  eventually prints 100Mi kubectl get quota budget -o 'jsonpath={.status.hard}'
  web 'containers: [{name: web, resources: {requests: {memory: 64Mi}}}]'
  kubectl patch deployment web -p '{"spec": {"replicas": 2, "strategy": {"rollingUpdate": {"maxUnavailable": 2}}}}'
shows: eventually prints 'exceeded quota' kubectl get events; eventually page
check:
  The ResourceQuota budget is unchanged: |
    quota=$(field resourcequota/budget '{.spec}')
    [ "$quota" = '{"hard":{"requests.memory":"100Mi"}}' ] || reject "The quota is now $quota."
  The Deployment web has at least two ready pods, and serves its page: |
    replicas=$(field deployment/web '{.spec.replicas}')
    [ $replicas -ge 2 ] || reject "The Deployment is scaled to $replicas."
    serves
  Every pod requests the 20Mi that the program needs: |
    requests=$(kubectl get pods -l app=web -o 'jsonpath={range .items[*]}{.spec.resources.requests.memory} {.spec.containers[0].resources.requests.memory} 0{"\n"}{end}')
    least=$(echo "$requests" | awk '{sub(/k$/, "K", $1); print $1}' | numfmt --from=auto | sort -n | head -n 1)
    [ $least -ge 20971520 ] || reject "A pod requests only $least bytes."
experiments:
  Both pods come back after they are deleted: replace_pods web; within 45 serves
hints:
  - The missing pod is not Pending, it does not exist at all. So look at the object that should have created it.
  - Read `kubectl -n $NS describe replicasets --show-events` and `kubectl -n $NS describe quota`.
  - Run `kubectl -n $NS set resources deployment/web --requests=memory=24Mi`.
solve: kubectl -n $NS set resources deployment/web --requests=memory=24Mi
cause: >
  Two pods would request 128Mi together, but the ResourceQuota allows only 100Mi. A quota is enforced when a pod is
  created, so the error appears in the events of the ReplicaSet.
code: apiserver/admission/resourcequota.py
object: deployment/web
why: [budget]
proof:
  half: kubectl scale deployment/web --replicas=1
  wrong: kubectl delete quota budget; kubectl scale deployment/web --replicas=2
