package proglog

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"example.com/proglog/internal/pb"
)

const (
	renewDelayMin = 100 * time.Millisecond
	// stoppedPollTime is how often a member asks a group that has stopped at its limit of dead letters.
	stoppedPollTime = time.Second
)

// member receives the records of one partition and reports their outcomes. The server recognizes a repeated call by its
// sequence number. A member makes one call at a time.
type member struct {
	worker            *worker
	topic, id         string
	partition         int
	receives, settles uint64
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
	// rest has not been passed to the handler, and each of its records has a permit of the rate limit. batch holds the
	// unsettled records of the current batch.
	rest, batch []*pb.ReceivedRecord
	// running is the part of batch that the handler has now.
	running []*pb.ReceivedRecord
	// A transaction has settled the records that are done below the offset committedEnd. done holds the later ones.
	done         []*pb.ReceivedRecord
	committedEnd uint64
	tally        tally
	// canceled has the offsets whose jobs somebody has canceled. A lease that has no others is not renewed.
	canceled map[uint64]bool
	// interrupt ends the context of the handler, and the work on the lease.
	interrupt context.CancelCauseFunc
	// progress tells keep that a divided batch may have outcomes to report.
	progress       chan struct{}
	maxAttempts    int
	decodeGrace    time.Duration
	asideBlocksKey bool
	// isTotal is true if the group processes all records in order, whatever their keys.
	isTotal bool
	// source begins the idempotency keys of the records.
	source string
	// inherited tells where the records from before a split were appended.
	inherited []*pb.InheritedOffsets
}

// originOf returns nil if the record at this offset was appended to the partition that has delivered it.
func (l *lease) originOf(offset int64) *pb.InheritedOffsets {
	for _, origin := range l.inherited {
		if uint64(offset) < origin.EndOffset {
			return origin
		}
	}
	return nil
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
		l.rest = l.records[:min(len(l.records), taken)]
		m.settle(l, l.records[len(l.rest):], released)
		taken -= len(l.rest)
	}
	permits.giveBack(taken)
	return l, err
}

// receive reports the waiting settlements and gets more records. It returns nil if there are none. It waits for a
// group that has stopped at its limit of dead letters.
func (m *member) receive(count int, wait time.Duration) (*lease, *Error) {
	for wasStopped := false; ; wasStopped = true {
		l, err := m.receiveOnce(count, wait)
		if err == nil || err.Reason != ReasonGroupAsideFull {
			if wasStopped && err == nil {
				m.worker.stops.Delete(m.topic)
			}
			return l, err
		}
		// The server has applied the settlements.
		m.unanswered, m.waiting = nil, nil
		m.worker.isAnswered.Store(true)
		m.noteStop(err)
		if !sleep(m.worker.ctx, stoppedPollTime) {
			return nil, nil
		}
	}
}

