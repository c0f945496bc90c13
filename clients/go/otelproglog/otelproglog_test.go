package otelproglog

import (
	"context"
	"errors"
	"slices"
	"testing"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"

	"example.com/proglog"
	"example.com/proglog/proglogtest"
)

func TestAJobIsLinkedToTheRequestThatAppendedIt(t *testing.T) {
	spans := tracetest.NewSpanRecorder()
	provider := sdk.NewTracerProvider(sdk.WithSpanProcessor(spans))
	client := proglogtest.NewClient(t, proglog.WithMiddleware(Middleware(provider)))
	orders, err := client.CreateQueue(t.Context(), "orders", "mailer", proglog.QueueOptions{})
	if err != nil {
		t.Fatal(err)
	}
	ctx, request := provider.Tracer("test").Start(t.Context(), "request")
	stale := []proglog.Header{{Name: "tracestate", Value: []byte("earlier=trace")}}
	if _, err := orders.Append(ctx, proglog.Record{Headers: stale}); err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	var current trace.SpanContext
	err = orders.Group("mailer").Run(ctx, func(ctx context.Context, _ proglog.Delivery) error {
		current = trace.SpanContextFromContext(ctx)
		stop()
		return nil
	}, proglog.RunOptions{})
	if err != nil || len(spans.Ended()) != 2 {
		t.Fatalf("Run returned %v, and the spans are %v", err, spans.Ended())
	}
	send, process := spans.Ended()[0], spans.Ended()[1]
	if !send.Parent().Equal(request.SpanContext()) || send.SpanKind() != trace.SpanKindProducer {
		t.Errorf("the producer span is %+v", send)
	}
	isLinked := process.Links()[0].SpanContext.Equal(send.SpanContext().WithRemote(true))
	if !isLinked || !process.SpanContext().Equal(current) || process.SpanKind() != trace.SpanKindConsumer {
		t.Errorf("the consumer span is %+v", process)
	}
	if !slices.Contains(process.Attributes(), attribute.String("proglog.job", "0-0")) {
		t.Errorf("the consumer span has the attributes %v", process.Attributes())
	}
	if process.Parent().IsValid() {
		t.Error("the job has joined the trace of its worker")
	}
}

func TestARecordKeepsTheContextInWhichItWasCreated(t *testing.T) {
	const parent = "00-0123456789abcdef0123456789abcdef-0123456789abcdef-01"
	var record proglog.Record
	record.SetHeader("traceparent", []byte(parent))
	Middleware(sdk.NewTracerProvider()).Append(t.Context(), "orders", &record)
	if len(record.Headers) != 1 || string(record.Headers[0].Value) != parent {
		t.Errorf("the headers are %q", record.Headers)
	}
}

func TestABatchLinksItsValidParentsAndOnlyAFailureIsAnError(t *testing.T) {
	var batch []proglog.Delivery
	for _, parent := range []string{"", "malformed", "00-0123456789abcdef0123456789abcdef-0123456789abcdef-01"} {
		headers := []proglog.Header{{Name: "traceparent", Value: []byte(parent)}}
		batch = append(batch, proglogtest.NewDelivery(proglog.Record{Headers: headers}))
	}
	for want, results := range map[codes.Code][]error{
		codes.Unset: {nil, proglog.RetryAfter(0), proglog.BatchError{0: nil}},
		codes.Error: {errors.New("failed"), proglog.BatchError{1: errors.New("failed")}},
	} {
		for _, result := range results {
			spans := tracetest.NewSpanRecorder()
			middleware := Middleware(sdk.NewTracerProvider(sdk.WithSpanProcessor(spans)))
			middleware.Handle(t.Context(), batch, func(context.Context) error { return result })
			if span := spans.Ended()[0]; span.Status().Code != want || len(span.Links()) != 1 {
				t.Errorf("after the result %v, the span is %+v", result, span)
			}
		}
	}
}
