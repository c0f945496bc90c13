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

// partitionQueue makes batches of the entries for one partition: what arrives while a round of batches is in flight
// forms the next round. It has a goroutine only while it has entries.
type partitionQueue struct {
	appender  *appender
	layout    *layout
	partition int
	// producer and bulkDeadline belong to the goroutine. The rest is guarded by the appender's lock.
	producer *producer
	// bulkDeadline is one timeout after the last success. The entries of an AppendAll do not expire before it.
	bulkDeadline time.Time
	waiting      []*entry
	isRunning    bool
	// recordsMax shrinks after a batch that was too large, and then grows again.
	recordsMax int
	// failure is set from a failed attempt until the next success.
	failure  *Error
	failedAt time.Time
	// isDown is true from a batch whose retries have timed out until the next success.
	isDown bool
}

func newPartitionQueue(a *appender, partition int) *partitionQueue {
	name := a.topic
	if a.layout.count > 1 {
		name = partitionName(name, partition)
	}
	return &partitionQueue{
		appender: a, layout: a.layout, partition: partition, recordsMax: batchRecordsMax,
		producer: newProducer(a.client, name, a.layout.topicID),
	}
}

// isHealthy accepts nil, which is a partition that has not been used.
func (q *partitionQueue) isHealthy() bool {
	return q == nil || q.failure == nil || !q.isRunning && time.Since(q.failedAt) > avoidTime
}

func (q *partitionQueue) named(err *Error) *Error {
	if q.layout.count == 1 {
		return err
	}
	return err.inPartition(q.appender.topic, q.partition)
}

func (q *partitionQueue) run() {
	for {
		round := q.take()
		if len(round) == 0 {
			return
		}
		if len(round) > 1 {
			round = q.producer.stream(round, q.acknowledge)
		}
		for at, b := range round {
			if b.deadline.Before(q.bulkDeadline) && slices.ContainsFunc(b.entries, (*entry).isBulk) {
				b.deadline = q.bulkDeadline
			}
			response, err := q.producer.deliver(b, func(err *Error) bool { return q.mayGiveUp(round[at:], err) })
			if err != nil {
				q.refuse(b, round[at+1:], err)
				break
			}
			q.acknowledge(b, response)
		}
	}
}

// take returns the next round. If there is none, the queue has stopped.
func (q *partitionQueue) take() (round []*batch) {
	a := q.appender
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.layout != q.layout {
		a.returned, q.waiting = append(a.returned, q.waiting...), nil
	}
	if a.turn == q.partition {
		a.turnLength.left = 0
	}
	now, count := time.Now(), 0
	var last *batch
	for _, e := range q.waiting {
		if e.isBulk() && e.deadline.Before(q.bulkDeadline) {
			e.deadline = q.bulkDeadline
		}
		if !e.isWanted() || now.After(e.deadline) {
			a.finish(e, nil, q.expired())
			count++
			continue
		}
		if last != nil {
			isConditional := e.conditional != nil || last.entries[0].conditional != nil
			isApart := e.deadline.Sub(round[0].entries[0].deadline).Abs() > a.client.timeout/deadlineSpread
			if isConditional || isApart {
				break
			}
		}
		reach := q.reachOf(e)
		isFull := last == nil || len(last.entries) >= q.recordsMax || last.size+len(e.bytes) > batchBytesMax
		if isFull || last.reach|reach == ownPartition|allPartitions {
			if len(round) == roundBatchesMax {
				break
			}
			last = &batch{}
			round = append(round, last)
		}
		last.entries, last.size, last.deadline = append(last.entries, e), last.size+len(e.bytes), e.deadline
		last.reach |= reach
		e.isTaken = true
		count++
	}
	clear(q.waiting[:count])
	q.waiting = q.waiting[count:]
	if len(round) == 0 {
		q.waiting, q.isRunning = nil, false
		a.runningQueues--
		a.findLayout()
	}
	return round
}

// recordReach tells where tombstones and record IDs apply in a topic that is partitioned by client (ADR 105). That is
// the same for a whole batch, so a batch must not have both kinds.
type recordReach uint8

const (
	ownPartition recordReach = 1 << iota
	allPartitions
)

// reachOf returns 0 unless the entry is such a tombstone, or has such an ID.
func (q *partitionQueue) reachOf(e *entry) recordReach {
	switch {
	case q.layout.isByKey || q.layout.count == 1 || e.options.GetId() == "" && !e.deletesKey():
		return 0
	case e.partition == anyPartition:
		return allPartitions
	}
	return ownPartition
}

// expired is the error of an entry that was not sent in time: that of the batches before it, if they have failed.
func (q *partitionQueue) expired() *Error {
	if q.failure != nil {
		return q.named(q.failure.withOutcome(false))
	}
	message := fmt.Sprintf("cannot append: the record was not sent within %v", q.appender.client.timeout)
	return &Error{Code: "deadline_exceeded", Message: message, Retryable: true}
}

