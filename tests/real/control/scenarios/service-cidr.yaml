a-range-is-ready-and-outlives-its-deletion-a-little:
- create ServiceCIDR/$ns: {spec.cidrs: [10.91.0.0/28]}
- expect ServiceCIDR/$ns: {finalizers: [networking.k8s.io/service-cidr-finalizer], conditions.Ready: {status: "True", message: Kubernetes Service CIDR is ready}}
- delete ServiceCIDR/$ns
- {expect ServiceCIDR/$ns: null, after: 5}

a-range-stays-while-a-service-needs-it:
- create ServiceCIDR/$ns: {spec.cidrs: [10.92.0.0/28]}
- expect ServiceCIDR/$ns: {ready: true, finalizers: ["*"]}
- create Service/web: {spec.clusterIP: 10.92.0.5}
- delete ServiceCIDR/$ns
- expect ServiceCIDR/$ns: {conditions.Ready: {status: "False", reason: Terminating, message: There are still IPAddresses*}}
- events ServiceCIDR: []
- delete Service/web
- expect ServiceCIDR/$ns: null

a-larger-range-takes-over:
- create ServiceCIDR/$ns-small: {spec.cidrs: [10.93.0.0/28]}
- expect ServiceCIDR: {ready: true, finalizers: ["*"]}
- create Service/web: {spec.clusterIP: 10.93.0.5}
- delete ServiceCIDR/$ns-small
- expect ServiceCIDR: {conditions.Ready.reason: Terminating}
- create ServiceCIDR/$ns-large: {spec.cidrs: [10.93.0.0/27]}
- expect ServiceCIDR: [$ns-large]
