# The last run was 50 hours ago, so a run of 20 hours ago is due. Each shorter schedule makes one more due.
.base: &base {spec.schedule: "@every 30h", spec.suspend: true}
.first: &first
- status CronJob/c: {status.lastScheduleTime: $(now-180000)}
- patch CronJob/c: {spec.suspend: false}
# After a change of only the schedule, the real controller sleeps until its next time.
.second: &second [{patch CronJob/c: {spec: {schedule: "@every 15h", suspend: true}}}, {patch CronJob/c: {spec.suspend: false}}]
.third: &third {patch CronJob/c: {spec.schedule: "@every 4h"}}
.active: &active {expect CronJob/c: {status.active: [{}]}}

runs-every-minute:
- create CronJob/c: {spec.schedule: "* * * * *", image: exit-0}
- {expect CronJob/c: {status: {lastScheduleTime: "*:00Z", lastSuccessfulTime: "*"}}, within: 120}

the-job:
- create CronJob/c: {<<: *base, labels.own: x, spec.jobTemplate.metadata: {labels: {a: b}, annotations: {c: d}}}
- status CronJob/c: {status.lastScheduleTime: "2020-01-01T00:00:00Z"}
- patch CronJob/c: {spec.suspend: false}
- *active
- expect Job: [{name: c-*, owner: CronJob/c, labels: {a: b, own: null}, annotations: {c: d, batch.kubernetes.io/cronjob-scheduled-timestamp: $(CronJob/c status.lastScheduleTime)}}]
- expect CronJob/c: {status.active: [{apiVersion: batch/v1, kind: Job, namespace: $ns, name: $(Job name), uid: $(Job uid), resourceVersion: "*"}]}

a-run-succeeds:
- create CronJob/c: {<<: *base, image: exit-0}
- *first
- expect Job: [{conditions.Complete.status: "True"}]
- expect CronJob/c: {status: {active: [], lastSuccessfulTime: $(Job status.completionTime)}}
- events CronJob/c: ["Normal SuccessfulCreate: Created job c-*", "Normal SawCompletedJob: Saw completed job: c-*, condition: Complete", ...]

a-run-fails:
- create CronJob/c: {<<: *base, image: exit-1, spec.jobTemplate.spec.backoffLimit: 0}
- *first
- events CronJob/c: ["Normal SawCompletedJob: Saw completed job: c-*, condition: Failed", ...]
- expect CronJob/c: {status: {active: [], lastSuccessfulTime: null}}

suspended:
- create CronJob/c: *base
- status CronJob/c: {status.lastScheduleTime: $(now-180000)}
- keep Job: 0

only-the-last-missed-run-starts:
- create CronJob/c: {<<: *base, spec.schedule: "@every 9h"}
- *first
- keep Job: 1
- expect Event reason=TooManyMissedTimes: 0

too-many-missed-runs:
- create CronJob/c: {<<: *base, spec.schedule: "@every 17m"}
- *first
- expect Job: 1
- events CronJob/c: ["Warning TooManyMissedTimes: too many missed start times. Set or decrease .spec.startingDeadlineSeconds or check clock skew", ...]

a-run-beyond-the-starting-deadline-is-skipped:
- create CronJob/c: {<<: *base, spec.schedule: "0 0 29 2 *", spec.startingDeadlineSeconds: 10}
- status CronJob/c: {status.lastScheduleTime: "2010-01-01T00:00:00Z"}
- patch CronJob/c: {spec.suspend: false}
- keep Job: 0
- events CronJob/c: []

a-run-within-the-starting-deadline:
- create CronJob/c: {<<: *base, spec.schedule: "@daily", spec.startingDeadlineSeconds: 90000}
- *first
- expect CronJob/c: {status.lastScheduleTime: "*T00:00:00Z", status.active: [{}]}

time-zone:
- create CronJob/c: {<<: *base, spec.schedule: "0 9 * * *", spec.timeZone: Asia/Kolkata}
- *first
- expect Job: {annotations.batch.kubernetes.io/cronjob-scheduled-timestamp: "*T09:00:00+05:30"}
- expect CronJob/c: {status.lastScheduleTime: "*T03:30:00Z"}

a-date-that-never-comes:
- create CronJob/c: {<<: *base, spec.schedule: "0 0 31 2 *"}
- *first
- events CronJob/c: ["Warning InvalidSchedule: invalid schedule: 0 0 31 2 * : time difference between two schedules is less than 1 second"]
- expect Job: 0

allow:
- create CronJob/c: *base
- *first
- *active
- *second
- expect CronJob/c: {status.active: [{}, {}]}

