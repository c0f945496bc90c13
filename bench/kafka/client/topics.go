package main

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const pollEvery = 25 * time.Millisecond

// These timestamps ask ListOffsets for the ends of a partition.
const latest, earliest = -1, -2

// createTopic creates a topic with a replica on every server, and waits until it is ready. A client
// with the defaults would pause for seconds after it has found a partition without a leader.
func createTopic(ctx context.Context, o options) error {
	client, err := o.connect(kgo.MetadataMinAge(pollEvery),
		kgo.RetryBackoffFn(func(int) time.Duration { return pollEvery }))
	if err != nil {
		return err
	}
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic, topic.NumPartitions, topic.ReplicationFactor = o.topic, int32(o.partitions), int16(len(o.addrs))
	for name, value := range o.configs {
		topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
	}
	request := kmsg.NewPtrCreateTopicsRequest()
	request.Topics = append(request.Topics, topic)
	response, err := request.RequestWith(ctx, client)
	if err != nil {
		return err
	}
	if err := kerr.ErrorForCode(response.Topics[0].ErrorCode); err != nil {
		return err
	}
	for !isReplicated(ctx, client, o) || !isServed(ctx, client, o) {
		time.Sleep(max(pollEvery, time.Duration(o.partitions)*time.Millisecond))
	}
	return nil
}

// isReplicated reports whether every server says that all replicas of the topic are in sync.
func isReplicated(ctx context.Context, client *kgo.Client, o options) bool {
	for _, broker := range client.SeedBrokers() {
		request := kmsg.NewPtrMetadataRequest()
		request.Topics = []kmsg.MetadataRequestTopic{{Topic: &o.topic}}
		response, err := request.RequestWith(ctx, broker)
		if err != nil || len(response.Topics[0].Partitions) < o.partitions {
			return false
		}
		for _, partition := range response.Topics[0].Partitions {
			if partition.Leader < 0 || len(partition.ISR) < len(o.addrs) {
				return false
			}
		}
	}
	return true
}

// isServed reports whether the leader of every partition returns its end offset.
func isServed(ctx context.Context, client *kgo.Client, o options) bool {
	_, err := sumOffsets(ctx, client, o, latest)
	return err == nil
}

// countRemoved returns the number of records that retention has removed from the first topic.
func countRemoved(ctx context.Context, o options) (int64, error) {
	client, err := o.connect()
	if err != nil {
		return 0, err
	}
	return sumOffsets(ctx, client, o.topics()[0], earliest)
}

func sumOffsets(ctx context.Context, client *kgo.Client, o options, timestamp int64) (int64, error) {
	topic := kmsg.ListOffsetsRequestTopic{Topic: o.topic}
	for index := range int32(o.partitions) {
		partition := kmsg.NewListOffsetsRequestTopicPartition()
		partition.Partition, partition.Timestamp = index, timestamp
		topic.Partitions = append(topic.Partitions, partition)
	}
	request := kmsg.NewPtrListOffsetsRequest()
	request.Topics = append(request.Topics, topic)
	response, err := request.RequestWith(ctx, client)
	if err != nil {
		return 0, err
	}
	var sum int64
	for _, partition := range response.Topics[0].Partitions {
		if err := kerr.ErrorForCode(partition.ErrorCode); err != nil {
			return 0, err
		}
		sum += partition.Offset
	}
	return sum, nil
}

func deleteTopic(ctx context.Context, o options) error {
	client, err := o.connect()
	if err != nil {
		return err
	}
	request := kmsg.NewPtrDeleteTopicsRequest()
	request.TimeoutMillis = 60_000
	request.TopicNames = []string{o.topic}
	request.Topics = []kmsg.DeleteTopicsRequestTopic{{Topic: &o.topic}}
	response, err := request.RequestWith(ctx, client)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(response.Topics[0].ErrorCode)
}
