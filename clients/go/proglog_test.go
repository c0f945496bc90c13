package proglog

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"reflect"
	"runtime"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
)

func TestMurmur2MatchesKafka(t *testing.T) {
	for key, want := range map[string]int32{"21": -973932308, "foobar": -790332482, "abc": 479470107} {
		if got := int32(murmur2([]byte(key))); got != want {
			t.Errorf("murmur2(%q) = %d, want %d", key, got, want)
		}
	}
}

func TestCursorText(t *testing.T) {
	for _, text := range []string{"c5_0-9", "c1-2_3-z", "c-a--1x_7"} {
		if c := parseCursor(text); c == nil || c.String() != text {
			t.Errorf("parseCursor(%q) = %v", text, c)
		}
	}
	for _, text := range []string{"", "c", "c1", "c1-", "c1-0", "1-2", "cA-1", "czzzzzzzzzzz-1", "c" + strings.Repeat("-", 1025) + "1"} {
		if parseCursor(text) != nil {
			t.Errorf("%q was accepted as a cursor", text)
		}
	}
}

func TestCursorMarksKeepTheirPosition(t *testing.T) {
	mark := cursorMark{base: &cursor{topicID: 7, positions: make([]position, 3)}}
	var marks []cursorMark
	for offset := range 1000 {
		mark.move(offset%3, uint64(offset), 0)
		marks = append(marks, mark)
	}
	for offset, mark := range marks {
		if got := mark.cursor().positions[offset%3].offset; got != uint64(offset) {
			t.Fatalf("mark %d has the offset %d", offset, got)
		}
	}
}

// This fails when the API gains a setting that the library lacks.
func TestEverySettingIsConverted(t *testing.T) {
	topic, group := TopicSettings{Partitioning: PartitionByClient}, GroupSettings{Order: OrderNone}
	for _, settings := range []any{&topic, &group} {
		fields := reflect.ValueOf(settings).Elem()
		for at := range fields.NumField() {
			if field := fields.Field(at); field.Kind() == reflect.Pointer {
				if field.Set(reflect.New(field.Type().Elem())); field.Elem().CanInt() {
					field.Elem().SetInt(int64(at + 1))
				}
			}
		}
	}
	ofTopic, _ := topic.encode()
	ofGroup, _ := group.encode()
	if !reflect.DeepEqual(decodeTopicSettings(ofTopic), topic) || !reflect.DeepEqual(decodeGroupSettings(ofGroup), group) {
		t.Error("the settings changed in a round trip")
	}
	for _, encoded := range []proto.Message{ofTopic, ofGroup} {
		fields := encoded.ProtoReflect().Descriptor().Fields()
		for at := range fields.Len() {
			if !encoded.ProtoReflect().Has(fields.Get(at)) {
				t.Errorf("%s cannot be set", fields.Get(at).FullName())
			}
		}
	}
}

// The tests below cover what the shared scenarios cannot express. They need the URL of a server in PROGLOG_TEST_URL.
func newTopic(t *testing.T, options ...Option) (*Client, *Topic) {
	url := os.Getenv("PROGLOG_TEST_URL")
	if url == "" {
		t.Skip("PROGLOG_TEST_URL is not set")
	}
	client, err := Connect(url, append(options, WithLogger(slog.New(slog.DiscardHandler)))...)
	must(t, err)
	t.Cleanup(func() { client.Close() })
	topic := client.Topic(fmt.Sprint(t.Name(), time.Now().UnixNano()))
	must(t, topic.Ensure(t.Context(), TopicSettings{MaxRecordBytes: new(1024)}))
	return client, topic
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestCloseWaitsForAppendsAndLeavesNoGoroutine(t *testing.T) {
	before := runtime.NumGoroutine()
	client, topic := newTopic(t, WithBufferBytes(4096))
	ended := make(chan error)
	go func() {
		for _, err := range topic.Read(t.Context(), Follow()) {
			if err != nil {
				t.Error(err)
			}
			select {
			case ended <- nil:
			default:
			}
		}
		close(ended)
	}()
	var last *Pending
	for count, isReading := 0, false; count < 100 || !isReading; count++ {
		var err error
		last, err = topic.AppendAsync(t.Context(), Record{Value: []byte("value")})
		must(t, err)
		select {
		case <-ended:
			isReading = true
		case <-time.After(time.Millisecond):
		}
	}
	must(t, client.Close())
	if !isClosed(last.Done()) {
		t.Error("Close did not wait for the last append")
	}
	for range ended {
	}
	for end := time.Now().Add(20 * time.Second); runtime.NumGoroutine() > before; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			stacks := make([]byte, 1<<16)
			t.Fatalf("goroutines remain:\n%s", stacks[:runtime.Stack(stacks, true)])
		}
	}
}

