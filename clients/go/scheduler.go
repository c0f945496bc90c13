package proglog

import (
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"example.com/proglog/internal/pb"
)

const (
	refreshTime = 50 * time.Millisecond
	turnTime    = 50 * time.Millisecond
	stallTime   = 500 * time.Millisecond
	// A server counts a worker for 10 seconds after its last call.
	announceTime = 4 * time.Second
	// A partition may lack the group for this long, while it is being created. Then the worker fails.
	missingTimeMax = 30 * time.Second
	// A leader that responds late is taken to be busy, until that has lasted this long.
	busyTimeMax = 2 * time.Second
	// wholeTopic stands in place of a partition for the topic itself, as long as it has no partitions.
	wholeTopic = -1
)

// scheduler is the loop of a worker:
//
//  1. FindReadyPartitions queues a turn for each partition that may have records. It is called when the worker is idle,
//     and otherwise every refreshTime, so that a busy partition does not hide the others.
//  2. A turn waits for the rate limit and for one of the worker's slots. It then receives and works until a Receive is
//     empty, the rate limit is reached, or turnTime has passed and another partition waits.
//  3. A full delivery queues another turn. So one partition can occupy all slots, and several share them in rotation.
//     Two in a row queue two turns, so that a backlog fills n slots in log n round trips.
//  4. A Receive without a response after stallTime gives up its slot, so that a partition without a leader holds up no
//     other.
//
// A topic without partitions needs neither 1 nor 4. Instead, one Receive at a time waits for records, which saves a round
// trip. Either way, an idle worker has one call in flight.
type scheduler struct {
	*worker
	// slots holds a token for each turn that works. Go serves blocked senders in order.
	slots chan struct{}
	idle  chan struct{}
	size  *deliverySize
	turns sync.WaitGroup
	// hasWaiter is true while a Receive waits for records of the whole topic.
	hasWaiter, isPartitioned atomic.Bool

	mu          sync.Mutex
	partitions  map[int]*scheduled
	queuedCount int
}

type scheduled struct {
	// isDouble makes the queued turn queue another one when it begins.
	isQueued, isDouble bool
	// wasFull is true if its last Receive got all the records that it asked for.
	wasFull bool
	// receiving counts its calls of Receive in flight.
	receiving int
	// spare holds the members that are not in use.
	spare       []*member
	memberCount int
}

func runTurns(w *worker, concurrency int) {
	s := &scheduler{
		worker: w, slots: make(chan struct{}, concurrency), idle: make(chan struct{}, 1),
		partitions: map[int]*scheduled{}, size: newDeliverySize(w.batchSize),
	}
	s.queue(wholeTopic, true)
	s.turns.Go(s.announce)
	s.turns.Wait()
}

// announce keeps the worker counted while it waits for its rate limit, and so neither polls nor receives.
func (s *scheduler) announce() {
	t := s.client.transport
	for sleep(s.ctx, announceTime) {
		if s.hasWaiter.Load() || s.isPartitioned.Load() {
			continue
		}
		c := &call{
			method: "GroupService/FindReadyPartitions", end: time.Now().Add(announceTime),
			request:  &pb.FindReadyPartitionsRequest{Topic: s.topic.name, Group: s.name, Member: s.id},
			response: &pb.FindReadyPartitionsResponse{},
		}
		// The calls that get records report any lasting error.
		_ = t.inTurn(s.ctx, c, len(t.urls))
	}
}

func (s *scheduler) poll(layout *layout) {
	w := s.worker
	type outage struct {
		since      time.Time
		isReported bool
	}
	outages := map[uint32]outage{}
	// The first response names the unavailable partitions at once.
	for wait := time.Duration(0); w.ctx.Err() == nil; wait = pollTime {
		var response pb.FindReadyPartitionsResponse
		request := &pb.FindReadyPartitionsRequest{
			Topic: w.topic.name, Group: w.name, Member: w.id, Wait: durationpb.New(wait),
		}
		c := &call{method: "GroupService/FindReadyPartitions", wait: wait, request: request, response: &response}
		err := w.retrier.do(w.ctx, c)
		// A topic that is partitioned by client may have grown.
		if err == nil && layout.isByKey && int(response.PartitionCount) != layout.count {
			err = refusal(ReasonTopicReplaced, map[string]string{"topic": w.topic.name},
				"topic %q was deleted and created again", w.topic.name)
		}
		if err != nil {
			w.fail(err)
			return
		}
		previous := outages
		outages = map[uint32]outage{}
		for _, one := range response.UnavailablePartitions {
			o, ok := previous[one.Partition]
			if !ok {
				o.since = time.Now()
			}
			reason, elapsed := Reason(one.Reason), time.Since(o.since)
			if !o.isReported && (reason != ReasonDeadlineExceeded || elapsed >= busyTimeMax) {
				o.isReported = true
				w.warn("a partition is unavailable", "partition", one.Partition, "error", one.Error)
			}
			// Its own error then ends the work.
			if reason == ReasonGroupNotFound && elapsed >= missingTimeMax {
				s.queue(int(one.Partition), false)
			}
			outages[one.Partition] = o
		}
		for _, partition := range response.ReadyPartitions {
			s.queue(int(partition), false)
		}
		if len(response.ReadyPartitions) > 0 {
			select {
			case <-s.idle:
			case <-time.After(refreshTime):
			case <-w.ctx.Done():
			}
		}
	}
}

