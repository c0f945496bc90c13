package main

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// batchBytes is the default batch size of Kafka's own producer. Kafka leases whole batches.
const batchBytes = 16 << 10

// A shareSystem is a share group on Kafka or on proglog. Its members have franz-go's defaults.
type shareSystem struct {
	addr     string
	topic    string
	producer *kgo.Client
	members  []*kgo.Client
	appended atomic.Int64
}

func newShareSystem(addr string) (*shareSystem, error) {
	options := []kgo.Opt{kgo.SeedBrokers(addr), kgo.MetadataMinAge(50 * time.Millisecond)}
	if isCompressed {
		options = append(options, kgo.ProducerBatchCompression(kgo.Lz4Compression()))
	} else {
		options = append(options, kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerLinger(0))
	}
	if !isCompressed && !isMixed {
		options = append(options, kgo.ProducerBatchMaxBytes(batchBytes))
	}
	producer, err := kgo.NewClient(options...)
	return &shareSystem{addr: addr, topic: fmt.Sprintf("group-%d", time.Now().UnixNano()), producer: producer}, err
}

func (s *shareSystem) prepare(ctx context.Context) error {
	request := kmsg.NewPtrCreateTopicsRequest()
	request.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: s.topic, NumPartitions: 1, ReplicationFactor: -1}}
	response, err := request.RequestWith(ctx, s.producer)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(response.Topics[0].ErrorCode)
}

func (s *shareSystem) append(ctx context.Context, values [][]byte) error {
	records := make([]*kgo.Record, len(values))
	for at, value := range values {
		records[at] = &kgo.Record{Topic: s.topic, Key: keyOf(s.appended.Add(1)), Value: value}
	}
	return s.producer.ProduceSync(ctx, records...).FirstErr()
}

// onShareFetch is called whenever a client has sent a ShareFetch.
type onShareFetch func()

func (f onShareFetch) OnBrokerWrite(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	if key == kmsg.ShareFetch.Int16() {
		f()
	}
}

// join creates the group at offset 0, and returns when all members have begun to fetch.
func (s *shareSystem) join(ctx context.Context, members int) error {
	request := kmsg.NewPtrAlterShareGroupOffsetsRequest()
	request.GroupID = s.topic
	request.Topics = []kmsg.AlterShareGroupOffsetsRequestTopic{
		{Topic: s.topic, Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{}}},
	}
	response, err := request.RequestWith(ctx, s.producer)
	if err == nil {
		err = kerr.ErrorForCode(response.ErrorCode)
	}
	// Kafka creates its internal topics on first use.
	if kerr.IsRetriable(err) {
		time.Sleep(100 * time.Millisecond)
		return s.join(ctx, members)
	} else if err != nil {
		return err
	}
	fetching := make(chan struct{}, members)
	for range members {
		hook := onShareFetch(sync.OnceFunc(func() { fetching <- struct{}{} }))
		member, err := kgo.NewClient(kgo.SeedBrokers(s.addr), kgo.ConsumeTopics(s.topic), kgo.ShareGroup(s.topic), kgo.WithHooks(hook))
		if err != nil {
			return err
		}
		s.members = append(s.members, member)
	}
	for range members {
		select {
		case <-fetching:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// work counts records as settled when it has visited them. The next poll accepts them.
func (s *shareSystem) work(ctx context.Context, member int, visit func([]byte), settled func(int)) error {
	for {
		fetches := s.members[member].PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		fetches.EachRecord(func(record *kgo.Record) { visit(record.Value) })
		settled(fetches.NumRecords())
	}
}
