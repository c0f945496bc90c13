package proglog

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"runtime/debug"
	"strconv"
	"sync"
	"time"
)

const (
	concurrencyMax = 1000
	// The server rejects a longer delay, and with it the member's whole call.
	retryAfterMax = 7 * 24 * time.Hour
)

// Group is a handle to a consumer group: workers that share the records of a topic.
type Group struct {
	topic *Topic
	name  string
}

// Group returns a handle without sending a request.
func (t *Topic) Group(name string) *Group { return &Group{t, name} }

// Name returns the name of the group.
func (g *Group) Name() string { return g.name }

func (g *Group) check() *Error {
	if g.name == "" {
		return invalid("the name of the consumer group is empty")
	}
	return g.topic.checkWhole()
}

// Delivery is a record that a consumer group has delivered.
type Delivery struct {
	*StoredRecord
	// Attempt is the number of this attempt to process the record, starting at 1.
	Attempt int
}

// IdempotencyKey identifies the record. It is the same on every attempt, and differs for every other record of any
// partition or topic. Store it with the result of the work, so that a repeated delivery has no effect.
func (d Delivery) IdempotencyKey() string {
	return fmt.Sprintf("%s:%d:%d", d.source, d.Offset, d.Time.UnixMicro())
}

// Handler processes one record. Returning nil acknowledges it. After an error or a panic, the record is retried after a
// delay, and dead-lettered after the last attempt. See also [RetryAfter] and [DeadLetter].
//
// ctx has the values of the context of [Group.Run], but does not end with it. It ends with the cause [ErrLeaseLost]
// when another member may have received the record, for example after a long network outage. The handler should then
// stop.
type Handler func(ctx context.Context, delivery Delivery) error

type retryAfter time.Duration

func (r retryAfter) Error() string { return "retry after " + time.Duration(r).String() }

// RetryAfter returns an error with which a handler asks for its record to be delivered again after delay, which can be
// up to 7 days, without using an attempt. Later records with the same key wait for it.
func RetryAfter(delay time.Duration) error {
	if delay < 0 || delay > retryAfterMax {
		return invalid("cannot retry after %v: expected 0 to 7 days", delay)
	}
	return retryAfter(delay)
}

type deadLetter struct{ error }

func (d deadLetter) Unwrap() error { return d.error }

// DeadLetter wraps an error that a retry would not cure. A handler that returns it dead-letters its record at once.
func DeadLetter(cause error) error {
	if cause == nil {
		cause = errors.New("the handler rejected the record")
	}
	return deadLetter{cause}
}

// RunOptions configures [Group.Run].
type RunOptions struct {
	// Concurrency is the maximum number of records to process at once, up to 1,000. The default is 1.
	Concurrency int
	// CreateAt creates the group at this position if it does not exist. Without it, the group must exist.
	CreateAt *Position
}

// worker is the state of one Run.
type worker struct {
	*Group
	client *Client
	handle Handler
	// ctx ends when the worker stops receiving. values lasts as long as the client, and is the parent of the handlers.
	ctx, values context.Context
	stop        func()
	id          string

	mu  sync.Mutex
	err *Error
}

// Run calls handle for the records of the group. Each record is processed at least once, and the records of a key are
// processed one at a time, in order. Leases are renewed while handlers run, and lost connections are retried.
//
// When ctx ends or the client is closed, Run waits for the handlers in progress, reports their outcomes, releases the
// other records, and returns nil. It returns an error if its first request reaches no server, or an error is final.
func (g *Group) Run(ctx context.Context, handle Handler, options RunOptions) error {
	c := g.topic.client
	concurrency := cmp.Or(options.Concurrency, 1)
	switch {
	case g.check() != nil:
		return g.check()
	case handle == nil:
		return invalid("the handler is nil")
	case concurrency < 1 || concurrency > concurrencyMax:
		return invalid("cannot use %d as the concurrency: expected 1 to %d", concurrency, concurrencyMax)
	}
	c.mu.Lock()
	if c.stopping.Err() != nil {
		c.mu.Unlock()
		return closedError()
	}
	c.workers.Add(1)
	c.mu.Unlock()
	defer c.workers.Done()

	ctx, done := until(ctx, c.stopping)
	defer done()
	values, done := until(context.WithoutCancel(ctx), c.life)
	defer done()
	if options.CreateAt != nil {
		_, err := g.create(ctx, c.retrier(true), *options.CreateAt, GroupSettings{})
		if err != nil && err.Reason != ReasonGroupExists && ctx.Err() == nil {
			return err
		}
	}
	newWorker := func() *worker {
		w := &worker{Group: g, client: c, handle: handle, values: values, id: rand.Text()}
		w.ctx, w.stop = context.WithCancel(ctx)
		return w
	}
	// The server shares the records among the members, and gives those of a key to one member at a time.
	w := newWorker()
	defer w.stop()
	var members sync.WaitGroup
	for number := range concurrency {
		members.Go(func() { w.runMember(w.newMember(g.topic.name, 0, number)) })
	}
	members.Wait()
	if layout := layoutOf(w.err); layout != nil {
		w = newWorker()
		defer w.stop()
		runPartitions(w, layout.count, concurrency)
	}
	return w.err.orNil()
}

// fail stops the worker. An error that results from stopping does not count.
func (w *worker) fail(err *Error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.ctx.Err() == nil {
		w.err = err
	}
	w.stop()
}

func (w *worker) warn(message string, args ...any) {
	w.client.logger.Warn("proglog: "+message, append([]any{"topic", w.topic.name, "group", w.name}, args...)...)
}

func (w *worker) newMember(topic string, partition, number int) *member {
	return &member{
		worker: w, topic: topic, partition: partition, id: w.id + "-" + strconv.Itoa(number),
		retrier: w.client.retrier(true),
	}
}

func (w *worker) runMember(m *member) {
	defer m.close()
	var size deliverySize
	for w.ctx.Err() == nil {
		l, err := m.receive(size.get(), pollTime)
		if err != nil {
			w.fail(err)
		} else if l != nil {
			m.work(l, &size, nil)
		}
	}
}

// attempt runs the handler in a goroutine of its own, so that neither a panic nor runtime.Goexit ends the member.
func (w *worker) attempt(ctx context.Context, delivery Delivery) (result outcome) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		hasReturned := false
		defer func() {
			if !hasReturned {
				value := recover()
				result = outcomeOf(fmt.Errorf("panic: %v", value))
				w.warn("the handler panicked", "partition", delivery.Partition, "offset", delivery.Offset,
					"panic", value, "stack", string(debug.Stack()))
			}
		}()
		result = outcomeOf(w.handle(ctx, delivery))
		hasReturned = true
	}()
	<-done
	return result
}
