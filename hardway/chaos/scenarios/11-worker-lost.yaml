name: worker-lost
title: A worker is lost, and its pods are recreated elsewhere
why: |
  The node does not renew its lease within the grace period, so it is tainted. Its pods are evicted when their
  toleration, shortened here to seconds, expires. They must be replaced on other workers while the host is
  still down.
length: 10s
workload: {toleration: 2s}
faults:
  - {at: 1s, fault: power-off, target: any-worker, for: 180s, until: pods-moved}
expect: [pods-moved, service-continues, writes-continue]
