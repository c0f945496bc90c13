package proglog

import (
	"context"
	"fmt"
	"iter"
	"math"
	"sync"
	"time"
)

// Appended describes an acknowledged record.
type Appended struct {
	// Partition is 0 if the topic is not partitioned.
	Partition int
	Offset    int64
	Time      time.Time
	// Duplicate is true if nothing was appended because the record repeats an ID. Offset is then that of the first
	// record with this ID, and Time may belong to another record.
	Duplicate bool
}

// AppendOption is a condition of an append.
type AppendOption struct{ nextOffset int64 }

// IfNextOffset appends the record only if it would get this offset. Otherwise the append fails with
// [ReasonOffsetMismatch]. A partitioned topic needs [Topic.Partition] for it.
func IfNextOffset(offset int64) AppendOption { return AppendOption{offset} }

// Append appends a record and waits until the server has acknowledged it. Concurrent appends are batched. A failed call
// is retried until the client's timeout, and retries never create a duplicate. After an error, [Error.MayBeDone] tells
// whether the record may have been appended.
func (t *Topic) Append(ctx context.Context, record Record, options ...AppendOption) (Appended, error) {
	e, done, err := t.newEntry(ctx, record, options)
	if err != nil {
		return Appended{}, err
	}
	results, err := t.appendEntry(ctx, e)
	done.call(resultAt(results, 0), err)
	return resultAt(results, 0), err.orNil()
}

// resultAt accepts the results of a failed append, which has none.
func resultAt(results []Appended, index int) Appended {
	if len(results) == 0 {
		return Appended{}
	}
	return results[index]
}

// AppendAsync is like [Topic.Append], but returns as soon as the record is in the topic's buffer. It waits only while
// that is full, and ctx limits only that wait. The records of one goroutine keep their order within each key.
//
// If the append then fails, [Pending.Wait] returns the error, or else [Client.Flush] or [Client.Close] does. A failure
// does not stop later appends.
func (t *Topic) AppendAsync(ctx context.Context, record Record, options ...AppendOption) (*Pending, error) {
	e, done, err := t.newEntry(ctx, record, options)
	if err != nil {
		return nil, err
	}
	e.done = done
	p, err := t.enqueue(ctx, e, true)
	return p, err.orNil()
}

func (t *Topic) newEntry(ctx context.Context, record Record, options []AppendOption) (*entry, AppendDone, *Error) {
	if t.err != nil {
		return nil, nil, t.err
	}
	var condition *conditional
	for _, option := range options {
		if option.nextOffset < 0 || option.nextOffset >= numberLimit {
			return nil, nil, invalid("cannot use %d as the next offset", option.nextOffset)
		}
		condition = &conditional{nextOffset: new(uint64(option.nextOffset))}
	}
	encoded, done, err := t.prepare(ctx, record)
	if err != nil {
		return nil, nil, err
	}
	return &entry{encodedRecord: encoded, partition: t.partition, conditional: condition}, done, nil
}

func (t *Topic) appendEntry(ctx context.Context, e *entry) ([]Appended, *Error) {
	p, err := t.enqueue(ctx, e, false)
	if err != nil {
		return nil, err
	}
	if err := p.await(ctx); err != nil {
		return nil, err
	}
	return p.results, nil
}

func (t *Topic) enqueue(ctx context.Context, e *entry, isAsync bool) (*Pending, *Error) {
	p := &Pending{client: t.client, entry: e, isAsync: isAsync, done: make(chan struct{})}
	e.owner = p
	if _, err := t.add(ctx, nil, e); err != nil {
		return nil, err
	}
	return p, nil
}

// Pending is an append in progress.
type Pending struct {
	client   *Client
	entry    *entry
	appender *appender
	isAsync  bool
	done     chan struct{}
	results  []Appended
	// one is the memory of results, except in Transact.
	one [1]Appended
	err *Error
	// isAbandoned is guarded by the appender's lock, and counted by the client's.
	isAbandoned bool
	counted     *failures
}

// Done returns a channel that is closed when the append has succeeded or failed.
func (p *Pending) Done() <-chan struct{} { return p.done }

// Wait returns the result of the append. If ctx ends first, the append continues.
func (p *Pending) Wait(ctx context.Context) (Appended, error) {
	select {
	case <-p.done:
	case <-ctx.Done():
	}
	if !isClosed(p.done) {
		return Appended{}, contextError(ctx, true)
	}
	if p.err == nil {
		return p.results[0], nil
	}
	p.client.mu.Lock()
	defer p.client.mu.Unlock()
	if p.counted != nil {
		p.counted.count--
		p.counted = nil
	}
	return Appended{}, p.err
}

func isClosed(done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	default:
		return false
	}
}

// await waits for the result, and withdraws the append if ctx ends first.
func (p *Pending) await(ctx context.Context) *Error {
	select {
	case <-p.done:
		return p.err
	case <-ctx.Done():
	}
	p.appender.mu.Lock()
	defer p.appender.mu.Unlock()
	if isClosed(p.done) {
		return p.err
	}
	p.isAbandoned = true
	return contextError(ctx, p.entry.isTaken)
}

func (p *Pending) admitted(a *appender, _ *entry) { p.appender = a }

func (p *Pending) wants(*entry) bool { return !p.isAbandoned }

