package proglog

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect/v2"
	"connectrpc.com/connect/v2/connecthttp"
	"google.golang.org/protobuf/proto"

	"example.com/proglog/internal/pb"
)

// These tests cover what the shared scenarios cannot express. They need the URL of a server in PROGLOG_TEST_URL.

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
	pending, err = topic.AppendAsync(t.Context(), Record{}, IfNextOffset(7))
	must(t, err)
	pending.Wait(t.Context())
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
	failure, _ := errors.AsType[*Error](err)
	if all.Count != good || !errors.Is(err, ReasonRecordTooLarge) || failure.MayBeDone {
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

func TestAWorkerFailsIfEachNewTokenIsInvalid(t *testing.T) {
	info, _ := proto.Marshal(&pb.ErrorInfo{Reason: string(ReasonCredentialsInvalid)})
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusUnauthorized)
		fmt.Fprintf(w, `{"code":"unauthenticated","details":[{"type":"google.rpc.ErrorInfo","value":%q}]}`,
			base64.RawStdEncoding.EncodeToString(info))
	}))
	defer server.Close()
	var count atomic.Int32
	client, err := Connect(server.URL, WithTLS(server.Client().Transport.(*http.Transport).TLSClientConfig),
		WithTokenFunc(func(context.Context) (string, error) { return fmt.Sprint(count.Add(1)), nil }))
	must(t, err)
	defer client.Close()
	ctx, stop := context.WithTimeout(t.Context(), 20*time.Second)
	defer stop()
	handler := func(context.Context, Delivery) error { return nil }
	err = client.Topic("any").Group("workers").Run(ctx, handler, RunOptions{})
	if !errors.Is(err, ReasonCredentialsInvalid) {
		t.Errorf("Run returned %v", err)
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

// The shared scenarios send too little for a round of several batches, which travels on a stream.
func TestInterruptedStreamsAppendOnceAndInOrder(t *testing.T) {
	for _, partitions := range []int{1, 2} {
		direct, _ := newTopic(t)
		name := fmt.Sprint("streamed", time.Now().UnixNano())
		must(t, direct.Topic(name).Ensure(t.Context(), TopicSettings{Partitions: &partitions}))
		proxy := newProxy(t)
		proxy.cutsStreams.Store(true)
		client, err := Connect(proxy.url)
		must(t, err)
		const count, keyCount = 8000, 10
		// A server that keeps up with the iterator would get one batch at a time.
		queued := make(chan struct{})
		proxy.before.Store(new(func(string, []byte) { <-queued }))
		all, err := client.Topic(name).AppendAll(t.Context(), func(yield func(Record) bool) {
			defer close(queued)
			for at := range count {
				if !yield(Record{Key: []byte{byte(at % keyCount)}, Value: fmt.Appendf(nil, "%1000d", at)}) {
					return
				}
			}
		})
		must(t, errors.Join(err, client.Close()))
		if all.Count != count || proxy.cutCount.Load() == 0 {
			t.Fatalf("AppendAll returned %+v after %d interruptions", all, proxy.cutCount.Load())
		}
		seen, total := [keyCount]int{}, 0
		for record, err := range direct.Topic(name).Read(t.Context()) {
			must(t, err)
			key := int(record.Key[0])
			if got, want := strings.TrimSpace(string(record.Value)), fmt.Sprint(seen[key]*keyCount+key); got != want {
				t.Fatalf("read record %s instead of %s", got, want)
			}
			seen[key]++
			total++
		}
		if total != count {
			t.Errorf("read %d records", total)
		}
	}
}

func TestARetryFailsNoAppendWhenTheBufferIsNearlyFull(t *testing.T) {
	proxy, topic := newProxiedTopic(t, 2, WithBufferBytes(10*(entryOverheadBytes+16)))
	record := Record{Key: []byte("key")}
	var attempts atomic.Int32
	proxy.before.Store(new(func(method string, _ []byte) {
		if method != "Produce" {
			return
		}
		switch attempts.Add(1) {
		case 1:
			panic(http.ErrAbortHandler)
		case 2:
			for range 9 {
				topic.AppendAsync(t.Context(), record)
			}
		}
	}))
	_, err := topic.Append(t.Context(), record)
	must(t, errors.Join(err, topic.client.Flush(t.Context())))
}

func TestARecordBeyondALimitOfRequestsFailsAlone(t *testing.T) {
	for _, record := range []Record{{ID: strings.Repeat("😀", 129)}, {Value: make([]byte, 9<<20)}} {
		proxy, topic := newProxiedTopic(t, 1)
		queued := make(chan struct{})
		proxy.before.Store(new(func(string, []byte) { <-queued }))
		topic.AppendAsync(t.Context(), Record{})
		refused, err := topic.AppendAsync(t.Context(), record)
		last, _ := topic.AppendAsync(t.Context(), Record{})
		close(queued)
		if err == nil {
			_, err = refused.Wait(t.Context())
		}
		if failure, ok := errors.AsType[*Error](err); !ok || failure.MayBeDone {
			t.Errorf("the append returned %#v", err)
		}
		if appended, err := last.Wait(t.Context()); err != nil || appended.Offset != 1 {
			t.Errorf("the next append returned %+v, %v", appended, err)
		}
	}
}

func TestFlushDoesNotWaitForLaterAppends(t *testing.T) {
	proxy, topic := newProxiedTopic(t, 1)
	// Each request adds a record, so one is always pending.
	proxy.before.Store(new(func(string, []byte) { topic.AppendAsync(t.Context(), Record{}) }))
	first, err := topic.AppendAsync(t.Context(), Record{})
	ctx, stop := context.WithTimeout(t.Context(), 20*time.Second)
	defer stop()
	must(t, errors.Join(err, topic.client.Flush(ctx)))
	if !isClosed(first.Done()) {
		t.Error("Flush did not wait for the earlier append")
	}
}

func TestAppendAllOutlastsTheTimeoutWhileBatchesSucceed(t *testing.T) {
	proxy, topic := newProxiedTopic(t, 1)
	sent, aged := make(chan struct{}, 1), make(chan struct{})
	proxy.before.Store(new(func(method string, _ []byte) {
		if method == "Produce" {
			notify(sent)
			<-aged
		}
	}))
	_, err := topic.AppendAll(t.Context(), func(yield func(Record) bool) {
		yield(Record{})
		<-sent
		yield(Record{})
		a := topic.client.appender(topic.name)
		a.mu.Lock()
		defer a.mu.Unlock()
		a.queues[0].waiting[0].deadline = time.Now().Add(-time.Second)
		close(aged)
	})
	must(t, err)
}

func TestIdlePartitionsDoNotProlongTheWaitForASilentOne(t *testing.T) {
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var request pb.ConsumeRequest
		body, _ := io.ReadAll(r.Body)
		proto.Unmarshal(body, &request)
		var response pb.ConsumeResponse
		switch request.Topic {
		case "any~0":
			response.Records = []*pb.ConsumedRecord{{}}
		case "any~1":
			<-r.Context().Done()
			return
		default:
			time.Sleep(patienceTime / 10)
		}
		body, _ = proto.Marshal(&response)
		w.Header().Set("Content-Type", "application/proto")
		w.Write(body)
	}))
	defer server.Close()
	client, err := Connect(server.URL, WithTLS(server.Client().Transport.(*http.Transport).TLSClientConfig))
	must(t, err)
	defer client.Close()
	ctx, stop := context.WithTimeout(t.Context(), 20*time.Second)
	defer stop()
	r := &reading{Topic: client.Topic("any"), follows: true}
	r.addFeeds(&cursor{topicID: 1, positions: make([]position, 3)}, anyPartition)
	must(t, r.merge(ctx, func(*StoredRecord) bool { return false }).orNil())
}

