package proglog

import (
	"context"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"example.com/proglog/internal/pb"
)

const (
	// entryOverheadBytes is the memory of a pending append besides its encoded record: its entry, Pending and channel.
	entryOverheadBytes = 384
	// outdatedDelay is the wait for a server that still reports the layout that another one has rejected.
	outdatedDelay = 100 * time.Millisecond
	// A partition that has failed gets no records without a key for this time.
	avoidTime = 5 * time.Second
)

type encodedRecord struct {
	bytes   []byte
	options *pb.RecordOptions
}

// key returns the key, which is the first field of the encoding.
func (r encodedRecord) key() []byte {
	number, _, size := protowire.ConsumeTag(r.bytes)
	if size < 0 || number != keyField {
		return nil
	}
	key, _ := protowire.ConsumeBytes(r.bytes[size:])
	return key
}

// deletionField is the number of the field of the message Record that marks a tombstone.
const deletionField = 5

func (r encodedRecord) deletesKey() bool {
	for rest := r.bytes; ; {
		number, _, size := protowire.ConsumeField(rest)
		if size < 0 || number == deletionField {
			return size > 0 && len(r.key()) > 0
		}
		rest = rest[size:]
	}
}

// entry is one pending append.
type entry struct {
	encodedRecord
	// conditional is set for an entry that is a batch of its own.
	conditional *conditional
	owner       owner
	// done is set if middleware awaits the result, and the caller does not.
	done AppendDone
	// index is the position in an AppendAll.
	index     int
	partition int
	deadline  time.Time
	// number is the position among all entries of the appender.
	number uint64
	// isTaken is true while a producer may be sending it.
	isTaken bool
}

type conditional struct {
	nextOffset *uint64
	// The rest belongs to Transact. more holds its records after the first.
	more           []encodedRecord
	unchangedKeys  [][]byte
	unchangedSince *uint64
	topicID        uint64
	// isPlaced is true if the keys that were read have selected the partition, and not the caller.
	isPlaced bool
}

// owner is the call that an entry belongs to. Its methods run under the appender's lock.
type owner interface {
	admitted(*appender, *entry)
	// wants returns false if the entry is no longer to be sent.
	wants(*entry) bool
	// finished must not keep results.
	finished(e *entry, results []Appended, err *Error)
}

func (e *entry) records(yield func(encodedRecord) bool) {
	if yield(e.encodedRecord) && e.conditional != nil {
		slices.Values(e.conditional.more)(yield)
	}
}

// refused tells the middleware of an error that keeps the entry out of the buffer. It returns err, which may be nil.
func (e *entry) refused(err *Error) *Error {
	if err != nil {
		e.done.call(Appended{}, err)
	}
	return err
}

func (e *entry) isWanted() bool { return e.owner.wants(e) }

func (e *entry) isBulk() bool {
	_, ok := e.owner.(*bulk)
	return ok
}

func (e *entry) memoryBytes() int {
	size := 0
	for record := range e.records {
		size += cap(record.bytes) + len(record.options.GetId()) + entryOverheadBytes
	}
	return size
}

// isMovable reports whether any partition can take the entry.
func (e *entry) isMovable() bool {
	return e.partition == anyPartition && e.conditional == nil && len(e.key()) == 0 && e.options.GetId() == ""
}

// appender distributes the appends to a topic over queues, one for each partition. The records of a key stay in order
// because they take one queue. When the topic proves to be replaced, every queue returns its entries, and nothing is
// sent until the new layout is known.
type appender struct {
	client *Client
	topic  string

	mu sync.Mutex
	// layout is nil while it has to be found. Entries then wait in returned, which goes first, and in held.
	layout         *layout
	returned, held []*entry
	isFinding      bool
	queues         map[int]*partitionQueue
	runningQueues  int
	// turn is the partition that takes the records without a key.
	turn       int
	turnLength turnLength
	// memoryBytes covers all entries that have not finished.
	memoryBytes int
	// freed, if not nil, is closed when memoryBytes decreases or the appender is closed.
	freed    chan struct{}
	isClosed bool
	// added and finished count entries.
	added, finished uint64
	flushes         []*flush
}

// flush waits for the entries with a number below end, of which left have not finished.
type flush struct{ end, left uint64 }

