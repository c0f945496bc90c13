package proglog

import (
	"bytes"
	"context"
	"encoding/gob"
	"encoding/json"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect/v2"
	"google.golang.org/protobuf/proto"

	"example.com/proglog/internal/pb"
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

func TestATestTransactionReadsTheGivenRecords(t *testing.T) {
	client, _ := newTopic(t)
	ctx, topic, tx, ann := t.Context(), client.Topic("absent"), new(Tx), []byte("ann")
	must(t, tx.Given(ctx, topic, Record{Key: ann}, Record{Key: []byte("ben")}, Record{Key: ann}))
	records, err := tx.Read(ctx, topic, ann, 1)
	if err != nil || len(records) != 1 || records[0].Offset != 2 {
		t.Fatalf("got %v, %v", records, err)
	}
	must(t, tx.Expect(topic, ann, 2))
	if err := tx.Expect(topic, ann, NoRecord); !errors.Is(err, ReasonOffsetMismatch) {
		t.Fatalf("got %v", err)
	}
	if err := client.Transaction(ctx, func(tx *Tx) error { return tx.Given(ctx, topic) }); !errors.Is(err, ErrInvalid) {
		t.Fatalf("a real transaction got %v", err)
	}
}

func TestAHistoryOfSeveralPagesIsWhole(t *testing.T) {
	client, small := newTopic(t)
	ctx, record := t.Context(), Record{Key: []byte("ann"), Value: make([]byte, 500_000)}
	topic := client.Topic(small.name + "-large")
	must(t, topic.Ensure(ctx, TopicSettings{}))
	for range 10 {
		_, err := topic.Append(ctx, record)
		must(t, err)
	}
	var last *Tx
	must(t, client.Transaction(ctx, func(tx *Tx) error {
		last = tx
		history, err := tx.Read(ctx, topic, record.Key, 0)
		if err != nil || len(history) != 10 {
			t.Fatalf("got %d records, %v", len(history), err)
		}
		return tx.Append(ctx, topic, Record{Key: record.Key})
	}))
	if id := JobIdentity(last.Results()[0]); id != "0-10" {
		t.Fatalf("the job's ID is %s", id)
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

func TestADeliveryIsEncodedWithoutItsTransaction(t *testing.T) {
	delivery := Delivery{StoredRecord: &StoredRecord{Offset: 7}, Tx: new(Tx)}
	if text, err := json.Marshal(delivery); err != nil || bytes.Contains(text, []byte("Tx")) {
		t.Errorf("got %s, %v", text, err)
	}
	var buffer bytes.Buffer
	var copied Delivery
	must(t, gob.NewEncoder(&buffer).Encode(delivery))
	must(t, gob.NewDecoder(&buffer).Decode(&copied))
	if err := copied.Tx.Append(t.Context(), &Topic{}); copied.Offset != 7 || !errors.Is(err, ErrInvalid) {
		t.Fatalf("got offset %d, and from its transaction %v", copied.Offset, err)
	}
}

func refusalWith(reason Reason, outcome string) error {
	err := connect.NewError(connect.CodeAborted, string(reason))
	info, _ := proto.Marshal(&pb.ErrorInfo{Reason: string(reason), Metadata: map[string]string{"outcome": outcome}})
	return err.WithDetail(&connect.ErrorDetail{Type: "google.rpc.ErrorInfo", Value: info})
}

// attemptsOf runs a handler that reads a key, and returns the attempts of its first count calls.
func attemptsOf(t *testing.T, topic *Topic, count int) (attempts []int) {
	running, stop := context.WithCancel(t.Context())
	defer stop()
	var mu sync.Mutex
	must(t, topic.Group("g").Run(running, func(ctx context.Context, d Delivery) error {
		mu.Lock()
		defer mu.Unlock()
		if attempts = append(attempts, d.Attempt); len(attempts) == count {
			stop()
		}
		_, err := d.Tx.Latest(ctx, topic, []byte("k"))
		return err
	}, RunOptions{CreateAt: new(FromStart()), Concurrency: 2}))
	return attempts
}

func TestALateCommitUsesNoAttemptAndOnlyAnUnknownOneHasAnAge(t *testing.T) {
	p, topic := newProxiedTopic(t, 1)
	_, err := topic.Append(t.Context(), Record{})
	must(t, err)
	responses := []error{
		refusalWith(ReasonTransactionPending, "none"), refusalWith(ReasonTransactionPending, "unknown"),
		refusalWith(ReasonCommitUnknown, "unknown"), refusalWith(ReasonConditionExpired, "none"),
	}
	var mu sync.Mutex
	var hasAge []bool
	p.refuse.Store(new(func(method string, body []byte) error {
		mu.Lock()
		defer mu.Unlock()
		var request pb.CommitRequest
		if method != "Commit" || len(hasAge) == len(responses) || proto.Unmarshal(body, &request) != nil {
			return nil
		}
		hasAge = append(hasAge, request.RetryAge != nil)
		return responses[len(hasAge)-1]
	}))
	// The expired condition is renewed without another call.
	attempts := attemptsOf(t, topic, 2)
	mu.Lock()
	defer mu.Unlock()
	if !slices.Equal(attempts, []int{1, 1}) || !slices.Equal(hasAge, []bool{false, false, true, false}) {
		t.Fatalf("the attempts are %v, and the commits with an age %v", attempts, hasAge)
	}
}

func TestAHeldKeyUsesNoAttempt(t *testing.T) {
	p, topic := newProxiedTopic(t, 1)
	_, err := topic.Append(t.Context(), Record{})
	must(t, err)
	p.refuse.Store(new(func(method string, _ []byte) error {
		if method == "GetLatest" {
			return refusalWith(ReasonTransactionPending, "none")
		}
		return nil
	}))
	hasty, err := Connect(p.url, WithTimeout(50*time.Millisecond), WithLogger(topic.client.logger))
	must(t, err)
	defer hasty.Close()
	if attempts := attemptsOf(t, hasty.Topic(topic.name), 2); !slices.Equal(attempts, []int{1, 1}) {
		t.Fatalf("the attempts are %v", attempts)
	}
}

func TestATimeoutDoesNotHideAnOpenTransaction(t *testing.T) {
	late := &Error{Code: "deadline_exceeded", MayBeDone: true}
	if err := late.after(&Error{Reason: ReasonTransactionPending}); err.Reason != ReasonTransactionPending || !err.MayBeDone {
		t.Fatalf("got %#v", err)
	}
}
