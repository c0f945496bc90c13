package proglog

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"

	"example.com/proglog/internal/pb"
)

// newGroup returns a group with two attempts and a long lease, whose topic has a record for each value.
func newGroup(t *testing.T, topic *Topic, order Order, values ...string) *Group {
	group := topic.Group("workers")
	settings := GroupSettings{
		Lease: new(time.Hour), MaxAttempts: new(2), RetryDelay: new(time.Duration(0)), Order: order,
	}
	must(t, group.Ensure(t.Context(), FromStart(), settings))
	for _, value := range values {
		_, err := topic.Append(t.Context(), Record{Value: []byte(value)})
		must(t, err)
	}
	return group
}

func TestShutdownAtItsDeadlineReleasesRecordsWithoutAnAttempt(t *testing.T) {
	for _, partitions := range []int{1, 2} {
		_, topic := newProxiedTopic(t, partitions)
		deadline, expire := context.WithCancel(t.Context())
		defer expire()
		closed := make(chan error)
		must(t, newGroup(t, topic, OrderPerKey, "slow").Run(t.Context(), func(ctx context.Context, _ Delivery) error {
			go func() { closed <- topic.client.Shutdown(deadline) }()
			expire()
			<-ctx.Done()
			return nil
		}, RunOptions{}))
		if err := <-closed; !errors.Is(err, context.Canceled) {
			t.Errorf("Shutdown returned %v", err)
		}
		other, _ := newTopic(t)
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		attempt := 0
		must(t, other.Topic(topic.name).Group("workers").Run(ctx, func(_ context.Context, d Delivery) error {
			attempt = d.Attempt
			stop()
			return nil
		}, RunOptions{}))
		if attempt != 1 {
			t.Errorf("with %d partitions, the next worker got attempt %d", partitions, attempt)
		}
	}
}

// attemptWith runs a handler without a server. The end of ctx is the deadline of a shutdown.
func attemptWith(ctx context.Context, limit time.Duration, handle func() error, middleware ...Middleware) outcome {
	c := &Client{config: config{logger: slog.New(slog.DiscardHandler), middleware: middleware}}
	w := &worker{Group: c.Topic("any").Group("any"), client: c, handling: ctx, timeLimit: limit}
	w.handle = c.wrapHandler(func(context.Context, []Delivery) error { return handle() })
	return w.attempt(ctx, []Delivery{{StoredRecord: &StoredRecord{}}})[0]
}

func TestAHandlerThatIgnoresItsContextIsAbandoned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		never := make(chan error)
		defer close(never)
		hang := func() error { return <-never }
		got := attemptWith(t.Context(), time.Minute, hang)
		if got.reason != "the handler exceeded its time limit of 1m0s" {
			t.Errorf("after the time limit, the outcome is %+v", got)
		}
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		if got := attemptWith(ctx, 0, hang); got != released {
			t.Errorf("after a shutdown, the outcome is %+v", got)
		}
	})
}

func TestMiddlewareSeesAPanicAndTheReasonHasItsPlace(t *testing.T) {
	var seen error
	observe := Middleware{Handle: func(ctx context.Context, _ []Delivery, next func(context.Context) error) error {
		seen = next(ctx)
		return seen
	}}
	got := attemptWith(t.Context(), 0, func() error { panic("broken") }, observe)
	if seen == nil || !regexp.MustCompile(`^panic: broken\n.*jobs_test\.go:\d+`).MatchString(got.reason) {
		t.Errorf("the middleware saw %v, and the reason is %q", seen, got.reason)
	}
	got = attemptWith(t.Context(), 0, func() error { return (*fs.PathError)(nil) })
	if got.kind != pb.Outcome_OUTCOME_FAILED {
		t.Errorf("for an error whose methods panic, the outcome is %+v", got)
	}
}

func TestAReasonKeepsTheTypeAndTheRootCause(t *testing.T) {
	hiding := &Error{Message: "two\nlines", cause: errors.New("root cause")}
	reason := failureReason(&fs.PathError{Op: "open", Path: strings.Repeat("€", 999), Err: hiding}, "")
	isWhole := regexp.MustCompile(`^\*fs.PathError: open €+ \.\.\. €+.*two; lines: root cause$`).MatchString(reason)
	if !isWhole || len(reason) > reasonBytesMax || !utf8.ValidString(reason) {
		t.Errorf("the reason is %q", reason)
	}
}

