package main

import (
	"context"
	"fmt"
)

// topicPartitionsMax is below proglog's limit for one topic.
const topicPartitionsMax = 1000

// topics divides the partitions among topics, and returns the options for each. Those that expire come first.
func (o options) topics() []options {
	var topics []options
	for done := 0; done < o.partitions; {
		one := o
		one.partitions = min(o.partitions-done, topicPartitionsMax)
		one.configs = map[string]string{}
		if done > 0 {
			one.topic = fmt.Sprintf("%s-%d", o.topic, len(topics))
		}
		if done < o.expiring {
			one.partitions = min(one.partitions, o.expiring-done)
			one.configs["retention.ms"], one.configs["segment.ms"] = "15000", "10000"
		} else if o.expiring > 0 {
			one.configs["retention.ms"] = "3600000"
		}
		if o.compressionType != "" {
			one.configs["compression.type"] = o.compressionType
		}
		topics = append(topics, one)
		done += one.partitions
	}
	return topics
}

type partition struct {
	topic string
	index int32
}

func (o options) allPartitions() []partition {
	var all []partition
	for _, one := range o.topics() {
		for index := range int32(one.partitions) {
			all = append(all, partition{one.topic, index})
		}
	}
	return all
}

// forEachTopic returns a mode that has no figures.
func forEachTopic(action func(context.Context, options) error) func(context.Context, options) (result, error) {
	return func(ctx context.Context, o options) (result, error) {
		for _, one := range o.topics() {
			if err := action(ctx, one); err != nil {
				return nil, err
			}
		}
		return result{}, nil
	}
}
