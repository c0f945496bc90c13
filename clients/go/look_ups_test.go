package proglog

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"google.golang.org/protobuf/proto"

	"example.com/proglog/internal/pb"
)

// echoingTopic has a server that answers each key with the key and the token, after hold has returned.
func echoingTopic(t *testing.T, hold func(*http.Request, [][]byte), options ...Option) *Topic {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var request pb.GetLatestRequest
		var response pb.GetLatestResponse
		body, _ := io.ReadAll(r.Body)
		proto.Unmarshal(body, &request)
		hold(r, request.Keys)
		for _, key := range request.Keys {
			record := &pb.Record{Key: key, Value: []byte(r.Header.Get("Authorization"))}
			response.Results = append(response.Results, &pb.LatestRecord{Record: &pb.ConsumedRecord{Record: record}})
		}
		body, _ = proto.Marshal(&response)
		w.Header().Set("Content-Type", "application/proto")
		w.Write(body)
	}))
	server.Config.Protocols = new(http.Protocols)
	server.Config.Protocols.SetUnencryptedHTTP2(true)
	server.Start()
	t.Cleanup(server.Close)
	client, err := Connect(server.URL, options...)
	must(t, err)
	t.Cleanup(func() { client.Close() })
	return client.Topic("t")
}

func TestLookUpsShareCallsOnlyWithTheSameToken(t *testing.T) {
	type user struct{}
	var combined atomic.Int64
	topic := echoingTopic(t, func(_ *http.Request, keys [][]byte) {
		if len(keys) > 1 {
			combined.Add(1)
		}
	}, WithTokenFunc(func(ctx context.Context) (string, error) { return ctx.Value(user{}).(string), nil }))
	var callers sync.WaitGroup
	for caller := range 32 {
		callers.Go(func() {
			token, key := strconv.Itoa(caller%2), strconv.Itoa(caller)
			for range 20 {
				found, err := topic.Latest(context.WithValue(t.Context(), user{}, token), []byte(key))
				if err != nil || string(found[0].Key) != key || string(found[0].Value) != "Bearer "+token {
					t.Errorf("caller %d got %v, %v", caller, found, err)
				}
			}
		})
	}
	callers.Wait()
	if combined.Load() == 0 {
		t.Error("no call was shared")
	}
}

func TestCanceledLookUpsLeaveTheirCallsAndNoLane(t *testing.T) {
	topic := echoingTopic(t, func(r *http.Request, keys [][]byte) {
		for _, key := range keys {
			if string(key) == "stuck" {
				<-r.Context().Done()
			}
		}
	})
	ctx, cancel := context.WithCancel(t.Context())
	var stuck, others sync.WaitGroup
	for range 16 {
		stuck.Go(func() {
			if _, err := topic.Latest(ctx, []byte("stuck")); !errors.Is(err, context.Canceled) {
				t.Error(err)
			}
		})
		others.Go(func() {
			if found, err := topic.Latest(t.Context(), []byte("k")); err != nil || string(found[0].Key) != "k" {
				t.Error(found, err)
			}
		})
	}
	others.Wait()
	cancel()
	stuck.Wait()
	topic.client.Close()
	topic.client.lookUps.mu.Lock()
	defer topic.client.lookUps.mu.Unlock()
	if lanes := topic.client.lookUps.lanes; len(lanes) > 0 {
		t.Error(lanes)
	}
}

// Some web frameworks reuse the context of a request that has ended for the next user.
func TestCombinedCallsUseNoCallersContext(t *testing.T) {
	type user struct{}
	var combined atomic.Int64
	topic := echoingTopic(t, func(r *http.Request, keys [][]byte) {
		if len(keys) > 1 {
			combined.Add(1)
			if token := r.Header.Get("Authorization"); token != "Bearer guest" {
				t.Errorf("a combined call has the token %q", token)
			}
		}
	}, WithTokenFunc(func(ctx context.Context) (string, error) {
		return ctx.Value(user{}).(*atomic.Value).Swap("admin").(string), nil
	}))
	var callers sync.WaitGroup
	for range 32 {
		callers.Go(func() {
			for range 20 {
				var token atomic.Value
				token.Store("guest")
				if _, err := topic.Latest(context.WithValue(t.Context(), user{}, &token), []byte("k")); err != nil {
					t.Error(err)
				}
			}
		})
	}
	callers.Wait()
	if combined.Load() == 0 {
		t.Error("no call was shared")
	}
}
