# Adds the probes.
resources: [../3]
patches:
- path: web.yaml
