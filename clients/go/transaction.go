package proglog

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"strconv"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"example.com/proglog/internal/pb"
)

// Tx is a transaction: reads and appends on any topics of one client, which take effect together or not at all. A
// [Delivery] has one, and [Client.Transaction] runs one without a worker. It is committed when its handler or function
// returns nil, and cannot be used afterwards. It is safe for concurrent use.
//
// The zero value serves tests, and is never committed.
type Tx struct {
	client *Client

	mu      sync.Mutex
	outputs []output
	// reads holds the read offset of the earliest read of each key.
	reads         map[readKey]uint64
	snapshotCount int
	// outage is the error of a read that may succeed later.
	outage *Error
	// err prevents the commit, because an output is missing.
	err             error
	isUsed, isEnded bool
}

type output struct {
	topic *Topic
	// name is that of the topic, or of the partition that the handle has chosen.
	name    string
	record  *pb.Record
	options *pb.RecordOptions
}

type readKey struct {
	name    string
	topicID uint64
	key     string
}

// Transaction calls work, and commits what it has staged. If a key that it has read has changed, work is called again
// until ctx ends, so it should have no side effects. If it returns an error, nothing is appended and Transaction
// returns that error. After an [*Error] with MayBeDone, the transaction may have been committed.
// If an open transaction blocks a key for longer than the client's timeout, the error has [ReasonTransactionPending].
func (c *Client) Transaction(ctx context.Context, work func(tx *Tx) error) error {
	if work == nil {
		return invalid("the function of the transaction is nil")
	}
	ctx, done := until(ctx, c.handling)
	defer done()
	conflicts := conflictTimeout{}
	for delays := new(backoff); ctx.Err() == nil; sleep(ctx, delays.afterConflict()) {
		tx := &Tx{client: c}
		workErr := work(tx)
		tx.end()
		if workErr == nil {
			workErr = tx.err
		}
		var err *Error
		if workErr != nil {
			if err = tx.checkReads(ctx); !isConflict(err) {
				return workErr
			}
		} else if err = tx.commit(ctx, nil); !isConflict(err) {
			return err.orNil()
		}
		if err := conflicts.note(err, c.timeout); err != nil {
			return err
		}
	}
	return contextError(ctx, false)
}

// Append stages records without sending a request. If it fails, so does the transaction. An ID, a Delay or a NotBefore
// takes effect only with the commit, which leaves out a record that repeats an ID.
func (tx *Tx) Append(ctx context.Context, topic *Topic, records ...Record) error {
	if err := tx.check(topic); err != nil {
		return tx.fail(err)
	}
	for _, record := range records {
		encoded, done, err := topic.prepare(ctx, record)
		if err == nil {
			err = tx.stage(topic, encoded)
		}
		done.call(Appended{Offset: -1}, err)
		if err != nil {
			return tx.fail(err)
		}
	}
	return nil
}

// Latest returns the latest record of each key, from any partitions, or nil for a key that has none. The transaction
// commits only if these keys are then unchanged. For a key that it has staged, the result is the staged record, whose
// Offset is -1. A topic that is partitioned by client needs [Topic.Partition].
func (tx *Tx) Latest(ctx context.Context, topic *Topic, keys ...[]byte) ([]*StoredRecord, error) {
	if err := cmp.Or(tx.check(topic), checkKeys(keys...)); err != nil {
		return nil, err
	}
	if len(keys) > callKeysMax {
		return nil, invalid("a transaction can read at most %d keys", callKeysMax)
	}
	found, staged := map[string]*StoredRecord{}, tx.outputsOf(topic)
	slices.Reverse(staged)
	var missing [][]byte
	for _, key := range keys {
		if at := slices.IndexFunc(staged, func(o output) bool { return bytes.Equal(o.record.Key, key) }); at >= 0 {
			found[string(key)] = staged[at].stored()
		} else {
			missing = append(missing, key)
		}
	}
	if err := tx.read(ctx, topic, missing, found); err != nil {
		if err.Retryable && ctx.Err() == nil {
			tx.change(func() { tx.outage, tx.isUsed = err, true })
		}
		return nil, err
	}
	records := make([]*StoredRecord, len(keys))
	for at, key := range keys {
		records[at] = found[string(key)]
	}
	return records, nil
}

// Staged returns the records that have been staged for a topic, for example in the test of a handler. A delay
// appears as NotBefore, and counts from now.
func (tx *Tx) Staged(topic *Topic) (records []*StoredRecord) {
	for _, o := range tx.outputsOf(topic) {
		record := o.stored()
		record.ID = o.options.GetId()
		if delay := o.options.GetDelay(); delay != nil {
			record.NotBefore = time.Now().Add(delay.AsDuration())
		} else if micros := o.options.GetNotBeforeUnixUs(); micros != 0 {
			record.NotBefore = time.UnixMicro(micros)
		}
		records = append(records, record)
	}
	return records
}

