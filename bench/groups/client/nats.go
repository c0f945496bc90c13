package main

import (
	"context"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const subject = "bench"

type natsSystem struct {
	stream   jetstream.JetStream
	consumer jetstream.Consumer
}

func newNats(addr string) (system, error) {
	conn, err := nats.Connect("nats://" + addr)
	if err != nil {
		return nil, err
	}
	// All records of a delivery: it must not fail when the disk is slow for a moment.
	stream, err := jetstream.New(conn, jetstream.WithPublishAsyncMaxPending(1_000_000))
	return &natsSystem{stream: stream}, err
}

func (s *natsSystem) prepare(ctx context.Context) error {
	_ = s.stream.DeleteStream(ctx, subject)
	config := jetstream.StreamConfig{Name: subject, Subjects: []string{subject}, Storage: jetstream.FileStorage}
	if _, err := s.stream.CreateStream(ctx, config); err != nil {
		return err
	}
	consumer, err := s.stream.CreateConsumer(ctx, subject, jetstream.ConsumerConfig{
		Durable: "group", AckPolicy: jetstream.AckExplicitPolicy, MaxAckPending: 10_000, AckWait: 30 * time.Second,
	})
	s.consumer = consumer
	return err
}

func (s *natsSystem) append(ctx context.Context, values [][]byte) error {
	if len(values) == 1 {
		_, err := s.stream.Publish(ctx, subject, values[0])
		return err
	}
	for _, value := range values {
		if _, err := s.stream.PublishAsync(subject, value); err != nil {
			return err
		}
	}
	select {
	case <-s.stream.PublishAsyncComplete():
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s *natsSystem) work(ctx context.Context, _ int, visit func([]byte), settled func(int)) error {
	messages, err := s.consumer.Messages(jetstream.PullMaxMessages(receivedMax))
	if err != nil {
		return err
	}
	go func() {
		<-ctx.Done()
		messages.Stop()
	}()
	for {
		message, err := messages.Next()
		if err != nil {
			return err
		}
		visit(message.Data())
		// As its clients do it: nobody waits until the server has it.
		if err := message.Ack(); err != nil {
			return err
		}
		settled(1)
	}
}
