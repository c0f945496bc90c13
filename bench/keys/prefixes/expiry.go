package main

import (
	"context"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"proglog/bench/internal/measure"
	"proglog/bench/internal/wire"
)

// runExpiry appends records with a time to live, or waits for JetStream's markers of their expiry.
func runExpiry(ctx context.Context, s store, o options) error {
	step := measure.Batches(o.Records, o.Batch, func(ctx context.Context, first, end int) error {
		return s.appendTimed(ctx, o.First+first, o.First+end, o.timeToLive())
	})
	if js, isNats := s.(*natsStore); isNats {
		if err := js.allowTTL(ctx); err != nil {
			return err
		}
		if o.mode == "expired" {
			step = measure.Batches(1, 1, func(ctx context.Context, _, _ int) error { return js.awaitMarkers(ctx) })
		}
	}
	return measure.Repeat(ctx, o.Inflight, o.Pids, step)
}

// timeToLive is 0 for a record that does not expire.
func (o options) timeToLive() time.Duration {
	if o.until == 0 {
		return o.ttl
	}
	return max(time.Until(time.UnixMilli(o.until)), time.Second)
}

func (s *proglogStore) appendTimed(ctx context.Context, first, end int, ttl time.Duration) error {
	request := wire.ProduceRequest(s.Topic, nil)
	value := make([]byte, valueBytes)
	for record := first; record < end; record++ {
		request = wire.AppendTimed(request, s.keyOf(record).appendTo(value[:0], delimiter), value, ttl)
	}
	return s.connection.Invoke(ctx, logService+"Produce", request, ignore)
}

// allowTTL configures the stream like a key-value bucket with a time to live for each key.
func (s *natsStore) allowTTL(ctx context.Context) error {
	config := s.stream.CachedInfo().Config
	config.MaxMsgsPerSubject, config.AllowMsgTTL, config.SubjectDeleteMarkerTTL = 1, true, time.Hour
	_, err := s.client.UpdateStream(ctx, config)
	return err
}

func (s *natsStore) appendTimed(ctx context.Context, first, end int, ttl time.Duration) error {
	message := &nats.Msg{Data: make([]byte, valueBytes)}
	if ttl > 0 {
		message.Header = nats.Header{jetstream.MsgTTLHeader: {fmt.Sprint(int(ttl.Seconds()))}}
	}
	for record := first; ; record++ {
		message.Subject = s.Topic + "." + string(s.keyOf(record).appendTo(message.Data[:0], '.'))
		if record == end-1 {
			_, err := s.client.PublishMsg(ctx, message)
			return err
		}
		if err := s.client.Conn().PublishMsg(message); err != nil {
			return err
		}
	}
}

// awaitMarkers returns when each of the records has been followed by a marker.
func (s *natsStore) awaitMarkers(ctx context.Context) error {
	for {
		info, err := s.stream.Info(ctx)
		if err != nil || info.State.LastSeq >= uint64(2*s.Records) {
			return err
		}
		time.Sleep(50 * time.Millisecond)
	}
}
