name: maintenance
title: Each workload is restarted, and each worker is drained in turn
why: |
  Every release of an application is a rollout, and every upgrade of its cluster drains all workers. With `-f`, the
  scenario passes if your application loses no requests and every step finishes.
length: 2s
faults:
  - {at: 1s, fault: rollout, target: all}
  - {at: 2s, fault: drain, target: workers}   # waits for the rollout to finish
