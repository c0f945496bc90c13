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
	if slices.ContainsFunc(results, hasFailed) && tx.wasInconsistent(ctx) {
		return slices.Repeat([]outcome{m.afterConflict()}, len(received)), false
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
	case len(done) == 0 || ctx.Err() != nil:
	case len(done) == len(received):
		result := m.commit(tx, l, done, earlier)
		return slices.Repeat([]outcome{result}, len(done)), result.kind == pb.Outcome_OUTCOME_DONE
	default:
		// The outputs may stem from a record that has failed. If the others were released, the server would not count a
		// failure behind them, and deliver the same batch for ever.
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
	switch {
	case err == nil:
		m.conflicts = backoff{}
		return outcomeOf(nil)
	case err.Reason == ReasonLeaseLost:
		w.warn("a lease was lost, so its outputs were discarded", "partition", m.partition, "offset", delivery.Offsets[0])
	case err.Retryable || ctx.Err() != nil || err.Reason == ReasonConditionExpired:
		w.warn("a commit failed, so its records are released",
			"partition", m.partition, "offset", delivery.Offsets[0], "error", err)
	case !isConflict(err):
		return outcomeOf(err)
	}
	if isConflict(err) {
		return m.afterConflict()
	}
	return released
}

func (m *member) afterConflict() outcome {
	return outcome{kind: pb.Outcome_OUTCOME_RELEASED, delay: durationpb.New(m.conflicts.afterConflict())}
}

// dropCommitted removes the acknowledgments that a transaction has made, which the server would count as lost. The lock
// must be held, or keep must have ended.
func (m *member) dropCommitted(l *lease) {
	if l.committed == 0 {
		return
	}
	last := l.records[l.committed-1].Record.GetOffset()
	m.waiting = slices.DeleteFunc(m.waiting, func(one *pb.Settlement) bool {
		return one.DeliveryId == l.id && one.Outcome == pb.Outcome_OUTCOME_DONE && one.Offsets[0] <= last
	})
}