forbid:
- create CronJob/c: {<<: *base, spec.concurrencyPolicy: Forbid}
- *first
- *active
- *second
- events CronJob/c: ["Normal JobAlreadyActive: Not starting job because prior execution is running and concurrency policy is Forbid", ...]
- keep Job: 1
- report Pod ready=true: exit-0
- expect Job: 2

replace:
- create CronJob/c: {<<: *base, spec.concurrencyPolicy: Replace}
- *first
- *active
- *second
- order Job: [create *, delete *, create *]
- expect CronJob/c: {status.active: [{uid: $(Job uid)}]}
- events CronJob/c: ["Normal SuccessfulDelete: Deleted job c-*", ...]

history-of-successes:
- create CronJob/c: {<<: *base, image: exit-0, spec.successfulJobsHistoryLimit: 1}
- *first
- keep Job: [{conditions.Complete.status: "True"}]
- set x: $(Job name)
- *second
- expect Job: [{name: "!$x", conditions.Complete.status: "True"}]
- expect Pod: 1

no-history-of-failures:
- create CronJob/c: {<<: *base, image: exit-1, spec.jobTemplate.spec.backoffLimit: 0, spec.failedJobsHistoryLimit: 0}
- *first
- order Job: [create *, delete *]
- keep Job: 0

history-shrinks-while-suspended:
- create CronJob/c: {<<: *base, image: exit-0}
- *first
- expect CronJob/c: {status.lastSuccessfulTime: "*"}
- patch CronJob/c: {spec: {suspend: true, successfulJobsHistoryLimit: 0}}
- expect Job: 0
- expect CronJob/c: {status.lastSuccessfulTime: "*"}

an-active-job-is-deleted:
- create CronJob/c: *base
- *first
- *active
- delete Job
- expect CronJob/c: {status.active: []}
- events CronJob/c: ["Normal MissingJob: Active job went missing: c-*", ...]
- keep Job: 0

a-manual-job-is-not-active:
- create CronJob/c: {<<: *base, spec.concurrencyPolicy: Forbid}
- create Job/manual: {owner: CronJob/c}
- events CronJob/c: ["Warning UnexpectedJob: Saw a job that the controller did not create or forgot: manual"]
- *first
- expect CronJob/c: {status.active: [{name: c-*}]}
- report Pod/manual-* ready=true: exit-0
- expect CronJob/c: {status.lastSuccessfulTime: "*"}

another-job-has-the-name:
- create CronJob/c: *base
- set x: $(now-180000)
- status CronJob/c: {status.lastScheduleTime: $x}
- patch CronJob/c: {spec.suspend: false}
- *active
- delete CronJob/c: Orphan
- expect CronJob: 0
- create CronJob/c: *base
- status CronJob/c: {status.lastScheduleTime: $x}
- patch CronJob/c: {spec.suspend: false}
- keep CronJob/c: {status: {active: [], lastScheduleTime: $x}}
- expect Job: [{owners: []}]
- expect Event reason=FailedCreate: 0

quota-refuses:
- create ResourceQuota/q: {spec.hard.count/jobs.batch: "0"}
- expect ResourceQuota/q: {status.used.count/jobs.batch: "0"}
- create CronJob/c: *base
- *first
- events CronJob/c: ["Warning FailedCreate: Error creating job: *exceeded quota*"]
- delete ResourceQuota/q
- *active

a-new-template-is-for-the-next-run:
- create CronJob/c: *base
- *first
- *active
- patch CronJob/c: {image: ok-2}
- *second
- expect Job: [{image: ok}, {image: ok-2}]

deleted-in-the-foreground:
- create CronJob/c: *base
- *first
- expect Pod: {ready: true}
- delete CronJob/c: Foreground
- order CronJob,Job,Pod: [gone * kind=Pod, gone * kind=Job, gone c]

a-terminating-cronjob-starts-nothing:
- create CronJob/c: {<<: *base, finalizers: [example.com/hold]}
- delete CronJob/c
- *first
- keep Job: 0

catches-up-after-a-restart:
- create CronJob/c: *base
- *first
- *active
- stop: manager
- *third
- start: manager
- keep Job: 2

an-interval-counts-from-the-creation:
- create CronJob/c: {spec.schedule: "@every 40s"}
- {keep Job: 0, for: 30}
- patch CronJob/c: {annotations.sync: again}
- {expect Job: 1, within: 30}

a-forbidden-run-is-not-tried-all-the-time:
- create CronJob/c: {<<: *base, spec.concurrencyPolicy: Forbid}
- *first
- expect Job: {status.ready: 1}
- *second
- {keep Event reason=JobAlreadyActive: [{.count: "<=5"}], for: 4}
