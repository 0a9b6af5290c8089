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
  1.37 checks the subresource of a CSINode first:
    "{'group': 'storage.k8s.io', 'resource': 'csinodes', 'namespace': '', 'verb': 'list', 'name': 'own', 'subresource': 'other'}": {allowed: false, reason: cannot authorize CSINode subresources}
    "{'group': 'storage.k8s.io', 'resource': 'csinodes', 'namespace': '', 'verb': 'list', 'name': 'other', 'subresource': 'other'}": {allowed: false, reason: cannot authorize CSINode subresources}
    "{'group': 'storage.k8s.io', 'resource': 'csinodes', 'namespace': '', 'verb': 'list', 'name': '', 'subresource': 'other'}": {allowed: false, reason: cannot authorize CSINode subresources}
    "{'group': 'storage.k8s.io', 'resource': 'csinodes', 'namespace': '', 'verb': 'watch', 'name': 'own', 'subresource': 'other'}": {allowed: false, reason: cannot authorize CSINode subresources}
    "{'group': 'storage.k8s.io', 'resource': 'csinodes', 'namespace': '', 'verb': 'watch', 'name': 'other', 'subresource': 'other'}": {allowed: false, reason: cannot authorize CSINode subresources}
    "{'group': 'storage.k8s.io', 'resource': 'csinodes', 'namespace': '', 'verb': 'watch', 'name': '', 'subresource': 'other'}": {allowed: false, reason: cannot authorize CSINode subresources}
    "{'group': 'storage.k8s.io', 'resource': 'csinodes', 'namespace': '', 'verb': 'deletecollection', 'name': 'own', 'subresource': 'other'}": {allowed: false, reason: cannot authorize CSINode subresources}
    "{'group': 'storage.k8s.io', 'resource': 'csinodes', 'namespace': '', 'verb': 'deletecollection', 'name': 'other', 'subresource': 'other'}": {allowed: false, reason: cannot authorize CSINode subresources}
    "{'group': 'storage.k8s.io', 'resource': 'csinodes', 'namespace': '', 'verb': 'deletecollection', 'name': '', 'subresource': 'other'}": {allowed: false, reason: cannot authorize CSINode subresources}
    "{'group': 'storage.k8s.io', 'resource': 'csinodes', 'namespace': '', 'verb': 'proxy', 'name': 'own', 'subresource': 'other'}": {allowed: false, reason: cannot authorize CSINode subresources}
    "{'group': 'storage.k8s.io', 'resource': 'csinodes', 'namespace': '', 'verb': 'proxy', 'name': 'other', 'subresource': 'other'}": {allowed: false, reason: cannot authorize CSINode subresources}
    "{'group': 'storage.k8s.io', 'resource': 'csinodes', 'namespace': '', 'verb': 'proxy', 'name': '', 'subresource': 'other'}": {allowed: false, reason: cannot authorize CSINode subresources}
  1.37 turns trust bundles and pod certificates on:
    get clustertrustbundles.certificates.k8s.io: {allowed: true}
    get podcertificaterequests.certificates.k8s.io: {allowed: false, reason: No Object name found}
    list clustertrustbundles.certificates.k8s.io: {allowed: true}
    list podcertificaterequests.certificates.k8s.io: {allowed: false, reason: can only list/watch podcertificaterequests with nodeName field selector}
    watch clustertrustbundles.certificates.k8s.io: {allowed: true}
    watch podcertificaterequests.certificates.k8s.io: {allowed: false, reason: can only list/watch podcertificaterequests with nodeName field selector}
    create podcertificaterequests.certificates.k8s.io: {allowed: true}
    update podcertificaterequests.certificates.k8s.io: {allowed: false, reason: nodes may not update podcertificaterequests}
    patch podcertificaterequests.certificates.k8s.io: {allowed: false, reason: nodes may not patch podcertificaterequests}
    delete podcertificaterequests.certificates.k8s.io: {allowed: false, reason: nodes may not delete podcertificaterequests}
    deletecollection podcertificaterequests.certificates.k8s.io: {allowed: false, reason: nodes may not deletecollection podcertificaterequests}
    proxy podcertificaterequests.certificates.k8s.io: {allowed: false, reason: nodes may not proxy podcertificaterequests}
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
  later versions elect leaders only with Leases:
    roles kube-system/system::leader-locking-kube-controller-manager configmaps.: null
    roles kube-system/system::leader-locking-kube-controller-manager configmaps. kube-controller-manager: null
    roles kube-system/system::leader-locking-kube-scheduler configmaps.: null
    roles kube-system/system::leader-locking-kube-scheduler configmaps. kube-scheduler: null
  1.37 turns trust bundles and pod certificates on:
    clusterroles /system:cluster-trust-bundle-discovery: {roleRef: null, aggregationRule: null, labels: {kubernetes.io/bootstrapping: rbac-defaults}, subjects: []}
    clusterroles /system:cluster-trust-bundle-discovery clustertrustbundles.certificates.k8s.io: {verbs: get list watch}
    clusterroles /system:controller:kube-apiserver-serving-clustertrustbundle-publisher: {roleRef: null, aggregationRule: null, labels: {kubernetes.io/bootstrapping: rbac-defaults}, subjects: []}
    clusterroles /system:controller:kube-apiserver-serving-clustertrustbundle-publisher signers.certificates.k8s.io kubernetes.io/kube-apiserver-serving: {verbs: attest}
    clusterroles /system:controller:kube-apiserver-serving-clustertrustbundle-publisher clustertrustbundles.certificates.k8s.io: {verbs: create delete list update watch}
    clusterroles /system:controller:kube-apiserver-serving-clustertrustbundle-publisher events.: {verbs: create patch update}
    clusterroles /system:controller:kube-apiserver-serving-clustertrustbundle-publisher events.events.k8s.io: {verbs: create patch update}
    clusterroles /system:controller:podcertificaterequestcleaner: {roleRef: null, aggregationRule: null, labels: {kubernetes.io/bootstrapping: rbac-defaults}, subjects: []}
    clusterroles /system:controller:podcertificaterequestcleaner podcertificaterequests.certificates.k8s.io: {verbs: delete get list watch}
    clusterroles /system:node clustertrustbundles.certificates.k8s.io: {verbs: get list watch}
    clusterroles /system:node podcertificaterequests.certificates.k8s.io: {verbs: create get list watch}
    clusterrolebindings /system:cluster-trust-bundle-discovery: {roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: 'system:cluster-trust-bundle-discovery'}, aggregationRule: null, labels: {kubernetes.io/bootstrapping: rbac-defaults}, subjects: [[[apiGroup, rbac.authorization.k8s.io], [kind, Group], [name, 'system:serviceaccounts']]]}
    clusterrolebindings /system:controller:kube-apiserver-serving-clustertrustbundle-publisher: {roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: 'system:controller:kube-apiserver-serving-clustertrustbundle-publisher'}, aggregationRule: null, labels: {kubernetes.io/bootstrapping: rbac-defaults}, subjects: [[[kind, ServiceAccount], [name, kube-apiserver-serving-clustertrustbundle-publisher], [namespace, kube-system]]]}
    clusterrolebindings /system:controller:podcertificaterequestcleaner: {roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: 'system:controller:podcertificaterequestcleaner'}, aggregationRule: null, labels: {kubernetes.io/bootstrapping: rbac-defaults}, subjects: [[[kind, ServiceAccount], [name, podcertificaterequestcleaner], [namespace, kube-system]]]}
  1.37 turns device taint rules on:
    clusterroles /system:controller:device-taint-eviction-controller devicetaintrules/status.resource.k8s.io: {verbs: patch update}
    clusterroles /system:controller:device-taint-eviction-controller devicetaintrules.resource.k8s.io: {verbs: get list watch}
    clusterroles /system:kube-scheduler devicetaintrules.resource.k8s.io: {verbs: get list watch}
  1.37 turns on the condition Unused of claims, and the check of a node's Lease:
    clusterroles /system:controller:node-controller leases.coordination.k8s.io: {verbs: get list watch}
    clusterroles /system:controller:pvc-protection-controller persistentvolumeclaims/status.: {verbs: update}
  1.37 turns storage migration on:
    clusterroles /system:controller:storage-version-migrator-controller: {roleRef: null, aggregationRule: null, labels: {kubernetes.io/bootstrapping: rbac-defaults}, subjects: []}
    clusterroles /system:controller:storage-version-migrator-controller *.*: {verbs: list patch}
    clusterroles /system:controller:storage-version-migrator-controller customresourcedefinitions.apiextensions.k8s.io: {verbs: get}
    clusterroles /system:controller:storage-version-migrator-controller customresourcedefinitions/status.apiextensions.k8s.io: {verbs: patch}
    clusterroles /system:controller:storage-version-migrator-controller storageversionmigrations/status.storagemigration.k8s.io: {verbs: update}
    clusterrolebindings /system:controller:storage-version-migrator-controller: {roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: 'system:controller:storage-version-migrator-controller'}, aggregationRule: null, labels: {kubernetes.io/bootstrapping: rbac-defaults}, subjects: [[[kind, ServiceAccount], [name, storage-version-migrator-controller], [namespace, kube-system]]]}
