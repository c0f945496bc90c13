package proglog

import (
	"bytes"
	"context"
	"slices"
	"strconv"

	"example.com/proglog/internal/pb"
)

// keyState is what a read of a transaction has found out about a key in one partition.
type keyState struct {
	// topic is the handle of the read. If it has named a partition, the key may also have records in others.
	topic *Topic
	key   string
	// name is that of the partition, or of the topic if it has only one.
	name           string
	partition      int
	topicID, since uint64
	last           *StoredRecord
	// isPartial is true if the read began after the key's last record, if there is one.
	isPartial bool
}

// place returns the handle of the state's partition.
func (s keyState) place() *Topic {
	if s.name == s.topic.name {
		return s.topic
	}
	return s.topic.Partition(s.partition)
}

// keyReader reads keys for a transaction.
type keyReader interface {
	// states gives a state for each key, or in a topic that is partitioned by client for each key in each partition.
	states(ctx context.Context, topic *Topic, keys [][]byte) ([]keyState, *Error)
	// history reads the records of a key in one partition, from an offset on.
	history(ctx context.Context, topic *Topic, key []byte, from uint64) ([]*StoredRecord, keyState, *Error)
}

type serverReader struct{}

func (r serverReader) states(ctx context.Context, topic *Topic, keys [][]byte) (states []keyState, _ *Error) {
	found, err := topic.snapshot(ctx, keys)
	if err == nil {
		for at, key := range keys {
			states = append(states, keyState{
				topic: topic, key: string(key), name: found.name, partition: found.partition,
				topicID: found.topicID, since: found.readOffset, last: found.records[at],
			})
		}
		return states, nil
	}
	parts := map[int][][]byte{}
	if layout := layoutOf(err); layout != nil && topic.partition == anyPartition {
		for partition := range layout.count {
			parts[partition] = keys
		}
	} else if err.Reason == ReasonKeysSpanPartitions {
		count, _ := strconv.Atoi(err.Metadata["partitionCount"])
		for _, key := range keys {
			partition := partitionOf(key, "", max(count, 1))
			parts[partition] = append(parts[partition], key)
		}
	}
	if len(parts) < 2 {
		return nil, err
	}
	for partition, part := range parts {
		source := topic
		if err.Reason == ReasonPartitionRequired {
			source = topic.Partition(partition)
		}
		more, err := r.states(ctx, source, part)
		if err != nil {
			return nil, err
		}
		states = append(states, more...)
	}
	return states, nil
}

func (serverReader) history(
	ctx context.Context, topic *Topic, key []byte, from uint64,
) (records []*StoredRecord, _ keyState, _ *Error) {
	ctx, done := until(ctx, topic.client.life)
	defer done()
	request := &pb.ConsumeRequest{
		Key: key, MaxRecords: pageRecordsMax, Consistency: pb.ReadConsistency_READ_CONSISTENCY_LINEARIZABLE,
		Start: &pb.ConsumeRequest_Offset{Offset: from}, RequireUncompacted: true,
	}
	retrier := &retrier{client: topic.client}
	var page *pb.ConsumeResponse
	consume := func(name string) *Error {
		request.Topic, page = name, &pb.ConsumeResponse{}
		err := retrier.do(ctx, &call{method: "LogService/Consume", leaderOf: name, request: request, response: page})
		if err != nil {
			return err.withOutcome(false)
		}
		return nil
	}
	if err := topic.inChosenPartition(consume); err != nil {
		return nil, keyState{}, err
	}
	state := keyState{
		topic: topic, key: string(key), name: topic.name, partition: int(page.GetPartition()), topicID: page.TopicId,
	}
	if page.Partition != nil {
		state.name = partitionName(topic.name, state.partition)
	}
	for end := page.HighWatermark; ; {
		for _, record := range page.Records {
			state.last = decodeRecord(record, state.partition)
			records = append(records, state.last)
		}
		if state.since = page.ResumeOffset; state.since >= end {
			state.isPartial = state.last == nil && from > 0
			return records, state, nil
		}
		request.Start = &pb.ConsumeRequest_Offset{Offset: state.since}
		request.TopicId, request.CleanOffset = state.topicID, page.CleanOffset
		if err := consume(state.name); err != nil {
			return nil, keyState{}, err
		}
	}
}

// givenReader has the records of each topic that a test has given.
type givenReader map[string][]*StoredRecord

func (r givenReader) states(ctx context.Context, topic *Topic, keys [][]byte) (states []keyState, _ *Error) {
	for _, key := range keys {
		_, state, _ := r.history(ctx, topic, key, 0)
		states = append(states, state)
	}
	return states, nil
}

func (r givenReader) history(
	_ context.Context, topic *Topic, key []byte, from uint64,
) ([]*StoredRecord, keyState, *Error) {
	all := r[topic.name]
	own := slices.DeleteFunc(slices.Clone(all), func(record *StoredRecord) bool { return !bytes.Equal(record.Key, key) })
	state := keyState{topic: topic, key: string(key), name: topic.name, since: uint64(len(all))}
	if len(own) > 0 {
		state.last = own[len(own)-1]
	}
	return slices.DeleteFunc(own, func(record *StoredRecord) bool { return uint64(record.Offset) < from }), state, nil
}
