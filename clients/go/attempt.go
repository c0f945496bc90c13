package proglog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"example.com/proglog/internal/pb"
)

// A canceled handler has this long to return, after its time limit and after the deadline of a shutdown. Until then it
// keeps its records, so that it does not overlap with their next delivery.
const (
	timeLimitGrace = 5 * time.Second
	shutdownGrace  = time.Second
)

type outcome struct {
	kind  pb.Outcome
	delay *durationpb.Duration
	// The rest describes a failure. Only a panic has a stack.
	err           error
	reason, stack string
	isLate        bool
	// isUnknown is true if a newer worker may know the job.
	isUnknown bool
	// isShared is true if the failure concerns several jobs, any of which may be its cause.
	isShared bool
}

// forAll applies the outcome to count records.
func (o outcome) forAll(count int) []outcome {
	o.isShared = o.err != nil && count > 1
	return slices.Repeat([]outcome{o}, count)
}

// isOfHandler is false for a record that the worker itself releases.
func (o outcome) isOfHandler() bool { return o.kind != pb.Outcome_OUTCOME_RELEASED || o.delay != nil }

func (o outcome) isDone() bool { return o.kind == pb.Outcome_OUTCOME_DONE }

var released = outcome{kind: pb.Outcome_OUTCOME_RELEASED}

// outcomeOf interprets the result of a handler for one record.
func outcomeOf(err error) outcome {
	if err == nil {
		return outcome{kind: pb.Outcome_OUTCOME_DONE}
	}
	if delay, ok := errors.AsType[retryAfter](err); ok {
		return outcome{kind: pb.Outcome_OUTCOME_RELEASED, delay: durationpb.New(time.Duration(delay))}
	}
	result := outcome{kind: pb.Outcome_OUTCOME_FAILED, err: err}
	if _, ok := errors.AsType[deadLetter](err); ok {
		result.kind = pb.Outcome_OUTCOME_SET_ASIDE
	} else {
		_, result.isUnknown = errors.AsType[unknownJob](err)
	}
	if panicked, ok := errors.AsType[*panicError](err); ok {
		result.stack = panicked.stack
	}
	result.reason = failureReason(err, result.stack)
	return result
}

// outcomes interprets the result of a handler for count records. cause is why its context has ended, or nil. A canceled
// handler that returns nil may have left its work undone.
func (w *worker) outcomes(err, cause error, count int) []outcome {
	switch {
	case cause == ErrTimeLimit && err != nil && !errors.Is(err, ErrTimeLimit):
		err = fmt.Errorf("%w of %v: %v", ErrTimeLimit, w.timeLimit, err)
	case cause == ErrTimeLimit:
		err = fmt.Errorf("%w of %v", ErrTimeLimit, w.timeLimit)
	case cause != nil:
		return released.forAll(count)
	}
	if _, isSingly := batchErrorIn(err); !isSingly {
		result := outcomeOf(err)
		result.isLate = cause == ErrTimeLimit
		return result.forAll(count)
	}
	results := make([]outcome, count)
	for at, one := range errorsOf(err, count) {
		results[at] = outcomeOf(one)
	}
	return results
}

// handlerContext notes whether a handler can have seen its end.
type handlerContext struct {
	context.Context
	isWatched atomic.Bool
}

func (c *handlerContext) Done() <-chan struct{} {
	c.isWatched.Store(true)
	return c.Context.Done()
}

func (c *handlerContext) Err() error {
	c.isWatched.Store(true)
	return c.Context.Err()
}

// interruption returns why the result of the handler does not count, or nil.
func (c *handlerContext) interruption() error {
	cause := context.Cause(c.Context)
	if _, isCanceled := cause.(*JobCanceledError); (isCanceled || cause == ErrLeaseLost) && !c.isWatched.Load() {
		return nil
	}
	return cause
}

// attempt runs the handler in a goroutine of its own, so that it can be abandoned, and so that neither a panic nor
// runtime.Goexit ends the member.
func (w *worker) attempt(ctx context.Context, deliveries []Delivery) []outcome {
	count, first := len(deliveries), deliveries[0]
	var overdue <-chan time.Time
	if w.timeLimit > 0 {
		var cancel func()
		ctx, cancel = context.WithTimeoutCause(ctx, w.timeLimit, ErrTimeLimit)
		defer cancel()
		overdue = time.After(w.timeLimit)
	}
	done := make(chan []outcome, 1)
	go func() {
		var results []outcome
		watched := &handlerContext{Context: ctx}
		defer func() {
			if results == nil {
				results = w.outcomes(newPanicError(recover()), watched.interruption(), count)
			}
			done <- results
		}()
		err := w.handle(watched, deliveries)
		results = w.outcomes(err, watched.interruption(), count)
	}()
	var abandon <-chan time.Time
	for interrupted := w.handling.Done(); ; {
		select {
		case results := <-done:
			return results
		case <-overdue:
			abandon = time.After(timeLimitGrace)
		case <-interrupted:
			abandon, overdue, interrupted = time.After(shutdownGrace), nil, nil
		case <-abandon:
			<-ctx.Done()
			w.warn("a handler ignores the end of its context and was abandoned",
				"job", JobIdentity(first), "partition", first.Partition, "offset", first.Offset)
			return w.outcomes(nil, context.Cause(ctx), count)
		}
	}
}
