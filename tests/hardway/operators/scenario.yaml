# The life of one Order. Each operator of this folder makes a ConfigMap for it, and then calls it Ready.
install: crd.yaml
patience: 4
confirm: 1
steps:
- apply: {apiVersion: example.com/v1, kind: Order, metadata: {name: one}, spec: {item: tea}}
  until: {apiVersion: example.com/v1, kind: Order, metadata: {name: one}, status: {phase: Ready}}
- delete: {apiVersion: example.com/v1, kind: Order, metadata: {name: one}}
