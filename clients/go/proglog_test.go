package proglog

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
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
func serverURL(t *testing.T) string {
	server := os.Getenv("PROGLOG_TEST_URL")
	if server == "" {
		t.Skip("PROGLOG_TEST_URL is not set")
	}
	return server
}

func newTopic(t *testing.T, options ...Option) (*Client, *Topic) {
	client, err := Connect(serverURL(t), append(options, WithLogger(slog.New(slog.DiscardHandler)))...)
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

func TestCloseDoesNotWaitForCanceledAppends(t *testing.T) {
	for _, isOpen := range []bool{false, true} {
		proxy := newProxy(t)
		client, err := Connect(proxy.url, WithTimeout(time.Hour))
		must(t, err)
		_, direct := newTopic(t)
		topic := client.Topic(direct.Name())
		if isOpen {
			_, err = topic.Append(t.Context(), Record{})
			must(t, err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		proxy.cut.Store(&cancel)
		if _, err = topic.Append(ctx, Record{}); !errors.Is(err, context.Canceled) {
			t.Errorf("Append returned %v", err)
		}
		ctx, stop := context.WithTimeout(t.Context(), 20*time.Second)
		defer stop()
		must(t, client.Shutdown(ctx))
	}
}

func TestShutdownFailsPendingAppendsAndSaysSo(t *testing.T) {
	proxy := newProxy(t)
	ctx, cancel := context.WithCancel(t.Context())
	proxy.cut.Store(&cancel)
	var logged strings.Builder
	client, err := Connect(proxy.url, WithTimeout(time.Hour), WithLogger(slog.New(slog.NewTextHandler(&logged, nil))))
	must(t, err)
	pending, err := client.Topic("any").AppendAsync(t.Context(), Record{})
	must(t, err)
	if err := client.Shutdown(ctx); !errors.Is(err, context.Canceled) || !errors.Is(err, ErrClosed) {
		t.Errorf("Shutdown returned %v", err)
	}
	if !strings.Contains(logged.String(), "1 of the asynchronous appends failed") {
		t.Errorf("the log has %q", logged.String())
	}
	if _, err := pending.Wait(t.Context()); !errors.Is(err, ErrClosed) {
		t.Errorf("Wait returned %v", err)
	}
}

func TestFlushDuringCloseWaitsForAppends(t *testing.T) {
	proxy := newProxy(t)
	proxy.cut.Store(new(context.CancelFunc(func() {})))
	client, err := Connect(proxy.url, WithTimeout(time.Hour), WithLogger(slog.New(slog.DiscardHandler)))
	must(t, err)
	go func() {
		time.Sleep(10 * time.Millisecond)
		client.Shutdown(t.Context())
	}()
	for !errors.Is(err, ErrClosed) {
		_, err = client.Topic("any").AppendAsync(t.Context(), Record{})
		time.Sleep(time.Millisecond)
	}
	ctx, stop := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer stop()
	if err := client.Flush(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("Flush returned %v", err)
	}
}

func TestAHandlerCanReadAndAppendDuringClose(t *testing.T) {
	client, topic := newTopic(t)
	_, err := topic.Append(t.Context(), Record{})
	must(t, err)
	closed := make(chan error, 1)
	must(t, topic.Group("workers").Run(t.Context(), func(ctx context.Context, _ Delivery) error {
		go func() { closed <- client.Close() }()
		<-client.stopping.Done()
		for _, err := range topic.Read(ctx) {
			if err != nil {
				t.Error(err)
			}
		}
		if _, err := topic.Append(ctx, Record{}); err != nil {
			t.Error(err)
		}
		return nil
	}, RunOptions{CreateAt: new(FromStart())}))
	must(t, <-closed)
}

func TestTransactAndLatestFollowATopicThatIsCreatedAgain(t *testing.T) {
	_, topic := newTopic(t)
	key := []byte("key")
	for _, count := range []int{1, 2, 1, 3, 2} {
		must(t, topic.Delete(t.Context()))
		must(t, topic.Ensure(t.Context(), TopicSettings{Partitions: &count, Partitioning: PartitionByClient}))
		_, err := topic.Partition(0).Transact(t.Context(), [][]byte{key}, func([]*StoredRecord) ([]Record, error) {
			return []Record{{Key: key}}, nil
		})
		must(t, err)
		if latest, err := topic.Latest(t.Context(), key); err != nil || latest[0] == nil {
			t.Fatalf("with %d partitions, Latest returned %v, %v", count, latest, err)
		}
	}
}

func TestListsAndResets(t *testing.T) {
	client, topic := newTopic(t)
	info, err := topic.Update(t.Context(), TopicSettings{RetentionAge: new(time.Hour)}, "max_record_bytes")
	must(t, err)
	if !reflect.DeepEqual(info.Settings.RetentionAge, new(time.Hour)) || *info.Effective.MaxRecordBytes == 1024 {
		t.Errorf("Update returned %+v", info)
	}
	must(t, topic.Group("workers").Ensure(t.Context(), FromEnd(), GroupSettings{}))
	var names []string
	for info, err := range client.Topics(t.Context()) {
		must(t, err)
		names = append(names, info.Name)
	}
	for info, err := range topic.Groups(t.Context()) {
		must(t, err)
		names = append(names, info.Name)
	}
	if !slices.Contains(names, topic.Name()) || names[len(names)-1] != "workers" {
		t.Errorf("the lists have %v", names)
	}
}

// proxy forwards requests to the server. While cut is set, it calls that function and aborts the request instead.
type proxy struct {
	url string
	cut atomic.Pointer[context.CancelFunc]
}

func newProxy(t *testing.T) *proxy {
	target, err := url.Parse(serverURL(t))
	must(t, err)
	protocols := new(http.Protocols)
	protocols.SetUnencryptedHTTP2(true)
	forward := httputil.NewSingleHostReverseProxy(target)
	forward.Transport = &http.Transport{Protocols: protocols}
	p := &proxy{}
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if cut := p.cut.Load(); cut != nil {
			(*cut)()
			panic(http.ErrAbortHandler)
		}
		forward.ServeHTTP(w, r)
	}))
	server.Config.Protocols = protocols
	server.Start()
	t.Cleanup(server.Close)
	p.url = server.URL
	return p
}
