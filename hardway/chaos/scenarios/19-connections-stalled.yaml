name: connections-stalled
title: Single connections fall silent
why: |
  A connection stays open and brings nothing, as to a frozen apiserver behind a balancer. The controller-manager
  still renews its lease on another one, but no longer sees the heartbeats of nodes. It must notice that before the
  nodes' grace period is over. Later, a request for a lease gets no response, and must be tried again in time.
length: 66s
workload: {storeClients: 2, apiWriters: 1, pause: 250ms}
faults:
  - {at: 1s, fault: stall, target: controllers-holder/controllers, for: 64s}
  - {at: 3s, fault: stall, target: any-worker/kubelet, for: 60s, with: {connection: all}}
  - {at: 40s, fault: stall, target: scheduler-holder/scheduler, for: 20s, with: {connection: requests}}
expect: [writes-continue, pods-stay, pods-ready, rolls-out]
