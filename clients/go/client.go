// Package proglog is the Go client of proglog, a durable, replicated commit log.
//
//	client, err := proglog.Connect("http://127.0.0.1:8400")
//	if err != nil { ... }
//	defer client.Close()
//	orders := client.Topic("orders")
//	_, err = orders.Append(ctx, proglog.Record{Key: []byte("order-17"), Value: []byte("paid")})
//	for record, err := range orders.Read(ctx, proglog.WithKey([]byte("order-17"))) { ... }
//
// A client and its handles are safe for concurrent use. Failed calls return an [*Error].
package proglog

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
)

type config struct {
	token         func(context.Context) (string, error)
	hasTokenFunc  bool
	tls           *tls.Config
	timeout       time.Duration
	bufferBytes   int
	waitForServer bool
	isIndirect    bool
	trusts        func(url string) bool
	logger        *slog.Logger
	middleware    []Middleware
}

// Option configures a [Client].
type Option func(*config) *Error

func option(isValid bool, problem string, apply func(*config)) Option {
	return func(c *config) *Error {
		if !isValid {
			return invalid("%s", problem)
		}
		apply(c)
		return nil
	}
}

// WithToken sends an access token or JWT with each request.
func WithToken(token string) Option {
	_, isValid := cleanToken(token)
	return option(isValid, badToken, func(c *config) {
		c.token = func(context.Context) (string, error) { return token, nil }
	})
}

// WithTokenFunc calls token before each request, possibly from several goroutines at once. It should cache its result.
func WithTokenFunc(token func(context.Context) (string, error)) Option {
	return option(token != nil, "the token function is nil", func(c *config) { c.token, c.hasTokenFunc = token, true })
}

// WithTLS sets the CAs and the client certificate for servers, whose URLs must all start with https://.
func WithTLS(settings *tls.Config) Option {
	return option(settings != nil, "the TLS configuration is nil", func(c *config) { c.tls = settings.Clone() })
}

// WithTimeout limits how long a call is retried, and how long an append may wait. The default is 30 seconds.
// Workers and reads with [Follow] retry without limit.
func WithTimeout(timeout time.Duration) Option {
	return option(timeout > 0, "the timeout must be positive", func(c *config) { c.timeout = min(timeout, timeoutMax) })
}

// WithBufferBytes limits the memory of the pending appends to each topic. The default is 64 MiB.
func WithBufferBytes(size int) Option {
	return option(size > 0, "the buffer size must be positive", func(c *config) { c.bufferBytes = size })
}

// WithWaitForServer lets the program start before its server. By default, reads, workers and administrative calls fail
// if their first request reaches no server, so that a wrong address is noticed.
func WithWaitForServer() Option {
	return option(true, "", func(c *config) { c.waitForServer = true })
}

// WithTrustedLeaders lets the client call a leader, with its credentials, at an advertised URL such as
// "https://log-2.example.com:8400" if trusts returns true. By default, a client with a token or TLS calls only the
// servers that were passed to [Connect].
func WithTrustedLeaders(trusts func(url string) bool) Option {
	return option(trusts != nil, "the trust function is nil", func(c *config) { c.trusts = trusts })
}

// WithoutDirectCalls makes the client call one server at a time, which forwards calls to the leaders.
func WithoutDirectCalls() Option {
	return option(true, "", func(c *config) { c.isIndirect = true })
}

// WithLogger receives what no call can return: failed attempts and outages as warnings, and dead letters as errors. The
// default is [slog.Default].
func WithLogger(logger *slog.Logger) Option {
	return option(logger != nil, "the logger is nil", func(c *config) { c.logger = logger })
}

const (
	// Idle appenders are forgotten once a client has this many.
	appendersMax = 1000
	// Sums of timeouts must not overflow.
	timeoutMax = 100 * 365 * 24 * time.Hour
	// After its deadline, Shutdown waits this long for the workers to release their records.
	releaseTime = shutdownGrace + 5*time.Second
)

// Client is a client of a proglog server or cluster.
type Client struct {
	config
	transport *transport
	// stopping ends when Shutdown begins, handling at its deadline, and life when it has waited for workers and appends.
	stopping, handling, life context.Context
	stop, interrupt, end     context.CancelCauseFunc
	workers                  sync.WaitGroup
	tasks                    tasks
	lookUps                  lookUps
	closed                   chan struct{}

	mu        sync.Mutex
	appenders map[string]*appender
	// isSealed is true once the client accepts no more appends.
	isSealed bool
	// warnedAt is when an outage was last logged.
	warnedAt time.Time
	// unseen counts the failed appends that no caller has been told of. It is emptied when Flush reports them.
	unseen []*failures
}

// Connect returns a client without sending a request. servers is a URL such as "http://127.0.0.1:8400", or a
// comma-separated list of the URLs of a cluster.
func Connect(servers string, options ...Option) (*Client, error) {
	c := &Client{
		config:    config{timeout: 30 * time.Second, bufferBytes: 64 << 20, logger: slog.Default()},
		closed:    make(chan struct{}),
		appenders: map[string]*appender{},
		lookUps:   lookUps{lanes: map[laneID]*lane{}},
	}
	for _, option := range options {
		if option == nil {
			return nil, invalid("an option is nil")
		}
		if err := option(&c.config); err != nil {
			return nil, err
		}
	}
	urls, err := parseServers(servers, c.tls != nil)
	if err != nil {
		return nil, err
	}
	c.life, c.end = context.WithCancelCause(context.Background())
	c.stopping, c.stop = context.WithCancelCause(c.life)
	c.handling, c.interrupt = context.WithCancelCause(c.life)
	c.transport = newTransport(c, urls)
	return c, nil
}

