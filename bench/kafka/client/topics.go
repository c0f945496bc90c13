package main

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const pollEvery = 25 * time.Millisecond

// createTopic creates a topic with a replica on every server, and waits until it is ready. A client
// with the defaults would pause for seconds after it has found a partition without a leader.
func createTopic(ctx context.Context, o options) (result, error) {
	client, err := o.connect(kgo.MetadataMinAge(pollEvery),
		kgo.RetryBackoffFn(func(int) time.Duration { return pollEvery }))
	if err != nil {
		return nil, err
	}
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic, topic.NumPartitions, topic.ReplicationFactor = o.topic, int32(o.partitions), int16(len(o.addrs))
	if o.compressionType != "" {
		topic.Configs = []kmsg.CreateTopicsRequestTopicConfig{{Name: "compression.type", Value: &o.compressionType}}
	}
	request := kmsg.NewPtrCreateTopicsRequest()
	request.Topics = append(request.Topics, topic)
	response, err := request.RequestWith(ctx, client)
	if err != nil {
		return nil, err
	}
	if err := kerr.ErrorForCode(response.Topics[0].ErrorCode); err != nil {
		return nil, err
	}
	for !isReplicated(ctx, client, o) || !isServed(ctx, client, o) {
		time.Sleep(pollEvery)
	}
	return result{}, nil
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
	topic := kmsg.ListOffsetsRequestTopic{Topic: o.topic}
	for index := range int32(o.partitions) {
		partition := kmsg.NewListOffsetsRequestTopicPartition()
		partition.Partition, partition.Timestamp = index, -1
		topic.Partitions = append(topic.Partitions, partition)
	}
	request := kmsg.NewPtrListOffsetsRequest()
	request.Topics = append(request.Topics, topic)
	response, err := request.RequestWith(ctx, client)
	if err != nil {
		return false
	}
	for _, partition := range response.Topics[0].Partitions {
		if partition.ErrorCode != 0 {
			return false
		}
	}
	return true
}

func deleteTopic(ctx context.Context, o options) (result, error) {
	client, err := o.connect()
	if err != nil {
		return nil, err
	}
	request := kmsg.NewPtrDeleteTopicsRequest()
	request.TopicNames = []string{o.topic}
	request.Topics = []kmsg.DeleteTopicsRequestTopic{{Topic: &o.topic}}
	response, err := request.RequestWith(ctx, client)
	if err != nil {
		return nil, err
	}
	return result{}, kerr.ErrorForCode(response.Topics[0].ErrorCode)
}