func (c *Client) appender(topic string) *appender {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isSealed {
		return nil
	}
	if a := c.appenders[topic]; a != nil {
		return a
	}
	if len(c.appenders) >= appendersMax {
		for name, a := range c.appenders {
			// The appender's lock usually comes first, so this must not wait for it.
			if a.mu.TryLock() {
				if a.memoryBytes == 0 && a.freed == nil {
					a.isClosed = true
					delete(c.appenders, name)
				}
				a.mu.Unlock()
			}
		}
	}
	a := &appender{client: c, topic: topic, turn: rand.N(partitionsMax)}
	c.appenders[topic] = a
	return a
}

// add hands an entry to the topic's appender, which it returns. a is the result of an earlier call, or nil.
func (t *Topic) add(ctx context.Context, a *appender, e *entry) (*appender, *Error) {
	for ; ; a = nil {
		if a == nil {
			if a = t.client.appender(t.name); a == nil {
				return nil, e.refused(closedError())
			}
		}
		if isOpen, err := a.add(ctx, e); isOpen {
			return a, e.refused(err)
		}
	}
}

func (a *appender) add(ctx context.Context, e *entry) (isOpen bool, _ *Error) {
	if ctx.Err() != nil {
		return true, contextError(ctx, false)
	}
	size, limit := e.memoryBytes(), a.client.bufferBytes
	a.mu.Lock()
	defer a.mu.Unlock()
	for a.memoryBytes > 0 && a.memoryBytes+size > limit && !a.isClosed {
		waiting, cancel := context.WithTimeout(ctx, a.client.timeout+a.client.timeout/2)
		isFreed := a.awaitFreed(waiting)
		cancel()
		if ctx.Err() != nil {
			return true, contextError(ctx, false)
		}
		if !isFreed {
			message := "cannot append: the pending appends fill the buffer of " + strconv.Itoa(limit) + " bytes"
			return true, &Error{Code: "resource_exhausted", Message: message, Retryable: true}
		}
	}
	if a.isClosed {
		return false, nil
	}
	a.memoryBytes += size
	e.number = a.added
	a.added++
	e.deadline = time.Now().Add(a.client.timeout)
	e.owner.admitted(a, e)
	if a.layout != nil && a.route(e) != nil {
		// The layout may be outdated, so only a fresh one may reject an entry.
		a.layout = nil
	}
	if a.layout == nil {
		a.held = append(a.held, e)
		a.findLayout()
	}
	return true, nil
}

// awaitFreed releases the lock while it waits.
func (a *appender) awaitFreed(ctx context.Context) bool {
	if a.freed == nil {
		a.freed = make(chan struct{})
	}
	freed := a.freed
	a.mu.Unlock()
	defer a.mu.Lock()
	select {
	case <-freed:
		return true
	case <-ctx.Done():
		return false
	}
}

// flush waits for the entries that are pending now.
func (a *appender) flush(ctx context.Context) *Error {
	a.mu.Lock()
	defer a.mu.Unlock()
	f := &flush{a.added, a.added - a.finished}
	a.flushes = append(a.flushes, f)
	defer func() { a.flushes = slices.DeleteFunc(a.flushes, func(other *flush) bool { return other == f }) }()
	for f.left > 0 {
		if !a.awaitFreed(ctx) {
			return contextError(ctx, true)
		}
	}
	return nil
}

func (a *appender) close() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.isClosed = true
	a.wake()
}

// The methods below require the lock.

func (a *appender) finish(e *entry, results []Appended, err *Error) {
	a.memoryBytes -= e.memoryBytes()
	a.finished++
	for _, f := range a.flushes {
		if e.number < f.end {
			f.left--
		}
	}
	if e.done != nil {
		// Middleware must not run under the lock.
		result := resultAt(results, 0)
		a.client.tasks.start(func() { e.done.call(result, err) })
	}
	e.owner.finished(e, results, err)
	a.wake()
}

func (a *appender) wake() {
	if a.freed != nil {
		close(a.freed)
		a.freed = nil
	}
}

// route passes an entry to its queue, or returns why the layout does not allow it.
func (a *appender) route(e *entry) *Error {
	partition, err := a.place(e)
	if err != nil {
		return err
	}
	q := a.queueOf(partition)
	// A partition that stays down must not fill the buffer that the others need.
	isStuck := q.isDown && len(q.waiting) > 0
	isTight := a.layout.count > 1 && a.memoryBytes > a.client.bufferBytes/2
	if isStuck && isTight && !e.isBulk() {
		a.finish(e, nil, q.named(q.failure.withOutcome(false)))
		return nil
	}
	q.waiting = append(q.waiting, e)
	if !q.isRunning {
		q.isRunning = true
		a.runningQueues++
		a.client.tasks.start(q.run)
	}
	return nil
}

