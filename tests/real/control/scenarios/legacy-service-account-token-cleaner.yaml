.token: &token {type: kubernetes.io/service-account-token, annotations.kubernetes.io/service-account.name: robot}

unused-tokens-are-marked-and-then-deleted:
  manager: [--legacy-service-account-token-clean-up-period=1s]
  steps:
  - create ServiceAccount/robot: {secrets: [{name: unused}, {name: marked}, {name: mounted}, {name: used}]}
  - create Secret/unused: *token
  - create Secret/marked: {<<: *token, labels.kubernetes.io/legacy-token-invalid-since: "2020-01-01"}
  - create Secret/mounted: *token
  - create Secret/used: {<<: *token, labels.kubernetes.io/legacy-token-last-used: "2999-01-01"}
  - create Secret/manual: *token
  - create Pod/p: {pod.volumes: [{name: v, secret: {secretName: mounted}}]}
  - patch ConfigMap/kube-apiserver-legacy-service-account-token-tracking namespace=kube-system: {data.since: "2020-01-01"}
  - {keep Secret: {count: 5, data.token: "*"}, for: 3}
  - restart: manager
  - expect Secret: [unused, mounted, used, manual]
  - keep Secret labels.kubernetes.io/legacy-token-invalid-since=*: [unused]
