"""CronJobs. `apimachinery.cron` has the syntax of their schedules."""

from __future__ import annotations

import re
import zoneinfo
from collections.abc import Iterator

from apimachinery import field
from apimachinery import objects as o
from apimachinery.api import CronJob
from apimachinery.cron import BadSchedule, parse
from apimachinery.errors import Cause
from apimachinery.kinds import common
from apimachinery.kinds.common import NONE, Since, column, spec_of, status_of
from apimachinery.kinds.pod.defaults import default_template
from apimachinery.scheme import Kind, Strategy
from apiserver.kinds import workloads
from apiserver.kinds.jobspec import default_policies, job_spec_warnings, validate_job_spec

NAME_LIMIT = 52  # a Job's name is up to eleven characters longer


def _default_cron(cron: CronJob) -> None:
    """Upstream: `SetDefaults_CronJob`."""
    spec = cron.setdefault("spec", {})
    spec.setdefault("concurrencyPolicy", "Allow")
    spec.setdefault("suspend", False)
    spec.setdefault("successfulJobsHistoryLimit", 3)
    spec.setdefault("failedJobsHistoryLimit", 1)
    job = spec.setdefault("jobTemplate", {})
    job.setdefault("metadata", {})
    default_template(job.setdefault("spec", {}).setdefault("template", {}))
    default_policies(job["spec"])


def _validate_spec(
    cron: CronJob, *, zone_in_schedule: bool = False, check_zone: bool = True
) -> Iterator[Cause]:
    """Upstream: `validateCronJobSpec`."""
    spec = spec_of(cron)
    schedule, zone = spec.get("schedule", ""), spec.get("timeZone")
    if not schedule:
        yield field.required("spec.schedule")
    else:
        yield from _schedule(schedule, zone, zone_in_schedule=zone_in_schedule)
    if check_zone and zone is not None:
        yield from _time_zone(zone, "spec.timeZone")
    for name in ("startingDeadlineSeconds", "successfulJobsHistoryLimit", "failedJobsHistoryLimit"):
        yield from common.non_negative(f"spec.{name}", common.dig(spec, name))
    policies = ("Allow", "Forbid", "Replace")
    yield from common.one_of("spec.concurrencyPolicy", spec.get("concurrencyPolicy"), policies)
    job, path = spec.get("jobTemplate", {}).get("spec", {}), "spec.jobTemplate.spec"
    yield from validate_job_spec(job, path)
    if job.get("selector") is not None:
        yield field.invalid(f"{path}.selector", job["selector"], "`selector` will be auto-generated")
    if job.get("manualSelector"):
        yield field.not_supported(f"{path}.manualSelector", True, ("nil", "false"))


def _schedule(schedule: str, zone: str | None, *, zone_in_schedule: bool) -> Iterator[Cause]:
    """Validate a schedule. `zone_in_schedule` allows a time zone in it, for stored CronJobs.

    Upstream: `validateScheduleFormat`.
    """
    prefix = re.match(r"(?:CRON_)?TZ=(\S+)\s+", schedule)
    if prefix and prefix[1] != "Local" and not _known_zone(prefix[1]):
        yield field.invalid("spec.schedule", schedule, f"unknown time zone {prefix[1]}")
    try:
        parse(schedule[prefix.end() :] if prefix else schedule)
    except BadSchedule as error:
        yield field.invalid("spec.schedule", schedule, str(error))
    if "TZ" not in schedule:
        return
    if not zone_in_schedule:
        detail = "cannot use TZ or CRON_TZ in schedule, use timeZone field instead"
        yield field.invalid("spec.schedule", schedule, detail)
    elif zone is not None:
        detail = "cannot use both timeZone field and TZ or CRON_TZ in schedule"
        yield field.invalid("spec.schedule", schedule, detail)


def _time_zone(zone: str, path: str) -> Iterator[Cause]:
    """Upstream: `validateTimeZone`."""
    if not zone:
        yield field.invalid(path, zone, "timeZone must be nil or non-empty string")
        return
    for part in zone.split("/"):
        if part in (".", "..") or not re.fullmatch(r"(?!-)[A-Za-z._0-9+-]{1,14}", part):
            yield field.invalid(path, zone, f"unknown time zone {zone}")
            return
    if zone.lower() == "local":
        detail = "timeZone must be an explicit time zone as defined in https://www.iana.org/time-zones"
        yield field.invalid(path, zone, detail)
    elif not _known_zone(zone):
        yield field.invalid(path, zone, f"unknown time zone {zone}")


def _known_zone(zone: str) -> bool:
    try:
        zoneinfo.ZoneInfo(zone)
    except zoneinfo.ZoneInfoNotFoundError, ValueError, OSError:
        return False
    return True


def _validate_cron(cron: CronJob) -> Iterator[Cause]:
    """Upstream: `ValidateCronJobCreate`."""
    yield from _validate_spec(cron)
    if len(o.name(cron)) > NAME_LIMIT:
        detail = f"must be no more than {NAME_LIMIT} characters"
        yield field.invalid("metadata.name", o.name(cron), detail)


def _revalidate_cron(new: CronJob, old: CronJob) -> Iterator[Cause]:
    fresh, stored = spec_of(new), spec_of(old)
    if fresh != stored:
        yield from _validate_spec(
            new,
            zone_in_schedule="TZ" in stored.get("schedule", ""),
            check_zone=fresh.get("timeZone") != stored.get("timeZone"),
        )


def _warnings(cron: CronJob, old: CronJob | None) -> Iterator[str]:
    spec = spec_of(cron)
    if old is None:
        yield from workloads.name_warnings(cron)
    if old is None or spec != spec_of(old):
        yield from job_spec_warnings(spec["jobTemplate"]["spec"], "spec.jobTemplate.spec")
    if "TZ" in spec.get("schedule", ""):
        yield "cannot use TZ or CRON_TZ in spec.schedule, use timeZone instead"


def _last_schedule(cron: CronJob) -> Since | str:
    last = status_of(cron).get("lastScheduleTime")
    return Since(last) if last else NONE


_JOB_POD = ("spec", "jobTemplate", "spec", "template", "spec")

CRON_JOB = Kind(
    group="batch",
    version="v1",
    kind="CronJob",
    resource="cronjobs",
    namespaced=True,
    short_names=("cj",),
    categories=common.ALL,
    subresources=("status",),
    columns=(
        common.NAME,
        column("Schedule", common.text("spec", "schedule")),
        column("Timezone", common.text("spec", "timeZone", absent=NONE)),
        column("Suspend", lambda cron: "True" if spec_of(cron).get("suspend") else "False", "boolean"),
        column("Active", lambda cron: len(status_of(cron).get("active") or ()), "integer"),
        column("Last Schedule", _last_schedule),
        common.AGE,
        column("Containers", common.containers_cell(*_JOB_POD), wide=True),
        column("Images", common.images_cell(*_JOB_POD), wide=True),
        column(
            "Selector",
            lambda cron: common.selector_text(common.dig(cron, "spec", "jobTemplate", "spec", "selector")),
            wide=True,
        ),
    ),
    strategy=Strategy(
        default=_default_cron,
        prepare_create=common.drop_status,
        validate=_validate_cron,
        revalidate=_revalidate_cron,
        warnings=_warnings,
    ),
)

KINDS = (CRON_JOB,)
