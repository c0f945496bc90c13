package proglog

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect/v2"
	"google.golang.org/protobuf/proto"

	"example.com/proglog/internal/pb"
)

func appendKeys(t *testing.T, topic *Topic, keys ...string) {
	_, err := topic.AppendAll(t.Context(), func(yield func(Record) bool) {
		for _, key := range keys {
			yield(Record{Key: []byte(key)})
		}
	})
	must(t, err)
}

func keysIn(t *testing.T, records iter.Seq2[*StoredRecord, error]) (keys []string) {
	for record, err := range records {
		must(t, err)
		keys = append(keys, string(record.Key))
	}
	slices.Sort(keys)
	return keys
}

func TestBinaryPrefixes(t *testing.T) {
	_, topic := newProxiedTopic(t, 3)
	want := []string{"\xff\x00", "\xff\x00\x80", "\xff\x00\xff"}
	appendKeys(t, topic, append(want, "\xff", "\xfe\x00")...)
	prefix := WithKeyPrefix([]byte("\xff\x00"))
	list, err := topic.ListKeys(t.Context(), prefix)
	must(t, err)
	page, err := topic.ReadPage(t.Context(), 10, prefix)
	must(t, err)
	read, listed := keysIn(t, topic.Read(t.Context(), prefix)), keysIn(t, list.Records(t.Context()))
	if !slices.Equal(read, want) || !slices.Equal(listed, want) || len(page.Records) != len(want) {
		t.Errorf("read %q, listed %q, and paged %d records", read, listed, len(page.Records))
	}
}

