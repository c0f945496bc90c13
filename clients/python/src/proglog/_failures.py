"""Describes an exception for people who look at retries and dead letters."""

import contextlib
import os
import traceback

# The server stores this much of a reason.
REASON_BYTES_MAX = 1_000
_ERRORS_MAX = 5
_FRAMES_MAX = 5
_LIBRARY = os.path.dirname(__file__)


def shorten(text: str, bytes_max: int) -> str:
    """Return valid text. The middle is left out, because many messages end with their cause."""
    data = text.encode(errors="replace")
    if len(data) > bytes_max:
        half = (bytes_max - 3) // 2
        data = data[:half] + b"..." + data[-half:]
    return data.decode(errors="ignore")


def failure_reason(error: BaseException) -> str:
    """The first line has the error and its causes, and the others have the innermost frames."""
    chain = [error]
    while (cause := _cause_of(chain[-1])) is not None and all(cause is not one for one in chain):
        chain.append(cause)
    del chain[_ERRORS_MAX - 1 : -1]
    parts = [_describe(one) for one in chain]
    # Short parts leave their share to the long ones.
    room = REASON_BYTES_MAX - 2 * len(parts)
    for done, at in enumerate(sorted(range(len(parts)), key=lambda at: len(parts[at]))):
        parts[at] = shorten(parts[at], room // (len(parts) - done))
        room -= len(parts[at].encode())
    reason = ": ".join(parts)
    frames = [
        f"\n  at {frame.f_code.co_name} ({frame.f_code.co_filename}:{line})"
        for frame, line in traceback.walk_tb(error.__traceback__)
        if os.path.dirname(frame.f_code.co_filename) != _LIBRARY
    ]
    for frame in reversed(frames[-_FRAMES_MAX:]):
        if len((reason + frame).encode(errors="replace")) > REASON_BYTES_MAX:
            break
        reason += frame
    return shorten(reason, REASON_BYTES_MAX)


def _cause_of(error: BaseException) -> BaseException | None:
    # The message of an ExceptionGroup only counts its members.
    match getattr(error, "exceptions", None):
        case (BaseException() as first, *_):
            return first
    return error.__cause__ if error.__suppress_context__ else error.__context__


def _describe(error: BaseException) -> str:
    message = ""
    with contextlib.suppress(Exception):
        message = " ".join(str(error).split())
    return type(error).__name__ + (message and f": {message}")
