package proglog

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"example.com/proglog/internal/pb"
)

const (
	batchRecordsMax = 10_000
	batchBytesMax   = 1 << 20
	// roundBatchesMax batches are in flight at once. A server remembers the responses to the last 32.
	roundBatchesMax = 16
	// The deadlines within a round differ by at most the timeout divided by this.
	deadlineSpread = 10
)

// lane makes batches of the entries for one partition: what arrives while a round of batches is in flight forms the
// next round. It has a goroutine only while it has entries.
type lane struct {
	appender  *appender
	layout    *layout
	partition int
	// producer and bulkDeadline belong to the goroutine. The rest is guarded by the appender's lock.
	producer *producer
	// bulkDeadline is one timeout after the last success. The entries of an AppendAll do not expire before it.
	bulkDeadline time.Time
	queue        []*entry
	isRunning    bool
	// recordsMax shrinks after a batch that was too large, and then grows again.
	recordsMax int
	// failure is set from a failed attempt until the next success.
	failure  *Error
	failedAt time.Time
	// isDown is true from a batch whose retries have timed out until the next success.
	isDown bool
}

func newLane(a *appender, partition int) *lane {
	name := a.topic
	if a.layout.count > 1 {
		name = partitionName(name, partition)
	}
	return &lane{
		appender: a, layout: a.layout, partition: partition, recordsMax: batchRecordsMax,
		producer: newProducer(a.client, name, a.layout.topicID),
	}
}

// isHealthy accepts nil, which is a partition that has not been used.
func (l *lane) isHealthy() bool {
	return l == nil || l.failure == nil || !l.isRunning && time.Since(l.failedAt) > avoidTime
}

func (l *lane) named(err *Error) *Error {
	if l.layout.count == 1 {
		return err
	}
	return err.inPartition(l.appender.topic, l.partition)
}

func (l *lane) run() {
	for {
		round := l.take()
		if len(round) == 0 {
			return
		}
		if len(round) > 1 {
			round = l.producer.stream(round, l.acknowledge)
		}
		for at, b := range round {
			if b.deadline.Before(l.bulkDeadline) && slices.ContainsFunc(b.entries, (*entry).isBulk) {
				b.deadline = l.bulkDeadline
			}
			response, err := l.producer.deliver(b, func(err *Error) bool { return l.mayGiveUp(round[at:], err) })
			if err != nil {
				l.refuse(b, round[at+1:], err)
				break
			}
			l.acknowledge(b, response)
		}
	}
}

// take returns the next round. If there is none, the lane has stopped.
func (l *lane) take() (round []*batch) {
	a := l.appender
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.layout != l.layout {
		a.returned, l.queue = append(a.returned, l.queue...), nil
	}
	if a.turn == l.partition {
		a.turn++
	}
	now, count := time.Now(), 0
	var last *batch
	for _, e := range l.queue {
		if e.isBulk() && e.deadline.Before(l.bulkDeadline) {
			e.deadline = l.bulkDeadline
		}
		if !e.isWanted() || now.After(e.deadline) {
			a.finish(e, nil, l.expired())
			count++
			continue
		}
		if last != nil && (e.conditional != nil || last.entries[0].conditional != nil ||
			e.deadline.Sub(round[0].entries[0].deadline).Abs() > a.client.timeout/deadlineSpread) {
			break
		}
		if last == nil || len(last.entries) >= l.recordsMax || last.size+len(e.bytes) > batchBytesMax {
			if len(round) == roundBatchesMax {
				break
			}
			last = &batch{}
			round = append(round, last)
		}
		last.entries, last.size, last.deadline = append(last.entries, e), last.size+len(e.bytes), e.deadline
		e.isTaken = true
		count++
	}
	clear(l.queue[:count])
	l.queue = l.queue[count:]
	if len(round) == 0 {
		l.queue, l.isRunning = nil, false
		a.runningLanes--
		a.findLayout()
	}
	return round
}

// expired is the error of an entry that was not sent in time: that of the batches before it, if they have failed.
func (l *lane) expired() *Error {
	if l.failure != nil {
		return l.named(l.failure.withOutcome(false))
	}
	message := fmt.Sprintf("cannot append: the record was not sent within %v", l.appender.client.timeout)
	return &Error{Code: "deadline_exceeded", Message: message, Retryable: true}
}

