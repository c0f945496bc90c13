package proglog

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"example.com/proglog/internal/pb"
)

const (
	// A member asks for more records at once as long as it finishes them within quickTime. What it has not begun after
	// slowTime goes back, so that no record waits for the work on another one.
	quickTime          = 50 * time.Millisecond
	slowTime           = 200 * time.Millisecond
	deliveryRecordsMax = 100
	renewDelayMin      = 100 * time.Millisecond
)

// deliverySize adapts the number of records to ask for to the speed of the handler.
type deliverySize struct {
	value atomic.Int32
	// fixed is the size that a batch handler has chosen, or 0.
	fixed int
}

func (s *deliverySize) get() int { return cmp.Or(s.fixed, int(s.value.Load()), 1) }

func (s *deliverySize) adapt(took time.Duration) {
	if took < quickTime {
		s.value.Store(int32(min(2*s.get(), deliveryRecordsMax)))
	} else if took > slowTime {
		s.value.Store(int32(s.get() / 2))
	}
}

// member receives the records of one partition and reports their outcomes. The server recognizes a repeated call by its
// sequence number. A member makes one call at a time.
type member struct {
	worker            *worker
	topic, id         string
	partition         int
	retrier           *retrier
	receives, settles uint64
	isAnswered        bool
	// unanswered is the last Receive, as long as it has no response. It may have settled records, and leased others.
	unanswered *pb.ReceiveRequest

	// mu guards waiting, and the progress of the lease.
	mu sync.Mutex
	// waiting holds the settlements that go with the next call.
	waiting []*pb.Settlement
}

// lease is one delivery of records.
type lease struct {
	id, topicID uint64
	records     []*pb.ReceivedRecord
	// end is when other members may get the records. It belongs to keep.
	end time.Time
	// The records from begun to held have not been passed to the handler. Each has a permit of the rate limit.
	begun, held int
	// A transaction has settled those of the records before this index that are done.
	committed   int
	maxAttempts int
	// isTotal is true if the group processes all records in order, whatever their keys.
	isTotal bool
	// source begins the idempotency keys of the records.
	source string
}

// receivePermitted is receive for a caller that has taken count permits. They pass to the lease, or are given back.
func (m *member) receivePermitted(count int, wait time.Duration) (*lease, *Error) {
	permits := m.worker.permits
	// A partition without a leader must not keep the permits from the others.
	stall := time.AfterFunc(wait+busyTimeMax, func() { permits.giveBack(count) })
	l, err := m.receive(count, wait)
	taken := count
	if !stall.Stop() {
		taken = permits.tryTake(count)
	}
	if l != nil {
		l.held = min(len(l.records), taken)
		m.settle(l, l.records[l.held:], released)
		taken -= l.held
	}
	permits.giveBack(taken)
	return l, err
}

// receive reports the waiting settlements and gets more records. It returns nil if there are none.
func (m *member) receive(count int, wait time.Duration) (*lease, *Error) {
	// The first response shows that the server is the right one.
	if !m.isAnswered {
		wait = 0
	}
	m.receives++
	m.unanswered = &pb.ReceiveRequest{
		Topic: m.topic, Group: m.worker.name, Member: m.id, Sequence: m.receives,
		Settlements: m.waiting, MaxRecords: int32(count), Wait: durationpb.New(wait),
	}
	var response pb.ReceiveResponse
	c := &call{
		method: "GroupService/Receive", leaderOf: m.topic, wait: wait, request: m.unanswered, response: &response,
	}
	if err := m.retrier.do(m.worker.ctx, c); err != nil {
		if !err.MayBeDone {
			m.unanswered = nil
		}
		return nil, err
	}
	m.isAnswered, m.unanswered, m.waiting = true, nil, nil
	m.noteLost(response.LostCount)
	if len(response.Records) == 0 {
		return nil, nil
	}
	return &lease{
		id: response.DeliveryId, records: response.Records, end: c.sent.Add(response.LeaseEndsAfter.AsDuration()),
		maxAttempts: int(response.GetMaxAttempts()), isTotal: response.FencingScope != "",
		source: cmp.Or(response.OriginalName, m.topic), topicID: response.TopicId,
	}, nil
}

func (m *member) noteLost(count uint32) {
	if count > 0 {
		m.worker.warn("records were delivered again before their outcome arrived",
			"partition", m.partition, "count", count)
	}
}