// Flush waits for the appends that are pending now. It returns an error if any [Topic.AppendAsync] has failed since the
// last Flush, unless [Pending.Wait] has returned that failure.
func (c *Client) Flush(ctx context.Context) error {
	c.mu.Lock()
	appenders := slices.Collect(maps.Values(c.appenders))
	c.mu.Unlock()
	for _, a := range appenders {
		if err := a.flush(ctx); err != nil {
			return errors.Join(err, c.takeUnseen())
		}
	}
	return c.takeUnseen()
}

// Close is [Client.Shutdown] without a deadline.
func (c *Client) Close() error { return c.Shutdown(context.Background()) }

// Shutdown stops workers, schedules and reads with [Follow], waits for the handlers in progress and for pending appends,
// and closes the connections, which fails all other calls. It returns the error of [Client.Flush], and also logs it. Do
// not call it from a handler, because it waits for that handler.
//
// If ctx ends first, Shutdown cancels the contexts of the handlers, releases their records without using an attempt,
// and fails the appends. That takes up to 1 second more if a handler ignores its context, and up to 6 seconds if the
// server does not respond.
func (c *Client) Shutdown(ctx context.Context) error {
	c.mu.Lock()
	isFirst := c.stopping.Err() == nil
	c.stop(ErrClosed)
	c.mu.Unlock()
	defer context.AfterFunc(ctx, func() { c.interrupt(ErrClosed) })()
	if !isFirst {
		<-c.closed
		return nil
	}
	defer close(c.closed)

	// Handlers may still read and append, so they finish first.
	finished := make(chan struct{})
	go func() {
		c.workers.Wait()
		close(finished)
	}()
	select {
	case <-finished:
	case <-c.handling.Done():
		select {
		case <-finished:
		case <-time.After(releaseTime):
		}
	}
	defer context.AfterFunc(c.handling, func() { c.end(ErrClosed) })()
	c.mu.Lock()
	c.isSealed = true
	c.mu.Unlock()
	// The map no longer changes.
	for _, a := range c.appenders {
		a.close()
	}
	err := c.Flush(context.Background())
	if err != nil {
		// A deferred Close discards its error.
		c.logger.Warn("proglog: the client was closed after appends had failed", "error", err)
	}
	var forced *Error
	if c.handling.Err() != nil && ctx.Err() != nil {
		forced = contextError(ctx, false)
	}
	c.end(ErrClosed)
	c.transport.close()
	c.tasks.close()
	return errors.Join(forced.orNil(), err)
}

// addWorker makes Shutdown wait for workers.Done. It returns false if Shutdown has begun.
func (c *Client) addWorker() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stopping.Err() != nil {
		return false
	}
	c.workers.Add(1)
	return true
}

// tasks tracks background goroutines that end with the client's life.
type tasks struct {
	mu       sync.Mutex
	isClosed bool
	group    sync.WaitGroup
}

func (t *tasks) start(task func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.isClosed {
		// The task ends at once, because its calls fail.
		go task()
		return
	}
	t.group.Go(task)
}

func (t *tasks) close() {
	t.mu.Lock()
	t.isClosed = true
	t.mu.Unlock()
	t.group.Wait()
}

// until returns a context that also ends with other.
func until(ctx, other context.Context) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	if other.Err() != nil {
		cancel(context.Cause(other))
	}
	stop := context.AfterFunc(other, func() { cancel(context.Cause(other)) })
	return ctx, func() {
		stop()
		cancel(nil)
	}
}

// Topic is a handle to a topic: an append-only sequence of records, or one such sequence for each partition.
type Topic struct {
	client *Client
	name   string
	// partition is anyPartition unless [Topic.Partition] has chosen one.
	partition int
	// err is returned by every call, if the handle was made from an invalid argument.
	err *Error
}

// Topic returns a handle without sending a request. The topic must exist by the time the handle is used.
func (c *Client) Topic(name string) *Topic {
	t := &Topic{client: c, name: name, partition: anyPartition}
	if name == "" || strings.Contains(name, "~") {
		t.err = invalid("cannot use %q as the name of a topic; to select a partition, use Topic.Partition", name)
	}
	return t
}

// Name returns the name of the topic.
func (t *Topic) Name() string { return t.name }

// Partition returns a handle that appends to and reads from only this partition, starting at 0. It cannot be used for
// consumer groups or settings, which belong to the whole topic.
func (t *Topic) Partition(partition int) *Topic {
	one := *t
	one.partition = partition
	if partition < 0 || partition >= partitionsMax {
		one.err = invalid("cannot use partition %d: expected 0 to %d", partition, partitionsMax-1)
	}
	return &one
}

// checkWhole returns the error of a handle that does not stand for a whole topic.
func (t *Topic) checkWhole() *Error {
	if t.err == nil && t.partition != anyPartition {
		return invalid("cannot use the handle of a partition for consumer groups or settings")
	}
	return t.err
}