func (a *appender) queueOf(partition int) *partitionQueue {
	q := a.queues[partition]
	if q == nil {
		q = newPartitionQueue(a, partition)
		a.queues[partition] = q
	}
	return q
}

func (a *appender) place(e *entry) (int, *Error) {
	layout := a.layout
	switch {
	case e.partition >= layout.count:
		return 0, layout.missing(a.topic, e.partition)
	case layout.count == 1:
		return 0, nil
	case e.partition != anyPartition:
		return e.partition, a.checkKeys(e)
	case e.conditional != nil:
		return 0, layout.required(a.topic, "append with a condition")
	}
	if partition := partitionOf(e.key(), e.options.GetId(), layout.count); partition != anyPartition {
		return partition, nil
	}
	if a.turnLength.left <= 0 {
		a.turn++
		a.turnLength.begin(layout, time.Now())
	}
	a.turnLength.countRecord()
	for range layout.count {
		if a.turn %= layout.count; a.queues[a.turn].isHealthy() {
			break
		}
		a.turn++
	}
	return a.turn % layout.count, nil
}

// checkKeys finds a key in the wrong partition, for which the server would reject the records of other callers too.
func (a *appender) checkKeys(e *entry) *Error {
	if !a.layout.isByKey {
		return nil
	}
	isPlaced := e.conditional != nil && e.conditional.isPlaced
	if isPlaced && slices.ContainsFunc(e.conditional.unchangedKeys, func(key []byte) bool {
		own := partitionOf(key, "", a.layout.count)
		return own != anyPartition && own != e.partition
	}) {
		return refusal(ReasonWrongPartition, map[string]string{"topic": a.topic},
			"cannot append to topic %q: a split has moved the keys since they were read", a.topic)
	}
	for record := range e.records {
		key := record.key()
		own := partitionOf(key, record.options.GetId(), a.layout.count)
		if own == anyPartition || own == e.partition || len(key) == 0 && !isPlaced {
			continue
		}
		metadata := map[string]string{"topic": a.topic, "partition": strconv.Itoa(e.partition)}
		if isPlaced {
			metadata["otherKey"], metadata["otherPartition"] = string(key), strconv.Itoa(own)
			return refusal(ReasonKeysSpanPartitions, metadata,
				"cannot append to partition %d of topic %q after reading keys of partition %d: "+
					"Transact is atomic only within one partition", own, a.topic, e.partition)
		}
		metadata["key"], metadata["expectedPartition"] = string(key), strconv.Itoa(own)
		return refusal(ReasonWrongPartition, metadata,
			"cannot use key %.100q in partition %d of topic %q: the key belongs to partition %d",
			key, e.partition, a.topic, own)
	}
	return nil
}

// findLayout opens a producer on the topic's own name, which only a topic with one partition accepts. It does nothing
// until all queues have returned their entries.
func (a *appender) findLayout() {
	if a.layout != nil || a.isFinding || a.runningQueues > 0 || len(a.returned)+len(a.held) == 0 {
		return
	}
	a.isFinding = true
	isRepeated := len(a.returned) > 0
	a.held, a.returned = append(a.returned, a.held...), nil
	deadline := a.held[0].deadline
	a.client.tasks.start(func() {
		if isRepeated {
			sleep(a.client.life, outdatedDelay)
		}
		p := newProducer(a.client, a.topic, 0)
		isGivenUp, err := p.retry(deadline, func() *Error { return p.open(deadline) }, func(*Error) bool {
			a.mu.Lock()
			defer a.mu.Unlock()
			return !slices.ContainsFunc(a.held, (*entry).isWanted)
		})
		a.mu.Lock()
		defer a.mu.Unlock()
		entries := a.held
		a.isFinding, a.held, a.queues, a.layout = false, nil, map[int]*partitionQueue{}, layoutOf(err)
		if err == nil {
			a.layout = &layout{count: 1}
			a.queueOf(0).producer = p
		}
		for _, e := range entries {
			if a.layout != nil {
				if err := a.route(e); err != nil {
					a.finish(e, nil, err)
				}
				continue
			}
			hasTimeLeft := isGivenUp || e.deadline.Sub(deadline) > a.client.timeout/deadlineSpread
			if err.Retryable && e.isWanted() && hasTimeLeft {
				a.held = append(a.held, e)
			} else {
				a.finish(e, nil, err.withOutcome(false))
			}
		}
		a.findLayout()
	})
}
