package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go/jetstream"

	"proglog/bench/keys/internal/driver"
)

// natsStore has a subject for each key, and reads with batched direct gets, which need no consumer.
type natsStore struct {
	options
	client jetstream.JetStream
	stream jetstream.Stream
	direct driver.Direct
}

func openNats(ctx context.Context, o options) (store, error) {
	client, stream, err := o.OpenStream(ctx, o.Topic+".*.*")
	if err != nil {
		return nil, err
	}
	direct, err := o.NewDirect(client.Conn())
	return &natsStore{o, client, stream, direct}, err
}

func (s *natsStore) filterOf(prefix int) string {
	return s.Topic + "." + string(appendDigits(nil, prefix)) + ".*"
}

// append waits only for the last record. The reads would notice a lost one.
func (s *natsStore) append(ctx context.Context, first, end int, keyOf func(int) key) error {
	value := make([]byte, valueBytes)
	for record := first; ; record++ {
		subject := s.Topic + "." + string(keyOf(record).appendTo(value[:0], '.'))
		if record == end-1 {
			_, err := s.client.Publish(ctx, subject, value)
			return err
		}
		if err := s.client.Conn().Publish(subject, value); err != nil {
			return err
		}
	}
}

// last reads forwards, because JetStream has no other direction. The prefix has no more records.
func (s *natsStore) last(ctx context.Context, prefix, count int, visit func([]byte)) error {
	return s.direct.Batch(ctx, fmt.Appendf(nil, `{"seq":1,"next_by_subj":%q,"batch":%d}`, s.filterOf(prefix), count), visit)
}

// list also serves the mode "sorted", because JetStream has only the order of the records.
func (s *natsStore) list(ctx context.Context, prefix int, visit func([]byte)) error {
	return s.direct.Batch(ctx, fmt.Appendf(nil, `{"multi_last":[%q]}`, s.filterOf(prefix)), visit)
}

func (s *natsStore) tail(ctx context.Context, prefix int) (func() error, error) {
	consumer, err := s.stream.OrderedConsumer(ctx, jetstream.OrderedConsumerConfig{
		FilterSubjects: []string{s.filterOf(prefix)}, DeliverPolicy: jetstream.DeliverNewPolicy,
	})
	if err != nil {
		return nil, err
	}
	messages, err := consumer.Messages()
	if err != nil {
		return nil, err
	}
	return func() error {
		_, err := messages.Next(jetstream.NextContext(ctx))
		messages.Stop()
		// The consumer would otherwise slow the next turns down.
		return errors.Join(err, s.stream.DeleteConsumer(ctx, consumer.CachedInfo().Name))
	}, nil
}

func (s *natsStore) erase(ctx context.Context, k key) error {
	return s.stream.Purge(ctx, jetstream.WithPurgeSubject(s.Topic+"."+string(k.appendTo(nil, '.'))))
}
