# The shop at the start of the second lab of "Use". Each later folder adds to the one before it.
# `kubectl kustomize FOLDER` prints the whole manifest.
resources: [web.yaml, visitor.yaml]
