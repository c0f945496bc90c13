"""Makes calls: chooses the server, adds the token, and retries."""

import asyncio
import inspect
import logging
import math
import re
from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import dataclass, field
from time import monotonic

from google.protobuf.message import Message

from ._arguments import Duration, check_function, to_flag, to_positive_seconds
from ._cluster_choice import CLUSTER_ID_HEADER, ClusterChoice
from ._connections import (
    HEALTH_CHECK,
    SERVING,
    TLS,
    Connections,
    Credentials,
    is_this_machine,
    to_origin,
)
from ._errors import LogError, is_unavailable, timed_out, to_report, with_outcome
from ._gen.log_service_pb2 import DeleteKeysRequest
from ._health import Health
from ._leaders import SERVER_ID_HEADER, Leader, Leaders
from ._logging import Logger, Reporter
from ._reasons import ENDS_DIRECT_CALLS, ENDS_DIRECT_CALLS_LATE, MIN_VERSION
from ._tasks import Backoff, Threads

type TokenSource = str | Callable[[Threads], Awaitable[object]] | None

# The longest wait for a response, besides that of a long poll and of the bytes on a slow line.
ANSWER_SECONDS = 10.0
_SLOW_LINE_BYTES_PER_SECOND = 32_000
# A lease renewal waits this long for the token function, and then uses the previous token.
_RENEWAL_TOKEN_SECONDS = 0.1
# An outage that lasts for the first time is logged, and again after the second.
# A server at its connection limit says so, or resets new connections.
_AT_CONNECTION_LIMIT = re.compile("connection limit|connection reset|broken pipe", re.IGNORECASE)
_LASTING_SECONDS = 3.0
_WARNING_SECONDS = 60.0
_HEALTH_CHECK_SECONDS = 2.0
_SEARCH_SECONDS_MAX = 30.0
# A worker or a tail that has never had a response retries timeouts for this long.
_START_SECONDS = 60.0
# A proxy or a rate limit may refuse the probes of a healthy server with these codes.
_REFUSALS = {"unimplemented", "unauthenticated", "permission_denied", "resource_exhausted"}

_LEADER_METHODS = {
    "LogService/OpenProducer",
    "LogService/Produce",
    "LogService/GetLatest",
    "LogService/ListKeys",
    "GroupService/Settle",
    "TransactionService/Commit",
    "GroupService/Receive",
}


def _check_token(token: object) -> str:
    if not isinstance(token, str):
        raise TypeError(f"token must be a str, not {type(token).__name__}")
    if not re.fullmatch(r"[!-~]+", token.strip()):
        raise ValueError("token must be one line of ASCII characters without spaces")
    return token.strip()


def _is_unanswered(error: LogError) -> bool:
    return error.reason is None and error.code == "unavailable"


@dataclass
class Outage:
    """The failed attempts of a call that is retried without a limit."""

    what: str
    error: LogError
    """That of the last attempt."""
    began_at: float = field(default_factory=monotonic)
    backoff: Backoff = field(default_factory=Backoff)
    is_lasting: bool = False

    @property
    def seconds(self) -> float:
        return monotonic() - self.began_at


def _with_scheme(address: str, has_tls: bool, has_token: bool) -> str:
    """Complete HOST:PORT as the CLI does. A token leaves this machine only with TLS."""
    if not re.fullmatch(r"[^/]+:\d+", address):
        return address
    plain = f"http://{address}"
    needs_tls = has_tls or (has_token and not is_this_machine(plain))
    return f"https://{address}" if needs_tls else plain


class Options:
    """The checked arguments of `connect`, which a process shares with its children."""

    def __init__(
        self,
        urls: str | Sequence[str],
        token: TokenSource,
        timeout: Duration,
        waits_for_server: bool,
        direct: bool | Callable[[str], bool],
        tls: TLS | None,
        logger: Logger | None,
    ) -> None:
        if isinstance(urls, str):
            parts = [part.strip() for part in urls.split(",")]
            urls = [_with_scheme(one, tls is not None, token is not None) for one in parts]
        is_single = isinstance(urls, bytes) or not isinstance(urls, Iterable)
        self.urls = [to_origin(url) for url in ([urls] if is_single else urls)]
        if not self.urls:
            raise ValueError("expected the URL of at least one server")
        is_plain = [url.startswith("http:") for url in self.urls]
        if tls is not None and not isinstance(tls, TLS):
            raise TypeError(f"tls must be a proglog.TLS, not {type(tls).__name__}")
        if tls is not None and any(is_plain):
            raise ValueError("with tls, every URL must start with https://")
        if not (isinstance(direct, bool) or callable(direct)):
            raise TypeError(f"direct must be a bool or a function, not {type(direct).__name__}")
        if callable(direct):
            check_function(direct, "direct", 1)
            if inspect.iscoroutinefunction(direct):
                raise TypeError("direct must not be a coroutine function")
        if logger is not None and not callable(getattr(logger, "log", None)):
            raise TypeError(f"logger must be a logging.Logger, not {type(logger).__name__}")
        self.logger = logger or logging.getLogger("proglog")
        self.timeout = to_positive_seconds(timeout, "timeout")
        self.waits_for_server = to_flag(waits_for_server, "wait_for_server")
        self.token = token if token is None or callable(token) else _check_token(token)
        self.credentials = Credentials(tls or TLS())
        has_no_secret = token is None and all(is_plain)
        self.is_direct = bool(direct)
        self.trusts = direct if callable(direct) else lambda _: has_no_secret


