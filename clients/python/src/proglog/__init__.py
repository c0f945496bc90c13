"""The client library for proglog. `proglog.aio` has the same API for asyncio."""

from ._admin import GroupInfo, GroupSettings, PartitionInfo, TopicInfo, TopicSettings
from ._connections import TLS
from ._dead_letters import DeadLetter
from ._errors import LogError
from ._records import Appended, AppendedAll, Delivery, NewRecord, Record
from ._sync import Group, Log, PendingAppend, Reader, Topic, connect

__all__ = [
    "TLS",
    "Appended",
    "AppendedAll",
    "DeadLetter",
    "Delivery",
    "Group",
    "GroupInfo",
    "GroupSettings",
    "Log",
    "LogError",
    "NewRecord",
    "PartitionInfo",
    "PendingAppend",
    "Reader",
    "Record",
    "Topic",
    "TopicInfo",
    "TopicSettings",
    "connect",
]
