"""An API server in memory for unit tests: `store` has the objects, `verbs` the rules, and `server` the wire.

Real: one revision for all objects, conflicts, generation, the status subresource, preconditions, graceful
deletion of scheduled pods, finalizers, propagation policies, patches, selectors, pages and watch.
Not real: no validation, defaults or admission. An apply patch is a merge patch that may create.

The real server in memory takes about 70 ms of CPU time to start, and ten times as long to create a pod.
It also has no faults on demand. The tests of the controllers, the kubelet and the client each have a subclass
with their own helpers and faults.
"""
