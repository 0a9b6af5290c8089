name: daemons-killed
title: The API servers, the active scheduler and controller-manager, and the load balancer are killed
why: |
  The components in front of etcd are stateless. An API server may die in the middle of a request, another
  scheduler and controller-manager take over, and watches resume on another API server.
length: 20s
faults:
  - {at: 1s, fault: kill, target: next-controller/apiserver, every: 4s, times: 3}
  - {at: 3s, fault: kill, target: scheduler-holder/scheduler}
  - {at: 6s, fault: kill, target: controllers-holder/controllers}
  - {at: 14s, fault: balancer, target: balancer, for: 3s}
