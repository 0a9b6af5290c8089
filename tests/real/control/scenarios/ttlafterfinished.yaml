zero-deletes-at-once-and-in-the-foreground:
- create Job/j: {image: exit-0, spec.ttlSecondsAfterFinished: 0}
- order Job,Pod: [gone j-*, gone j]

waits-for-the-ttl:
- create Job/j: {image: exit-0, spec.ttlSecondsAfterFinished: 8}
- {expect Job: 0, after: 6}

deletes-a-failed-job:
- create Job/j: {image: exit-1, spec: {backoffLimit: 0, ttlSecondsAfterFinished: 1}}
- expect Job: 0

leaves-a-running-or-suspended-job:
- create Job/j: {spec.ttlSecondsAfterFinished: 0}
- create Job/k: {spec: {ttlSecondsAfterFinished: 0, suspend: true}}
- {keep Job terminating=false: 2, for: 3}

a-ttl-that-is-set-later:
- create Job/j: {image: exit-0}
- keep Job/j: {conditions.Complete.status: "True"}
- patch Job/j: {spec.ttlSecondsAfterFinished: 1}
- expect Job: 0

a-ttl-that-is-raised:
- create Job/j: {image: exit-0, spec.ttlSecondsAfterFinished: 10}
- expect Job/j: {conditions.Complete.status: "True"}
- patch Job/j: {spec.ttlSecondsAfterFinished: 1000}
- {keep Job/j: {terminating: false}, for: 12}

respects-a-finalizer:
- create Job/j: {image: exit-0, finalizers: [example.com/hold], spec.ttlSecondsAfterFinished: 0}
- keep Job/j: {terminating: true, finalizers: [example.com/hold]}
- expect Pod: 0

expires-while-the-manager-is-down:
- create Job/j: {image: exit-0}
- expect Job/j: {conditions.Complete.status: "True"}
- stop: manager
- patch Job/j: {spec.ttlSecondsAfterFinished: 0}
- start: manager
- expect Job: 0