func TestDeadLettersAndSeek(t *testing.T) {
	for _, partitions := range []int{1, 2} {
		_, topic := newProxiedTopic(t, partitions)
		ctx, group := t.Context(), topic.Group("workers")
		for at := range 4 {
			_, err := topic.Partition(at%partitions).Append(ctx, Record{Value: []byte("work")})
			must(t, err)
		}
		reject := func(count int) {
			running, stop := context.WithCancel(ctx)
			defer stop()
			must(t, group.Run(running, func(context.Context, Delivery) error {
				if count--; count == 0 {
					stop()
				}
				return DeadLetter(errors.New("invalid"))
			}, RunOptions{CreateAt: new(FromStart())}))
		}
		expect := func(want int) func(int, error) {
			return func(got int, err error) {
				if t.Helper(); got != want || err != nil {
					t.Fatalf("with %d partitions, got %d, %v instead of %d", partitions, got, err, want)
				}
			}
		}
		lagAfter := func(err error) (int, error) {
			info, infoErr := group.Info(ctx)
			return int(info.Lag), errors.Join(err, infoErr)
		}
		reject(4)
		var letters []DeadLetterInfo
		for letter, err := range group.DeadLetters(ctx) {
			if err != nil || letter.Reason != "invalid" || string(letter.Record.Value) != "work" {
				t.Fatalf("DeadLetters returned %+v, %v", letter, err)
			}
			letters = append(letters, letter)
		}
		expect(0)(group.RetryDeadLetters(ctx))
		expect(2)(group.RetryDeadLetters(ctx, letters[1], letters[3]))
		expect(2)(group.RetryAllDeadLetters(ctx))
		reject(4)
		expect(1)(group.SkipDeadLetters(ctx, letters[3]))
		expect(3)(group.SkipAllDeadLetters(ctx))
		expect(4)(lagAfter(group.Seek(ctx, FromStart())))
		expect(0)(lagAfter(group.Seek(ctx, FromEnd())))
		expect(4/partitions - 1)(lagAfter(group.SeekPartition(ctx, partitions-1, FromOffset(1))))
		future := FromTime(time.Now().Add(time.Hour))
		expect(0)(lagAfter(group.Seek(ctx, future)))

		skipped := func(to Position, options MoveOptions) (int, error) {
			moved, err := group.Move(ctx, to, options)
			if moved.Skipped == nil {
				return -1, err
			}
			return int(*moved.Skipped), err
		}
		expect(0)(skipped(FromStart(), MoveOptions{}))
		expect(4)(skipped(FromEnd(), MoveOptions{}))
		expect(0)(skipped(FromStart(), MoveOptions{}))
		reject(4)
		expect(4)(group.RetryAllDeadLetters(ctx))
		expect(0)(skipped(future, MoveOptions{}))
		expect(4)(skipped(future, MoveOptions{SkipUnfinished: true}))
	}
}

