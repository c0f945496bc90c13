package main

import (
	"context"
	"iter"
	"os"
	"runtime"
	"strings"

	"example.com/proglog"
)

// processContext is never canceled, but could be, so whatever waits for it stays.
var processContext, _ = context.WithCancelCause(context.Background())

func init() {
	if os.Getenv("COUNTS_OBJECTS") != "" {
		runtime.MemProfileRate = 1
	}
}

// takeCensus counts the goroutines, the descriptors, and the live objects by the function that has allocated them.
func takeCensus() (object, error) {
	// The profile lags by two collections.
	for range 3 {
		runtime.GC()
	}
	size, _ := runtime.MemProfile(nil, false)
	records := make([]runtime.MemProfileRecord, 2*size+100)
	size, _ = runtime.MemProfile(records, false)
	descriptors, err := os.ReadDir("/dev/fd")
	counts := map[string]int64{"goroutines": int64(runtime.NumGoroutine()), "descriptors": int64(len(descriptors))}
	for _, record := range records[:size] {
		if owner := ownerOf(record.Stack()); !strings.HasPrefix(owner, "main.") {
			counts[owner] += record.InUseObjects()
		}
	}
	// The runtime keeps the goroutines that have ended.
	delete(counts, "")
	return object{"counts": counts}, err
}

// ownerOf returns the innermost function of the library, the driver or the HTTP client.
func ownerOf(stack []uintptr) string {
	for frames := runtime.CallersFrames(stack); ; {
		frame, more := frames.Next()
		for _, prefix := range []string{"example.com/proglog", "main.", "net/http"} {
			if strings.HasPrefix(frame.Function, prefix) {
				return frame.Function
			}
		}
		if !more {
			return ""
		}
	}
}

// performOthers performs the operations that have no request of their own, and counts those that fail.
func (r *request) performOthers(ctx context.Context, c *client) (object, error) {
	topic := c.Topic(r.Topic)
	group := topic.Group(r.Group)
	typed := proglog.Typed[map[string]int](topic)
	stage := func(tx *proglog.Tx) error { return typed.Stage(ctx, tx, nil, proglog.Record{}) }
	unused, err := proglog.Connect("http://127.0.0.1:1")
	if err != nil {
		return nil, err
	}
	failures := 0
	for _, err := range []error{
		drain(c.Topics(ctx)),
		drain(topic.Groups(ctx)),
		c.Transaction(ctx, stage),
		c.Flush(ctx),
		group.Seek(ctx, proglog.FromEnd()),
		group.SeekPartition(ctx, 0, proglog.FromEnd()),
		errorOf(group.Move(ctx, proglog.FromEnd(), proglog.MoveOptions{})),
		drain(group.DeadLetters(ctx)),
		errorOf(group.RetryDeadLetters(ctx, proglog.DeadLetterInfo{})),
		errorOf(group.RetryAllDeadLetters(ctx)),
		errorOf(group.SkipDeadLetters(ctx, proglog.DeadLetterInfo{})),
		errorOf(group.SkipAllDeadLetters(ctx)),
		unused.Shutdown(ctx),
	} {
		if err != nil {
			failures++
		}
	}
	return object{"failures": failures}, nil
}

func errorOf[Result any](_ Result, err error) error { return err }

func drain[Item any](items iter.Seq2[Item, error]) error {
	for _, err := range items {
		if err != nil {
			return err
		}
	}
	return nil
}
