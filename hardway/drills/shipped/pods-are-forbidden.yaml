version: 2
title: A Deployment that works elsewhere gets no pods
level: 2
area: policies
symptom: >
  The Deployment `web` works on its author's laptop, but gets no pod in the namespace $NS. The namespace's rules must
  stay as they are.
break: |
  kubectl label namespace $NS pod-security.kubernetes.io/enforce=baseline
  web 'containers: [{name: web, securityContext: {privileged: true}}]'
shows: eventually happened FailedCreate
check:
  The namespace still refuses privileged pods: |
    response=$(kubectl run trial --image=busybox:1.35 --privileged --dry-run=server 2>&1) &&
      reject "The API server accepts a privileged pod."
    echo "$response" | grep 'violates PodSecurity'
  The API server accepts a new pod from the template of web: |
    spec=$(spec_of web)
    response=$(pod_manifest trial "$spec" | kubectl create --dry-run=server -f - 2>&1) && exit
    ! prints 'violates PodSecurity' echo "$response" || reject "The API server refuses the pod."
    echo "$response"; false
  The Deployment web is ready, and serves its page: serves
hints:
  - No pod exists, so the API server must have rejected it. The error message went to the ReplicaSet.
  - Read `kubectl -n $NS describe replicasets --show-events` and `kubectl get namespace $NS --show-labels`.
  - A web server needs no privileges. Remove the `securityContext` with `kubectl -n $NS edit deployment web`.
solve: |
  kubectl -n $NS patch deployment web --type=json \
    -p '[{"op": "remove", "path": "/spec/template/spec/containers/0/securityContext"}]'
cause: >
  A label on the namespace enforces the Pod Security Standard "baseline", which forbids privileged containers. The
  standard is enforced only on pods. So the API server accepts the Deployment, but rejects the pods that its ReplicaSet
  creates.
code: apiserver/admission/podsecurity/checks.py
object: deployment/web
why: [PodSecurity]
proof:
  half: kubectl label namespace $NS pod-security.kubernetes.io/enforce=restricted --overwrite
  wrong: kubectl label namespace $NS pod-security.kubernetes.io/enforce-; kubectl rollout restart deployment/web; eventually serves
