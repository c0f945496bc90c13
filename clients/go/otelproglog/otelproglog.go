// Package otelproglog traces appends and handlers with OpenTelemetry, and links the span of a job to the request that
// appended it. The W3C trace context travels in the record's headers, as in the libraries for other languages.
//
//	client, err := proglog.Connect(url, proglog.WithMiddleware(otelproglog.Middleware(nil)))
package otelproglog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"example.com/proglog"
)

// Middleware creates a producer span "send TOPIC" for each appended record, and a consumer span "process TOPIC" for
// each call of a handler, with a link to the producer span of each of its records. A nil provider selects the
// global one.
func Middleware(provider trace.TracerProvider) proglog.Middleware {
	if provider == nil {
		provider = otel.GetTracerProvider()
	}
	t := tracing{provider.Tracer("proglog")}
	return proglog.Middleware{Append: t.send, Handle: t.process}
}

type tracing struct{ tracer trace.Tracer }

// The global propagator is not used, because it propagates nothing by default.
var propagator propagation.TraceContext

func (t tracing) start(
	ctx context.Context, operation, topic string, options ...trace.SpanStartOption,
) (context.Context, trace.Span) {
	return t.tracer.Start(ctx, operation+" "+topic, append(options, trace.WithAttributes(
		attribute.String("messaging.system.name", "proglog"),
		attribute.String("messaging.operation.name", operation),
		attribute.String("messaging.operation.type", operation),
		attribute.String("messaging.destination.name", topic),
	))...)
}

func (t tracing) send(ctx context.Context, topic string, record *proglog.Record) (proglog.AppendDone, error) {
	ctx, span := t.start(ctx, "send", topic, trace.WithSpanKind(trace.SpanKindProducer))
	headers := propagation.MapCarrier{}
	// The conventions let a record keep the context in which it was created.
	if !slices.ContainsFunc(record.Headers, func(h proglog.Header) bool { return h.Name == "traceparent" }) {
		propagator.Inject(ctx, headers)
	}
	for _, name := range propagator.Fields() {
		if value, ok := headers[name]; ok {
			record.SetHeader(name, []byte(value))
		} else if len(headers) > 0 {
			// A tracestate without a traceparent belongs to another trace.
			record.Headers = slices.DeleteFunc(record.Headers, func(h proglog.Header) bool { return h.Name == name })
		}
	}
	return func(appended proglog.Appended, err error) {
		defer span.End()
		if err != nil {
			fail(span, err)
		} else {
			span.SetAttributes(partition(appended.Partition), attribute.Int64("proglog.offset", appended.Offset))
		}
	}, nil
}

func (t tracing) process(ctx context.Context, deliveries []proglog.Delivery, next func(context.Context) error) error {
	var links []trace.Link
	for _, delivery := range deliveries {
		headers := propagation.MapCarrier{}
		for _, name := range propagator.Fields() {
			headers[name] = string(delivery.Header(name))
		}
		if link := trace.LinkFromContext(propagator.Extract(context.Background(), headers)); link.SpanContext.IsValid() {
			links = append(links, link)
		}
	}
	first := deliveries[0]
	ctx, span := t.start(ctx, "process", first.Topic,
		trace.WithSpanKind(trace.SpanKindConsumer), trace.WithNewRoot(), trace.WithLinks(links...),
		trace.WithAttributes(attribute.String("messaging.consumer.group.name", first.Group), partition(first.Partition)))
	defer span.End()
	if len(deliveries) > 1 {
		jobs := make([]string, len(deliveries))
		for at, delivery := range deliveries {
			jobs[at] = string(proglog.JobIdentity(delivery))
		}
		span.SetAttributes(attribute.Int("messaging.batch.message_count", len(jobs)),
			attribute.StringSlice("proglog.jobs", jobs))
	} else {
		span.SetAttributes(attribute.String("messaging.message.id", first.IdempotencyKey()),
			attribute.String("proglog.job", string(proglog.JobIdentity(first))),
			attribute.Int("proglog.attempt", first.Attempt))
	}
	err := next(ctx)
	if result := cmp.Or(context.Cause(ctx), err); proglog.IsFailure(result) {
		fail(span, result)
	}
	return err
}

func partition(number int) attribute.KeyValue {
	return attribute.String("messaging.destination.partition.id", strconv.Itoa(number))
}

func fail(span trace.Span, err error) {
	kind := fmt.Sprintf("%T", err)
	if failure, ok := errors.AsType[*proglog.Error](err); ok {
		kind = cmp.Or(string(failure.Reason), failure.Code)
	}
	span.SetAttributes(attribute.String("error.type", kind))
	span.SetStatus(codes.Error, err.Error())
}
