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

// stateAt returns the state of a response. partition is nil if the topic has only one.
func (t *Topic) stateAt(partition *uint32, topicID, since uint64) keyState {
	s := keyState{topic: t, name: t.name, topicID: topicID, since: since}
	if partition != nil {
		s.name, s.partition = partitionName(t.name, int(*partition)), int(*partition)
	}
	return s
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
	// Only the one with the key's latest record then has a last record. isPart means that the library has chosen the
	// partition, and covers the others itself.
	states(ctx context.Context, topic *Topic, keys [][]byte, isPart bool) ([]keyState, *Error)
	// history reads the records of a key in one partition, from an offset on.
	history(ctx context.Context, topic *Topic, key []byte, from uint64) ([]*StoredRecord, keyState, *Error)
}

type serverReader struct{}

func (serverReader) states(ctx context.Context, topic *Topic, keys [][]byte, isPart bool) (states []keyState, _ *Error) {
	found, err := topic.lookUp(ctx, keys, isPart)
	for _, s := range found.snapshots {
		for _, at := range s.numbers {
			state := s.keyState
			state.key = string(keys[at])
			if last := found.records[at]; last != nil && last.Partition == s.partition {
				state.last = last
			}
			states = append(states, state)
		}
	}
	return states, err
}

func (serverReader) history(
	ctx context.Context, topic *Topic, key []byte, from uint64,
) (records []*StoredRecord, _ keyState, _ *Error) {
	ctx, done := until(ctx, topic.client.life)
	defer done()
	request := &pb.ConsumeRequest{
		Key: key, MaxRecords: pageRecordsMax, Consistency: pb.ReadConsistency_READ_CONSISTENCY_LINEARIZABLE,
		Start: &pb.ConsumeRequest_Offset{Offset: from}, RequireUncompacted: true,
		OnePartition: topic.partition == anyPartition,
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
	state := topic.stateAt(page.Partition, page.TopicId, 0)
	state.key = string(key)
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

func (r givenReader) states(ctx context.Context, topic *Topic, keys [][]byte, _ bool) (states []keyState, _ *Error) {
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

// check does for a test what the server does with an expectation.
func (r givenReader) check(e expectation) *Error {
	_, state, _ := r.history(context.Background(), e.topic, e.key, 0)
	offset, metadata := int64(NoRecord), map[string]string{"topic": e.topic.name}
	if state.last != nil {
		offset, metadata["lastOffset"] = state.last.Offset, strconv.FormatInt(state.last.Offset, 10)
	}
	if offset == e.lastOffset || e.lastOffset == NoRecord && state.last.Tombstone {
		return nil
	}
	return refusal(ReasonOffsetMismatch, metadata,
		"cannot commit the transaction: key %.100q of topic %q has the last offset %d, but %d was expected",
		e.key, e.topic.name, offset, e.lastOffset)
}
