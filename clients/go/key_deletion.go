package proglog

import (
	"context"
	"time"

	"example.com/proglog/internal/pb"
)

// erasureCallTime is how long one call waits for an erasure. Each call also covers the tombstones since the previous
// one, so short calls might never succeed.
const erasureCallTime = 10 * time.Minute

// Erase makes [Topic.DeleteKeys] wait until no replica has the records in any file, or its context ends. In a topic that
// keeps the history of deleted keys, it fails with [ReasonErasureOff].
func Erase() ReadOption {
	return readOption(func(r *reading) *Error {
		r.erases = true
		return r.accepts("Erase", "DeleteKeys")
	})
}

// DeletedKeys is the result of [Topic.DeleteKeys].
type DeletedKeys struct {
	// Count is the number of keys. A key counts once for each partition that had it.
	Count int
	// CanceledJobs is the number of their unfinished jobs. Neither number has the work of a call whose response was lost.
	CanceledJobs int
	// KeepsHistory is true if their earlier records stay readable, because the topic has EraseDeletedKeys off.
	KeepsHistory bool
}

// DeleteKeys deletes a key, or all keys with a prefix, in every partition that has them, cancels their unfinished
// jobs, and begins to erase their records. It needs [WithKey] or [WithKeyPrefix], and takes [Erase]. Stop the appends to
// these keys first. The call is not atomic. If it fails, repeat it.
func (t *Topic) DeleteKeys(ctx context.Context, options ...ReadOption) (DeletedKeys, error) {
	r, err := t.newReading("DeleteKeys", options)
	switch {
	case err != nil:
		return DeletedKeys{}, err
	case r.key == nil:
		return DeletedKeys{}, invalid("DeleteKeys needs WithKey or WithKeyPrefix")
	case t.partition != anyPartition:
		return DeletedKeys{}, invalid("DeleteKeys applies to all partitions, so it does not take Topic.Partition")
	}
	ctx, done := until(ctx, t.client.life)
	defer done()
	request := &pb.DeleteKeysRequest{Topic: t.name, Key: r.key, Erase: r.erases}
	if r.isPrefix {
		request.Key, request.KeyPrefix = nil, r.key
	}
	retrier, wait := t.client.retrier(false), t.client.timeout
	var delays backoff
	for mayBeDone := false; ; {
		var response pb.DeleteKeysResponse
		err := retrier.do(ctx, &call{method: "LogService/DeleteKeys", wait: wait, request: request, response: &response})
		if err == nil {
			return DeletedKeys{int(response.KeyCount), int(response.JobCount), response.KeepsHistory}, nil
		}
		mayBeDone = mayBeDone || err.MayBeDone
		if err.Reason == ReasonErasurePending {
			retrier.isPatient, wait = true, erasureCallTime
			sleep(ctx, delays.next())
		} else if err.Reason != ReasonDeletionPending {
			return DeletedKeys{}, err.withOutcome(mayBeDone)
		}
	}
}