func TestListContinuesAfterACancellation(t *testing.T) {
	p, topic := newProxiedTopic(t, 2)
	var want, got []string
	for at := range 500 {
		want = append(want, fmt.Sprintf("%03d", at))
	}
	appendKeys(t, topic, want...)
	list, err := topic.ListKeys(t.Context())
	must(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	p.before.Store(new(func(string, []byte) { cancel() }))
	for record, failure := range list.Records(ctx) {
		if err = failure; err == nil {
			got = append(got, string(record.Key))
		}
	}
	got = slices.Sorted(slices.Values(append(got, keysIn(t, list.Records(t.Context()))...)))
	if !errors.Is(err, context.Canceled) || !slices.Equal(got, want) {
		t.Errorf("got %d keys, and the error %v", len(got), err)
	}
}

func TestPageContinuesOverEmptyResponses(t *testing.T) {
	p, topic := newProxiedTopic(t, 1)
	appendKeys(t, topic, "a", "b", "c")
	var stalled sync.Map
	p.answer.Store(new(func(method string, body []byte) proto.Message {
		var request pb.ConsumeRequest
		if method != "Consume" || proto.Unmarshal(body, &request) != nil || request.Cursor == "" {
			return nil
		}
		if _, isRepeated := stalled.LoadOrStore(request.Cursor, true); isRepeated {
			return nil
		}
		return &pb.ConsumeResponse{Cursor: request.Cursor}
	}))
	page, err := topic.ReadPage(t.Context(), 2)
	must(t, err)
	stalled.Clear()
	last, err := topic.ReadPage(t.Context(), 2, BeforeCursor(page.Older))
	if err != nil || len(page.Records) != 2 || len(last.Records) != 1 || last.Older != "" {
		t.Errorf("got %+v and %+v, and the error %v", page, last, err)
	}
}

func TestKeysAreListedInTheirOrder(t *testing.T) {
	_, topic := newProxiedTopic(t, 3)
	appendKeys(t, topic, "d", "b", "e", "a", "c")
	got := ""
	for token := ""; got == "" || token != ""; got += "|" {
		list, err := topic.ListKeys(t.Context(), InKeyOrder(), StartAfter([]byte("a")), Limit(2), WithPageToken(token))
		must(t, err)
		for record, err := range list.Records(t.Context()) {
			must(t, err)
			got += string(record.Key)
		}
		token = list.NextPageToken
	}
	if got != "bc|de|" {
		t.Errorf("got %s", got)
	}
}

func TestALookUpNeedsSeveralResponses(t *testing.T) {
	client, base := newTopic(t)
	ctx, topic := t.Context(), client.Topic(base.name+"-large")
	must(t, topic.Ensure(ctx, TopicSettings{Partitions: new(2)}))
	var keys, own [][]byte
	for at := range 10 {
		key := fmt.Append(nil, at)
		appended, err := topic.Append(ctx, Record{Key: key, Value: make([]byte, 500_000)})
		must(t, err)
		if keys = append(keys, key); appended.Partition == 1 {
			own = append(own, key, key, key)
		}
	}
	for _, keys := range [][][]byte{keys, own} {
		found, err := topic.Latest(ctx, keys...)
		must(t, err)
		isOwn := func(r *StoredRecord, key []byte) bool {
			return string(r.Key) == string(key) && r.Partition == partitionOf(key, "", 2)
		}
		if !slices.EqualFunc(found, keys, isOwn) {
			t.Errorf("got other records than those of %q", keys)
		}
	}
	// The last key is in a later response, and must have a condition too.
	runs := 0
	must(t, client.Transaction(ctx, func(tx *Tx) error {
		_, err := tx.Latest(ctx, topic, keys...)
		if runs++; runs == 1 {
			appendKeys(t, topic, "9")
		}
		return err
	}))
	if runs != 2 {
		t.Errorf("the transaction ran %d times", runs)
	}
}

func TestADeletionContinuesWithItsTokens(t *testing.T) {
	p, topic := newProxiedTopic(t, 1)
	reasons := []Reason{ReasonDeletionPending, ReasonNoQuorum, ReasonErasurePending, ReasonTopicNotFound}
	sent := make(chan string, len(reasons))
	p.refuse.Store(new(func(method string, body []byte) error {
		var request pb.DeleteKeysRequest
		if method != "DeleteKeys" || proto.Unmarshal(body, &request) != nil {
			return nil
		}
		sent <- request.ResumeToken
		reason, code := reasons[len(sent)-1], connect.CodeUnavailable
		metadata := map[string]string{"resumeToken": fmt.Sprint(len(sent)), "outcome": "unknown"}
		if reason == ReasonTopicNotFound {
			code, metadata = connect.CodeNotFound, nil
		}
		info, _ := proto.Marshal(&pb.ErrorInfo{Reason: string(reason), Metadata: metadata})
		return connect.NewError(code, "").WithDetail(&connect.ErrorDetail{Type: "google.rpc.ErrorInfo", Value: info})
	}))
	_, err := topic.DeleteKeys(t.Context(), WithKey([]byte("k")))
	if failure, _ := errors.AsType[*Error](err); len(sent) != 4 || <-sent+<-sent+<-sent+<-sent != "123" || !failure.MayBeDone {
		t.Errorf("got %#v", err)
	}
}

func TestOnlyTombstonesWithoutAPartitionAreCopied(t *testing.T) {
	client, topic := newTopic(t)
	ctx, gone, kept := t.Context(), []byte("gone"), []byte("kept")
	must(t, topic.AddPartitions(ctx, 2, PartitionByClient))
	own := partitionOf(gone, "", 2)
	appendKeys(t, topic.Partition(1-own), "gone", "kept")
	for range 10 {
		topic.AppendAsync(ctx, Record{Key: gone, Tombstone: true})
		topic.Partition(own).AppendAsync(ctx, Record{Key: kept, Tombstone: true})
	}
	must(t, client.Flush(ctx))
	list, err := topic.ListKeys(ctx)
	must(t, err)
	if keys := keysIn(t, list.Records(ctx)); !slices.Equal(keys, []string{"kept"}) {
		t.Errorf("got %q", keys)
	}
}

func TestPageResolvesTheTimeOfUnreadPartitions(t *testing.T) {
	_, topic := newProxiedTopic(t, 3)
	appendKeys(t, topic, "before")
	time.Sleep(2 * time.Millisecond)
	appendKeys(t, topic, "after")
	newest, err := topic.ReadPage(t.Context(), 1)
	must(t, err)
	c := parseCursor(newest.Cursor)
	c.positions, c.timeUs = make([]position, 3), uint64(newest.Records[0].Time.UnixMicro())
	page, err := topic.ReadPage(t.Context(), 10, BeforeCursor(c.String()))
	if err != nil || len(page.Records) != 1 || string(page.Records[0].Key) != "before" {
		t.Errorf("got %+v, and the error %v", page, err)
	}
}

func TestTailsAndLaterPagesLeaveTheConsistencyToTheServer(t *testing.T) {
	p, topic := newProxiedTopic(t, 1)
	appendKeys(t, topic, "k")
	var sent sync.Map
	p.before.Store(new(func(method string, body []byte) {
		var request pb.ConsumeRequest
		// The polls of a tail that has caught up need no confirmation.
		if method == "Consume" && proto.Unmarshal(body, &request) == nil && request.Wait.AsDuration() != pollTime {
			sent.Store(request.Consistency, true)
		}
	}))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	for range topic.Read(ctx, WithKey([]byte("k")), Follow(), OnCaughtUp(cancel)) {
	}
	_, err := topic.ReadPage(t.Context(), 1, WithKey([]byte("k")), BeforeOffset(1))
	must(t, err)
	for consistency := range sent.Range {
		if consistency != pb.ReadConsistency_READ_CONSISTENCY_UNSPECIFIED {
			t.Errorf("sent %v", consistency)
		}
	}
}

func TestOptionsOfOtherReadsAreRefused(t *testing.T) {
	_, topic := newTopic(t)
	var errs []error
	for _, option := range []ReadOption{OmitValues(), BeforeOffset(0), OnCaughtUp(nil)} {
		for _, err := range topic.Read(t.Context(), option) {
			errs = append(errs, err)
		}
	}
	for _, option := range []ReadOption{FromEnd(), Follow(), OnCaughtUp(func() {}), nil} {
		_, ofPage := topic.ReadPage(t.Context(), 1, option)
		_, ofList := topic.ListKeys(t.Context(), option)
		errs = append(errs, ofPage, ofList)
	}
	_, err := topic.ListKeys(t.Context(), WithKey([]byte("k")))
	errs = append(errs, err)
	if len(errs) != 12 || slices.ContainsFunc(errs, func(err error) bool { return !errors.Is(err, ErrInvalid) }) {
		t.Errorf("got %v", errs)
	}
}
