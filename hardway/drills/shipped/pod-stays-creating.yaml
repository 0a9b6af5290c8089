version: 2
title: A pod stays in ContainerCreating
level: 1
area: storage
symptom: >
  The pod of the Deployment `web` in the namespace $NS is scheduled, but stays in ContainerCreating. It must serve the
  page that its authors stored in a Secret.
break: |
  kubectl create secret generic web-pages --from-literal=index.html=confidential
  web 'volumes: [{name: pages, secret: {secretName: web-content}}]
  containers:
    - name: web
      command: [httpd, -f, -p, "8080", -h, /var/www]
      volumeMounts: [{name: pages, mountPath: /var/www}]'
shows: eventually happened FailedMount
check:
  The Deployment web is ready: ready web
  It serves the page that its authors stored: page_has confidential
  The pod template refers to a Secret, and contains no copy of the page: |
    spec=$(spec_of web)
    prints '"secret(KeyRef|Ref)?"' echo "$spec" || reject "The pod uses no Secret."
    fails prints confidential echo "$spec" || reject "Everyone who can read the Deployment can read the page."
hints:
  - The kubelet mounts a pod's volumes before it starts the containers. It reports problems in the events of `kubectl -n $NS describe pods --show-events`.
  - Compare the pod's volumes with `kubectl -n $NS get secrets`.
  - Set `secretName` to web-pages with `kubectl -n $NS edit deployment web`.
solve: |
  kubectl -n $NS patch deployment web --type=json \
    -p '[{"op": "replace", "path": "/spec/template/spec/volumes/0/secret/secretName", "value": "web-pages"}]'
cause: >
  A volume referred to a Secret that does not exist. The scheduler does not look at Secrets, so the pod was assigned to
  a node. The kubelet then waits for the Secret, unless the volume is marked as optional.
code: kubelet/volumes/manager.py
object: deployment/web
why: [web-content]
proof:
  half: kubectl create secret generic web-content --from-literal=index.html=empty
