package main

import (
	"context"
	"errors"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// callMax replaces the client's timeout of 5 s, which a large stream can exceed.
const callMax = time.Minute

// natsStore has a subject for each key, and reads with direct gets, which are JetStream's fastest.
type natsStore struct {
	options
	client jetstream.JetStream
	stream jetstream.Stream
}

func openNats(ctx context.Context, o options) (store, error) {
	connection, err := nats.Connect(o.addr)
	if err != nil {
		return nil, err
	}
	client, err := jetstream.New(connection, jetstream.WithDefaultTimeout(callMax))
	if err != nil {
		return nil, err
	}
	stream, err := client.Stream(ctx, o.topic)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		stream, err = client.CreateStream(ctx, jetstream.StreamConfig{
			Name: o.topic, Subjects: []string{"k.*"}, Storage: jetstream.FileStorage, AllowDirect: true,
		})
	}
	return &natsStore{o, client, stream}, err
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
