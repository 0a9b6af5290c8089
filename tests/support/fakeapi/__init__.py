"""An API server in memory for unit tests. Tests use `api.FakeApi`, as a client's transport or over HTTP.

`store` has the objects, `verbs` the rules, `server` the wire, and `api` the helpers and faults for tests.

Real: one revision for all objects, conflicts, generation, the status subresource, preconditions, graceful
deletion of scheduled pods, finalizers, propagation policies, patches, selectors, pages, watch and discovery.
Not real: no validation, defaults or admission. An apply patch is a merge patch that may create.

A test that needs those uses the real server in memory: `tests/apiserver/harness.py`, or `../memoryapi.py` for
code that blocks. It takes about 70 ms of CPU time to start, and ten times as long to create a pod.
"""
