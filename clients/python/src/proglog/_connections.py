"""The gRPC channels to the servers.

Calls use grpcio's synchronous API, mostly futures. `grpc.aio` shares one poller between all event
loops of a process, so it would disturb a program that uses it on a loop of its own.
"""

import asyncio
import codecs
import ipaddress
import os
import ssl
from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from urllib.parse import urlsplit

import grpc

from ._errors import LogError, from_rpc, metadata_of
from ._gevent import uncount_channel
from ._tasks import Threads, post

HEALTH_CHECK = "/grpc.health.v1.Health/Check"
# A HealthCheckResponse with the status SERVING.
SERVING = b"\x08\x01"

_PRODUCE = "/proglog.v1.LogService/Produce"

# Long polls occupy streams, of which servers and proxies allow a limited number per connection.
_CALLS_PER_CHANNEL = 100
_OPTIONS = (
    # A topic can allow records of 100 MiB.
    ("grpc.max_receive_message_length", 128 * 2**20),
    ("grpc.max_metadata_size", 64 * 2**10),
    # Gives each channel its own connection, without the reconnection backoff of an earlier one.
    ("grpc.use_local_subchannel_pool", 1),
    ("grpc.service_config_disable_resolution", 1),
)


@dataclass(frozen=True)
class TLS:
    """The PEM files for `https` URLs.

    Attributes:
        ca_file: The authorities to trust. By default, these are the public ones that grpcio has.
        cert_file: A client certificate.
        key_file: The private key of that certificate, without a passphrase.
    """

    ca_file: str | os.PathLike[str] | None = None
    cert_file: str | os.PathLike[str] | None = None
    key_file: str | os.PathLike[str] | None = None


def to_origin(url: object) -> str:
    """Check the URL of a server, and return it as SCHEME://HOST:PORT."""
    if not isinstance(url, str):
        raise TypeError(f"the URL of a server must be a str, not {type(url).__name__}")
    parts = urlsplit(url.strip())
    if "@" in url or parts.query:
        raise ValueError("the URL of a server must not contain credentials or a query")
    if parts.scheme not in ("http", "https") or not parts.hostname:
        raise ValueError(f"expected a URL such as http://127.0.0.1:8400, not {url!r}")
    if parts.path.strip("/") or parts.fragment:
        raise ValueError(f"expected one URL without a path, or a list of them, not {url!r}")
    if parts.port == 0:
        raise ValueError(f"the port of a server cannot be 0, as in {url!r}")
    host = f"[{parts.hostname}]" if ":" in parts.hostname else parts.hostname
    return f"{parts.scheme}://{host}:{parts.port or (443 if parts.scheme == 'https' else 80)}"


def is_this_machine(url: str) -> bool:
    host = urlsplit(url).hostname or ""
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return host == "localhost"
    return address.is_loopback or address.is_unspecified


def _read_pem(file: str | os.PathLike[str] | None) -> bytes | None:
    if file is None:
        return None
    # This is usually an unset variable, which must not select the public authorities.
    if file == "":
        raise ValueError("the name of a TLS file must not be empty")
    if isinstance(file, str) and "-----BEGIN" in file:
        raise ValueError("TLS takes the names of files, not their contents")
    return Path(file).read_bytes().removeprefix(codecs.BOM_UTF8)


class _Channel:
    def __init__(self, channel: grpc.Channel) -> None:
        self.channel = channel
        self.call_count = 0
        self.is_retired = False
        self._recount = uncount_channel()

    def close(self) -> None:
        self._recount()
        self.channel.close()


class Credentials:
    """The contents of the TLS files."""

    def __init__(self, tls: TLS) -> None:
        if (tls.cert_file is None) != (tls.key_file is None):
            raise ValueError("a client certificate needs both cert_file and key_file")
        files = (tls.ca_file, tls.key_file, tls.cert_file)
        self.ca, self.key, self.cert = map(_read_pem, files)
        # gRPC would report an invalid file only as a failed connection.
        try:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            if tls.ca_file:
                context.load_verify_locations(tls.ca_file)
            if tls.cert_file:
                context.load_cert_chain(tls.cert_file, tls.key_file, password="")
        except ssl.SSLError as error:
            raise ValueError(f"cannot use the files of {tls}: {error}") from error