func (l *lane) acknowledge(b *batch, response *pb.ProduceResponse) {
	a := l.appender
	a.mu.Lock()
	defer a.mu.Unlock()
	l.failure, l.isDown, l.bulkDeadline = nil, false, time.Now().Add(a.client.timeout)
	l.recordsMax = min(l.recordsMax+l.recordsMax/10+1, batchRecordsMax)
	next := Appended{Partition: l.partition, Offset: int64(response.FirstOffset), Time: time.UnixMicro(response.AppendTimeUnixUs)}
	duplicates, index := response.DuplicateRecords, uint32(0)
	var results []Appended
	for _, e := range b.entries {
		results = results[:0]
		for range e.records {
			result := next
			if len(duplicates) > 0 && duplicates[0].Index == index {
				result.Offset, result.Duplicate, duplicates = int64(duplicates[0].Offset), true, duplicates[1:]
			} else {
				next.Offset++
			}
			results = append(results, result)
			index++
		}
		a.finish(e, results, nil)
	}
}

// mayGiveUp is told of each attempt that is about to be retried. It moves the waiting entries that another partition
// can take. It reports whether the first batch is to be formed anew, because it has such entries or some that are no
// longer wanted. A batch that may have been appended is given up only if no caller waits for the rest of the round.
func (l *lane) mayGiveUp(round []*batch, err *Error) bool {
	a := l.appender
	a.mu.Lock()
	defer a.mu.Unlock()
	l.failure, l.failedAt = err, time.Now()
	isMoving := l.mayMove(err)
	if isMoving {
		l.moveWaiting()
	}
	if round[0].mayBeAppended {
		return !slices.ContainsFunc(round, func(b *batch) bool { return slices.ContainsFunc(b.entries, (*entry).isWanted) })
	}
	return slices.ContainsFunc(round[0].entries, func(e *entry) bool { return isMoving && e.isMovable() || !e.isWanted() })
}

func (l *lane) mayMove(err *Error) bool {
	a := l.appender
	// If no server can be reached, another partition is no better.
	isOwn := err.Code == "deadline_exceeded" || err.Reason != "" && err.isUnavailable()
	if !isOwn || a.layout != l.layout {
		return false
	}
	for other := range l.layout.count {
		if other != l.partition && a.lanes[other].isHealthy() {
			return true
		}
	}
	return false
}

func (l *lane) moveWaiting() {
	queue := l.queue
	l.queue = nil
	for _, e := range queue {
		if !e.isMovable() || l.appender.route(e) != nil {
			l.queue = append(l.queue, e)
		}
	}
}

// refuse handles a batch that has failed. Entries that the error is not about return to the queue.
func (l *lane) refuse(b *batch, later []*batch, err *Error) {
	a := l.appender
	a.mu.Lock()
	defer a.mu.Unlock()
	var failed, again []*entry
	first := b.entries[0]
	isTransaction := first.conditional != nil && first.conditional.topicID != 0
	wrong, notNumber := strconv.Atoi(err.Metadata["recordNumber"])
	switch {
	case err.MayBeDone:
		failed = b.entries
	case b.isGivenUp:
		again = b.entries
	case err.Reason.outdatesLayout() && !(isTransaction && err.Reason == ReasonTopicReplaced):
		if again = b.entries; a.layout == l.layout {
			a.layout = nil
		}
	case len(b.entries) > 1 && notNumber == nil && wrong >= 0 && wrong < len(b.entries):
		failed, again = b.entries[wrong:wrong+1], slices.Concat(b.entries[:wrong], b.entries[wrong+1:])
	case len(b.entries) > 1 && err.Reason.needsSmallerBatch():
		again, l.recordsMax = b.entries, (len(b.entries)+1)/2
	default:
		failed = b.entries
	}
	if err.Retryable {
		l.failure, l.failedAt = err, time.Now()
		l.isDown = l.isDown || !b.isGivenUp
	}
	for _, next := range later {
		// A batch can have been appended only if the one before it was.
		if next.mayBeAppended && err.MayBeDone {
			failed = slices.Concat(failed, next.entries)
		} else {
			again = append(slices.Clip(again), next.entries...)
		}
	}
	named := l.named(err)
	for _, e := range failed {
		a.finish(e, nil, named)
	}
	for _, e := range again {
		e.isTaken = false
	}
	l.queue = slices.Concat(again, l.queue)
	if b.isGivenUp && l.mayMove(err) {
		l.moveWaiting()
	}
}
