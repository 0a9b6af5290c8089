title: No node is good enough for a small pod
level: 1
area: scheduling
symptom: The pod of the Deployment `web` in the namespace $NS asks for no resources, and still gets no node.
break: |
  web 'nodeSelector: {kubernetes.io/os: Linux}'
shows: eventually happened FailedScheduling
check:
  The Deployment web is ready, and serves its page: serves
hints:
  - The scheduler gives its reasons in the events of `kubectl -n $NS describe pods`.
  - Compare Node-Selectors there with `kubectl get nodes --show-labels`, letter by letter.
  - Change `Linux` to `linux` with `kubectl -n $NS edit deployment web`.
solve: |
  kubectl -n $NS patch deployment web -p '{"spec": {"template": {"spec": {"nodeSelector": {"kubernetes.io/os": "linux"}}}}}'
cause: >
  The nodeSelector asked for the value Linux, and the nodes have linux. A selector is a hard condition, and labels are
  compared exactly.
code: scheduler/plugins/node_affinity.py
object: deployment/web
why: [kubernetes.io/os]
proof:
  half: |
    kubectl patch deployment web -p '{"spec": {"template": {"spec": {"nodeSelector": {"kubernetes.io/os": "LINUX"}}}}}'
