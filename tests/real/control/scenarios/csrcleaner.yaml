old-decisions-are-deleted:
  differs: the first pass of the real cleaner may see an empty cache, and its next one is an hour later
  steps:
  - stop: manager
  - create CertificateSigningRequest/$ns-pending: &request
      spec: {signerName: example.com/own, usages: [client auth], request: $(request CN=jane)}
  - create CertificateSigningRequest/$ns-old: *request
  - create CertificateSigningRequest/$ns-recent: *request
  - create CertificateSigningRequest/$ns-unsigned: *request
  - approval CertificateSigningRequest/$ns-old: {conditions: [{type: Denied, status: "True", lastUpdateTime: $(now-3700)}]}
  - approval CertificateSigningRequest/$ns-recent: {conditions: [{type: Denied, status: "True", lastUpdateTime: $(now-3000)}]}
  - approval CertificateSigningRequest/$ns-unsigned: {conditions: [{type: Approved, status: "True", lastUpdateTime: $(now-3700)}]}
  - start: manager
  - {keep CertificateSigningRequest: [$ns-pending, $ns-recent, $ns-unsigned], side: ours}
  - {keep CertificateSigningRequest name=!*-old: 3, side: real}
