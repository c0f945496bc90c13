package proglog

import (
	"bytes"
	"cmp"
	"context"
	"strconv"

	"example.com/proglog/internal/pb"
)

// callKeysMax limits the keys of one request, and so those of a transaction.
const callKeysMax = 1000

// snapshot holds the latest records of some keys in one partition, as they were at one moment.
type snapshot struct {
	records    []*StoredRecord
	readOffset uint64
	topicID    uint64
	partition  int
	// name is that of the partition, or of the topic if it has only one.
	name string
}

// Latest returns the latest record of each key, in the order of keys. The record is nil for a key that has none.
//
// Each partition is read as of one moment during the call. The result may have only a part of a concurrent transaction
// on several partitions, which [Tx.Latest] prevents. In a topic that is partitioned by client, Latest searches all
// partitions for the records with the latest append times.
func (t *Topic) Latest(ctx context.Context, keys ...[]byte) ([]*StoredRecord, error) {
	found, err := t.snapshot(ctx, keys)
	// Only a later request of a long list of keys gets the second reason.
	if err != nil && t.partition == anyPartition &&
		(err.Reason == ReasonKeysSpanPartitions || err.Reason == ReasonWrongPartition) {
		if count, _ := strconv.Atoi(err.Metadata["partitionCount"]); count > 1 && count <= partitionsMax {
			return t.latestOfEach(ctx, keys, count)
		}
	}
	layout := layoutOf(err)
	if layout == nil {
		return found.records, err.orNil()
	}
	records := make([]*StoredRecord, len(keys))
	for partition := range layout.count {
		found, err := t.readLatest(ctx, partitionName(t.name, partition), layout.topicID, keys)
		if hasGrown(err) {
			return t.Latest(ctx, keys...)
		}
		if err != nil {
			return nil, err.inPartition(t.name, partition)
		}
		for at, record := range found.records {
			if record != nil && (records[at] == nil || !record.Time.Before(records[at].Time)) {
				records[at] = record
			}
		}
	}
	return records, nil
}

// latestOfEach reads each key in its own partition of a topic that is partitioned by key.
func (t *Topic) latestOfEach(ctx context.Context, keys [][]byte, count int) ([]*StoredRecord, error) {
	groups, places := make([][][]byte, count), make([][]int, count)
	for at, key := range keys {
		partition := max(partitionOf(key, "", count), 0)
		groups[partition], places[partition] = append(groups[partition], key), append(places[partition], at)
	}
	records := make([]*StoredRecord, len(keys))
	err := inParallel(ctx, count, func(ctx context.Context, partition int) *Error {
		found, err := t.readLatest(ctx, partitionName(t.name, partition), 0, groups[partition])
		if err != nil {
			return err.inPartition(t.name, partition)
		}
		for index, at := range places[partition] {
			records[at] = found.records[index]
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return records, nil
}

func (t *Topic) snapshot(ctx context.Context, keys [][]byte) (found snapshot, err *Error) {
	if err := cmp.Or(t.err, checkKeys(keys...)); err != nil {
		return found, err
	}
	err = t.inChosenPartition(func(name string) *Error {
		found, err = t.readLatest(ctx, name, 0, keys)
		return err
	})
	return found, err
}

func (t *Topic) readLatest(ctx context.Context, name string, topicID uint64, keys [][]byte) (snapshot, *Error) {
	ctx, done := until(ctx, t.client.life)
	defer done()
	retrier := &retrier{client: t.client}
	request := &pb.GetLatestRequest{Topic: name, TopicId: topicID}
	var found snapshot
	// A response has as many results as fit.
	for len(found.records) < len(keys) {
		rest := keys[len(found.records):]
		request.Keys = rest[:min(len(rest), callKeysMax)]
		var response pb.GetLatestResponse
		c := &call{method: "LogService/GetLatest", leaderOf: request.Topic, request: request, response: &response}
		err := retrier.do(ctx, c)
		if err == nil && (len(response.Results) == 0 || len(response.Results) > len(request.Keys)) {
			message := "cannot read the latest records: the response has the wrong number of results"
			err = &Error{Code: "internal", Message: message}
		}
		if err != nil && err.Reason == ReasonOffsetOutOfRange && request.ReadOffset != nil {
			// A deletion, compaction or retention has passed the snapshot.
			found.records, request.ReadOffset = nil, nil
			continue
		}
		if err != nil {
			return snapshot{}, err.withOutcome(false)
		}
		found.readOffset, found.topicID = response.ReadOffset, response.TopicId
		found.partition = int(response.GetPartition())
		request.ReadOffset, request.TopicId = &response.ReadOffset, response.TopicId
		if response.Partition != nil {
			request.Topic = partitionName(t.name, found.partition)
		}
		found.name = request.Topic
		for _, result := range response.Results {
			var record *StoredRecord
			if result.Record != nil {
				record = decodeRecord(result.Record, found.partition)
			}
			found.records = append(found.records, record)
		}
	}
	return found, nil
}

// Transact performs an atomic read-modify-write on 1 to 1,000 keys. It passes the latest record of each key to decide,
// or nil for a key that has none, and appends the records that decide returns if none of the keys has changed
// meanwhile. After a conflict it reads and decides again, until the client's timeout, so decide should have no side
// effects.
//
// The keys and the records must belong to one partition. If decide returns an error, nothing is appended and Transact
// returns that error. Otherwise the result has one element for each record.
//
// Use it only if the caller's grant is limited to keys, or the topic forbids transactions. Otherwise use
// [Client.Transaction].
func (t *Topic) Transact(
	ctx context.Context, keys [][]byte, decide func(latest []*StoredRecord) ([]Record, error),
) ([]Appended, error) {
	if len(keys) == 0 || len(keys) > callKeysMax || decide == nil {
		return nil, invalid("Transact needs 1 to %d keys and a function", callKeysMax)
	}
	// The request may outlive a call that is canceled.
	owned := make([][]byte, len(keys))
	for at, key := range keys {
		owned[at] = bytes.Clone(key)
	}
	conflicts := conflictTimeout{}
	for {
		found, err := t.snapshot(ctx, owned)
		if layout := layoutOf(err); layout != nil {
			return nil, layout.required(t.name, "run Transact")
		} else if err != nil {
			return nil, err
		}
		records, decideErr := decide(found.records)
		if decideErr != nil || len(records) == 0 {
			return nil, decideErr
		}
		results, err := t.appendIfUnchanged(ctx, records, owned, found)
		if err == nil || !err.Reason.isFailedCondition() {
			return results, err.orNil()
		}
		if err := conflicts.note(err, t.client.timeout); err != nil {
			return nil, err
		}
	}
}

func (t *Topic) appendIfUnchanged(
	ctx context.Context, records []Record, keys [][]byte, since snapshot,
) (results []Appended, err *Error) {
	encoded, done := make([]encodedRecord, len(records)), make([]AppendDone, len(records))
	for at := 0; at < len(records) && err == nil; at++ {
		encoded[at], done[at], err = t.prepare(ctx, records[at])
	}
	if err == nil {
		e := &entry{encodedRecord: encoded[0], partition: since.partition, conditional: &conditional{
			more: encoded[1:], unchangedKeys: keys, unchangedSince: &since.readOffset, topicID: since.topicID,
			isPlaced: t.partition == anyPartition,
		}}
		results, err = t.appendEntry(ctx, e)
	}
	for at := range done {
		done[at].call(resultAt(results, at), err)
	}
	return results, err
}
