package proglog

import (
	"context"
	"errors"
	"sync"
	"testing"
)

func TestAnIgnoredErrorFailsTheTransaction(t *testing.T) {
	client, topic := newTopic(t)
	ctx, record := t.Context(), Record{Key: []byte("k")}
	var ended *Tx
	err := client.Transaction(ctx, func(tx *Tx) error {
		ended = tx
		must(t, tx.Append(ctx, topic, record))
		Typed[func()](topic).Stage(ctx, tx, func() {}, Record{})
		return nil
	})
	if late := ended.Append(ctx, topic, record); !errors.Is(err, ErrInvalid) || !errors.Is(late, ErrInvalid) {
		t.Fatalf("got %v, and after the end %v", err, late)
	}
	for stored, err := range topic.Read(ctx) {
		t.Fatal(stored, err)
	}
}

func TestMiddlewareThatRetriesCommitsOnlyTheLastCall(t *testing.T) {
	twice := func(ctx context.Context, _ []Delivery, next func(context.Context) error) error {
		next(ctx)
		return next(ctx)
	}
	_, topic := newTopic(t, WithMiddleware(Middleware{Handle: twice}))
	numbers := Typed[int](topic)
	_, err := numbers.Append(t.Context(), 0, Record{})
	must(t, err)
	running, stop := context.WithCancel(t.Context())
	defer stop()
	calls := 0
	must(t, topic.Group("g").Run(running, func(ctx context.Context, d Delivery) error {
		stop()
		calls++
		var staging sync.WaitGroup
		for range 2 {
			staging.Go(func() { numbers.Stage(ctx, d.Tx, calls, Record{}) })
		}
		staging.Wait()
		if calls == 1 {
			panic("the first call fails")
		}
		return nil
	}, RunOptions{CreateAt: new(FromStart())}))
	values := ""
	for stored, err := range topic.Read(t.Context()) {
		must(t, err)
		values += string(stored.Value)
	}
	if values != "022" {
		t.Fatalf("the topic has %s", values)
	}
}