// GobEncode encodes nothing. Without it, encoding/gob would refuse a [Delivery].
func (*Tx) GobEncode() ([]byte, error) { return nil, nil }

// GobDecode ends the transaction, because a copy could not be committed.
func (tx *Tx) GobDecode([]byte) error {
	tx.end()
	return nil
}

func (o output) stored() *StoredRecord {
	record := decodeRecord(&pb.ConsumedRecord{Record: proto.CloneOf(o.record)}, max(o.topic.partition, 0))
	record.Offset, record.OriginalOffset = -1, -1
	return record
}

// mayOverlap reports whether two handles may refer to the same partition.
func (t *Topic) mayOverlap(other *Topic) bool {
	return t.name == other.name && (t.partition == other.partition || min(t.partition, other.partition) == anyPartition)
}

func (tx *Tx) outputsOf(topic *Topic) []output {
	tx.mu.Lock()
	defer tx.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(tx.outputs), func(o output) bool { return !o.topic.mayOverlap(topic) })
}

// change calls apply with the lock, unless the transaction has ended. After the end, its fields need no lock.
func (tx *Tx) change(apply func()) *Error {
	if tx == nil {
		return invalid("the transaction is nil; in a test, use proglogtest.NewDelivery")
	}
	tx.mu.Lock()
	defer tx.mu.Unlock()
	if tx.isEnded {
		return invalid("cannot use a transaction after its handler or function has ended")
	}
	apply()
	return nil
}

func (tx *Tx) end() { tx.change(func() { tx.isEnded = true }) }

func (tx *Tx) fail(err error) error {
	tx.change(func() { tx.err, tx.isUsed = cmp.Or(tx.err, err), true })
	return err
}

func (tx *Tx) check(topic *Topic) *Error {
	if err := tx.change(func() {}); err != nil {
		return err
	}
	if topic == nil || tx.client != nil && tx.client != topic.client {
		return invalid("cannot use the topic: expected a handle from the transaction's client")
	}
	return topic.err
}

func (tx *Tx) stage(topic *Topic, encoded encodedRecord) *Error {
	o := output{topic, topic.name, &pb.Record{}, encoded.options}
	if topic.partition != anyPartition {
		o.name = partitionName(topic.name, topic.partition)
	}
	if err := proto.Unmarshal(encoded.bytes, o.record); err != nil {
		return invalid("cannot encode the record: %v", err)
	}
	return tx.change(func() { tx.outputs, tx.isUsed = append(tx.outputs, o), true })
}

// read adds the records of keys to found, and their conditions to the transaction.
func (tx *Tx) read(ctx context.Context, topic *Topic, keys [][]byte, found map[string]*StoredRecord) *Error {
	if len(keys) == 0 {
		return nil
	}
	read, err := topic.snapshot(ctx, keys)
	if layout := layoutOf(err); layout != nil {
		return layout.required(topic.name, "read these keys in a transaction")
	}
	if err != nil && err.Reason == ReasonKeysSpanPartitions {
		count, _ := strconv.Atoi(err.Metadata["partitionCount"])
		parts := map[int][][]byte{}
		for _, key := range keys {
			partition := partitionOf(key, "", max(count, 1))
			parts[partition] = append(parts[partition], key)
		}
		if len(parts) < 2 {
			return err
		}
		for _, part := range parts {
			if err := tx.read(ctx, topic, part, found); err != nil {
				return err
			}
		}
		return nil
	}
	if err != nil {
		return err
	}
	return tx.change(func() {
		if tx.reads == nil {
			tx.reads = map[readKey]uint64{}
		}
		tx.snapshotCount++
		tx.isUsed = true
		for at, key := range keys {
			found[string(key)] = read.records[at]
			id := readKey{read.name, read.topicID, string(key)}
			if since, ok := tx.reads[id]; !ok || read.readOffset < since {
				tx.reads[id] = read.readOffset
			}
		}
	})
}

var errHiddenBatchError error = invalid("cannot commit the batch: middleware has discarded its BatchError")

// undoingOnError discards what a handler has staged unless it succeeds. Middleware may hide its error, or call it again.
func undoingOnError(handle BatchHandler) BatchHandler {
	return func(ctx context.Context, deliveries []Delivery) error {
		tx := deliveries[0].Tx
		var count, doneCount int
		var before error
		tx.change(func() {
			if tx.err == errHiddenBatchError {
				tx.err = nil
			}
			count, before = len(tx.outputs), tx.err
		})
		defer tx.change(func() {
			if doneCount == len(deliveries) {
				return
			}
			tx.outputs, tx.err = tx.outputs[:min(count, len(tx.outputs))], before
			// The records that have succeeded must not be acknowledged without their outputs.
			if doneCount > 0 {
				tx.err = cmp.Or(before, errHiddenBatchError)
			}
		})
		err := handle(ctx, deliveries)
		for _, one := range errorsOf(err, len(deliveries)) {
			if one == nil {
				doneCount++
			}
		}
		return err
	}
}