class Connections:
    def __init__(self, credentials: Credentials) -> None:
        self._ca, self._key, self._cert = credentials.ca, credentials.key, credentials.cert
        self._threads = Threads("proglog-call")
        self._channels: dict[tuple[str, bool], list[_Channel]] = {}

    async def call(
        self,
        url: str,
        path: str,
        request: bytes,
        timeout: float,
        headers: Sequence[tuple[str, str]] = (),
        *,
        is_anonymous: bool = False,
    ) -> tuple[bytes, dict[str, str | bytes]]:
        """Return the response and its headers. An anonymous call has no client certificate."""
        channels = self._channels.setdefault((url, is_anonymous and self._cert is not None), [])
        usable = (c for c in channels if not c.is_retired and c.call_count < _CALLS_PER_CHANNEL)
        used = next(usable, None)
        if used is None:
            used = _Channel(self._open(url, is_anonymous))
            channels.append(used)
        used.call_count += 1
        try:
            if path == _PRODUCE and used.call_count == 1:
                return await self._threads.run(
                    partial(_call_blocking, used.channel, path, request, timeout, headers)
                )
            return await _call(used.channel, path, request, timeout, headers)
        except grpc.RpcError as failure:
            error: LogError = from_rpc(failure, url)
            # Without a response the connection may be dead, so later calls get a new one.
            used.is_retired |= error.reason is None
            raise error from None
        finally:
            used.call_count -= 1
            if used.is_retired and used.call_count == 0:
                channels.remove(used)
                used.close()

    def retire(self, url: str) -> None:
        """Give later calls to an address new connections."""
        for is_anonymous in (False, True):
            channels = self._channels.get((url, is_anonymous), [])
            for one in list(channels):
                one.is_retired = True
                if one.call_count == 0:
                    channels.remove(one)
                    one.close()

    def close(self) -> None:
        self._threads.close()
        for channels in self._channels.values():
            for one in channels:
                one.close()

    def _open(self, url: str, is_anonymous: bool) -> grpc.Channel:
        scheme, address = url.split("://")
        # Without "dns:///", gRPC would take a host named "unix" for a scheme.
        target = f"dns:///{address}"
        # gRPC would send even a call to this machine through the proxy in https_proxy.
        options = (*_OPTIONS, ("grpc.enable_http_proxy", int(not is_this_machine(url))))
        if scheme == "http":
            return grpc.insecure_channel(target, options)
        key, cert = (None, None) if is_anonymous else (self._key, self._cert)
        credentials = grpc.ssl_channel_credentials(self._ca, key, cert)
        return grpc.secure_channel(target, credentials, options)


def _call_blocking(
    channel: grpc.Channel,
    path: str,
    request: bytes,
    timeout: float,
    headers: Sequence[tuple[str, str]],
) -> tuple[bytes, dict[str, str | bytes]]:
    """Avoid the thread that grpcio starts for each future on an otherwise idle channel.

    Only closing the channel cancels this call. That suits appends, which are abandoned only
    together with their channel.
    """
    method: grpc.UnaryUnaryMultiCallable[bytes, bytes] = channel.unary_unary(path)
    response, call = method.with_call(request, timeout, tuple(headers))
    return response, metadata_of(call.initial_metadata())


async def _call(
    channel: grpc.Channel,
    path: str,
    request: bytes,
    timeout: float,
    headers: Sequence[tuple[str, str]],
) -> tuple[bytes, dict[str, str | bytes]]:
    loop = asyncio.get_running_loop()
    done = asyncio.Event()
    method: grpc.UnaryUnaryMultiCallable[bytes, bytes] = channel.unary_unary(path)
    call = method.future(request, timeout, tuple(headers))
    call.add_done_callback(lambda _: post(loop, done.set))
    try:
        await done.wait()
    finally:
        call.cancel()
    return call.result(), metadata_of(call.initial_metadata())
