name: connections-stalled
title: Individual connections stall
why: |
  A connection stays open but delivers no data, as with a frozen API server behind a load balancer. The
  controller-manager still renews its lease on another connection, but no longer sees node heartbeats. It must
  detect this before the node grace period expires. Later, a lease request gets no response and must be
  retried in time.
length: 66s
workload: {storeClients: 2, apiWriters: 1, pause: 250ms}
faults:
  - {at: 1s, fault: stall, target: controllers-holder/controllers, for: 64s}
  - {at: 3s, fault: stall, target: any-worker/kubelet, for: 60s, with: {connection: all}}
  - {at: 40s, fault: stall, target: scheduler-holder/scheduler, for: 20s, with: {connection: requests}}
expect: [writes-continue, pods-stay, pods-ready, rolls-out]
