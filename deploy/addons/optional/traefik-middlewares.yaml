# A substitute for Traefik's Middleware CRD, which k3s installs by default. It does no validation, and
# Traefik's own CRD can be applied over it. `hardway up` does not install it.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: middlewares.traefik.io
spec:
  group: traefik.io
  names: {kind: Middleware, plural: middlewares}
  scope: Namespaced
  versions:
    - name: v1alpha1
      served: true
      storage: true
      schema:
        openAPIV3Schema:
          type: object
          required: [spec]
          properties:
            spec: {type: object, x-kubernetes-preserve-unknown-fields: true}
