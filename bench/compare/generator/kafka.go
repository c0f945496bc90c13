package main

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// kafkaTarget uses a topic with one partition, without compression and without lingering. The
// client merges the calls that are in flight on a connection into batches.
type kafkaTarget struct {
	addrs   []string
	topic   string
	clients []*kgo.Client
}

func newKafka(o options) (target, error) {
	t := &kafkaTarget{addrs: o.addrs, topic: o.topic}
	for range o.conns {
		client, err := kgo.NewClient(kgo.SeedBrokers(o.addrs...), kgo.DefaultProduceTopic(o.topic),
			kgo.RequiredAcks(kgo.AllISRAcks()), kgo.ProducerLinger(0),
			kgo.ProducerBatchCompression(kgo.NoCompression()),
			kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.MetadataMinAge(retryEvery),
			kgo.RetryBackoffFn(func(int) time.Duration { return retryEvery }))
		if err != nil {
			return nil, err
		}
		t.clients = append(t.clients, client)
	}
	return t, nil
}

func (t *kafkaTarget) setup(ctx context.Context) error {
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic, topic.NumPartitions, topic.ReplicationFactor = t.topic, 1, int16(len(t.addrs))
	request := kmsg.NewPtrCreateTopicsRequest()
	request.Topics = append(request.Topics, topic)
	response, err := request.RequestWith(ctx, t.clients[0])
	if err != nil {
		return err
	}
	if err := kerr.ErrorForCode(response.Topics[0].ErrorCode); !errors.Is(err, kerr.TopicAlreadyExists) {
		return err
	}
	return nil
}

func (t *kafkaTarget) append(ctx context.Context, conn int, values [][]byte) error {
	records := make([]*kgo.Record, len(values))
	for at, value := range values {
		records[at] = &kgo.Record{Value: value}
	}
	return t.clients[conn].ProduceSync(ctx, records...).FirstErr()
}

func (t *kafkaTarget) consume(
	ctx context.Context, from kgo.Offset, more func() bool, visit func(*kgo.Record),
) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(t.addrs...), kgo.FetchMaxWait(500*time.Millisecond),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{t.topic: {0: from}}))
	if err != nil {
		return err
	}
	// Closing waits for the broker, which must not count as reading time.
	defer func() { go client.Close() }()
	for more() && ctx.Err() == nil {
		client.PollFetches(ctx).EachRecord(visit)
	}
	return ctx.Err()
}

func (t *kafkaTarget) tail(ctx context.Context, visit func([]byte)) error {
	return t.consume(ctx, kgo.NewOffset().AtEnd(), always, func(record *kgo.Record) { visit(record.Value) })
}

func (t *kafkaTarget) scan(ctx context.Context, count int, visit func([]byte)) error {
	more := func() bool { return count > 0 }
	return t.consume(ctx, kgo.NewOffset().AtStart(), more, func(record *kgo.Record) {
		count--
		visit(record.Value)
	})
}

func (t *kafkaTarget) close() {
	for _, client := range t.clients {
		client.Close()
	}
}
