# Adds the shop's settings, the clerk, and the password of the staff.
resources: [../2, settings.yaml]
patches:
- path: web.yaml
