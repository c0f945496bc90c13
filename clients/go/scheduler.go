package proglog

import (
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"example.com/proglog/internal/pb"
)

const (
	refreshTime = 50 * time.Millisecond
	turnTime    = 50 * time.Millisecond
	stallTime   = 500 * time.Millisecond
	// A partition may lack the group for this long, while it is being created. Then the worker fails.
	missingTimeMax = 30 * time.Second
	// A leader that responds late is taken to be busy, until that has lasted this long.
	busyTimeMax = 2 * time.Second
)

// scheduler lets a worker take part in a consumer group of a partitioned topic:
//
//  1. FindReadyPartitions queues a turn for each partition that may have records. It is called when the worker is idle,
//     and otherwise every refreshTime, so that a busy partition does not hide the others.
//  2. A turn waits for the rate limit and for one of the worker's slots. It then receives and works until a Receive is
//     empty, the rate limit is reached, or turnTime has passed and another partition waits.
//  3. A full delivery queues another turn. So one partition can occupy all slots, and several share them in rotation.
//  4. A Receive without a response after stallTime gives up its slot, so that a partition without a leader holds up no
//     other.
type scheduler struct {
	*worker
	// slots holds a token for each turn that works. Go serves blocked senders in order.
	slots chan struct{}
	idle  chan struct{}
	size  *deliverySize
	turns sync.WaitGroup

	mu          sync.Mutex
	partitions  map[int]*scheduled
	queuedCount int
}

type scheduled struct {
	isQueued bool
	// receiving counts its calls of Receive in flight.
	receiving int
	// spare holds the members that are not in use.
	spare       []*member
	memberCount int
}

func runPartitions(w *worker, layout *layout, concurrency int) {
	s := &scheduler{
		worker: w, slots: make(chan struct{}, concurrency), idle: make(chan struct{}, 1),
		partitions: map[int]*scheduled{}, size: newDeliverySize(w.batchSize),
	}
	defer s.turns.Wait()
	type outage struct {
		since      time.Time
		isReported bool
	}
	outages := map[uint32]outage{}
	// The first response names the unavailable partitions at once.
	for wait := time.Duration(0); w.ctx.Err() == nil; wait = pollTime {
		var response pb.FindReadyPartitionsResponse
		request := &pb.FindReadyPartitionsRequest{Topic: w.topic.name, Group: w.name, Wait: durationpb.New(wait)}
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
	p.isQueued = false
	s.queuedCount--
	if len(p.spare) == 0 {
		p.memberCount++
		p.spare = append(p.spare, s.newMember(partitionName(s.topic.name, partition), partition, p.memberCount))
	}
	m := p.spare[len(p.spare)-1]
	p.spare = p.spare[:len(p.spare)-1]
	s.mu.Unlock()

	var err *Error
	for start := time.Now(); wanted > 0 && s.ctx.Err() == nil; wanted = s.permits.tryTake(s.size.get()) {
		var l *lease
		s.noteReceiving(p, 1)
		stall := time.AfterFunc(stallTime, func() { <-s.slots })
		l, err = m.receivePermitted(wanted, 0)
		hasSlot = stall.Stop()
		s.noteReceiving(p, -1)
		if l == nil {
			break
		}
		if len(l.records) == wanted {
			s.queue(partition, true)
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