// settle queues an outcome. The lock must be held.
func (m *member) settle(l *lease, records []*pb.ReceivedRecord, result outcome) {
	if len(records) == 0 {
		return
	}
	m.waiting = append(m.waiting, &pb.Settlement{
		DeliveryId: l.id, Offsets: offsetsOf(records), Outcome: result.kind, Reason: result.reason, Delay: result.delay,
	})
}

func offsetsOf(records []*pb.ReceivedRecord) (offsets []uint64) {
	for _, received := range records {
		offsets = append(offsets, received.Record.GetOffset())
	}
	return offsets
}

// release gives back the records that were not begun. The lock must be held.
func (m *member) release(l *lease) {
	m.settle(l, l.records[l.begun:l.held], released)
	m.forget(l)
}

// forget gives back the permits of the records that were not begun. The lock must be held.
func (m *member) forget(l *lease) {
	m.worker.permits.giveBack(l.held - l.begun)
	l.held = l.begun
}

func (m *member) settleCall(settlements []*pb.Settlement, end time.Time) (*call, *pb.SettleResponse) {
	m.settles++
	request := &pb.SettleRequest{
		Topic: m.topic, Group: m.worker.name, Member: m.id, Sequence: m.settles, Settlements: settlements,
	}
	response := &pb.SettleResponse{}
	c := &call{method: "GroupService/Settle", leaderOf: m.topic, end: end, request: request, response: response}
	return c, response
}

// try makes a call at each server at most once.
func (m *member) try(ctx context.Context, c *call) *Error {
	t := m.worker.client.transport
	return t.inTurn(ctx, c, len(t.urls))
}

// work passes the records of a lease to the handler, singly or as a batch. It calls before first, if that is not nil.
func (m *member) work(l *lease, size *deliverySize, before func()) {
	w := m.worker
	leased, lose := context.WithCancelCause(w.values)
	keeping, stopKeeping := context.WithCancel(leased)
	if time.Until(l.end) <= 0 {
		lose(ErrLeaseLost)
	}
	var keeper sync.WaitGroup
	keeper.Go(func() { m.keep(keeping, l, func() { lose(ErrLeaseLost) }) })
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
	for l.begun < l.held && w.ctx.Err() == nil && leased.Err() == nil {
		received := l.records[l.begun:min(l.begun+max(w.batchSize, 1), l.held)]
		earlier := l.records[l.committed:l.begun]
		l.begun += len(received)
		m.mu.Unlock()
		w.permits.spend(len(received))
		results, isCommitted := m.process(handling, l, received, earlier)
		m.mu.Lock()
		isDone := (leased.Err() == nil || isCommitted) && m.settleInOrder(l, received, results)
		if isCommitted {
			l.committed = l.begun
			m.dropCommitted(l)
		}
		if !isDone {
			break
		}
	}
	if leased.Err() == nil || l.committed > 0 && l.committed == l.begun {
		m.release(l)
	} else if context.Cause(leased) == ErrLeaseLost {
		w.warn("a lease was lost, so its records will be delivered again", "partition", m.partition)
	}
	m.forget(l)
	size.adapt(time.Since(start))
}

func (m *member) deliveries(l *lease, received []*pb.ReceivedRecord, tx *Tx) []Delivery {
	deliveries := make([]Delivery, len(received))
	for at, one := range received {
		record := decodeRecord(one.Record, m.partition)
		record.source = l.source
		deliveries[at] = Delivery{
			StoredRecord: record, Attempt: int(one.Attempt), MaxAttempts: l.maxAttempts,
			Topic: m.worker.topic.name, Group: m.worker.name, Tx: tx,
		}
	}
	return deliveries
}

// blockedKeys holds the keys of an attempt that have a record that is not done.
type blockedKeys map[string]bool

// add returns the outcome of the next record, which is released if it must wait for an earlier one.
func (b blockedKeys) add(l *lease, received *pb.ReceivedRecord, result outcome) (_ outcome, isBehind bool) {
	key := received.Record.GetRecord().GetKey()
	isBehind = len(key) > 0 && b[string(key)] || l.isTotal && len(b) > 0
	// Its failure is still reported. The server counts it only if the group has no order.
	if isBehind && (result.kind == pb.Outcome_OUTCOME_DONE || result.kind == pb.Outcome_OUTCOME_SET_ASIDE) {
		result = released
	}
	if result.kind != pb.Outcome_OUTCOME_DONE {
		b[string(key)] = true
	}
	return result, isBehind
}

