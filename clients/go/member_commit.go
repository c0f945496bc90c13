package proglog

import (
	"context"
	"slices"

	"google.golang.org/protobuf/types/known/durationpb"

	"example.com/proglog/internal/pb"
)

// process passes records to the handler, and commits its transaction if it has used that. earlier are the records of
// the lease that are done, and that no transaction has settled.
func (m *member) process(
	ctx context.Context, l *lease, received, earlier []*pb.ReceivedRecord,
) (results []outcome, isCommitted bool) {
	tx := &Tx{client: m.worker.client}
	results = m.worker.attempt(ctx, m.deliveries(l, received, tx))
	tx.end()
	if !tx.isUsed {
		return results, false
	}
	// A handler that always exceeds its time limit must run out of attempts.
	hasFailed := func(one outcome) bool { return one.err != nil && !one.isLate }
	if slices.ContainsFunc(results, hasFailed) {
		if err := tx.checkReads(ctx); err != nil {
			return slices.Repeat([]outcome{m.afterError(ctx, received[0], err)}, len(received)), false
		}
	}
	var places []int
	var done []*pb.ReceivedRecord
	blocked := blockedKeys{}
	for at, one := range received {
		if results[at], _ = blocked.add(l, one, results[at]); results[at].kind == pb.Outcome_OUTCOME_DONE {
			places, done = append(places, at), append(done, one)
		}
	}
	ofDone := slices.Repeat([]outcome{released}, len(done))
	switch {
	case len(done) == 0 || m.worker.handling.Err() != nil:
	case len(done) == len(received):
		result := m.commit(tx, l, done, earlier)
		return result.forAll(len(done)), result.kind == pb.Outcome_OUTCOME_DONE
	case ctx.Err() == nil:
		// The records that are done run again, because the outputs may stem from one that has failed. If they were
		// released instead, the server would not count a failure behind them, and would deliver the same batch forever.
		ofDone, isCommitted = m.process(ctx, l, done, earlier)
	}
	for at, place := range places {
		results[place] = ofDone[at]
	}
	return results, isCommitted
}

// commit outlasts the lease, because a renewal also fails if the commit has succeeded. Releasing or failing a record is
// safe whatever the outcome, because only its latest delivery can be committed, and only once.
func (m *member) commit(tx *Tx, l *lease, done, earlier []*pb.ReceivedRecord) outcome {
	if tx.err != nil {
		return outcomeOf(tx.err)
	}
	w := m.worker
	ctx, stop := until(w.values, w.handling)
	defer stop()
	delivery := &pb.SettledDelivery{DeliveryId: l.id, Offsets: offsetsOf(done), EarlierOffsets: offsetsOf(earlier)}
	err := tx.commit(ctx, &pb.TransactionSettlement{
		Topic: m.topic, TopicId: l.topicID, Group: w.name, Deliveries: []*pb.SettledDelivery{delivery},
	})
	if err != nil {
		return m.afterError(ctx, done[0], err)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.conflicts.nominal /= 2
	return outcomeOf(nil)
}

// afterError lets a failed transaction use an attempt only if the server would refuse it again.
func (m *member) afterError(ctx context.Context, first *pb.ReceivedRecord, err *Error) outcome {
	w := m.worker
	place := []any{"job", m.identityOf(first), "partition", m.partition, "offset", first.Record.GetOffset()}
	switch {
	case err.Reason == ReasonLeaseLost:
		w.warn("a lease was lost, so its outputs were discarded", place...)
		return released
	case err.Retryable || ctx.Err() != nil || err.Reason == ReasonConditionExpired || err.Reason == ReasonCommitUnknown:
		w.warn("a transaction failed, so its records are released", append(place, "error", err)...)
	case !isConflict(err):
		return outcomeOf(err)
	}
	return w.backOff()
}

// backOff pauses the handler, because its next record would often meet the same conflict. If all other handlers are
// pausing, it postpones its records instead, so that a blocked key cannot stop the whole worker.
func (w *worker) backOff() outcome {
	w.mu.Lock()
	defer w.mu.Unlock()
	delay := w.conflicts.afterConflict()
	if w.unpausedCount == 1 {
		return outcome{kind: pb.Outcome_OUTCOME_RELEASED, delay: durationpb.New(delay)}
	}
	w.unpausedCount--
	w.mu.Unlock()
	sleep(w.ctx, delay)
	w.mu.Lock()
	w.unpausedCount++
	return released
}

// dropCommitted removes the acknowledgments that a transaction has made, which the server would count as lost. The lock
// must be held, or keep must have ended.
func (m *member) dropCommitted(l *lease) {
	if l.committedEnd == 0 {
		return
	}
	m.waiting = slices.DeleteFunc(m.waiting, func(one *pb.Settlement) bool {
		return one.DeliveryId == l.id && one.Outcome == pb.Outcome_OUTCOME_DONE && one.Offsets[0] < l.committedEnd
	})
}
