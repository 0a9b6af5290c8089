# Adds requests and limits, and the two scripts with which the shop takes orders.
resources: [../4, scripts.yaml]
patches:
- path: web.yaml