func TestATailOfTheLastRecordsStartsWithoutAnUnavailablePartition(t *testing.T) {
	proxy, topic := newProxiedTopic(t, 2)
	for _, partition := range []int{0, 1} {
		_, err := topic.Partition(partition).Append(t.Context(), Record{})
		must(t, err)
	}
	proxy.before.Store(new(func(_ string, body []byte) {
		var request pb.ConsumeRequest
		if proto.Unmarshal(body, &request); strings.HasSuffix(request.Topic, "~1") && request.Direction != 0 {
			panic(http.ErrAbortHandler)
		}
	}))
	client, err := Connect(proxy.url, WithTimeout(100*time.Millisecond), WithLogger(slog.New(slog.DiscardHandler)))
	must(t, err)
	defer client.Close()
	ctx, stop := context.WithTimeout(t.Context(), 20*time.Second)
	defer stop()
	seen := map[int]bool{}
	for record, err := range client.Topic(topic.Name()).Read(ctx, FromLast(2), Follow()) {
		must(t, err)
		if seen[record.Partition] = true; len(seen) == 2 {
			break
		}
	}
}

// proxy forwards requests to the server. While cut is set, it calls that function and aborts the request instead.
type proxy struct {
	url string
	cut atomic.Pointer[context.CancelFunc]
	// While cutsStreams is set, it aborts each ProduceStream instead of passing on the first acknowledgement.
	cutsStreams atomic.Bool
	cutCount    atomic.Int32
	// before, if set, is called with the name of the method and the body of each unary request.
	before atomic.Pointer[func(method string, body []byte)]
	// refuse, if set, is called like before. An error that it returns is the response.
	refuse atomic.Pointer[func(method string, body []byte) error]
	// answer, if set, is called like before. A message that it returns is the response.
	answer atomic.Pointer[func(method string, body []byte) proto.Message]
}

// newProxiedTopic returns a new topic, with a client that calls it through a proxy.
func newProxiedTopic(t *testing.T, partitions int, options ...Option) (*proxy, *Topic) {
	p := newProxy(t)
	client, err := Connect(p.url, append(options, WithLogger(slog.New(slog.DiscardHandler)))...)
	must(t, err)
	t.Cleanup(func() { client.Shutdown(t.Context()) })
	topic := client.Topic(fmt.Sprint(t.Name(), time.Now().UnixNano()))
	must(t, topic.Ensure(t.Context(), TopicSettings{Partitions: &partitions}))
	return p, topic
}

