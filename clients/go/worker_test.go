package proglog

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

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

// leasingServer delivers a record with a lease of 40 seconds, and reports each Settle. It needs no network.
type leasingServer struct{ onSettle func() }

func (s leasingServer) RoundTrip(r *http.Request) (*http.Response, error) {
	defer r.Body.Close()
	lease := durationpb.New(40 * time.Second)
	records := []*pb.ReceivedRecord{{Record: &pb.ConsumedRecord{Record: &pb.Record{}}}}
	var response proto.Message = &pb.ReceiveResponse{DeliveryId: 1, Records: records, LeaseEndsAfter: lease}
	if strings.HasSuffix(r.URL.Path, "/Settle") {
		s.onSettle()
		response = &pb.SettleResponse{LeaseEndsAfter: lease}
	}
	body, err := proto.Marshal(response)
	w := httptest.NewRecorder()
	w.Header().Set("Content-Type", "application/proto")
	w.Write(body)
	return w.Result(), err
}

func TestEachRenewalComesAfterAQuarterOfTheLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, err := Connect("http://127.0.0.1:1")
		must(t, err)
		defer client.Close()
		start := time.Now()
		var seconds []int
		onSettle := func() { seconds = append(seconds, int(time.Since(start).Seconds())) }
		client.transport.calls.plain.RegisterProtocol("http", leasingServer{onSettle})
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		handler := func(context.Context, Delivery) error {
			time.Sleep(35 * time.Second)
			stop()
			return nil
		}
		must(t, client.Topic("any").Group("workers").Run(ctx, handler, RunOptions{}))
		if !slices.Equal(seconds, []int{10, 20, 30, 35}) {
			t.Fatalf("the renewals and the outcome were sent after %v seconds", seconds)
		}
	})
}