func (p *Pending) finished(_ *entry, results []Appended, err *Error) {
	p.entry, p.results, p.err = nil, append(p.one[:0], results...), err
	if err != nil && p.isAsync {
		p.client.mu.Lock()
		p.counted = p.client.countUnseen(err)
		p.client.mu.Unlock()
	}
	close(p.done)
}

// failures counts the failed appends that have the same code, reason and outcome.
type failures struct {
	count   int
	example *Error
}

// countUnseen requires the lock.
func (c *Client) countUnseen(err *Error) *failures {
	for _, f := range c.unseen {
		if f.example.Code == err.Code && f.example.Reason == err.Reason && f.example.MayBeDone == err.MayBeDone {
			if f.count++; f.count == 1 {
				f.example = err
			}
			return f
		}
	}
	f := &failures{1, err}
	c.unseen = append(c.unseen, f)
	return f
}

func (c *Client) takeUnseen() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	var err *Error
	count := 0
	for _, f := range c.unseen {
		if count += f.count; f.count > 0 {
			err = f.example.withOutcome(f.example.MayBeDone || err != nil && err.MayBeDone)
		}
	}
	c.unseen = nil
	if err == nil {
		return nil
	}
	err.Message = fmt.Sprintf("%d of the asynchronous appends failed, for example: %s", count, err.Message)
	return err
}

// AppendedAll is the result of [Topic.AppendAll].
type AppendedAll struct {
	// Count is the number of records that were appended, and Duplicates the number that were not because they repeat
	// an ID. After an error, their sum is the number of records, counted from the first, that need not be sent again.
	Count, Duplicates int
}

// AppendAll appends records in order, and takes them from the iterator as fast as the server stores them. A partitioned
// topic keeps the order within each key. The client's timeout starts again with each acknowledged batch.
//
// The call is not atomic. It stops at the first failure, and the result then tells how far it got. If later records may
// have been appended too, as can happen in a partitioned topic, the error has [Error.MayBeDone].
func (t *Topic) AppendAll(ctx context.Context, records iter.Seq[Record]) (AppendedAll, error) {
	if records == nil {
		return AppendedAll{}, invalid("the iterator is nil")
	}
	if t.err != nil {
		return AppendedAll{}, t.err
	}
	b := &bulk{ctx: ctx, failedAt: noFailure, changed: make(chan struct{}, 1), ahead: map[int]bool{}}
	var a *appender
	index := 0
	for record := range records {
		e, done, err := t.newEntry(ctx, record, nil)
		if err == nil {
			e.owner, e.index, e.done = b, index, done
			a, err = t.add(ctx, a, e)
		}
		if !b.mayContinue(index, err) {
			break
		}
		index++
	}
	return b.finish()
}

const (
	noFailure = math.MaxInt
	// AppendAll waits for a slow partition once the others have acknowledged this many later records.
	aheadMax = 1 << 19
)

// bulk collects the results of one AppendAll.
type bulk struct {
	ctx context.Context
	// changed is signaled when an entry finishes.
	changed chan struct{}

	mu sync.Mutex
	// result covers the records before the first one that is not acknowledged. ahead holds the later ones that are,
	// and whether each is a duplicate.
	result AppendedAll
	ahead  map[int]bool
	open   int
	// failedAt is the index of the first record that has failed. No later record is sent.
	failedAt  int
	err       *Error
	mayBeDone bool
}

func (b *bulk) mayContinue(index int, err *Error) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if err != nil {
		b.fail(index, err)
	}
	for len(b.ahead) >= aheadMax && b.err == nil && b.awaitChange() {
	}
	return b.err == nil
}

// awaitChange releases the lock while it waits. If the context has ended, it fails the call and returns false.
func (b *bulk) awaitChange() bool {
	if b.ctx.Err() != nil {
		b.fail(-1, contextError(b.ctx, true))
		return false
	}
	b.mu.Unlock()
	defer b.mu.Lock()
	select {
	case <-b.changed:
	case <-b.ctx.Done():
	}
	return true
}

func (b *bulk) fail(index int, err *Error) {
	b.mayBeDone = b.mayBeDone || err.MayBeDone
	if index < b.failedAt {
		b.failedAt, b.err = index, err
	}
}

func (b *bulk) admitted(*appender, *entry) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.open++
}

func (b *bulk) wants(e *entry) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return e.index < b.failedAt
}

func (b *bulk) finished(e *entry, results []Appended, err *Error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case err != nil:
		b.fail(e.index, err)
	case e.index > b.result.Count+b.result.Duplicates:
		b.ahead[e.index] = results[0].Duplicate
	default:
		for isDuplicate, ok := results[0].Duplicate, true; ok; {
			if isDuplicate {
				b.result.Duplicates++
			} else {
				b.result.Count++
			}
			next := b.result.Count + b.result.Duplicates
			isDuplicate, ok = b.ahead[next]
			delete(b.ahead, next)
		}
	}
	b.open--
	notify(b.changed)
}

func (b *bulk) finish() (AppendedAll, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for b.open > 0 && b.awaitChange() {
	}
	if b.err == nil {
		return b.result, nil
	}
	return b.result, b.err.withOutcome(b.mayBeDone || len(b.ahead) > 0)
}

// notify signals a channel of capacity 1 without blocking.
func notify(signal chan struct{}) {
	select {
	case signal <- struct{}{}:
	default:
	}
}
