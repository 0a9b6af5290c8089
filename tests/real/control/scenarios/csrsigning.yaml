.client: &client
  spec: {signerName: kubernetes.io/kube-apiserver-client, usages: [client auth], request: "$(request CN=jane,O=people dns:jane.example)"}
.serving: &serving
  spec:
    signerName: kubernetes.io/kubelet-serving
    usages: [digital signature, server auth]
    request: "$(request CN=system:node:a,O=system:nodes dns:a ip:192.0.2.1)"
.approve: &approve
- approval CertificateSigningRequest: {conditions: [{type: Approved, status: "True"}]}

signs-only-after-the-approval:
- create CertificateSigningRequest/$ns: *client
- keep CertificateSigningRequest: {certificate: null, conditions: null}
- *approve
- expect CertificateSigningRequest:
    certificate: {subject: [CN=jane, O=people], names: [jane.example], purposes: [1.3.6.1.5.5.7.3.2], authority: false}

the-requested-lifetime:
- create CertificateSigningRequest/$ns: {<<: *client, spec.expirationSeconds: 600}
- *approve
- expect CertificateSigningRequest: {certificate: {minutes: 15}}

a-long-lifetime-includes-the-five-minutes-before-now:
- create CertificateSigningRequest/$ns: {<<: *client, spec.expirationSeconds: 86400}
- *approve
- expect CertificateSigningRequest: {certificate: {minutes: 1440}}

a-kubelets-serving-certificate:
- create CertificateSigningRequest/$ns: *serving
- *approve
- expect CertificateSigningRequest: {certificate: {names: [a, 192.0.2.1], purposes: [1.3.6.1.5.5.7.3.1]}}

requests-that-break-the-signers-rules-fail:
- create CertificateSigningRequest/$ns-a: {<<: *client, spec.usages: [client auth, server auth]}
- create CertificateSigningRequest/$ns-b: {<<: *client, spec.usages: [digital signature]}
- create CertificateSigningRequest/$ns-c: {<<: *serving, spec.usages: [server auth]}
- create CertificateSigningRequest/$ns-d: {<<: *serving, spec.request: "$(request CN=system:node:a,O=system:nodes)"}
- create CertificateSigningRequest/$ns-e: {<<: *serving, spec.request: "$(request CN=a,O=system:nodes dns:a)"}
- create CertificateSigningRequest/$ns-f: {<<: *serving, spec.request: "$(request CN=system:node:a,O=other dns:a)"}
- create CertificateSigningRequest/$ns-g: {<<: *serving, spec.request: "$(request CN=system:node:a,O=system:nodes dns:a email:a@example.com)"}
- *approve
- expect CertificateSigningRequest: {count: 7, certificate: null, conditions.Failed.reason: SignerValidationFailure}
- expect CertificateSigningRequest:
  - {conditions.Failed.message: "invalid usage for client certificate: server auth"}
  - {conditions.Failed.message: "missing required usage for client certificate: client auth"}
  - {conditions.Failed.message: "usages did not match [digital signature key encipherment server auth]"}
  - {conditions.Failed.message: DNS or IP subjectAltName is required}
  - {conditions.Failed.message: "subject common name does not begin with system:node:"}
  - {conditions.Failed.message: subject organization is not system:nodes}
  - {conditions.Failed.message: Email subjectAltNames are not allowed}

denied-requests-and-other-signers-are-left-alone:
- create CertificateSigningRequest/$ns-foreign: {<<: *client, spec.signerName: example.com/own}
- *approve
- create CertificateSigningRequest/$ns-denied: *client
- approval CertificateSigningRequest/$ns-denied: {conditions: [{type: Denied, status: "True"}]}
- keep CertificateSigningRequest: {count: 2, certificate: null, conditions.Failed: null}