func (q *partitionQueue) acknowledge(b *batch, response *pb.ProduceResponse) {
	a := q.appender
	a.mu.Lock()
	defer a.mu.Unlock()
	q.failure, q.isDown, q.bulkDeadline = nil, false, time.Now().Add(a.client.timeout)
	q.recordsMax = min(q.recordsMax+q.recordsMax/10+1, batchRecordsMax)
	q.layout.hasLimitedGroup = response.GetHasLimitedGroup()
	next := Appended{
		Partition: q.partition, Offset: int64(response.FirstOffset), Time: time.UnixMicro(response.AppendTimeUnixUs),
	}
	duplicates, index := response.DuplicateRecords, uint32(0)
	var results []Appended
	for _, e := range b.entries {
		results = results[:0]
		for range e.records {
			result := next
			if len(duplicates) > 0 && duplicates[0].Index == index {
				result.Offset, result.Duplicate, duplicates = int64(duplicates[0].Offset), true, duplicates[1:]
				// The original may be in the partition that its key had before the topic grew.
				if int(index) < len(response.Records) {
					result.Partition = int(response.Records[index].GetPartition())
				}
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
// can take. It reports whether the first batch is to be formed again, because it has such entries or some that are no
// longer wanted. A batch that may have been appended is given up only if no caller waits for the rest of the round.
func (q *partitionQueue) mayGiveUp(round []*batch, err *Error) bool {
	a := q.appender
	a.mu.Lock()
	defer a.mu.Unlock()
	q.failure, q.failedAt = err, time.Now()
	isMoving := q.mayMove(err)
	if isMoving {
		q.moveWaiting()
	}
	if round[0].mayBeAppended {
		isWanted := func(b *batch) bool { return slices.ContainsFunc(b.entries, (*entry).isWanted) }
		return !slices.ContainsFunc(round, isWanted)
	}
	leavesBatch := func(e *entry) bool { return isMoving && e.isMovable() || !e.isWanted() }
	return slices.ContainsFunc(round[0].entries, leavesBatch)
}

func (q *partitionQueue) mayMove(err *Error) bool {
	a := q.appender
	// If no server can be reached, another partition is no better.
	isOwn := err.Code == "deadline_exceeded" || err.Reason != "" && err.isUnavailable()
	if !isOwn || a.layout != q.layout {
		return false
	}
	for other := range q.layout.count {
		if other != q.partition && a.queues[other].isHealthy() {
			return true
		}
	}
	return false
}

func (q *partitionQueue) moveWaiting() {
	waiting := q.waiting
	q.waiting = nil
	for _, e := range waiting {
		if !e.isMovable() || q.appender.route(e) != nil {
			q.waiting = append(q.waiting, e)
		}
	}
}

// refuse handles a batch that has failed. Entries that the error is not about return to the queue.
func (q *partitionQueue) refuse(b *batch, later []*batch, err *Error) {
	a := q.appender
	a.mu.Lock()
	defer a.mu.Unlock()
	var failed, again []*entry
	first := b.entries[0]
	isTransact := first.conditional != nil && first.conditional.topicID != 0
	wrong, notNumber := strconv.Atoi(err.Metadata["recordNumber"])
	namesRecord := notNumber == nil && wrong >= 0 && wrong < len(b.entries)
	switch {
	case err.MayBeDone:
		failed = b.entries
	case b.isGivenUp:
		again = b.entries
	// Transact sends the partition's own ID, so only its keys reveal a split.
	case err.Reason.outdatesLayout() && !(isTransact && err.Reason == ReasonTopicReplaced),
		isTransact && err.Reason == ReasonWrongPartition && err.Metadata["partitionCount"] != strconv.Itoa(q.layout.count):
		if again = b.entries; a.layout == q.layout {
			a.layout = nil
		}
	case len(b.entries) > 1 && namesRecord:
		failed, again = b.entries[wrong:wrong+1], slices.Concat(b.entries[:wrong], b.entries[wrong+1:])
	case len(b.entries) > 1 && err.Reason.needsSmallerBatch():
		again, q.recordsMax = b.entries, (len(b.entries)+1)/2
	default:
		failed = b.entries
	}
	if err.Retryable {
		q.failure, q.failedAt = err, time.Now()
		q.isDown = q.isDown || !b.isGivenUp
	}
	for _, next := range later {
		// A batch can have been appended only if the one before it was.
		if next.mayBeAppended && err.MayBeDone {
			failed = slices.Concat(failed, next.entries)
		} else {
			again = append(slices.Clip(again), next.entries...)
		}
	}
	named := q.named(err)
	for _, e := range failed {
		a.finish(e, nil, named)
	}
	for _, e := range again {
		e.isTaken = false
	}
	q.waiting = slices.Concat(again, q.waiting)
	if b.isGivenUp && q.mayMove(err) {
		q.moveWaiting()
	}
}
