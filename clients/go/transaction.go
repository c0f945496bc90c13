package proglog

import (
	"bytes"
	"cmp"
	"context"
	"slices"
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

	reads readSet
	// conflicts is shared by all runs of a function.
	conflicts *conflictTimeout

	mu           sync.Mutex
	outputs      []output
	expectations []expectation
	// results has an element for each output after the commit.
	results []Appended
	// err prevents the commit, because an output or an expectation is missing.
	err                              error
	skipsDuplicates, isUsed, isEnded bool
}

// NoRecord is the last offset of a key that has no record, or that has been deleted. See [Tx.Expect].
const NoRecord = -1

type expectation struct {
	topic      *Topic
	key        []byte
	lastOffset int64
}

type output struct {
	topic   *Topic
	record  *pb.Record
	options *pb.RecordOptions
}

// Transaction calls work, and commits what it has staged. If a key that it has read has changed, work is called again
// until the client's timeout, so it should have no side effects. If it returns an error, nothing is appended and
// Transaction returns that error. After an [*Error] with MayBeDone, the transaction may have been committed.
func (c *Client) Transaction(ctx context.Context, work func(tx *Tx) error) error {
	if work == nil {
		return invalid("the function of the transaction is nil")
	}
	ctx, done := until(ctx, c.handling)
	defer done()
	conflicts := &conflictTimeout{}
	for delays := new(backoff); ctx.Err() == nil; sleep(ctx, delays.afterConflict()) {
		tx := &Tx{client: c, conflicts: conflicts}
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
// takes effect only with the commit. If all records repeat an ID, the commit appends nothing. If only some do, it fails
// with [ReasonDuplicateRecord]. [Tx.Results] has the positions of the records.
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
// Offset is -1. In a topic that is partitioned by client, it searches all partitions, unless you use
// [Topic.Partition].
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
	if len(missing) > 0 {
		states, err := tx.reads.read(ctx, topic, missing...)
		if err := tx.afterRead(err); err != nil {
			return nil, err
		}
		for key, ofKey := range states {
			found[key] = newestOf(ofKey).last
		}
	}
	records := make([]*StoredRecord, len(keys))
	for at, key := range keys {
		records[at] = found[string(key)]
	}
	return records, nil
}

// Read returns the records of a key, oldest first, followed by those that the transaction has staged. The transaction
// commits only if the key is then unchanged. [Topic.Read] sets no such condition. from is 0 for the whole history, or
// an offset, such as the one after the last record of a snapshot.
func (tx *Tx) Read(ctx context.Context, topic *Topic, key []byte, from int64) ([]*StoredRecord, error) {
	if err := cmp.Or(tx.check(topic), checkKeys(key), FromOffset(from).err); err != nil {
		return nil, err
	}
	staged := tx.outputsOf(topic)
	records, err := tx.reads.history(ctx, topic, key, uint64(from))
	if err := tx.afterRead(err); err != nil {
		return nil, err
	}
	for _, o := range staged {
		if bytes.Equal(o.record.Key, key) {
			records = append(records, o.stored())
		}
	}
	return records, nil
}

// Expect makes the commit depend on the last record of a key, however old that is. lastOffset is its offset, or
// [NoRecord]. If the key has another, the transaction fails with [ReasonOffsetMismatch], and is not run again. Staged
// records do not count. Expect sends no request. If it fails, so does the transaction.
func (tx *Tx) Expect(topic *Topic, key []byte, lastOffset int64) error {
	if err := cmp.Or(tx.check(topic), checkKeys(key)); err != nil {
		return tx.fail(err)
	}
	if lastOffset < NoRecord {
		return tx.fail(invalid("cannot expect the last offset %d: expected an offset or NoRecord", lastOffset))
	}
	e := expectation{topic, bytes.Clone(key), lastOffset}
	if given, isGiven := tx.reads.reader().(givenReader); isGiven {
		return given.check(e).orNil()
	}
	return tx.change(func() { tx.expectations, tx.isUsed = append(tx.expectations, e), true }).orNil()
}

// SkipDuplicates makes the commit leave out the records that repeat an ID, and append the others.
func (tx *Tx) SkipDuplicates() { tx.change(func() { tx.skipsDuplicates = true }) }

// Results returns the position of each staged record, in the order of staging, or nil before the commit. Keep the Tx of
// the function's last call for this. The results have no Time. If the response to the commit was lost, the Offset is
// -1, unless the transaction has read or expected the record's key.
func (tx *Tx) Results() []Appended {
	tx.mu.Lock()
	defer tx.mu.Unlock()
	return slices.Clone(tx.results)
}

// Given adds records to what the transaction of a test finds in a topic. Their offsets count from 0. After the first
// call, the transaction reads only such records and calls no server, and [Tx.Expect] returns a mismatch at once.
func (tx *Tx) Given(ctx context.Context, topic *Topic, records ...Record) error {
	if err := tx.check(topic); err != nil {
		return err
	}
	if tx.client != nil {
		return invalid("only the transaction of a test delivery can be given records")
	}
	var given Tx
	if err := given.Append(ctx, topic, records...); err != nil {
		return err
	}
	tx.reads.give(topic, given.Staged(topic))
	return nil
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
	o := output{topic, &pb.Record{}, encoded.options}
	if err := proto.Unmarshal(encoded.bytes, o.record); err != nil {
		return invalid("cannot encode the record: %v", err)
	}
	return tx.change(func() { tx.outputs, tx.isUsed = append(tx.outputs, o), true })
}

// afterRead returns the error of a read. A read that has outlasted the transaction fails.
func (tx *Tx) afterRead(err *Error) *Error {
	count, outage := tx.reads.status()
	return cmp.Or(err, tx.change(func() { tx.isUsed = tx.isUsed || count > 0 || outage != nil }))
}

var errHiddenBatchError error = invalid("cannot commit the batch: middleware has discarded its BatchError")

// undoingOnError discards what a handler has staged unless it succeeds. Middleware may hide its error, or call it again.
func undoingOnError(handle BatchHandler) BatchHandler {
	return func(ctx context.Context, deliveries []Delivery) error {
		tx := deliveries[0].Tx
		var count, expectationCount, doneCount int
		var before error
		tx.change(func() {
			if tx.err == errHiddenBatchError {
				tx.err = nil
			}
			count, expectationCount, before = len(tx.outputs), len(tx.expectations), tx.err
		})
		defer tx.change(func() {
			if doneCount == len(deliveries) {
				return
			}
			tx.outputs, tx.err = tx.outputs[:min(count, len(tx.outputs))], before
			tx.expectations = tx.expectations[:min(expectationCount, len(tx.expectations))]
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
