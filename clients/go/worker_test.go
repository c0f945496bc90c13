package proglog

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/protobuf/proto"

	"example.com/proglog/internal/pb"
)

func TestWorkerRetriesOnceAnyMemberHasReachedTheServer(t *testing.T) {
	const failuresMax = 4
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	reached, markReached := context.WithCancel(ctx)
	defer markReached()
	var failures atomic.Int32
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var request pb.ReceiveRequest
		body, _ := io.ReadAll(r.Body)
		proto.Unmarshal(body, &request)
		w.Header().Set("Content-Type", "application/proto")
		switch {
		case strings.HasSuffix(request.Member, "-1"):
			<-reached.Done()
			if failures.Add(1) == failuresMax {
				stop()
			}
			panic(http.ErrAbortHandler)
		case request.Wait.AsDuration() > 0:
			// A member waits for records only after its first response.
			markReached()
			<-r.Context().Done()
		}
	}))
	defer server.Close()
	client, err := Connect(server.URL, WithTLS(server.Client().Transport.(*http.Transport).TLSClientConfig))
	must(t, err)
	defer client.Close()
	handler := func(context.Context, Delivery) error { return nil }
	must(t, client.Topic("any").Group("workers").Run(ctx, handler, RunOptions{Concurrency: 2}))
}
