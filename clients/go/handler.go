package proglog

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"
)

// The server rejects a longer delay, and with it the member's whole call.
const retryAfterMax = 7 * 24 * time.Hour

// Delivery is a record that a consumer group has delivered.
type Delivery struct {
	*StoredRecord
	// Attempt is the number of this attempt to process the record, starting at 1.
	Attempt int
	// MaxAttempts is the number of the last attempt.
	MaxAttempts int
	// Topic and Group are the names of the topic and of the consumer group.
	Topic, Group string
	// Tx appends what the handler stages atomically with the acknowledgment, and so exactly once. If a key that it has
	// read has changed, the record is delivered again without using an attempt. The records of a batch share it.
	Tx *Tx `json:"-" xml:"-"`
}

// IsLastAttempt reports whether a failure of this attempt makes the record a dead letter.
func (d Delivery) IsLastAttempt() bool { return d.MaxAttempts > 0 && d.Attempt >= d.MaxAttempts }

// IdempotencyKey identifies the record. It is the same on every attempt, and differs for every other record of any
// partition or topic. Store it with the result of the work, so that a repeated delivery has no effect.
func (d Delivery) IdempotencyKey() string {
	return fmt.Sprintf("%s:%d:%d", d.source, d.Offset, d.Time.UnixMicro())
}

// Handler processes one record. Returning nil acknowledges it. After an error or a panic, the record is retried after a
// delay, and dead-lettered after the last attempt. See also [RetryAfter], [DeadLetter] and [UnknownJob].
//
// ctx has the values of the context of [Group.Run], but does not end with it. If it ends, the handler should stop,
// and its result is ignored. The [context.Cause] is [ErrTimeLimit], [ErrClosed] at the deadline of a shutdown, a
// [JobCanceledError], or [ErrLeaseLost] when another member may have received the record, as after a long network outage.
// In the last two cases, the result of a handler that has never checked ctx is still sent, and the server decides.
type Handler func(ctx context.Context, delivery Delivery) error

// JobCanceledError is the [context.Cause] of a handler's context if somebody has canceled its job with
// [JobHandle.IncludingRunning]. The other jobs of a batch are delivered again, without using an attempt. In a group
// with one attempt, a batch is stopped only if all of its jobs are canceled.
type JobCanceledError struct {
	// Jobs has the [JobIdentity] of each canceled job.
	Jobs []JobID
}

func (e *JobCanceledError) Error() string {
	return fmt.Sprintf("proglog: the jobs %v were canceled", e.Jobs)
}

// isCanceled reports whether ctx has ended because a job was canceled.
func isCanceled(ctx context.Context) bool {
	_, ok := context.Cause(ctx).(*JobCanceledError)
	return ok
}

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

type unknownJob struct{ error }

func (u unknownJob) Unwrap() error { return u.error }

// UnknownJob wraps the error of a handler that does not know the kind of its job, to leave the job to a newer worker.
// While the job is younger than the group's DecodeGrace, it is postponed without using an attempt. After that, the
// attempt fails.
func UnknownJob(cause error) error {
	if cause == nil {
		cause = errors.New("the handler does not know the job")
	}
	return unknownJob{cause}
}

// BatchHandler is a [Handler] for several records of one partition, in the order of their offsets. Its result applies
// to all of them, unless it is a [BatchError]. After any other failure, it is called again with smaller parts of the
// batch, and only a job that fails alone uses an attempt.
type BatchHandler func(ctx context.Context, deliveries []Delivery) error

// BatchError holds the results of single records, by their index in the batch. A record without an error is
// acknowledged, unless an earlier record of its key has one. It is then delivered again, without using an attempt.
// If the handler has reordered its slice, the indexes are ambiguous, and the batch fails. If it has used its [Tx],
// that is discarded, and the handler is called again with the remaining records.
type BatchError map[int]error

func (b BatchError) Error() string {
	for _, index := range slices.Sorted(maps.Keys(b)) {
		if b[index] != nil {
			return fmt.Sprintf("record %d of the batch: %v", index, b[index])
		}
	}
	return "no record of the batch has failed"
}

func (d Delivery) stored() *StoredRecord { return d.StoredRecord }

// checkingIndexes keeps a handler that sorts or filters its batch in place from acknowledging a record that has failed.
func checkingIndexes[T interface{ stored() *StoredRecord }](
	handle func(context.Context, []T) error,
) func(context.Context, []T) error {
	return func(ctx context.Context, batch []T) error {
		given := slices.Clone(batch)
		err := handle(ctx, given)
		results, _ := errors.AsType[BatchError](err)
		isUnchanged := slices.EqualFunc(given, batch, func(one, other T) bool { return one.stored() == other.stored() })
		for _, result := range results {
			if result != nil && !isUnchanged {
				return invalid("cannot fail single records of a batch that the handler has reordered: %v", err)
			}
		}
		return err
	}
}

func batchErrorIn(err error) (BatchError, bool) {
	// errors.As would also search joined errors, of which the others concern the whole batch.
	for ; err != nil; err = errors.Unwrap(err) {
		if batch, ok := err.(BatchError); ok {
			return batch, true
		}
	}
	return nil, false
}

// errorsOf returns the result of each of count records, given that of their handler.
func errorsOf(err error, count int) []error {
	batch, ok := batchErrorIn(err)
	if !ok {
		return slices.Repeat([]error{err}, count)
	}
	each := make([]error, count)
	for index, one := range batch {
		if index < 0 || index >= count {
			return errorsOf(invalid("cannot fail record %d of a batch of %d: %v", index, count, one), count)
		}
		each[index] = one
	}
	return each
}

// IsFailure reports whether the result of a handler fails any record. It is false for nil, for [RetryAfter], and for a
// [BatchError] that holds only those.
func IsFailure(err error) bool {
	if batch, ok := err.(BatchError); ok {
		return slices.ContainsFunc(slices.Collect(maps.Values(batch)), IsFailure)
	}
	_, isPostponed := errors.AsType[retryAfter](err)
	return err != nil && !isPostponed
}
