"""Lists and deletes the stored schedules of a topic."""

from dataclasses import dataclass
from datetime import datetime

from ._gen import group_service_pb2 as pb
from ._transport import Transport
from ._waiting import time_in


@dataclass(frozen=True)
class ScheduleInfo:
    """The stored definition of a recurring job."""

    name: str
    cron: str
    """Empty if a Go program computes the times itself."""
    time_zone: str
    last_run: datetime | None
    """The scheduled time of the latest occurrence that is due."""
    last_job: str | None
    """The ID of that occurrence, for `Group.job`."""
    next_run: datetime | None
    """None if no scheduler has reported it."""
    is_overdue: bool
    """True if no scheduler has appended the next run a minute after it was due."""


async def list_schedules(transport: Transport, topic: str) -> list[ScheduleInfo]:
    request = pb.ListSchedulesRequest(topic=topic)
    schedules: list[ScheduleInfo] = []
    while True:
        page = await transport.call("GroupService/ListSchedules", request, pb.ListSchedulesResponse)
        schedules += map(_to_info, page.schedules)
        if not page.next_page_token:
            return schedules
        request.page_token = page.next_page_token


async def delete_schedule(transport: Transport, topic: str, name: str) -> bool:
    request = pb.DeleteScheduleRequest(topic=topic, name=name)
    response = await transport.call(
        "GroupService/DeleteSchedule", request, pb.DeleteScheduleResponse, is_repeatable=False
    )
    return response.deleted


def _to_info(one: pb.Schedule) -> ScheduleInfo:
    return ScheduleInfo(
        name=one.name,
        cron=one.cron,
        time_zone=one.time_zone,
        last_run=time_in(one, "last_run_time_unix_us"),
        last_job=f"{one.partition}-{one.last_offset}" if one.HasField("last_offset") else None,
        next_run=time_in(one, "next_run_time_unix_us"),
        is_overdue=one.overdue,
    )