// queue adds a turn unless one is waiting. A Receive in flight finds the same records, unless hasMore is true.
func (s *scheduler) queue(partition int, hasMore bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.partitions[partition] == nil {
		s.partitions[partition] = &scheduled{}
	}
	if p := s.partitions[partition]; !p.isQueued && (hasMore || p.receiving == 0) {
		p.isQueued = true
		s.queuedCount++
		s.turns.Go(func() { s.turn(partition, p) })
	}
}

func (s *scheduler) acquire() bool {
	select {
	case s.slots <- struct{}{}:
		return true
	case <-s.ctx.Done():
		return false
	}
}

func (s *scheduler) turn(partition int, p *scheduled) {
	wanted := s.permits.take(s.ctx, s.size.get())
	hasSlot := wanted > 0 && s.acquire()
	if !hasSlot {
		return
	}
	s.mu.Lock()
	isDouble := p.isDouble
	p.isQueued, p.isDouble = false, false
	s.queuedCount--
	if len(p.spare) == 0 {
		p.memberCount++
		p.spare = append(p.spare, s.newMember(partition, p.memberCount))
	}
	m := p.spare[len(p.spare)-1]
	p.spare = p.spare[:len(p.spare)-1]
	s.mu.Unlock()
	if isDouble {
		s.queue(partition, true)
	}

	var err *Error
	for start := time.Now(); wanted > 0 && s.ctx.Err() == nil; wanted = s.permits.tryTake(s.size.get()) {
		var l *lease
		if partition == wholeTopic {
			l, err = s.receiveWhole(m, wanted)
		} else {
			s.noteReceiving(p, 1)
			stall := time.AfterFunc(stallTime, func() { <-s.slots })
			l, err = m.receivePermitted(wanted, 0)
			hasSlot = stall.Stop()
			s.noteReceiving(p, -1)
		}
		if err == nil {
			s.queueNext(partition, p, l != nil && len(l.records) == wanted)
		}
		if l == nil {
			break
		}
		m.work(l, s.size, func() { hasSlot = hasSlot || s.acquire() })
		if !hasSlot || time.Since(start) >= turnTime && s.isOtherQueued(p) {
			break
		}
	}
	if hasSlot {
		<-s.slots
	}
	if err == nil {
		err = m.drain()
	}
	if err != nil {
		s.fail(err)
		m.close()
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	p.spare = append(p.spare, m)
	if s.queuedCount == 0 {
		notify(s.idle)
	}
}

func (s *scheduler) receiveWhole(m *member, wanted int) (*lease, *Error) {
	var wait time.Duration
	if !s.hasWaiter.Swap(true) {
		defer s.hasWaiter.Store(false)
		wait = pollTime
	}
	l, err := m.receivePermitted(wanted, wait)
	layout := layoutOf(err)
	if layout == nil {
		return l, err
	}
	if !s.isPartitioned.Swap(true) {
		s.turns.Go(func() { s.poll(layout) })
	}
	return nil, nil
}

// queueNext queues the turns that the result of a Receive calls for.
func (s *scheduler) queueNext(partition int, p *scheduled, isFull bool) {
	s.mu.Lock()
	p.isDouble, p.wasFull = isFull && p.wasFull, isFull
	s.mu.Unlock()
	if isFull || !s.isPartitioned.Load() && !s.hasWaiter.Load() {
		s.queue(partition, true)
	}
}

func (s *scheduler) noteReceiving(p *scheduled, change int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p.receiving += change
}

func (s *scheduler) isOtherQueued(p *scheduled) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.queuedCount > 1 || s.queuedCount == 1 && !p.isQueued
}
