"""The one reader of the YAML files that users write: topology, scenario, kubeconfig and add-on.

`nodes` turns bytes into values that know their line. `shapes` declares what a file may hold, and checks it.
Nothing is dropped silently, and each refusal is one line: `file:line: field: problem`.
"""
