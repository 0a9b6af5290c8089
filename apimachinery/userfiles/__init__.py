"""The one reader of the YAML files that users write: topologies, add-ons, kubeconfigs and the like.

`text` decodes a file, and `nodes` turns it into values that know their line.
`shapes` declares what a file may hold, and checks it.
`configfile` does that for the daemons' configuration files, by the rules of Kubernetes.
`manifestfiles` finds the objects in manifests, and `manifests` checks them against their schema.
Nothing is dropped silently, and each refusal is one line: `file:line: field: problem`.

`outputs` works in the other direction: it writes a command's result to a path that the user chose.
"""
