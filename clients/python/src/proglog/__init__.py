"""The client library for proglog. `proglog.aio` has the same API for asyncio."""

from ._admin import (
    GroupInfo,
    GroupSettings,
    KeyErasure,
    PartitionInfo,
    SplitProgress,
    TopicInfo,
    TopicSettings,
    UnfinishedJob,
)
from ._batches import Batch
from ._connections import TLS
from ._cursor import cursor_covers
from ._delivery import Delivery, JobCanceledError, PermanentError, UnknownJobError
from ._errors import LogError
from ._job import Job, JobState, JobStatus, job_id, job_identity
from ._key_deletion import DeletedKeys
from ._middleware import Middleware
from ._page import Page
from ._records import Appended, AppendedAll, NewRecord, Record
from ._schedules import ScheduleInfo
from ._staging import Staged
from ._sync import BatchReader, KeyList, Log, PendingAppend, Reader, Topic, connect
from ._sync_group import Group
from ._transaction import Transaction
from ._waiting import DeadLetter, DelayedRecord, RetryingRecord
from ._worker import WorkerOptions

__all__ = [
    "TLS",
    "Appended",
    "AppendedAll",
    "Batch",
    "BatchReader",
    "DeadLetter",
    "DelayedRecord",
    "DeletedKeys",
    "Delivery",
    "Group",
    "GroupInfo",
    "GroupSettings",
    "Job",
    "JobCanceledError",
    "JobState",
    "JobStatus",
    "KeyErasure",
    "KeyList",
    "Log",
    "LogError",
    "Middleware",
    "NewRecord",
    "Page",
    "PartitionInfo",
    "PendingAppend",
    "PermanentError",
    "Reader",
    "Record",
    "RetryingRecord",
    "ScheduleInfo",
    "SplitProgress",
    "Staged",
    "Topic",
    "TopicInfo",
    "TopicSettings",
    "Transaction",
    "UnfinishedJob",
    "UnknownJobError",
    "WorkerOptions",
    "connect",
    "cursor_covers",
    "job_id",
    "job_identity",
]