// settleInOrder queues the outcomes of an attempt, and reports whether all records are done. After a record that is
// not, the later ones of its key are released, because they must wait for it. The lock must be held.
func (m *member) settleInOrder(l *lease, received []*pb.ReceivedRecord, results []outcome) bool {
	blocked := blockedKeys{}
	for at, result := range results {
		result, isBehind := blocked.add(l, received[at], result)
		if result.err != nil && !isBehind {
			m.logFailure(l, received[at], result)
		}
		m.settle(l, received[at:at+1], result)
	}
	return len(blocked) == 0
}

func (m *member) logFailure(l *lease, received *pb.ReceivedRecord, result outcome) {
	w, attempt := m.worker, int(received.Attempt)
	args := []any{
		"topic", w.topic.name, "group", w.name, "partition", m.partition, "offset", received.Record.GetOffset(),
		"attempt", attempt, "error", result.err,
	}
	if result.stack != "" {
		args = append(args, "stack", result.stack)
	}
	if result.kind == pb.Outcome_OUTCOME_SET_ASIDE || l.maxAttempts > 0 && attempt >= l.maxAttempts {
		w.client.logger.ErrorContext(w.values, "proglog: a record became a dead letter", args...)
	} else {
		w.client.logger.WarnContext(w.values, "proglog: an attempt to process a record failed", args...)
	}
}

// keep releases the records that have waited too long, and renews the lease until ctx ends.
func (m *member) keep(ctx context.Context, l *lease, lose func()) {
	expiry := time.AfterFunc(time.Until(l.end), lose)
	defer expiry.Stop()
	// A call leaves time for another one, in case its server hangs.
	callEnd := func() time.Time { return time.Now().Add(max(time.Until(l.end)*2/3, time.Second)) }
	if !sleep(ctx, min(slowTime, time.Until(l.end)/2)) {
		return
	}
	m.mu.Lock()
	m.release(l)
	sent, open := m.waiting, l.records[max(l.begun, 1)-1].Record.GetOffset()
	m.waiting = nil
	isIdle := l.begun == 0
	m.mu.Unlock()
	if len(sent) > 0 {
		// It is not canceled when the handler returns, because the outcomes would then be reported twice.
		c, _ := m.settleCall(sent, callEnd())
		if m.try(m.worker.values, c) != nil {
			m.mu.Lock()
			m.waiting = append(sent, m.waiting...)
			m.mu.Unlock()
		}
	}
	renewal := []*pb.Settlement{{DeliveryId: l.id, Offsets: []uint64{open}, Outcome: pb.Outcome_OUTCOME_RENEWED}}
	for delay := time.Until(l.end) / 2; !isIdle && sleep(ctx, max(delay, renewDelayMin)); {
		c, response := m.settleCall(renewal, callEnd())
		if m.try(ctx, c) != nil {
			delay = min(time.Until(l.end)/4, time.Second)
			continue
		}
		if response.LostCount > 0 {
			lose()
			return
		}
		l.end = c.sent.Add(response.LeaseEndsAfter.AsDuration())
		expiry.Reset(time.Until(l.end))
		delay = time.Until(l.end) / 2
	}
}

// drain reports the waiting settlements, with the retries of receive.
func (m *member) drain() *Error {
	if len(m.waiting) == 0 {
		return nil
	}
	c, response := m.settleCall(m.waiting, time.Time{})
	if err := m.retrier.do(m.worker.ctx, c); err != nil {
		return err
	}
	m.waiting = nil
	m.noteLost(response.LostCount)
	return nil
}

// close reports the waiting settlements, and releases what an interrupted Receive has leased. It tries only once: if it
// fails, the lease expires and the records are delivered again.
func (m *member) close() {
	ctx, cancel := context.WithTimeout(m.worker.values, answerTime)
	defer cancel()
	if request := m.unanswered; request != nil {
		// The server knows the call by its number. If it has not seen it, it delivers at most one record.
		request.MaxRecords, request.Wait = 1, nil
		var response pb.ReceiveResponse
		c := &call{method: "GroupService/Receive", leaderOf: m.topic, request: request, response: &response}
		if m.try(ctx, c) == nil {
			m.waiting = nil
			m.settle(&lease{id: response.DeliveryId}, response.Records, released)
		}
	}
	if len(m.waiting) > 0 {
		c, _ := m.settleCall(m.waiting, time.Time{})
		if err := m.try(ctx, c); err != nil {
			m.worker.warn("cannot report the last outcomes, so their records may be delivered again",
				"partition", m.partition, "error", err)
		}
	}
}
