signs-cluster-info-for-each-valid-token:
- create ConfigMap/cluster-info: {namespace: kube-public, labels.of: $ns, data: {kubeconfig: text, jws-kubeconfig-gone00: stale}}
- create Secret/bootstrap-token-signs0: &token
    namespace: kube-system
    labels.of: $ns
    type: bootstrap.kubernetes.io/token
    stringData: {token-id: signs0, token-secret: 0123456789abcdef, usage-bootstrap-signing: "true"}
- create Secret/bootstrap-token-other0: {<<: *token, stringData: {token-id: other0, token-secret: 0123456789abcdef}}
- create Secret/bootstrap-token-wrong0: *token
- expect ConfigMap/cluster-info:
    data: {jws-kubeconfig-signs0: "eyJhbGciOiJIUzI1NiIsImtpZCI6InNpZ25zMCJ9..*", jws-kubeconfig-gone00: null, jws-kubeconfig-other0: null, jws-kubeconfig-wrong0: null}
- set old: $(ConfigMap/cluster-info data.jws-kubeconfig-signs0)
- patch ConfigMap/cluster-info: {data.kubeconfig: changed}
- expect ConfigMap/cluster-info: {data.jws-kubeconfig-signs0: "!$old"}
- delete Secret/bootstrap-token-signs0
- expect ConfigMap/cluster-info: {data.jws-kubeconfig-signs0: null}
