a-new-request-stays:
  since: 37
  steps:
  - create PodCertificateRequest/new:
      spec:
        {signerName: example.com/own, stubPKCS10Request: $(stub), podName: a, podUID: a, nodeName: a, nodeUID: a,
         serviceAccountName: a, serviceAccountUID: a}
  - keep PodCertificateRequest: [new]
