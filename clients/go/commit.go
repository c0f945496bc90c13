package proglog

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"example.com/proglog/internal/pb"
)

// isConflict reports whether a commit had no effect, and may succeed if the keys are read again.
func isConflict(err *Error) bool {
	return err != nil && !err.MayBeDone && (err.Reason == ReasonKeyChanged || err.Reason == ReasonConditionExpired)
}

func (b *backoff) afterConflict() time.Duration {
	return b.within(5*time.Millisecond, time.Second)
}

// commit sends a transaction that has ended. settlement may be nil.
func (tx *Tx) commit(ctx context.Context, settlement *pb.TransactionSettlement) *Error {
	// A single read is linearizable, and checking it would need more than a grant on its keys.
	if count, _ := tx.reads.status(); len(tx.outputs)+len(tx.expectations) == 0 && settlement == nil && count < 2 {
		return nil
	}
	outputs := slices.Clone(tx.outputs)
	for at, o := range outputs {
		// The server sends a tombstone to every partition that may have its key.
		if o.topic.partition == anyPartition && !o.record.Deletion {
			outputs[at].topic = tx.reads.homeOf(o.topic, o.record.Key)
		}
	}
	appends, order := appendsOf(outputs)
	response, err := tx.sendAppends(ctx, &pb.CommitRequest{
		Appends: appends, Expectations: tx.expected(), Settlement: settlement, SkipDuplicates: tx.skipsDuplicates,
	})
	if err != nil {
		return err
	}
	results := slices.Repeat([]Appended{{Offset: -1}}, len(outputs))
	if len(response.Records) == len(order) {
		for at, r := range response.Records {
			results[order[at]] = Appended{Partition: int(r.GetPartition()), Offset: int64(r.Offset), Duplicate: r.Duplicate}
		}
	} else if settlement == nil {
		tx.findResults(ctx, outputs, results)
	}
	tx.mu.Lock()
	defer tx.mu.Unlock()
	tx.results = results
	return nil
}

func (tx *Tx) sendAppends(ctx context.Context, request *pb.CommitRequest) (*pb.CommitResponse, *Error) {
	for {
		response, err := tx.send(ctx, request)
		if err == nil || err.MayBeDone || err.Reason != ReasonTopicNotFound {
			return response, err
		}
		// A topic with one partition has no NAME~0, so the request is repeated with NAME.
		isRenamed := false
		rename := func(name *string) {
			if topic, isFirst := strings.CutSuffix(*name, "~0"); isFirst && *name == err.Metadata["topic"] {
				*name, isRenamed = topic, true
			}
		}
		for _, item := range request.Appends {
			rename(&item.Topic)
		}
		for _, item := range request.Expectations {
			rename(&item.Topic)
		}
		if !isRenamed {
			return nil, err
		}
	}
}

// findResults finds the records of a commit whose response was lost. Those of a key that was read or expected are its
// first after that read or offset. The commit has succeeded, so a failure only leaves the positions unknown.
func (tx *Tx) findResults(ctx context.Context, outputs []output, results []Appended) {
	states := tx.reads.conditions()
	for _, e := range tx.expectations {
		states = append(states, keyState{topic: e.topic, name: e.topic.name, key: string(e.key), since: uint64(e.lastOffset + 1)})
	}
	for _, state := range states {
		var own []int
		for at, o := range outputs {
			if string(o.record.Key) == state.key && o.topic.mayOverlap(state.place()) && results[at].Offset < 0 {
				own = append(own, at)
			}
		}
		if len(own) == 0 {
			continue
		}
		records, _, err := tx.reads.reader().history(ctx, state.place(), []byte(state.key), state.since)
		// A key that was expected to have no record may have had some before a tombstone.
		if state.since == 0 && slices.ContainsFunc(records, func(r *StoredRecord) bool { return r.Tombstone }) {
			continue
		}
		records = records[:min(len(records), len(own))]
		isOwn := func(at int, record *StoredRecord) bool {
			return record.ID == outputs[at].options.GetId() && bytes.Equal(record.Value, outputs[at].record.Value)
		}
		if err == nil && slices.EqualFunc(own, records, isOwn) {
			for at, record := range records {
				results[own[at]] = Appended{Partition: record.Partition, Offset: record.Offset}
			}
		}
	}
}

// checkReads checks the reads of a handler or function that has failed. It returns a conflict if they may have seen a
// state that never existed, or a retryable error if a key is unavailable.
func (tx *Tx) checkReads(ctx context.Context) *Error {
	if count, outage := tx.reads.status(); outage != nil || count == 0 {
		return outage
	}
	if _, err := tx.send(ctx, &pb.CommitRequest{}); err != nil && (isConflict(err) || err.Retryable || ctx.Err() != nil) {
		return err
	}
	return nil
}

