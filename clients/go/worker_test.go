package proglog

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"example.com/proglog/internal/pb"
)

func TestWorkerRetriesOnceItHasReachedTheServer(t *testing.T) {
	const failuresMax = 4
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var failures atomic.Int32
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var request pb.ReceiveRequest
		body, _ := io.ReadAll(r.Body)
		proto.Unmarshal(body, &request)
		w.Header().Set("Content-Type", "application/proto")
		// A worker waits for records only after its first response.
		if request.Wait.AsDuration() > 0 {
			if failures.Add(1) == failuresMax {
				stop()
			}
			panic(http.ErrAbortHandler)
		}
	}))
	defer server.Close()
	client, err := Connect(server.URL, WithTLS(server.Client().Transport.(*http.Transport).TLSClientConfig))
	must(t, err)
	defer client.Close()
	handler := func(context.Context, Delivery) error { return nil }
	must(t, client.Topic("any").Group("workers").Run(ctx, handler, RunOptions{Concurrency: 2}))
}

func TestStagedReminderHasItsIDAndTime(t *testing.T) {
	client, _ := Connect("http://127.0.0.1:1")
	defer client.Close()
	tx, mails, due := new(Tx), client.Topic("mails"), time.Now().Add(72*time.Hour)
	if err := tx.Append(t.Context(), mails, Record{ID: "r1", Delay: 72 * time.Hour}); err != nil {
		t.Fatal(err)
	}
	if staged := tx.Staged(mails)[0]; staged.ID != "r1" || staged.NotBefore.Before(due) {
		t.Errorf("got %+v", staged)
	}
}
