package proglog

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"runtime"
)

// TypedTopic is a topic whose values are of type T, encoded by [encoding/json]. If T or *T has the method
// Validate() error, it is called before a value is encoded and after it is decoded.
type TypedTopic[T any] struct {
	// Topic has the methods that do not depend on T.
	Topic *Topic
}

// Typed returns a typed handle without sending a request.
func Typed[T any](topic *Topic) TypedTopic[T] { return TypedTopic[T]{topic} }

// Job is a delivery with its decoded value. The encoded one is Delivery.Value. A tombstone has the zero value, so
// check Tombstone. If a handler panics on its nil value, the tombstone becomes a dead letter at once.
type Job[T any] struct {
	Delivery
	Value T
}

// Encode returns record, which must have no Value, with the encoding of value. Use it with the other ways to append,
// such as [Topic.AppendAll]. It refuses a value that [TypedTopic.Decode] would return with other content.
func (TypedTopic[T]) Encode(value T, record Record) (Record, error) {
	if len(record.Value) > 0 {
		return Record{}, invalid("cannot use both a typed value and the Value of the record")
	}
	err := validate(&value)
	if err == nil {
		record.Value, err = json.Marshal(&value)
	}
	if err == nil {
		err = checkRoundTrip(&value, record.Value)
	}
	if err != nil {
		failure := invalid("cannot encode the value of type %v: %v", reflect.TypeFor[T](), err)
		failure.cause = errors.Join(ErrInvalid, err)
		return Record{}, failure
	}
	return record, nil
}

// Decode returns the value of a record. That of a tombstone is the zero value.
func (TypedTopic[T]) Decode(record *StoredRecord) (value T, err error) {
	if record == nil {
		return value, invalid("cannot decode a nil record")
	}
	if record.Tombstone {
		return value, nil
	}
	// Unmarshal accepts null for every type, and leaves the zero value.
	if string(bytes.TrimSpace(record.Value)) == "null" && !hasNull[T]() {
		err = errors.New("it is null")
	} else if err = json.Unmarshal(record.Value, &value); err == nil {
		err = validate(&value)
	}
	if err != nil {
		return *new(T), fmt.Errorf("cannot decode the value as %v: %w", reflect.TypeFor[T](), err)
	}
	return value, nil
}

func hasNull[T any]() bool {
	zero, _ := json.Marshal(new(T))
	return string(zero) == "null"
}

func validate[T any](value *T) error {
	for _, form := range []any{value, *value} {
		if validator, ok := form.(interface{ Validate() error }); ok {
			if v := reflect.ValueOf(form); v.Kind() == reflect.Pointer && v.IsNil() {
				return errors.New("it is null")
			}
			return validator.Validate()
		}
	}
	return nil
}

// Append is [Topic.Append] for a typed value. record holds its other fields, such as Key, ID and Delay.
func (t TypedTopic[T]) Append(ctx context.Context, value T, record Record, options ...AppendOption) (Appended, error) {
	record, err := t.Encode(value, record)
	if err != nil {
		return Appended{}, err
	}
	return t.Topic.Append(ctx, record, options...)
}

// Stage is [Tx.Append] for a typed value. record holds its other fields, such as Key.
func (t TypedTopic[T]) Stage(ctx context.Context, tx *Tx, value T, record Record) error {
	record, err := t.Encode(value, record)
	if err != nil {
		return tx.fail(err)
	}
	return tx.Append(ctx, t.Topic, record)
}

// Schedule is [Topic.Schedule] for a typed value.
func (t TypedTopic[T]) Schedule(ctx context.Context, name string, times Recurrence, value T) error {
	record, err := t.Encode(value, Record{})
	if err != nil {
		return err
	}
	return t.Topic.Schedule(ctx, name, times, record.Value)
}

// TypedGroup is a consumer group whose handlers get decoded values. A record that cannot be decoded is treated as by
// [UnknownJob]. One that is not JSON becomes a dead letter at once.
type TypedGroup[T any] struct {
	*Group
	typed TypedTopic[T]
}

// Group returns a handle without sending a request.
func (t TypedTopic[T]) Group(name string) TypedGroup[T] { return TypedGroup[T]{t.Topic.Group(name), t} }

// Run is [Group.Run] for typed values.
func (g TypedGroup[T]) Run(ctx context.Context, handle func(context.Context, Job[T]) error, options RunOptions) error {
	if handle == nil {
		return invalid("the handler is nil")
	}
	return g.Group.Run(ctx, func(ctx context.Context, delivery Delivery) error {
		job, err := g.decode(delivery)
		if err != nil {
			return err
		}
		return guardTombstone([]Job[T]{job}, func() error { return handle(ctx, job) })
	}, options)
}

// RunBatch is [Group.RunBatch] for typed values. A batch omits the records that cannot be decoded, and the later ones of
// their keys.
func (g TypedGroup[T]) RunBatch(
	ctx context.Context, size int, handle func(context.Context, []Job[T]) error, options RunOptions,
) error {
	if handle == nil {
		return invalid("the handler is nil")
	}
	handle = checkingIndexes(handle)
	return g.Group.RunBatch(ctx, size, func(ctx context.Context, deliveries []Delivery) error {
		var jobs []Job[T]
		var places []int
		results, blocked := BatchError{}, blockedKeys{}
		for at, delivery := range deliveries {
			if blocked.has(delivery.Key, delivery.hasTotalOrder) {
				results[at] = RetryAfter(0)
			} else if job, err := g.decode(delivery); err != nil {
				results[at], blocked[string(delivery.Key)] = err, true
			} else {
				jobs, places = append(jobs, job), append(places, at)
			}
		}
		if len(jobs) == 0 {
			return results
		}
		err := guardTombstone(jobs, func() error { return handle(ctx, jobs) })
		if _, isSingly := batchErrorIn(err); len(results) == 0 || !isSingly && IsFailure(err) && len(jobs) > 1 {
			return err
		}
		for at, one := range errorsOf(err, len(jobs)) {
			results[places[at]] = one
		}
		return results
	}, options)
}

// guardTombstone calls a handler. One that takes a tombstone's zero value for data would panic on every attempt.
func guardTombstone[T any](jobs []Job[T], handle func() error) (err error) {
	if len(jobs) == 1 && jobs[0].Tombstone {
		defer func() {
			value := recover()
			if cause, ok := value.(runtime.Error); ok {
				err = DeadLetter(fmt.Errorf("the record is a tombstone; check Tombstone in the handler: %w", cause))
			} else if value != nil {
				panic(value)
			}
		}()
	}
	return handle()
}

func (g TypedGroup[T]) decode(delivery Delivery) (Job[T], error) {
	value, err := g.typed.Decode(delivery.StoredRecord)
	switch {
	case err == nil:
		return Job[T]{delivery, value}, nil
	case json.Valid(delivery.Value):
		return Job[T]{}, UnknownJob(err)
	default:
		return Job[T]{}, DeadLetter(err)
	}
}
