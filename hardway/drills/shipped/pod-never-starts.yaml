version: 2
title: A new Deployment gets no running pod
level: 1
area: workloads
symptom: Someone has deployed `web` in the namespace $NS. It must run busybox 1.35, but its pod has never started.
break: |
  web 'containers: [{name: web, image: "busybox:1.355"}]'
shows: eventually prints 'ErrImage|ImagePull' kubectl get pods
check:
  The Deployment web is ready, and serves its page: serves
  Its image is busybox 1.35: |
    image=$(field deployment/web '{.spec.template.spec.containers[0].image}')
    prints '(^|/)busybox(:1\.35($|[.@-])|@)' echo "$image" || reject "The image is $image."
hints:
  - Look at the STATUS column of `kubectl -n $NS get pods`.
  - The events at the end of `kubectl -n $NS describe pods --show-events` show what the kubelet has tried.
  - The image tag has a typo. Run `kubectl -n $NS set image deployment/web web=busybox:1.35`.
solve: kubectl -n $NS set image deployment/web web=busybox:1.35
cause: >
  The image tag does not exist in the registry. The API server accepts any image name, because only the node pulls
  images. The kubelet retries with an increasing back-off, and shows ImagePullBackOff between the attempts. Online, the
  error says that the tag was not found. Offline, the node cannot reach the registry at all.
code: kubelet/sync/images.py
object: deployment/web
why: [busybox:1.355]
proof:
  half: kubectl delete pods --all --wait=false
  wrong: kubectl delete deployment web
  other: kubectl set image deployment/web web=busybox:1.35 --dry-run=client -o yaml | kubectl replace --force -f -
