version: 2
title: A Deployment has no pods at all
level: 1
area: rbac
symptom: >
  The Deployment `web` in the namespace $NS shows 0/1, and `kubectl -n $NS get pods` finds nothing. Its program needs no
  access to the API.
break: |
  web 'serviceAccountName: storefront'
shows: eventually happened FailedCreate
check:
  The ServiceAccount of its pods has no additional permissions: |
    account=$(field deployment/web '{.spec.template.spec.serviceAccountName}')
    reads_only ${account:-default} nothing
  The Deployment web is ready, and serves its page: serves
hints:
  - A Deployment does not create pods itself. Look at `kubectl -n $NS get replicasets`.
  - The events in `kubectl -n $NS describe replicasets --show-events` show the API server's error message.
  - Run `kubectl -n $NS create serviceaccount storefront`. The ReplicaSet retries only after a back-off, which you can skip with `kubectl -n $NS rollout restart deployment/web`.
solve: |
  kubectl -n $NS create serviceaccount storefront
  kubectl -n $NS rollout restart deployment/web
cause: >
  The pod template used a ServiceAccount that did not exist. The API server rejects such a pod, so there is no pod to
  describe. The error appears in the events of the ReplicaSet, whose controller sent the request.
code: apiserver/admission/serviceaccount.py
object: deployment/web
why: [storefront]
proof:
  half: kubectl create serviceaccount web
  other: kubectl set serviceaccount deployment/web default
