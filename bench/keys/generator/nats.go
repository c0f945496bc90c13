package main

import (
	"context"
	"encoding/json"
	"errors"

	"github.com/nats-io/nats.go/jetstream"

	"proglog/bench/keys/internal/driver"
)

// natsStore has a subject for each key, and reads with direct gets, which are JetStream's fastest.
type natsStore struct {
	options
	client jetstream.JetStream
	stream jetstream.Stream
	direct driver.Direct
}

func openNats(ctx context.Context, o options) (store, error) {
	client, stream, err := o.OpenStream(ctx, "k.*")
	if err != nil {
		return nil, err
	}
	direct, err := o.NewDirect(client.Conn())
	return &natsStore{o, client, stream, direct}, err
}

// append waits only for the last record. The look-ups would notice a lost one.
func (s *natsStore) append(ctx context.Context, first, end int) error {
	value := make([]byte, s.size)
	for number := first; ; number++ {
		subject := "k." + string(appendKey(value[:0], number))
		if number == end-1 {
			_, err := s.client.Publish(ctx, subject, value)
			return err
		}
		if err := s.client.Conn().Publish(subject, value); err != nil {
			return err
		}
	}
}

func (s *natsStore) latest(ctx context.Context, key []byte) ([]byte, error) {
	message, err := s.stream.GetLastMsgForSubject(ctx, "k."+string(key))
	if errors.Is(err, jetstream.ErrMsgNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return message.Data, nil
}

func (s *natsStore) latestOfEach(ctx context.Context, keys [][]byte, visit func([]byte)) error {
	subjects := make([]string, len(keys))
	for at, key := range keys {
		subjects[at] = "k." + string(key)
	}
	if s.mode == "pipelined" {
		return s.direct.Pipeline(ctx, subjects, visit)
	}
	request, err := json.Marshal(map[string][]string{"multi_last": subjects})
	if err != nil {
		return err
	}
	return s.direct.Batch(ctx, request, visit)
}