// appendsOf adds each record to the last item of its name, unless a later item may have records of the same partition.
// order has the index of each output, in the order of the request.
func appendsOf(outputs []output) (items []*pb.TransactionAppend, order []int) {
	var indexes [][]int
	for index, o := range outputs {
		name, at := o.topic.chosenName(), len(items)-1
		for at >= 0 && !outputs[indexes[at][0]].topic.mayOverlap(o.topic) {
			at--
		}
		if at < 0 || items[at].Topic != name {
			at = len(items)
			items, indexes = append(items, &pb.TransactionAppend{Topic: name}), append(indexes, nil)
		}
		if o.options != nil {
			options := &pb.RecordOptions{Index: uint32(len(items[at].Records)), Id: o.options.Id, Due: o.options.Due}
			items[at].RecordOptions = append(items[at].RecordOptions, options)
		}
		items[at].Records, indexes[at] = append(items[at].Records, o.record), append(indexes[at], index)
	}
	return items, slices.Concat(indexes...)
}

func (t *Topic) chosenName() string {
	if t.partition == anyPartition {
		return t.name
	}
	return partitionName(t.name, t.partition)
}

func (tx *Tx) expected() (items []*pb.KeyExpectation) {
	for _, e := range tx.expectations {
		key := &pb.ExpectedKey{Key: e.key}
		if e.lastOffset != NoRecord {
			key.LastOffset = new(uint64(e.lastOffset))
		}
		items = append(items, &pb.KeyExpectation{Topic: e.topic.chosenName(), Keys: []*pb.ExpectedKey{key}})
	}
	return items
}

func (tx *Tx) conditions() (items []*pb.KeyCondition) {
	for _, s := range tx.reads.conditions() {
		at := slices.IndexFunc(items, func(item *pb.KeyCondition) bool {
			return item.Topic == s.name && item.TopicId == s.topicID && item.UnchangedSince == s.since
		})
		if at < 0 {
			at = len(items)
			items = append(items, &pb.KeyCondition{Topic: s.name, TopicId: s.topicID, UnchangedSince: s.since})
		}
		items[at].Keys = append(items[at].Keys, []byte(s.key))
	}
	return items
}

// send gives a request an ID and the conditions. It renews those whenever the records of other keys have made one expire.
func (tx *Tx) send(ctx context.Context, request *pb.CommitRequest) (*pb.CommitResponse, *Error) {
	// Shutdown waits for a commit, because canceling it would leave its outcome unknown.
	if tx.client.addWorker() {
		defer tx.client.workers.Done()
	}
	conflicts := cmp.Or(tx.conflicts, &conflictTimeout{})
	for delays := new(backoff); ; {
		request.Id, request.RetryAge, request.Conditions = rand.Text(), nil, tx.conditions()
		response := &pb.CommitResponse{}
		err := tx.repeat(ctx, request, response)
		if !isConflict(err) || err.Reason != ReasonConditionExpired || len(request.Conditions) == 0 {
			return response, err
		}
		if err := conflicts.note(err, tx.client.timeout); err != nil {
			return nil, err
		}
		// If the keys cannot be read, the next run reports why.
		if !sleep(ctx, delays.afterConflict()) || !tx.reads.renew(ctx) {
			return nil, err
		}
	}
}

// repeat sends a request until its outcome is known. docs/internals/append-rules.md has the rules.
func (tx *Tx) repeat(ctx context.Context, request *pb.CommitRequest, response *pb.CommitResponse) *Error {
	hasEffect := len(request.Appends) > 0 || request.Settlement != nil
	c := &call{
		method: "TransactionService/Commit", leaderOf: request.Settlement.GetTopic(), end: time.Now().Add(tx.client.timeout),
		request: request, response: response,
	}
	var delays backoff
	var reported *Error
	// since is the start of the first attempt that may have been committed.
	var since time.Time
	for isUnknown := false; ; {
		if isUnknown {
			request.RetryAge = durationpb.New(time.Since(since))
		} else {
			since = time.Now()
		}
		err := tx.client.transport.once(ctx, c)
		// These refusals also hold for an earlier attempt that is still in the network.
		if err == nil || !err.MayBeDone &&
			(err.Reason.isFailedCondition() || err.Reason == ReasonLeaseLost || err.Reason == ReasonDuplicateRecord) {
			return err
		}
		isUnknown = isUnknown || err.MayBeDone && hasEffect
		reported = err.after(reported)
		mayLearnOutcome := err.MayBeDone && err.Reason != "" && err.Reason != ReasonCommitUnknown
		delay := delays.next()
		if !err.Retryable && !mayLearnOutcome || time.Until(c.end) <= delay {
			return commitError(reported, isUnknown)
		}
		if !sleep(ctx, delay) {
			return commitError(contextError(ctx, false), isUnknown)
		}
	}
}

func commitError(last *Error, isUnknown bool) *Error {
	err := last.withOutcome(isUnknown)
	if isUnknown {
		err.Message = "the outcome of the transaction is unknown: " + err.Message
		err.Metadata = map[string]string{}
		maps.Copy(err.Metadata, last.Metadata)
		err.Metadata["outcome"] = "unknown"
	}
	return err
}