func newProxy(t *testing.T) *proxy {
	target, err := url.Parse(serverURL(t))
	must(t, err)
	protocols := new(http.Protocols)
	protocols.SetUnencryptedHTTP2(true)
	forward := httputil.NewSingleHostReverseProxy(target)
	forward.Transport = &http.Transport{Protocols: protocols}
	p := &proxy{}
	forward.ModifyResponse = func(response *http.Response) error {
		if p.cutsStreams.Load() && strings.HasSuffix(response.Request.URL.Path, "/ProduceStream") {
			response.Body.Read(make([]byte, 1))
			response.Body.Close()
			p.cutCount.Add(1)
			panic(http.ErrAbortHandler)
		}
		return nil
	}
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if cut := p.cut.Load(); cut != nil {
			(*cut)()
			panic(http.ErrAbortHandler)
		}
		if before := p.before.Load(); before != nil && !strings.HasSuffix(r.URL.Path, "Stream") {
			body, _ := io.ReadAll(r.Body)
			r.Body = io.NopCloser(bytes.NewReader(body))
			(*before)(path.Base(r.URL.Path), body)
		}
		if refuse := p.refuse.Load(); refuse != nil && !strings.HasSuffix(r.URL.Path, "Stream") {
			body, _ := io.ReadAll(r.Body)
			r.Body = io.NopCloser(bytes.NewReader(body))
			if err := (*refuse)(path.Base(r.URL.Path), body); err != nil {
				connecthttp.NewErrorWriter().Write(w, r, err)
				return
			}
		}
		if answer := p.answer.Load(); answer != nil && !strings.HasSuffix(r.URL.Path, "Stream") {
			body, _ := io.ReadAll(r.Body)
			r.Body = io.NopCloser(bytes.NewReader(body))
			if response := (*answer)(path.Base(r.URL.Path), body); response != nil {
				encoded, _ := proto.Marshal(response)
				w.Header().Set("Content-Type", "application/proto")
				w.Write(encoded)
				return
			}
		}
		forward.ServeHTTP(w, r)
	}))
	server.Config.Protocols = protocols
	server.Start()
	t.Cleanup(server.Close)
	p.url = server.URL
	return p
}

func TestEnsureWarnsOfOtherSettings(t *testing.T) {
	_, existing := newTopic(t)
	var logged bytes.Buffer
	client, err := Connect(serverURL(t), WithLogger(slog.New(slog.NewTextHandler(&logged, nil))))
	must(t, err)
	defer client.Close()
	other := TopicSettings{Partitions: new(4), MaxRecordBytes: new(1024)}
	must(t, client.Topic(existing.name).Ensure(t.Context(), other))
	text := logged.String()
	if strings.Count(text, "\n") != 1 || !strings.Contains(text, "setting=Partitions kept=1 given=4") {
		t.Fatalf("logged %q", text)
	}
}

func TestTimeoutDoesNotHideLimit(t *testing.T) {
	client, _ := newTopic(t)
	// An error that is not retryable ends the attempts as the deadline would.
	attempts := []*Error{
		{Code: "resource_exhausted", Reason: ReasonRateLimited, Retryable: true},
		{Code: "deadline_exceeded", MayBeDone: true},
	}
	_, err := newProducer(client, "any", 0).retry(time.Now().Add(time.Hour), func() (next *Error) {
		next, attempts = attempts[0], attempts[1:]
		return next
	}, func(*Error) bool { return false })
	if err.Reason != ReasonRateLimited || !err.MayBeDone {
		t.Errorf("got %#v", err)
	}
}

func TestAServerThatLacksAMethodIsCalledOlder(t *testing.T) {
	for key, isOlder := range map[string]bool{"method": true, "httpStatus": false} {
		wire := connect.NewError(connect.CodeUnimplemented, "refused")
		info, _ := proto.Marshal(&pb.ErrorInfo{Reason: "UNIMPLEMENTED", Metadata: map[string]string{key: "x"}})
		wire = wire.WithDetail(&connect.ErrorDetail{Type: "google.rpc.ErrorInfo", Value: info})
		if err := serverError(wire); strings.Contains(err.Message, serverIsOlder) != isOlder {
			t.Errorf("with %s: %v", key, err)
		}
	}
}

func TestOnlyACompleteErrorCountsAsAResponse(t *testing.T) {
	const refusal = `{"code":"permission_denied","message":"refused by a proxy"}`
	for body, code := range map[string]string{refusal: "permission_denied", refusal[:20]: "unavailable"} {
		server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			w.Header().Set("Content-Length", fmt.Sprint(len(refusal)))
			w.WriteHeader(http.StatusForbidden)
			io.WriteString(w, body)
		}))
		defer server.Close()
		client, err := Connect(server.URL, WithTLS(server.Client().Transport.(*http.Transport).TLSClientConfig))
		must(t, err)
		defer client.Close()
		failure := client.transport.once(t.Context(), &call{method: "LogService/Consume", request: &pb.ConsumeRequest{}})
		if failure.Code != code || failure.Retryable != (code == "unavailable") {
			t.Errorf("%s: got %#v", body, failure)
		}
	}
}
