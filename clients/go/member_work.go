package proglog

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"example.com/proglog/internal/pb"
)

// work passes the records of a lease to the handler, singly or as a batch. It calls before first, if that is not nil.
func (m *member) work(l *lease, size *deliverySize, before func()) {
	w := m.worker
	leased, lose := context.WithCancelCause(w.values)
	keeping, stopKeeping := context.WithCancel(w.values)
	if time.Until(l.end) <= 0 {
		lose(ErrLeaseLost)
	}
	l.interrupt = lose
	w.leases.Store(l, m)
	defer w.leases.Delete(l)
	var keeper sync.WaitGroup
	keeper.Go(func() { m.keep(keeping, l, size, func() { lose(ErrLeaseLost) }) })
	defer lose(nil)
	// keep puts back the settlements that it could not report.
	defer m.dropCommitted(l)
	defer keeper.Wait()
	defer stopKeeping()
	if before != nil {
		before()
	}
	handling, done := until(leased, w.handling)
	defer done()
	start := time.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	for len(l.rest) > 0 && w.ctx.Err() == nil && leased.Err() == nil {
		count := min(max(w.batchSize, 1), len(l.rest))
		l.batch, l.rest = l.rest[:count], l.rest[count:]
		w.permits.spend(count)
		if m.finishBatch(leased, handling, l); len(l.batch) > 0 {
			break
		}
	}
	if leased.Err() == nil || len(l.batch) == 0 || isCanceled(leased) {
		m.settle(l, l.batch, released)
		m.release(l)
	} else if context.Cause(leased) == ErrLeaseLost {
		w.warn("a lease was lost, so its records will be delivered again",
			"job", m.identityOf(l.batch[0]), "partition", m.partition)
	}
	m.forget(l)
	l.batch = nil
	size.adapt(l.tally, time.Since(start))
}

// finishBatch settles the records of l.batch, and leaves some there only if the work on the lease must end. The lock must
// be held.
//
// A batch that fails as a whole is divided: each such failure halves the size of the following calls, and two successes
// in a row double it. So only a job that fails alone uses an attempt.
func (m *member) finishBatch(leased, handling context.Context, l *lease) {
	whole := len(l.batch)
	for size, successes := whole, 0; len(l.batch) > 0 && m.worker.ctx.Err() == nil && leased.Err() == nil; {
		if l.hasCanceled() {
			return
		}
		part := l.batch[:min(size, len(l.batch))]
		if len(part) < whole {
			notify(l.progress)
		}
		l.running = part
		m.mu.Unlock()
		results, isCommitted := m.process(handling, l, part, l.done)
		m.mu.Lock()
		l.running = nil
		// The worker itself gives up if a commit finds the lease lost, for example. Other outcomes are sent however late
		// they are, because only the server knows whether they still count.
		if !slices.ContainsFunc(results, outcome.isOfHandler) {
			return
		}
		// The server would not count the failure of a canceled job, so it is not logged as one.
		if isCanceled(leased) && !slices.ContainsFunc(results, outcome.isDone) {
			return
		}
		if at := slices.IndexFunc(results, func(one outcome) bool { return one.isShared }); at >= 0 {
			if len(part) == whole && !results[at].isUnknown {
				m.warnOf(part[0], results[at], "a batch failed, and is repeated in smaller batches")
			}
			size, successes = (len(part)+1)/2, 0
			continue
		}
		l.batch = l.batch[len(part):]
		if !m.settleInOrder(l, part, results) {
			successes = 0
		} else if successes++; successes >= 2 {
			size *= 2
		}
		if isCommitted {
			l.done, l.committedEnd = nil, part[len(part)-1].Record.GetOffset()+1
			m.dropCommitted(l)
		}
	}
}

func (m *member) deliveries(l *lease, received []*pb.ReceivedRecord, tx *Tx) []Delivery {
	deliveries := make([]Delivery, len(received))
	for at, one := range received {
		record := decodeRecord(one.Record, m.partition)
		record.source, record.hasTotalOrder = cmp.Or(l.originOf(record.Offset).GetOriginalName(), l.source), l.isTotal
		if origin := l.originOf(record.OriginalOffset); origin != nil {
			record.originalPartition = new(int(origin.Partition))
		}
		deliveries[at] = Delivery{
			StoredRecord: record, Attempt: int(one.Attempt), MaxAttempts: l.maxAttempts,
			Topic: m.worker.topic.name, Group: m.worker.name, Tx: tx,
		}
	}
	return deliveries
}

func keyOf(received *pb.ReceivedRecord) []byte { return received.Record.GetRecord().GetKey() }

// blockedKeys holds the keys of an attempt that have a record that is not done.
type blockedKeys map[string]bool

func (b blockedKeys) has(key []byte, isTotal bool) bool {
	return len(key) > 0 && b[string(key)] || isTotal && len(b) > 0
}

// add returns the outcome of the next record, which is released if it must wait for an earlier one.
func (b blockedKeys) add(l *lease, received *pb.ReceivedRecord, result outcome) (_ outcome, isBehind bool) {
	isBehind = b.has(keyOf(received), l.isTotal)
	// Its failure is still reported. The server counts it only if the group has no order.
	if isBehind && (result.kind == pb.Outcome_OUTCOME_DONE || result.kind == pb.Outcome_OUTCOME_SET_ASIDE) {
		result = released
	}
	if result.kind != pb.Outcome_OUTCOME_DONE {
		b[string(keyOf(received))] = true
	}
	return result, isBehind
}

// settleInOrder queues the outcomes of an attempt, and reports whether all records are done. After a record that is
// not, the later ones of its key are released, because they must wait for it. The lock must be held.
func (m *member) settleInOrder(l *lease, received []*pb.ReceivedRecord, results []outcome) bool {
	blocked := blockedKeys{}
	for at, result := range results {
		result, isBehind := blocked.add(l, received[at], result)
		switch {
		case result.kind == pb.Outcome_OUTCOME_DONE:
			l.tally.done++
			l.done = append(l.done, received[at])
		case isBehind:
			l.tally.wasted++
		default:
			l.tally.failed++
		}
		if result.err != nil {
			result = m.reportFailure(l, received[at], result, isBehind)
		}
		m.settle(l, received[at:at+1], result)
	}
	if len(blocked) == 0 {
		return true
	}
	permitted := len(l.rest)
	l.batch, l.rest = m.releaseBlocked(l, l.batch, blocked), m.releaseBlocked(l, l.rest, blocked)
	m.worker.permits.giveBack(permitted - len(l.rest))
	return false
}

// releaseBlocked returns the other records.
func (m *member) releaseBlocked(l *lease, records []*pb.ReceivedRecord, blocked blockedKeys) []*pb.ReceivedRecord {
	var behind []*pb.ReceivedRecord
	others := records[:0]
	for _, one := range records {
		if blocked.has(keyOf(one), l.isTotal) {
			behind = append(behind, one)
		} else {
			others = append(others, one)
		}
	}
	l.tally.wasted += len(behind)
	m.settle(l, behind, released)
	return others
}