func (m *member) receiveOnce(count int, wait time.Duration) (*lease, *Error) {
	// The first response shows that the server is the right one.
	if !m.worker.isAnswered.Load() {
		wait = 0
	}
	m.receives++
	m.unanswered = &pb.ReceiveRequest{
		Topic: m.topic, Group: m.worker.name, Member: m.id, Sequence: m.receives,
		Settlements: m.waiting, MaxRecords: int32(count), Wait: durationpb.New(wait), OnePartition: true,
	}
	var response pb.ReceiveResponse
	c := &call{
		method: "GroupService/Receive", leaderOf: m.topic, wait: wait, request: m.unanswered, response: &response,
	}
	if err := m.worker.retrier.do(m.worker.ctx, c); err != nil {
		if !err.MayBeDone {
			m.unanswered = nil
		}
		return nil, err
	}
	m.unanswered, m.waiting = nil, nil
	m.worker.isAnswered.Store(true)
	m.noteLost(response.LostCount)
	m.noteCanceled(response.CanceledOffsets)
	if len(response.Records) == 0 {
		return nil, nil
	}
	l := &lease{
		id: response.DeliveryId, records: response.Records, end: c.sent.Add(response.LeaseEndsAfter.AsDuration()),
		maxAttempts: int(response.GetMaxAttempts()), isTotal: response.FencingScope != "",
		source: cmp.Or(response.OriginalName, m.topic), topicID: response.TopicId, progress: make(chan struct{}, 1),
		decodeGrace: response.DecodeGrace.AsDuration(), asideBlocksKey: response.AsideBlocksKey,
		inherited: response.Inherited,
	}
	l.addCanceled(response.CanceledOffsets)
	return l, nil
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
	// In an outage, the reason would otherwise be sent once for each record.
	if result.err != nil && len(m.waiting) > 0 {
		last := m.waiting[len(m.waiting)-1]
		if last.DeliveryId == l.id && last.Outcome == result.kind && last.Reason == result.reason {
			last.Offsets = append(last.Offsets, offsetsOf(records)...)
			return
		}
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
	m.settle(l, l.rest, released)
	m.forget(l)
}

// forget gives back the permits of the records that were not begun. The lock must be held.
func (m *member) forget(l *lease) {
	m.worker.permits.giveBack(len(l.rest))
	l.rest = nil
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

// keep releases the records that have waited too long. Until ctx ends, it then reports outcomes and renews the lease.
// A handler may outlast its lease, so the renewals continue until the server refuses one.
func (m *member) keep(ctx context.Context, l *lease, size *deliverySize, lose func()) {
	expiry := time.AfterFunc(time.Until(l.end), lose)
	defer expiry.Stop()
	// A call leaves time for another one, in case its server hangs.
	callEnd := func() time.Time { return time.Now().Add(max(time.Until(l.end)*2/3, time.Second)) }
	if !sleep(ctx, min(slowTime, time.Until(l.end)/4)) {
		return
	}
	m.mu.Lock()
	if len(l.rest) > 0 {
		size.shrink(l.tally)
	}
	m.release(l)
	m.mu.Unlock()
	notify(l.progress)
	due := time.NewTimer(max(time.Until(l.end)/4, renewDelayMin))
	defer due.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-l.progress:
			m.flush(l, callEnd())
			continue
		case <-due.C:
		}
		m.mu.Lock()
		open := offsetsOf(l.batch[max(len(l.batch)-1, 0):])
		m.mu.Unlock()
		if len(open) == 0 {
			return
		}
		renewal := []*pb.Settlement{{DeliveryId: l.id, Offsets: open, Outcome: pb.Outcome_OUTCOME_RENEWED}}
		c, response := m.settleCall(renewal, callEnd())
		if m.try(ctx, c) != nil {
			due.Reset(max(min(time.Until(l.end).Abs()/4, time.Second), renewDelayMin))
			continue
		}
		m.noteCanceled(response.CanceledOffsets)
		if response.LostCount > 0 && !slices.Contains(response.CanceledOffsets, open[0]) {
			lose()
			return
		}
		l.end = c.sent.Add(response.LeaseEndsAfter.AsDuration())
		expiry.Reset(time.Until(l.end))
		due.Reset(max(time.Until(l.end)/4, renewDelayMin))
	}
}

// flush tries once to report the waiting settlements. It is not canceled when the handler returns, because the outcomes
// would then be reported twice.
func (m *member) flush(l *lease, end time.Time) {
	m.mu.Lock()
	m.dropCommitted(l)
	sent := m.waiting
	m.waiting = nil
	m.mu.Unlock()
	if len(sent) == 0 {
		return
	}
	if c, _ := m.settleCall(sent, end); m.try(m.worker.values, c) != nil {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.waiting = append(sent, m.waiting...)
	}
}

// drain reports the waiting settlements, with the retries of receive.
func (m *member) drain() *Error {
	if len(m.waiting) == 0 {
		return nil
	}
	c, response := m.settleCall(m.waiting, time.Time{})
	if err := m.worker.retrier.do(m.worker.ctx, c); err != nil {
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
