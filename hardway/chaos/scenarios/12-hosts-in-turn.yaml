name: hosts-in-turn
title: Every host loses power in its turn, the balancer included
why: |
  A rolling loss of the whole cluster: each host is switched off for some seconds and booted again, the next one while
  it may still be busy coming back. Nothing is ever moved by hand.
length: 50s
faults:
  - {at: 1s, fault: power-off, target: next-host, for: 2s, every: 8s, times: 7}
expect: [service-continues]