func TestFlushReportsFailuresThatNobodyWaitedFor(t *testing.T) {
	client, topic := newTopic(t)
	large := Record{Value: make([]byte, 2048)}
	pending, err := topic.AppendAsync(t.Context(), large)
	must(t, err)
	if _, err := pending.Wait(t.Context()); !errors.Is(err, ReasonRecordTooLarge) {
		t.Errorf("Wait returned %v", err)
	}
	must(t, client.Flush(t.Context()))
	_, err = topic.AppendAsync(t.Context(), large)
	must(t, err)
	if err := client.Flush(t.Context()); !errors.Is(err, ReasonRecordTooLarge) {
		t.Errorf("Flush returned %v", err)
	}
}

func TestAppendAllSendsSeveralBatchesAndStopsAtARejectedRecord(t *testing.T) {
	_, topic := newTopic(t)
	const good = 25_000
	all, err := topic.AppendAll(t.Context(), func(yield func(Record) bool) {
		for at := 0; at < good+15_000; at++ {
			record := Record{Value: []byte("v")}
			if at == good {
				record.Value = make([]byte, 2048)
			}
			if !yield(record) {
				return
			}
		}
	})
	if failure, _ := errors.AsType[*Error](err); all.Count != good || !errors.Is(err, ReasonRecordTooLarge) || failure.MayBeDone {
		t.Errorf("AppendAll returned %+v, %#v", all, err)
	}
	_, err = topic.Append(t.Context(), Record{}, IfNextOffset(good))
	must(t, err)
}

func TestAPanicIsAFailedAttempt(t *testing.T) {
	_, topic := newTopic(t)
	group := topic.Group("workers")
	must(t, group.Ensure(t.Context(), FromStart(), GroupSettings{RetryDelay: new(time.Duration(0))}))
	_, err := topic.Append(t.Context(), Record{})
	must(t, err)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	must(t, group.Run(ctx, func(_ context.Context, d Delivery) error {
		if d.Attempt == 1 {
			panic("broken")
		}
		stop()
		return DeadLetter(errors.New("invalid UTF-8: \xff"))
	}, RunOptions{}))
	if info, err := group.Info(t.Context()); err != nil || info.DeadLetters != 1 {
		t.Errorf("Info returned %+v, %v", info, err)
	}
}

func TestALostLeaseEndsTheHandlersContext(t *testing.T) {
	_, topic := newTopic(t)
	group := topic.Group("workers")
	must(t, group.Ensure(t.Context(), FromStart(), GroupSettings{Lease: new(time.Second)}))
	_, err := topic.Append(t.Context(), Record{})
	must(t, err)
	var cause error
	err = group.Run(t.Context(), func(ctx context.Context, _ Delivery) error {
		if err := group.Delete(t.Context()); err != nil {
			t.Error(err)
		}
		<-ctx.Done()
		cause = context.Cause(ctx)
		return nil
	}, RunOptions{})
	if cause != ErrLeaseLost || !errors.Is(err, ReasonGroupNotFound) {
		t.Errorf("the cause is %v, and Run returned %v", cause, err)
	}
}
