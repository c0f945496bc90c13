package proglog

import (
	"context"
	"slices"
)

// Middleware runs around the appends and the handlers of a client. Either function may be nil. Both are called from
// several goroutines at once.
type Middleware struct {
	// Append is called before each record is appended, by any method, with the caller's context and in its goroutine. It
	// may change the fields and the headers of record, but not the bytes that they refer to. An error refuses the
	// record. Otherwise done, which may be nil, gets the result.
	Append func(ctx context.Context, topic string, record *Record) (done AppendDone, err error)
	// Handle is called instead of each handler, which it runs by calling next. Its result counts as the handler's. A
	// panic of the handler is an error of next. deliveries has one element, except with [Group.RunBatch].
	Handle func(ctx context.Context, deliveries []Delivery, next func(context.Context) error) error
}

// AppendDone is called once with the result of an append. [Topic.Append] and [Topic.Transact] call it before they
// return. [Topic.AppendAsync] and [Topic.AppendAll] may call it in another goroutine, for which [Client.Close] waits.
// [Tx.Append] calls it when the record is staged, with the Offset -1.
type AppendDone func(Appended, error)

func (done AppendDone) call(result Appended, err *Error) {
	if done != nil {
		done(result, err.orNil())
	}
}

// WithMiddleware adds middleware. The first one is the outermost.
func WithMiddleware(middleware ...Middleware) Option {
	return option(true, "", func(c *config) { c.middleware = append(c.middleware, middleware...) })
}

// prepare passes a record through the middleware and encodes it. If it fails, it has told the middleware so.
func (t *Topic) prepare(ctx context.Context, record Record) (encoded encodedRecord, done AppendDone, err *Error) {
	// Without middleware, the record stays off the heap.
	if len(t.client.middleware) > 0 {
		record, done, err = t.intercept(ctx, record)
	}
	if err == nil {
		encoded.bytes, encoded.options, err = record.encode()
	}
	if err != nil {
		done.call(Appended{}, err)
		return encoded, nil, err
	}
	return encoded, done, nil
}

func (t *Topic) intercept(ctx context.Context, record Record) (_ Record, done AppendDone, _ *Error) {
	record.Headers = slices.Clone(record.Headers)
	for _, middleware := range t.client.middleware {
		if middleware.Append == nil {
			continue
		}
		inner, err := middleware.Append(ctx, t.name, &record)
		if err != nil {
			message := "cannot append: middleware refused the record: " + err.Error()
			return record, done, &Error{Code: "aborted", Message: message, cause: err}
		}
		if outer := done; outer == nil {
			done = inner
		} else if inner != nil {
			done = func(result Appended, err error) {
				inner(result, err)
				outer(result, err)
			}
		}
	}
	return record, done, nil
}

func (c *Client) wrapHandler(handle BatchHandler) BatchHandler {
	if len(c.middleware) > 0 {
		handle = undoingOnError(handle)
	}
	for _, middleware := range slices.Backward(c.middleware) {
		if middleware.Handle == nil {
			continue
		}
		inner := handle
		handle = func(ctx context.Context, deliveries []Delivery) error {
			return middleware.Handle(ctx, deliveries, func(ctx context.Context) (err error) {
				defer func() {
					if value := recover(); value != nil {
						err = newPanicError(value)
					}
				}()
				return inner(ctx, deliveries)
			})
		}
	}
	return handle
}
