package proglog

import (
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
	return err != nil && !err.MayBeDone && err.Reason.isFailedCondition()
}

func (b *backoff) afterConflict() time.Duration {
	return b.within(5*time.Millisecond, time.Second)
}

// commit sends a transaction that has ended. settlement may be nil.
func (tx *Tx) commit(ctx context.Context, settlement *pb.TransactionSettlement) *Error {
	appends := tx.appends()
	// A single read is linearizable, and checking it would need more than a grant on its keys.
	if len(appends) == 0 && settlement == nil && tx.snapshotCount < 2 {
		return nil
	}
	for {
		err := tx.send(ctx, appends, settlement)
		if err == nil || err.MayBeDone || err.Reason != ReasonTopicNotFound {
			return err
		}
		// A topic with one partition has no NAME~0, so the request is repeated with NAME.
		isRenamed := false
		for _, item := range appends {
			if topic, isFirst := strings.CutSuffix(item.Topic, "~0"); isFirst && item.Topic == err.Metadata["topic"] {
				item.Topic, isRenamed = topic, true
			}
		}
		if !isRenamed {
			return err
		}
	}
}

// checkReads checks the reads of a handler or function that has failed. It returns a conflict if they may have seen a
// state that never existed, or a retryable error if a key is unavailable.
func (tx *Tx) checkReads(ctx context.Context) *Error {
	if tx.outage != nil || tx.snapshotCount == 0 {
		return tx.outage
	}
	if err := tx.send(ctx, nil, nil); err != nil && (isConflict(err) || err.Retryable || ctx.Err() != nil) {
		return err
	}
	return nil
}

// appends adds each record to the last item of its name, unless a later item may have records of the same partition.
func (tx *Tx) appends() (items []*pb.TransactionAppend) {
	var topics []*Topic
	for _, o := range tx.outputs {
		at := len(items) - 1
		for at >= 0 && !topics[at].mayOverlap(o.topic) {
			at--
		}
		if at < 0 || items[at].Topic != o.name {
			at = len(items)
			items, topics = append(items, &pb.TransactionAppend{Topic: o.name}), append(topics, o.topic)
		}
		if o.options != nil {
			options := &pb.RecordOptions{Index: uint32(len(items[at].Records)), Id: o.options.Id, Due: o.options.Due}
			items[at].RecordOptions = append(items[at].RecordOptions, options)
		}
		items[at].Records = append(items[at].Records, o.record)
	}
	return items
}

func (tx *Tx) conditions() (items []*pb.KeyCondition) {
	for id, since := range tx.reads {
		at := slices.IndexFunc(items, func(item *pb.KeyCondition) bool {
			return item.Topic == id.name && item.TopicId == id.topicID && item.UnchangedSince == since
		})
		if at < 0 {
			at = len(items)
			items = append(items, &pb.KeyCondition{Topic: id.name, TopicId: id.topicID, UnchangedSince: since})
		}
		items[at].Keys = append(items[at].Keys, []byte(id.key))
	}
	return items
}

// send repeats a request until its outcome is known. docs/internals/append-rules.md has the rules.
func (tx *Tx) send(ctx context.Context, appends []*pb.TransactionAppend, settlement *pb.TransactionSettlement) *Error {
	hasEffect := len(appends) > 0 || settlement != nil
	// Shutdown waits for a commit, because canceling it would leave its outcome unknown.
	if tx.client.addWorker() {
		defer tx.client.workers.Done()
	}
	request := &pb.CommitRequest{Id: rand.Text(), Appends: appends, Conditions: tx.conditions(), Settlement: settlement}
	c := &call{
		method: "TransactionService/Commit", leaderOf: settlement.GetTopic(), end: time.Now().Add(tx.client.timeout),
		request: request, response: &pb.CommitResponse{},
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
		if err == nil || isConflict(err) || !err.MayBeDone && err.Reason == ReasonLeaseLost {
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