func TestAMemberIDFitsForAnyHost(t *testing.T) {
	id := workerID(strings.Repeat("x", 60) + "é_1.example.com")
	if !regexp.MustCompile(`^x{29}-_1\.\d+\.[0-9a-f]{16}$`).MatchString(id) {
		t.Errorf("the ID is %q", id)
	}
}

func TestAnUnclearBatchErrorAcknowledgesNothing(t *testing.T) {
	for _, err := range []error{BatchError{2: fs.ErrExist}, errors.Join(BatchError{0: fs.ErrExist}, fs.ErrClosed)} {
		if each := errorsOf(err, 2); slices.Contains(each, nil) {
			t.Errorf("%v results in %v", err, each)
		}
	}
}

func TestABatchKeepsTheTotalOrder(t *testing.T) {
	_, topic := newTopic(t)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	group := newGroup(t, topic, OrderTotal, "a", "b", "c")
	must(t, group.RunBatch(ctx, 3, func(context.Context, []Delivery) error {
		stop()
		return BatchError{1: errors.New("failed")}
	}, RunOptions{}))
	if info, err := group.Info(t.Context()); err != nil || info.Lag != 2 || info.InFlight != 0 {
		t.Errorf("Info returned %+v, %v", info, err)
	}
}

func TestABatchErrorOfAReorderedBatchAcknowledgesNothing(t *testing.T) {
	_, topic := newTopic(t)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	group := newGroup(t, topic, OrderPerKey, "2", "1")
	must(t, Typed[int](topic).Group(group.name).RunBatch(ctx, 2, func(_ context.Context, jobs []Job[int]) error {
		stop()
		slices.Reverse(jobs)
		return BatchError{0: errors.New("failed")}
	}, RunOptions{}))
	if info, err := group.Info(t.Context()); err != nil || info.Lag != 2 {
		t.Errorf("Info returned %+v, %v", info, err)
	}
}

type amount int

func (a amount) Validate() error {
	if a < 0 {
		return errors.New("the amount is negative")
	}
	return nil
}

func TestATypedBatchFailsOnlyTheInvalidValues(t *testing.T) {
	_, topic := newTopic(t)
	group, typed := newGroup(t, topic, OrderPerKey, "1", "null", "2", "-1", "", "3"), Typed[amount](topic)
	if _, err := typed.Append(t.Context(), -1, Record{}); !errors.Is(err, ErrInvalid) {
		t.Errorf("Append returned %v", err)
	}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var seen []amount
	must(t, typed.Group(group.name).RunBatch(ctx, 10, func(_ context.Context, jobs []Job[amount]) error {
		for _, job := range jobs {
			if seen = append(seen, job.Value); job.Value == 3 {
				stop()
			}
		}
		return nil
	}, RunOptions{}))
	// Only the value that is not JSON has no further attempt.
	if info, err := group.Info(t.Context()); info.DeadLetters != 1 || info.Waiting != 2 || !slices.Equal(seen, []amount{1, 2, 3}) {
		t.Errorf("the handler got %v, and Info returned %+v, %v", seen, info, err)
	}
}

func TestPermitsAreFreeOnePeriodAfterTheirUse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPermits(RateLimit{3, time.Minute})
		held := p.take(t.Context(), 5)
		time.Sleep(time.Hour)
		p.giveBack(1)
		p.spend(2)
		time.Sleep(time.Minute - 1)
		if got := []int{held, p.tryTake(5), p.take(t.Context(), 5)}; !slices.Equal(got, []int{3, 1, 2}) {
			t.Errorf("took %v", got)
		}
	})
}

func TestARateLimitSpansPartitionsAndLosesNoPermit(t *testing.T) {
	for limit, want := range map[RateLimit]int32{{3, time.Hour}: 3, {1, time.Millisecond}: 12} {
		_, topic := newProxiedTopic(t, 2)
		group := newGroup(t, topic, OrderPerKey, make([]string, 12)...)
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		var count atomic.Int32
		must(t, group.RunBatch(ctx, 2, func(_ context.Context, batch []Delivery) error {
			if count.Add(int32(len(batch))) >= want {
				time.AfterFunc(100*time.Millisecond, stop)
			}
			return nil
		}, RunOptions{Concurrency: 4, RateLimit: limit}))
		if count.Load() != want {
			t.Errorf("with the limit %v, the handlers got %d records", limit, count.Load())
		}
	}
}

