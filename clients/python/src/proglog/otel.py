"""OpenTelemetry tracing for appends and handlers. It needs the extra `otel`."""

import contextlib
from collections.abc import Iterator, Sequence
from typing import Any

from opentelemetry import trace
from opentelemetry.trace import Link, Span, SpanKind, StatusCode, TracerProvider
from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

from ._delivery import Delivery
from ._middleware import Middleware
from ._records import NewRecord, identity_of

__all__ = ["Tracing"]

# All of proglog's libraries use these headers, whatever the global propagator is.
_W3C = TraceContextTextMapPropagator()


class Tracing(Middleware):
    """Gives each append a producer span, and each handler a consumer span that links to it.

    The context travels in the record's headers. The provider is the global one by default.
    """

    def __init__(self, tracer_provider: TracerProvider | None = None) -> None:
        self._tracer = trace.get_tracer("proglog", tracer_provider=tracer_provider)

    @contextlib.contextmanager
    def append(self, topic: str, records: list[NewRecord]) -> Iterator[None]:
        with self._span("send", SpanKind.PRODUCER, topic, records, {}):
            headers: dict[str, str] = {}
            _W3C.inject(headers)
            # A record that is forwarded keeps the context in which it was created.
            records[:] = [
                one if "traceparent" in one.headers else one.replace(headers=headers)
                for one in records
            ]
            yield

    @contextlib.contextmanager
    def handle(self, records: Sequence[Delivery]) -> Iterator[None]:
        first = records[0]
        attributes: dict[str, Any] = {
            "messaging.consumer.group.name": first.group,
            "messaging.destination.partition.id": str(first.partition),
        }
        if len(records) == 1:
            attributes["messaging.message.id"] = first.idempotency_key
            attributes["proglog.job"] = identity_of(first)
            attributes["proglog.attempt"] = first.attempt
        else:
            attributes["proglog.jobs"] = [identity_of(one) for one in records]
        with self._span("process", SpanKind.CONSUMER, first.topic, records, attributes) as span:
            yield
            if first._canceled.is_set() or any(one.error or one.dead_reason for one in records):
                span.set_status(StatusCode.ERROR)

    @contextlib.contextmanager
    def _span(
        self,
        operation: str,
        kind: SpanKind,
        topic: str,
        records: Sequence[NewRecord | Delivery],
        attributes: dict[str, Any],
    ) -> Iterator[Span]:
        attributes |= {
            "messaging.system.name": "proglog",
            "messaging.operation.name": operation,
            "messaging.operation.type": operation,
            "messaging.destination.name": topic,
        }
        if len(records) > 1:
            attributes["messaging.batch.message_count"] = len(records)
        links = [Link(origin) for origin in map(_origin, records) if origin.is_valid]
        # Otherwise all jobs would join the trace in which their worker was started.
        parent = trace.set_span_in_context(trace.INVALID_SPAN) if operation == "process" else None
        with self._tracer.start_as_current_span(
            f"{operation} {topic}", parent, kind=kind, attributes=attributes, links=links
        ) as span:
            try:
                yield span
            except BaseException as error:
                span.set_attribute("error.type", type(error).__qualname__)
                span.set_status(StatusCode.ERROR)
                raise


def _origin(record: NewRecord | Delivery) -> trace.SpanContext:
    headers = {name: value.decode(errors="replace") for name, value in record.headers.items()}
    return trace.get_current_span(_W3C.extract(headers)).get_span_context()
