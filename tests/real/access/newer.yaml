# For each scenario: what changed after 1.34, the cases that show it, and our exact result in each.
# A case that no longer differs must be removed.
controls:
  1.35 relaxes controls for user namespaces:
    'latest {"a:securityContext:procMount": "Unmasked", "pod:hostUsers": false}':
      code: 201
      message: ''
      warnings: ['299 - "would violate PodSecurity \"restricted:latest\": procMount (container \"a\" must not set securityContext.procMount to \"Unmasked\")"']
      audit: {pod-security.kubernetes.io/enforce-policy: 'baseline:latest', pod-security.kubernetes.io/audit-violations: 'would violate PodSecurity "restricted:latest":
          procMount (container "a" must not set securityContext.procMount to "Unmasked")'}
    'latest {"pod:securityContext:runAsUser": 0, "pod:hostUsers": false}':
      code: 201
      message: ''
      warnings: []
      audit: {pod-security.kubernetes.io/enforce-policy: 'baseline:latest'}
    ? 'latest {"pod:securityContext": {}, "i:securityContext": {}, "a:securityContext": {}, "b:securityContext": {}, "pod:hostUsers": false}'
    : code: 201
      message: ''
      warnings: ['299 - "would violate PodSecurity \"restricted:latest\": allowPrivilegeEscalation != false (containers \"i\", \"b\", \"a\" must set securityContext.allowPrivilegeEscalation=false),
          unrestricted capabilities (containers \"i\", \"b\", \"a\" must set securityContext.capabilities.drop=[\"ALL\"]), seccompProfile (pod or containers
          \"i\", \"b\", \"a\" must set securityContext.seccompProfile.type to \"RuntimeDefault\" or \"Localhost\")"']
      audit: {pod-security.kubernetes.io/enforce-policy: 'baseline:latest', pod-security.kubernetes.io/audit-violations: 'would violate PodSecurity "restricted:latest":
          allowPrivilegeEscalation != false (containers "i", "b", "a" must set securityContext.allowPrivilegeEscalation=false), unrestricted capabilities
          (containers "i", "b", "a" must set securityContext.capabilities.drop=["ALL"]), seccompProfile (pod or containers "i", "b", "a" must set securityContext.seccompProfile.type
          to "RuntimeDefault" or "Localhost")'}
    'latest {"a:securityContext:procMount": "Unmasked", "b:securityContext:procMount": "Unmasked", "pod:hostUsers": false}':
      code: 201
      message: ''
      warnings: ['299 - "would violate PodSecurity \"restricted:latest\": procMount (containers \"b\", \"a\" must not set securityContext.procMount to \"Unmasked\")"']
      audit: {pod-security.kubernetes.io/enforce-policy: 'baseline:latest', pod-security.kubernetes.io/audit-violations: 'would violate PodSecurity "restricted:latest":
          procMount (containers "b", "a" must not set securityContext.procMount to "Unmasked")'}
    'v1.35 {"a:securityContext:procMount": "Unmasked", "pod:hostUsers": false}':
      code: 201
      message: ''
      warnings: ['299 - "would violate PodSecurity \"restricted:v1.35\": procMount (container \"a\" must not set securityContext.procMount to \"Unmasked\")"']
      audit: {pod-security.kubernetes.io/enforce-policy: 'baseline:v1.35', pod-security.kubernetes.io/audit-violations: 'would violate PodSecurity "restricted:v1.35":
          procMount (container "a" must not set securityContext.procMount to "Unmasked")'}
    'v1.35 {"pod:securityContext:runAsUser": 0, "pod:hostUsers": false}':
      code: 201
      message: ''
      warnings: []
      audit: {pod-security.kubernetes.io/enforce-policy: 'baseline:v1.35'}
    ? 'v1.35 {"pod:securityContext": {}, "i:securityContext": {}, "a:securityContext": {}, "b:securityContext": {}, "pod:hostUsers": false}'
    : code: 201
      message: ''
      warnings: ['299 - "would violate PodSecurity \"restricted:v1.35\": allowPrivilegeEscalation != false (containers \"i\", \"b\", \"a\" must set securityContext.allowPrivilegeEscalation=false),
          unrestricted capabilities (containers \"i\", \"b\", \"a\" must set securityContext.capabilities.drop=[\"ALL\"]), seccompProfile (pod or containers
          \"i\", \"b\", \"a\" must set securityContext.seccompProfile.type to \"RuntimeDefault\" or \"Localhost\")"']
      audit: {pod-security.kubernetes.io/enforce-policy: 'baseline:v1.35', pod-security.kubernetes.io/audit-violations: 'would violate PodSecurity "restricted:v1.35":
          allowPrivilegeEscalation != false (containers "i", "b", "a" must set securityContext.allowPrivilegeEscalation=false), unrestricted capabilities
          (containers "i", "b", "a" must set securityContext.capabilities.drop=["ALL"]), seccompProfile (pod or containers "i", "b", "a" must set securityContext.seccompProfile.type
          to "RuntimeDefault" or "Localhost")'}
    'v1.35 {"a:securityContext:procMount": "Unmasked", "b:securityContext:procMount": "Unmasked", "pod:hostUsers": false}':
      code: 201
      message: ''
      warnings: ['299 - "would violate PodSecurity \"restricted:v1.35\": procMount (containers \"b\", \"a\" must not set securityContext.procMount to \"Unmasked\")"']
      audit: {pod-security.kubernetes.io/enforce-policy: 'baseline:v1.35', pod-security.kubernetes.io/audit-violations: 'would violate PodSecurity "restricted:v1.35":
          procMount (containers "b", "a" must not set securityContext.procMount to "Unmasked")'}
authorizer:
  1.35 adds the group events.k8s.io:
    create events.events.k8s.io: {allowed: true}
    update events.events.k8s.io: {allowed: true}
    patch events.events.k8s.io: {allowed: true}
bootstrap_policy:
  later versions drop this unused rule: {'clusterroles /system:controller:expand-controller services.': null, 'clusterroles /system:controller:persistent-volume-binder services.': null}
  1.35 adds the group events.k8s.io:
    clusterroles /system:aggregate-to-edit events.events.k8s.io: {verbs: create delete deletecollection patch update}
    clusterroles /system:aggregate-to-view events.events.k8s.io: {verbs: get list watch}
    clusterroles /system:node events.events.k8s.io: {verbs: create patch update}
  1.36 turns device taints on:
    clusterroles /system:controller:device-taint-eviction-controller:
      roleRef: null
      aggregationRule: null
      labels: {kubernetes.io/bootstrapping: rbac-defaults}
      subjects: []
    clusterroles /system:controller:device-taint-eviction-controller pods.: {verbs: delete get list watch}
    clusterroles /system:controller:device-taint-eviction-controller pods/status.: {verbs: patch update}
    clusterroles /system:controller:device-taint-eviction-controller resourceclaims.resource.k8s.io: {verbs: get list watch}
    clusterroles /system:controller:device-taint-eviction-controller resourceslices.resource.k8s.io: {verbs: get list watch}
    clusterroles /system:controller:device-taint-eviction-controller deviceclasses.resource.k8s.io: {verbs: get list watch}
    clusterroles /system:controller:device-taint-eviction-controller events.: {verbs: create patch update}
    clusterroles /system:controller:device-taint-eviction-controller events.events.k8s.io: {verbs: create patch update}
    clusterrolebindings /system:controller:device-taint-eviction-controller:
      roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: 'system:controller:device-taint-eviction-controller'}
      aggregationRule: null
      labels: {kubernetes.io/bootstrapping: rbac-defaults}
      subjects:
      - - [kind, ServiceAccount]
        - [name, device-taint-eviction-controller]
        - [namespace, kube-system]
  1.36 authorizes the parts of a claim's status:
    clusterroles /system:kube-scheduler resourceclaims/binding.resource.k8s.io: {verbs: patch update}
    clusterroles /system:controller:resource-claim-controller resourceclaims/binding.resource.k8s.io: {verbs: patch update}
  1.36 turns these endpoints on:
    clusterroles /system:monitoring /flagz: {verbs: get}
    clusterroles /system:monitoring /statusz: {verbs: get}
