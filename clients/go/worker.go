package proglog

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	concurrencyMax = 1000
	batchSizeMax   = 1000
	// hostLengthMax keeps the ID of a member within 64 characters.
	hostLengthMax = 32
)

// Group is a handle to a consumer group: workers that share the records of a topic.
type Group struct {
	topic *Topic
	name  string
}

// Group returns a handle without sending a request. To create the group, use [Client.CreateQueue].
func (t *Topic) Group(name string) *Group { return &Group{t, name} }

// Name returns the name of the group.
func (g *Group) Name() string { return g.name }

func (g *Group) check() *Error {
	if g.name == "" {
		return invalid("the name of the consumer group is empty")
	}
	return g.topic.checkWhole()
}

// RunOptions configures [Group.Run] and [Group.RunBatch].
type RunOptions struct {
	// Concurrency is the maximum number of handlers that run at once, up to 1,000. The default is 1.
	Concurrency int
	// CreateAt creates the group at this position if it does not exist. Without it, the group must exist.
	CreateAt *Position
	// TimeLimit ends the context of a handler that has run this long, and fails its attempt. A handler that has not
	// returned 5 seconds later is abandoned: it may then overlap with the retry and with later records of its key. The
	// default is no limit.
	TimeLimit time.Duration
	// RateLimit limits how many records all handlers of this worker begin. The default is no limit.
	RateLimit RateLimit
	// ShutdownTimeout limits the wait for the handlers in progress when the worker stops. They are then canceled, and
	// their records are released without using an attempt, as by [Client.Shutdown]. The default is no limit.
	ShutdownTimeout time.Duration
}

// worker is the state of one Run.
type worker struct {
	*Group
	client *Client
	handle BatchHandler
	// retrier is shared, so that all members outlast an outage once one of them has reached a server.
	retrier *retrier
	// batchSize is 0 if the handler takes single records.
	batchSize int
	timeLimit time.Duration
	permits   *permits
	// ctx ends when the worker stops receiving. values lasts as long as the client, and is the parent of the handlers.
	// handling ends at the deadline of a shutdown.
	ctx, values, handling context.Context
	stop                  func()
	// The members of the whole topic have other IDs, because partition 0 inherits their sequence numbers.
	id, wholeID string
	isAnswered  atomic.Bool
	// stops holds the names of the partitions in which the group has stopped at its limit of dead letters.
	stops sync.Map
	// leases maps each lease that is being worked on to its member.
	leases sync.Map

	mu  sync.Mutex
	err *Error
	// conflicts is the backoff of transactions, and unpausedCount the number of handlers that do not wait for it.
	conflicts     backoff
	unpausedCount int
	unknownLogged time.Time
}

// Run calls handle for the records of the group. Each record is processed at least once, and the records of a key are
// processed one at a time, in order. Leases are renewed while handlers run, and lost connections are retried.
//
// When ctx ends or the client is closed, Run waits for the handlers in progress, reports their outcomes, releases the
// other records, and returns nil. It returns an error if its first request reaches no server, or an error is final.
func (g *Group) Run(ctx context.Context, handle Handler, options RunOptions) error {
	if handle == nil {
		return invalid("the handler is nil")
	}
	return g.run(ctx, 0, func(ctx context.Context, one []Delivery) error { return handle(ctx, one[0]) }, options)
}

// RunBatch is like [Group.Run], but passes up to size records, at most 1,000, to each call of handle. It does not wait
// for a batch to fill.
func (g *Group) RunBatch(ctx context.Context, size int, handle BatchHandler, options RunOptions) error {
	if handle == nil {
		return invalid("the handler is nil")
	}
	if size < 1 || size > batchSizeMax {
		return invalid("cannot use %d as the size of a batch: expected 1 to %d", size, batchSizeMax)
	}
	return g.run(ctx, size, checkingIndexes(handle), options)
}

func (g *Group) run(ctx context.Context, batchSize int, handle BatchHandler, options RunOptions) error {
	c := g.topic.client
	concurrency := cmp.Or(options.Concurrency, 1)
	switch {
	case g.check() != nil:
		return g.check()
	case options.TimeLimit < 0:
		return invalid("cannot use the negative time limit %v", options.TimeLimit)
	case options.ShutdownTimeout < 0:
		return invalid("cannot use the negative shutdown timeout %v", options.ShutdownTimeout)
	case options.RateLimit.check() != nil:
		return options.RateLimit.check()
	case concurrency < 1 || concurrency > concurrencyMax:
		return invalid("cannot use %d as the concurrency: expected 1 to %d", concurrency, concurrencyMax)
	}
	if !c.addWorker() {
		return closedError()
	}
	defer c.workers.Done()

	ctx, done := until(ctx, c.stopping)
	defer done()
	values, done := until(context.WithoutCancel(ctx), c.life)
	defer done()
	handling, interrupt := context.WithCancelCause(c.handling)
	defer interrupt(nil)
	retrier := c.retrier(true)
	if options.CreateAt != nil {
		_, err := g.create(ctx, retrier, *options.CreateAt, GroupSettings{})
		if err != nil && err.Reason != ReasonGroupExists && ctx.Err() == nil {
			return err
		}
	}
	host, _ := os.Hostname()
	w := &worker{
		Group: g, client: c, handle: c.wrapHandler(handle), values: values, handling: handling, id: workerID(host),
		batchSize: batchSize, timeLimit: min(options.TimeLimit, timeoutMax), permits: newPermits(options.RateLimit),
		unpausedCount: concurrency, retrier: retrier, wholeID: workerID(host),
	}
	w.ctx, w.stop = context.WithCancel(ctx)
	defer w.stop()
	context.AfterFunc(w.ctx, func() {
		if options.ShutdownTimeout > 0 && sleep(handling, options.ShutdownTimeout) {
			interrupt(ErrClosed)
		}
	})
	runTurns(w, concurrency)
	return w.err.orNil()
}

var notInHost = regexp.MustCompile(`[^A-Za-z0-9_-]`)

// workerID has the form HOST.PID.RANDOM, from which the console and the CLI show where a member runs.
func workerID(host string) string {
	host, _, _ = strings.Cut(host, ".")
	host = cmp.Or(notInHost.ReplaceAllString(host, "-"), "unknown")
	var random [8]byte
	rand.Read(random[:])
	return fmt.Sprintf("%s.%d.%x", host[max(len(host)-hostLengthMax, 0):], os.Getpid(), random)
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

func (w *worker) newMember(partition, number int) *member {
	suffix := "-" + strconv.Itoa(number)
	if partition == wholeTopic {
		return &member{worker: w, topic: w.topic.name, id: w.wholeID + suffix}
	}
	return &member{worker: w, topic: partitionName(w.topic.name, partition), partition: partition, id: w.id + suffix}
}
