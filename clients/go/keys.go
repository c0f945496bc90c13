package proglog

import (
	"bytes"
	"cmp"
	"context"
	"time"

	"example.com/proglog/internal/pb"
)

// callKeysMax limits the keys of one request, and so those of a transaction.
const callKeysMax = 1000

// Latest returns the latest record of each key, in the order of keys. The record is nil for a key that has none.
//
// The partitions are read at different moments during the call, so the result may have only a part of a concurrent
// transaction, which [Tx.Latest] prevents. In a topic that is partitioned by client, Latest searches all partitions for
// the records with the latest append times. Concurrent calls share requests.
func (t *Topic) Latest(ctx context.Context, keys ...[]byte) ([]*StoredRecord, error) {
	if err := cmp.Or(t.err, checkKeys(keys...)); err != nil || len(keys) == 0 {
		return nil, err.orNil()
	}
	records, err := t.client.lookUps.run(ctx, t, keys)
	return records, err.orNil()
}

// snapshot is the state of one partition from which keys were read.
type snapshot struct {
	// keyState has no key and no record.
	keyState
	// numbers has the indexes of those keys.
	numbers []int
}

// lookup holds the latest record of each of some keys.
type lookup struct {
	records   []*StoredRecord
	snapshots []snapshot
}

func (t *Topic) lookUp(ctx context.Context, keys [][]byte, isOnePartition bool) (lookup, *Error) {
	if err := cmp.Or(t.err, checkKeys(keys...)); err != nil {
		return lookup{}, err
	}
	return t.lookUpSince(ctx, keys, isOnePartition, time.Now())
}

// lookUpSince takes valid keys. The client's timeout counts from began.
func (t *Topic) lookUpSince(
	ctx context.Context, keys [][]byte, isOnePartition bool, began time.Time,
) (found lookup, _ *Error) {
	ctx, done := until(ctx, t.client.life)
	defer done()
	retrier := &retrier{client: t.client, spent: time.Since(began)}
	request := &pb.GetLatestRequest{OnePartition: isOnePartition}
	// A response has as many results as fit.
	for len(found.records) < len(keys) {
		rest := keys[len(found.records):]
		request.Keys = rest[:min(len(rest), callKeysMax)]
		var response pb.GetLatestResponse
		err := t.inChosenPartition(func(name string) *Error {
			request.Topic = name
			return retrier.do(ctx, &call{method: "LogService/GetLatest", leaderOf: name, request: request, response: &response})
		})
		switch {
		case err == nil:
		case request.ReadOffset != nil && (err.Reason == ReasonOffsetOutOfRange || hasGrown(err)):
			// A deletion, compaction, retention or growth has passed the snapshot.
			found, request = lookup{}, &pb.GetLatestRequest{OnePartition: isOnePartition}
			continue
		default:
			return lookup{}, err.withOutcome(false)
		}
		if len(response.Results) == 0 || len(response.Results) > len(request.Keys) {
			message := "cannot read the latest records: the response has the wrong number of results"
			return lookup{}, &Error{Code: "internal", Message: message}
		}
		// The remaining keys are read from the same snapshot if they are known to belong to its partition.
		isKnown := response.Partition == nil || t.partition != anyPartition || len(keys) <= callKeysMax
		if request.ReadOffset == nil && len(response.Snapshots) == 0 && isKnown {
			request.ReadOffset, request.TopicId = &response.ReadOffset, response.TopicId
		}
		found.add(t, &response)
	}
	return found, nil
}

// decodeMerged decodes a record of a response that may cover several partitions. Otherwise the response names its own.
func decodeMerged(record *pb.ConsumedRecord, ofResponse uint32) *StoredRecord {
	return decodeRecord(record, int(cmp.Or(record.GetPartition(), ofResponse)))
}

// appendLatest appends a record, or nil, for each result of a response.
func appendLatest(records []*StoredRecord, response *pb.GetLatestResponse) []*StoredRecord {
	for _, result := range response.Results {
		var record *StoredRecord
		if result.Record != nil {
			record = decodeMerged(result.Record, response.GetPartition())
		}
		records = append(records, record)
	}
	return records
}

// add takes the next response.
func (l *lookup) add(t *Topic, response *pb.GetLatestResponse) {
	first := len(l.records)
	l.records = appendLatest(l.records, response)
	var all []int
	for at := range response.Results {
		all = append(all, first+at)
	}
	if len(response.Snapshots) == 0 {
		l.snapshots = append(l.snapshots, snapshot{t.stateAt(response.Partition, response.TopicId, response.ReadOffset), all})
	}
	for _, part := range response.Snapshots {
		s := snapshot{keyState: t.Partition(int(part.Partition)).stateAt(&part.Partition, part.TopicId, part.ReadOffset)}
		if len(part.KeyNumbers) == 0 {
			s.numbers = all
		}
		for _, number := range part.KeyNumbers {
			if int(number) < len(all) {
				s.numbers = append(s.numbers, first+int(number))
			}
		}
		l.snapshots = append(l.snapshots, s)
	}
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
		found, err := t.lookUp(ctx, owned, t.partition == anyPartition)
		if layout := layoutOf(err); layout != nil {
			return nil, layout.required(t.name, "run Transact")
		} else if err != nil {
			return nil, err
		}
		records, decideErr := decide(found.records)
		if decideErr != nil || len(records) == 0 {
			return nil, decideErr
		}
		results, err := t.appendIfUnchanged(ctx, records, owned, found.snapshots[0].keyState)
		if err == nil {
			return results, nil
		}
		isMisplaced := err.Reason == ReasonWrongPartition || err.Reason == ReasonPartitionRequired
		hasMoved := isMisplaced && !err.MayBeDone && t.partition == anyPartition
		if !hasMoved && !err.Reason.isFailedCondition() {
			return nil, err
		}
		if err := conflicts.note(err, t.client.timeout); err != nil {
			return nil, err
		}
	}
}

func (t *Topic) appendIfUnchanged(
	ctx context.Context, records []Record, keys [][]byte, read keyState,
) (results []Appended, err *Error) {
	encoded, done := make([]encodedRecord, len(records)), make([]AppendDone, len(records))
	for at := 0; at < len(records) && err == nil; at++ {
		encoded[at], done[at], err = t.prepare(ctx, records[at])
	}
	if err == nil {
		e := &entry{encodedRecord: encoded[0], partition: read.partition, conditional: &conditional{
			more: encoded[1:], unchangedKeys: keys, unchangedSince: &read.since, topicID: read.topicID,
			isPlaced: t.partition == anyPartition,
		}}
		results, err = t.appendEntry(ctx, e)
	}
	for at := range done {
		done[at].call(resultAt(results, at), err)
	}
	return results, err
}