func TestMiddlewareLearnsTheResultOfEveryAppendOnce(t *testing.T) {
	results := make(chan string, 100)
	client, topic := newTopic(t, WithMiddleware(
		Middleware{Append: func(_ context.Context, _ string, r *Record) (AppendDone, error) {
			r.Headers[0].Name = "changed"
			return func(_ Appended, err error) { results <- fmt.Sprint(string(r.Key), err == nil) }, nil
		}},
		Middleware{Append: func(_ context.Context, _ string, r *Record) (AppendDone, error) {
			return nil, map[string]error{"refused": fs.ErrPermission}[string(r.Key)]
		}},
	))
	ctx, headers := t.Context(), []Header{{Name: "own"}}
	var want, got []string
	records := map[string]Record{"good": {}, "refused": {}, "invalid": {Delay: -1}, "large": {Value: make([]byte, 2048)}}
	for key, r := range records {
		r.Key, r.Headers = []byte(key), headers
		if _, err := topic.Append(ctx, r); errors.Is(err, fs.ErrPermission) != (key == "refused") {
			t.Errorf("Append returned %v for the %s record", err, key)
		}
		topic.AppendAsync(ctx, r)
		topic.AppendAll(ctx, slices.Values([]Record{r}))
		topic.Transact(ctx, [][]byte{{0}}, func([]*StoredRecord) ([]Record, error) { return []Record{r}, nil })
		want = append(want, slices.Repeat([]string{fmt.Sprint(key, key == "good")}, 4)...)
	}
	client.Close()
	topic.AppendAsync(ctx, Record{Headers: headers})
	want = append(want, "false")
	for len(results) > 0 {
		got = append(got, <-results)
	}
	slices.Sort(got)
	if slices.Sort(want); !slices.Equal(got, want) || headers[0].Name != "own" {
		t.Errorf("the middleware learned %v, and the caller has %v", got, headers)
	}
}

type every time.Duration

func (e every) Next(after time.Time) time.Time {
	return after.Truncate(time.Duration(e)).Add(time.Duration(e))
}

// Without record IDs, only the condition on the key keeps the occurrences unique.
func TestSchedulersAppendEachOccurrenceOnceAfterAnOutage(t *testing.T) {
	proxy := newProxy(t)
	direct, _ := newTopic(t)
	topic := direct.Topic(fmt.Sprint("scheduled", time.Now().UnixNano()))
	must(t, topic.Ensure(t.Context(), TopicSettings{Partitions: new(2), Partitioning: PartitionByClient}))
	// The outage ends when a scheduler has logged it.
	proxy.cut.Store(new(context.CancelFunc(func() {})))
	logger := slog.New(slog.NewTextHandler(writerFunc(func() { proxy.cut.Store(nil) }), nil))
	withoutID := Middleware{Append: func(_ context.Context, _ string, r *Record) (AppendDone, error) {
		r.ID = ""
		return nil, nil
	}}
	client, err := Connect(proxy.url, WithTimeout(time.Second), WithLogger(logger), WithMiddleware(withoutID))
	must(t, err)
	ctx, stop := context.WithTimeout(t.Context(), 2*time.Minute)
	defer stop()
	ended := make(chan error)
	for range 3 {
		go func() { ended <- client.Topic(topic.name).Schedule(ctx, "tick", every(10*time.Second), nil) }()
	}
	var last time.Time
	count := 0
	for record, err := range topic.Read(ctx, Follow()) {
		must(t, err)
		// An occurrence that became due during the outage has no NotBefore.
		at, err := time.Parse(time.RFC3339, string(record.Header(ScheduledTimeHeader)))
		if must(t, err); !at.After(last) {
			t.Errorf("the occurrence at %v follows that at %v", at, last)
		}
		if last, count = at, count+1; count == 5 {
			break
		}
	}
	must(t, errors.Join(ctx.Err(), client.Close(), <-ended, <-ended, <-ended))
}

type writerFunc func()

func (w writerFunc) Write(text []byte) (int, error) {
	w()
	return len(text), nil
}
