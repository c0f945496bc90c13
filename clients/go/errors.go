package proglog

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strconv"

	"connectrpc.com/connect/v2"
	"google.golang.org/protobuf/proto"

	"example.com/proglog/internal/pb"
)

var (
	// ErrInvalid matches the error for an argument that the library rejects without sending a request.
	ErrInvalid = errors.New("invalid argument")
	// ErrClosed matches the error of a call that fails because the client is closed.
	ErrClosed = errors.New("the client is closed")
	// ErrLeaseLost is the [context.Cause] of a handler's context when another member may have received its record.
	ErrLeaseLost = errors.New("proglog: the lease on the record was lost")
	// ErrTimeLimit is the [context.Cause] of a handler's context after the TimeLimit of its [RunOptions].
	ErrTimeLimit = errors.New("the handler exceeded its time limit")
)

// Error is the error of a failed call. Get it with [errors.As], or test for one reason with [errors.Is]:
//
//	if errors.Is(err, proglog.ReasonTopicNotFound) { ... }
//
// The error of a call whose context has ended also matches the context's error.
type Error struct {
	// Code is the Connect (gRPC) status code, such as "not_found".
	Code string
	// Reason is the cause that the server gave. It is empty if no server has responded.
	Reason Reason
	// Message describes the error for people. Its wording may change.
	Message string
	// Metadata holds the values that the message mentions, such as "topic" or "nextOffset".
	Metadata map[string]string
	// Retryable is true if the same call may succeed later.
	Retryable bool
	// MayBeDone is true if a write may have taken effect despite the error, and false if it has not.
	MayBeDone bool

	cause error
}

func (e *Error) Error() string { return "proglog: " + e.Message }

// Unwrap returns the underlying error, if there is one.
func (e *Error) Unwrap() error { return e.cause }

// Is reports whether target is the reason of the error.
func (e *Error) Is(target error) bool { return e.Reason != "" && target == error(e.Reason) }

// Error makes a reason usable as the target of [errors.Is].
func (r Reason) Error() string { return string(r) }

// orNil keeps a nil *Error from becoming an error that is not nil.
func (e *Error) orNil() error {
	if e == nil {
		return nil
	}
	return e
}

// withOutcome returns a copy, because one error may belong to many calls.
func (e *Error) withOutcome(mayBeDone bool) *Error {
	copied := *e
	copied.MayBeDone = mayBeDone
	return &copied
}

// after returns the error to report for an attempt, given the one for the previous attempt, which may be nil. A timeout
// must not hide the limit or transaction that has held up the attempts before it. The end of the caller's context is
// reported as it is.
func (e *Error) after(before *Error) *Error {
	isOwnTimeout := e.Code == "deadline_exceeded" && !errors.Is(e.cause, context.DeadlineExceeded)
	wasHeld := before != nil && (before.Code == "resource_exhausted" || before.Reason == ReasonTransactionPending)
	if isOwnTimeout && wasHeld {
		return before.withOutcome(e.MayBeDone)
	}
	return e
}

func (e *Error) inPartition(topic string, partition int) *Error {
	copied := *e
	copied.Message = fmt.Sprintf("%s (partition %d of topic %q)", e.Message, partition, topic)
	copied.Metadata = map[string]string{"partition": strconv.Itoa(partition)}
	maps.Copy(copied.Metadata, e.Metadata)
	return &copied
}

// isUnavailable reports whether the server could not be reached, or could not reach the partition.
func (e *Error) isUnavailable() bool {
	return e.Retryable && (e.Reason == "" || e.Reason.triesNextServer())
}

func invalid(format string, args ...any) *Error {
	return &Error{Code: "invalid_argument", Message: fmt.Sprintf(format, args...), cause: ErrInvalid}
}

// refusal is an error that the library reports with the reason that a server would give.
func refusal(reason Reason, metadata map[string]string, format string, args ...any) *Error {
	return &Error{Code: reason.code(), Reason: reason, Metadata: metadata, Message: fmt.Sprintf(format, args...)}
}

func closedError() *Error {
	return &Error{Code: "canceled", Message: ErrClosed.Error(), cause: ErrClosed}
}

// contextError describes why ctx has ended.
func contextError(ctx context.Context, mayBeDone bool) *Error {
	cause := context.Cause(ctx)
	if cause == ErrClosed {
		return closedError().withOutcome(mayBeDone)
	}
	err := &Error{Code: "canceled", Message: cause.Error(), MayBeDone: mayBeDone, cause: errors.Join(ctx.Err(), cause)}
	if ctx.Err() == context.DeadlineExceeded {
		err.Code, err.Retryable = "deadline_exceeded", true
	}
	return err
}

// serverError decodes an error that came over the wire.
func serverError(wire *connect.Error) *Error {
	err := &Error{Code: wire.Code().String(), Message: wire.Message()}
	for _, detail := range wire.Details() {
		switch detail.Type {
		case "google.rpc.ErrorInfo":
			var info pb.ErrorInfo
			if proto.Unmarshal(detail.Value, &info) == nil {
				err.Reason, err.Metadata = Reason(info.Reason), info.Metadata
			}
		case "google.rpc.RetryInfo":
			err.Retryable = true
		}
	}
	// A server before 0.23 takes minVersion for a part of a server ID, and does not report its own.
	if _, hasID := err.Metadata["serverId"]; err.Reason == ReasonWrongServer && !hasID && err.Metadata["clusterId"] == "" {
		return refusal(ReasonServerTooOld, err.Metadata, "%s", serverIsOlder)
	}
	if err.Reason == ReasonFieldUnknown || err.Reason == ReasonUnimplemented && err.Metadata["method"] != "" {
		err.Message = serverIsOlder + " " + err.Message
	}
	err.Retryable = err.Retryable || err.Reason.isRetryable() || isRetryableCode(err.Code)
	if outcome, ok := err.Metadata["outcome"]; ok {
		err.MayBeDone = outcome == "unknown"
	} else {
		err.MayBeDone = err.Reason == "" || err.Reason.leavesOutcomeOpen()
	}
	return err
}