class Transport:
    def __init__(self, options: Options, threads: Threads) -> None:
        token = options.token
        self.has_token_function = callable(token)
        self.timeout = options.timeout
        self.waits_for_server = options.waits_for_server
        self.warn = Reporter(options.logger).warn
        self._urls = options.urls
        self._get_token = (lambda: token(threads)) if callable(token) else None
        self._token = None if callable(token) else token
        self._at = 0
        self._warned_at = -math.inf
        self._search: asyncio.Task[None] | None = None
        self._connections = Connections(options.credentials)
        # On the connection of the calls, a probe could wait behind megabytes of records.
        self._probes = Connections(options.credentials)
        self._health = Health(self._urls, self._probe, self._retire)
        self._cluster = ClusterChoice(self._urls, self._identify, self.warn)
        leaders = Leaders(self._connections, self._urls, options.trusts, self.warn)
        self._leaders = leaders if options.is_direct else None

    async def call[M: Message](
        self,
        method: str,
        request: Message,
        response: type[M],
        *,
        is_repeatable: bool = True,
        is_patient: bool = False,
        deadline: float | None = None,
        wait: float = 0.0,
    ) -> M:
        """Make a call with retries, by default until the client's timeout.

        Args:
            is_repeatable: The call does no harm if it is made twice.
            is_patient: Keeps trying when no server responds, which may mean a wrong address.
        """
        deadline = deadline or monotonic() + self.timeout
        backoff = Backoff()
        attempts = unanswered = 0
        may_be_done = False
        reported: LogError | None = None
        while True:
            try:
                return await self.attempt(
                    method, request, response, deadline, wait, is_repeatable=is_repeatable
                )
            except LogError as error:
                attempts += 1
                # A repetition without the token would lose the counts.
                if isinstance(request, DeleteKeysRequest):
                    request.resume_token = error.metadata.get("resumeToken", request.resume_token)
                reported = to_report(error, reported)
                may_be_done |= error.may_be_done
                unanswered = unanswered + 1 if error.reason is None else 0
                # The extra attempt replaces a connection that was closed while it was idle.
                is_absent = unanswered > len(self._urls)
                has_other = attempts < len(self._urls) and is_unavailable(error)
                delay = 0 if has_other else backoff.next()
                if (
                    not error.is_retryable
                    or (may_be_done and not is_repeatable)
                    # `delete_keys` continues these with a new timeout.
                    or error.reason in ("DELETION_PENDING", "ERASURE_PENDING")
                    or (is_absent and not (is_patient or self.waits_for_server))
                    or monotonic() + delay >= deadline
                ):
                    raise with_outcome(reported, may_be_done) from error.__cause__
            await asyncio.sleep(delay)

    async def begin[T](self, what: str, call: Callable[[], Awaitable[T]]) -> T:
        """Make the first call of a worker or a tail, and repeat it during a failover.

        It fails if no server responds, so that a wrong address is noticed.
        """
        began_at, backoff = monotonic(), Backoff()
        outage: Outage | None = None
        while True:
            try:
                result = await call()
            except LogError as error:
                outage = Outage(what, error, began_at, backoff)
                is_late = error.code == "deadline_exceeded" and outage.seconds < _START_SECONDS
                has_server = error.reason is not None or _AT_CONNECTION_LIMIT.search(str(error))
                if not (is_late or (has_server and is_unavailable(error))):
                    raise
            else:
                self.end_outage(outage)
                return result
            await self.pause(outage)

    async def attempt[M: Message](
        self,
        method: str,
        request: Message,
        response: type[M],
        deadline: float = math.inf,
        wait: float = 0.0,
        *,
        is_repeatable: bool = True,
    ) -> M:
        """Make a call once. If its server is unavailable, the next call goes to another one.

        Args:
            wait: How long the server may hold a long poll.
        """
        body = request.SerializeToString()
        allowed = ANSWER_SECONDS + wait + len(body) / _SLOW_LINE_BYTES_PER_SECOND
        deadline = min(deadline, monotonic() + allowed)
        headers = await self._authorization(deadline, method == "GroupService/Settle")
        # The partition of its settlement coordinates a transaction.
        partition: str = getattr(getattr(request, "settlement", request), "topic", "")
        leaders = self._leaders if partition and method in _LEADER_METHODS else None

        async def send(url: str, server_id: str | None = None) -> M:
            addressee = (SERVER_ID_HEADER, (server_id or "*") + MIN_VERSION)
            sent = (*headers, addressee, *await self._cluster.headers(url, deadline))

            def call() -> Awaitable[tuple[bytes, dict[str, str | bytes]]]:
                timeout = max(0.001, deadline - monotonic())
                path = f"/proglog.v1.{method}"
                return self._connections.call(url, path, body, timeout, sent)

            try:
                encoded, fields = await self._health.watch(
                    url, call, is_repeatable=is_repeatable, is_idle=wait > 0
                )
            except LogError as error:
                self._cluster.failed(url, error)
                raise
            self._cluster.heard()
            hint = fields.get("proglog-forwarded-to")
            if leaders is not None and (hint is not None or server_id is None):
                leaders.learn(partition, url, hint)
            return response.FromString(encoded)

        try:
            return await self._route(await leaders.find(partition) if leaders else None, send)
        except LogError as error:
            # The token may have expired on the way, or during a long poll.
            if error.reason == "CREDENTIALS_EXPIRED":
                error.is_retryable = await self._authorization(deadline) != headers
            raise

    async def pause(self, outage: Outage) -> None:
        """Wait before the next attempt. While no server responds, one search replaces them all."""
        await asyncio.sleep(outage.backoff.next())
        if outage.seconds < _LASTING_SECONDS:
            return
        outage.is_lasting = True
        if monotonic() - self._warned_at >= _WARNING_SECONDS:
            self._warned_at = monotonic()
            self.warn(
                "Still trying to %s after %d s: %s", outage.what, outage.seconds, outage.error
            )
        if _is_unanswered(outage.error):
            if self._search is None or self._search.done():
                self._search = asyncio.create_task(self._find_server())
            await asyncio.shield(self._search)

    def end_outage(self, outage: Outage | None) -> None:
        """Report the success of a call, once for all calls that a reported outage has affected."""
        if outage is not None and outage.is_lasting and self._warned_at > -math.inf:
            self._warned_at = -math.inf
            message = "The outage has ended after %d s; continuing to %s"
            self.warn(message, outage.seconds, outage.what)

    async def _find_server(self) -> None:
        """It also ends after a while, because a proxy may not pass health checks on."""
        backoff = Backoff()
        deadline = monotonic() + min(self.timeout, _SEARCH_SECONDS_MAX)
        while monotonic() < deadline:
            for _ in self._urls:
                try:
                    url = self._urls[self._at]
                    await self._connections.call(url, HEALTH_CHECK, b"", _HEALTH_CHECK_SECONDS)
                    return
                except LogError as error:
                    if not (_is_unanswered(error) or error.code == "deadline_exceeded"):
                        return
                self._at = (self._at + 1) % len(self._urls)
            await asyncio.sleep(backoff.next())

    async def _probe(self, url: str) -> bool:
        is_serving, _ = await self._ask_health(url)
        return is_serving

    async def _identify(self, url: str) -> str | None:
        is_serving, cluster = await self._ask_health(url)
        return cluster if cluster or is_serving else None

    async def _ask_health(self, url: str) -> tuple[bool, str]:
        """Return whether the address is serving, and its cluster ID, which may be empty."""
        try:
            response, fields = await self._probes.call(
                url, HEALTH_CHECK, b"", ANSWER_SECONDS, is_anonymous=url not in self._urls
            )
        except LogError as error:
            return error.code in _REFUSALS, ""
        return response == SERVING, str(fields.get(CLUSTER_ID_HEADER, ""))

    def _retire(self, url: str) -> None:
        """After lost packets, a connection stays stalled for longer than its server."""
        self._connections.retire(url)
        self._probes.retire(url)

    async def _route[M: Message](
        self, leader: Leader | None, send: Callable[..., Awaitable[M]]
    ) -> M:
        if leader and leader.url:
            call = send(leader.url, leader.id)
            result = await self._direct(leader, leader.url, call)
            if result is not None:
                return result
        at = self._at
        try:
            return await send(self._urls[at])
        except LogError as error:
            if at == self._at and (is_unavailable(error) or error.code == "deadline_exceeded"):
                self._at = (at + 1) % len(self._urls)
            raise

    def close(self) -> None:
        self._connections.close()
        self._probes.close()

    async def _direct[M: Message](self, leader: Leader, url: str, call: Awaitable[M]) -> M | None:
        """Return None if the call had no effect, and should take the usual route."""
        try:
            result = await call
        except LogError as error:
            is_of_server = error.reason is None or error.reason in ENDS_DIRECT_CALLS
            if leader.url == url and (is_of_server or error.reason in ENDS_DIRECT_CALLS_LATE):
                leader.lose()
            if is_of_server and not error.may_be_done:
                return None
            raise
        leader.heard_at = monotonic()
        leader.backoff.reset()
        return result

    async def _authorization(
        self, deadline: float, is_urgent: bool = False
    ) -> list[tuple[str, str]]:
        if self._get_token is not None:
            # The function may need the program's event loop, which a handler can block.
            is_urgent &= self._token is not None
            timeout = _RENEWAL_TOKEN_SECONDS if is_urgent else deadline - monotonic()
            try:
                self._token = _check_token(await asyncio.wait_for(self._get_token(), timeout))
            except TimeoutError:
                if not is_urgent:
                    raise timed_out("Cannot get a token: the function timed out") from None
            except Exception as error:
                raise LogError(f"Cannot get a token: {error}", "unauthenticated") from error
        return [] if self._token is None else [("authorization", f"Bearer {self._token}")]
