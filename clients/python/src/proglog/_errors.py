"""The error of a failed request, and how it is read from a gRPC status."""

import copy
from collections.abc import Mapping

import grpc
from google.protobuf.message import DecodeError

from ._gen.error_details_pb2 import ErrorInfo
from ._gen.status_pb2 import Status
from ._reasons import (
    IS_RETRYABLE,
    LEAVES_OUTCOME_OPEN,
    RETRYABLE_CODES,
    SERVER_IS_OLDER,
    TRIES_NEXT_SERVER,
)

# The codes with which gRPC reports a connection that was lost in the middle of a call.
_LOST_CODES = (*RETRYABLE_CODES, "aborted", "internal", "unknown")
# How gRPC describes a call for which it never had a connection.
_UNSENT = ("failed to connect to all addresses", "DNS resolution failed", "errors resolving")


class LogError(Exception):
    """A request has failed. Check `reason` or `code` rather than the message, which may change.

    Attributes:
        code: The gRPC status code, such as `not_found`.
        reason: The server's reason, such as `TOPIC_NOT_FOUND`, or None if no server responded.
        metadata: The values that the message mentions, such as `topic` and `partition`.
        is_retryable: The same call may succeed later.
        may_be_done: The outcome is unknown, so the write may have happened despite the error.
        appended_count: For `append_all`, how many records from the first on were appended.
    """

    def __init__(
        self,
        message: str,
        code: str = "unknown",
        reason: str | None = None,
        metadata: Mapping[str, str] | None = None,
        *,
        is_retryable: bool = False,
        may_be_done: bool = False,
    ) -> None:
        super().__init__(message)
        self.code = code
        self.reason = reason
        self.metadata = dict(metadata or {})
        self.is_retryable = is_retryable
        self.may_be_done = may_be_done
        self.appended_count: int | None = None


def with_outcome(error: LogError, may_be_done: bool) -> LogError:
    """Copy an error, which several callers may share."""
    result = copy.copy(error)
    result.may_be_done = may_be_done
    result.__cause__ = error.__cause__
    return result


def to_report(error: LogError, before: LogError | None) -> LogError:
    """A timeout must not hide the limit or transaction that has held up the attempts before it.

    `before` is what this function has returned for the previous attempt.
    """
    if error.code != "deadline_exceeded" or before is None:
        return error
    if before.code == "resource_exhausted" or before.reason == "TRANSACTION_PENDING":
        return with_outcome(before, error.may_be_done)
    return error


def in_partition(error: LogError, topic: str, partition: int) -> LogError:
    result = with_outcome(error, error.may_be_done)
    result.args = (f'{error} (partition {partition} of topic "{topic}")',)
    result.metadata = {**error.metadata, "partition": str(partition)}
    return result


def closed() -> LogError:
    return LogError("The client is closed", "canceled")


def timed_out(message: str, *, may_be_done: bool = False) -> LogError:
    return LogError(message, "deadline_exceeded", is_retryable=True, may_be_done=may_be_done)


def is_unavailable(error: LogError) -> bool:
    """Whether the server could not be reached, or could not reach the partition."""
    return error.is_retryable and (error.reason is None or error.reason in TRIES_NEXT_SERVER)


def from_rpc(error: grpc.RpcError, url: str) -> LogError:
    code = error.code().name.lower().replace("cancelled", "canceled")
    message = error.details() or code
    info = _error_info(error)
    if info is None:
        # The handshake with a server that has no TLS fails in several ways.
        may_be_plain = "handshake" in message.lower() and "verif" not in message.lower()
        hint = "; if the server does not use TLS, write http:// before its address"
        return LogError(
            f"Cannot call {url}: {message}{hint if may_be_plain else ''}",
            code,
            is_retryable=code in _LOST_CODES,
            may_be_done=not (code == "unavailable" and message.startswith(_UNSENT)),
        )
    details, has_retry_info = info
    reason, outcome = details.reason, details.metadata.get("outcome")
    # A server before 0.23 takes MIN_VERSION for a part of a server ID, and does not report its own.
    if reason == "WRONG_SERVER" and {"serverId", "clusterId"}.isdisjoint(details.metadata):
        return LogError(SERVER_IS_OLDER, "failed_precondition", "SERVER_TOO_OLD", details.metadata)
    if reason == "FIELD_UNKNOWN" or (reason == "UNIMPLEMENTED" and "method" in details.metadata):
        message = f"{SERVER_IS_OLDER} {message}"
    # A newer server may have reasons that the table lacks.
    is_retryable = has_retry_info or code in RETRYABLE_CODES or reason in IS_RETRYABLE
    may_be_done = reason in LEAVES_OUTCOME_OPEN if outcome is None else outcome == "unknown"
    return LogError(
        message, code, reason, details.metadata, is_retryable=is_retryable, may_be_done=may_be_done
    )


def _error_info(error: grpc.RpcError) -> tuple[ErrorInfo, bool] | None:
    """Return the ErrorInfo of a proglog server, and whether a RetryInfo came with it."""
    encoded = metadata_of(error.trailing_metadata()).get("grpc-status-details-bin")
    if not isinstance(encoded, bytes):
        return None
    try:
        details = {one.TypeName(): one.value for one in Status.FromString(encoded).details}
        info = ErrorInfo.FromString(details.get("google.rpc.ErrorInfo", b""))
    except DecodeError:
        return None
    return (info, "google.rpc.RetryInfo" in details) if info.domain == "proglog" else None


def metadata_of(pairs: object) -> dict[str, str | bytes]:
    return dict(pairs) if isinstance(pairs, tuple) else {}
