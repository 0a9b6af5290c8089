.kubelet: &kubelet
  spec:
    signerName: kubernetes.io/kube-apiserver-client-kubelet
    usages: [digital signature, client auth]
    request: "$(request CN=system:node:a,O=system:nodes)"

a-kubelets-client-certificate-is-approved:
- create CertificateSigningRequest/$ns: *kubelet
- expect CertificateSigningRequest:
    conditions.Approved: {reason: AutoApproved, message: Auto approving kubelet client certificate after SubjectAccessReview.}
    certificate: {subject: ["CN=system:node:a", "O=system:nodes"]}

anything-else-waits-for-a-person:
- create CertificateSigningRequest/$ns-name: {<<: *kubelet, spec.request: "$(request CN=system:node:a,O=system:nodes dns:a)"}
- create CertificateSigningRequest/$ns-group: {<<: *kubelet, spec.request: "$(request CN=system:node:a,O=people)"}
- create CertificateSigningRequest/$ns-usage: {<<: *kubelet, spec.usages: [client auth]}
- create CertificateSigningRequest/$ns-signer: {<<: *kubelet, spec.signerName: kubernetes.io/kube-apiserver-client}
- keep CertificateSigningRequest: {count: 4, conditions: null}
