the-higher-priority-gets-the-freed-place:
  alone: true
  steps:
  - nodes: {a: {cpu: 1}}
  - create PriorityClass/$ns: {value: 5, preemptionPolicy: Never}
  - create Pod/first: {cpu: 1, node: $ns-a}
  - create Pod/low: {cpu: 1}
  - create Pod/high: {cpu: 1, priority: $ns}
  - expect Pod refusal=*cpu*: 2
  - {keep Pod node=*: 1, for: 3}  # until their back-off is over
  - delete Pod/first
  - expect Pod node=*: [high]

the-queue-is-sorted-after-a-restart:
- nodes: {a: {cpu: 1}}
- create PriorityClass/$ns: {value: 5, preemptionPolicy: Never}
- stop: scheduler
- create Pod/a: {cpu: 1}
- create Pod/b: {cpu: 1, priority: $ns}
- create Pod/c: {cpu: 1}
- start: scheduler
- expect Pod node=*: [b]
