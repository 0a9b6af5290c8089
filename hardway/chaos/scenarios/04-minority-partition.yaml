name: minority-partition
title: The leader is cut off, first completely, then in one direction
why: |
  A leader without a quorum must stop responding, even to reads, while the other members elect a new leader.
  Clients can reach both sides. In the second round, the leader still receives messages, but its own messages
  are dropped.
length: 26s
faults:
  - {at: 1s, fault: partition, target: leader, for: 9s, with: {from: controllers}}
  - {at: 15s, fault: partition, target: leader, for: 9s, with: {from: controllers, direction: out}}
expect: [writes-continue]
