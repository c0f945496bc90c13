// A device fleet with a generated client. Usage: go run . TOPIC [URL]
package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"log"
	"maps"
	"net/http"
	"path"
	"slices"
	"time"

	"connectrpc.com/connect/v2"
	"connectrpc.com/connect/v2/connecthttp"
	pb "example.com/fleet/gen/proglog/v1"
	"google.golang.org/protobuf/types/known/durationpb"
)

var (
	topic  string
	client pb.LogServiceClient
)

// call repeats a request until it has a result. Each request of this program is safe to repeat.
// The response is nil if the request's condition does not hold.
func call[Request, Response any](method func(context.Context, *Request) (*Response, error), request *Request) *Response {
	for attempt := 1; ; attempt++ {
		ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
		response, err := method(ctx, request)
		cancel()
		code := connect.CodeOf(err)
		if produce, _ := any(request).(*pb.ProduceRequest); err == nil ||
			code == connect.CodeFailedPrecondition && produce.GetExpectedKeys() != nil {
			return response
		}
		if attempt == 20 || code != connect.CodeUnavailable && code != connect.CodeDeadlineExceeded {
			log.Fatal(err)
		}
		time.Sleep(500 * time.Millisecond)
	}
}

// report stores a reading, and keeps its device online for ttl. The IDs make a retry harmless.
func report(tenant, device, reading string, ttl time.Duration) {
	id := rand.Text()
	call(client.Produce, &pb.ProduceRequest{
		Topic: topic,
		Records: []*pb.Record{
			{Key: []byte(tenant + "/readings/" + device), Value: []byte(reading)},
			{Key: []byte(tenant + "/online/" + device), Ttl: durationpb.New(ttl)},
		},
		RecordOptions: []*pb.RecordOptions{{Index: 0, Id: id}, {Index: 1, Id: id}},
	})
}

// history returns the latest readings of a device, newest first.
func history(tenant, device string, count int) (readings []string) {
	request := &pb.ConsumeRequest{
		Topic: topic, Key: []byte(tenant + "/readings/" + device), Direction: pb.ReadDirection_READ_DIRECTION_NEWEST_FIRST,
	}
	for atEnd := false; !atEnd && len(readings) < count; {
		request.MaxRecords = int32(count - len(readings))
		page := call(client.Consume, request)
		for _, one := range page.Records {
			readings = append(readings, string(one.Record.Value))
		}
		request.Cursor, atEnd = page.Cursor, page.AtEnd
	}
	return readings
}

// liveList has the last parts of the keys under a prefix, as of a cursor.
type liveList struct {
	prefix []byte
	cursor string
	names  map[string]bool
}

func list(prefix string) *liveList {
	l := &liveList{prefix: []byte(prefix), names: map[string]bool{}}
	request := &pb.ListKeysRequest{Topic: topic, KeyPrefix: l.prefix, OmitValues: true}
	for {
		page := call(client.ListKeys, request)
		l.apply(page.Records, page.Cursor)
		if request.PageToken = page.NextPageToken; request.PageToken == "" {
			return l
		}
	}
}

// awaitChange reads on from the cursor until a key has come or gone.
func (l *liveList) awaitChange() *liveList {
	for before := maps.Clone(l.names); maps.Equal(before, l.names); {
		page := call(client.Consume, &pb.ConsumeRequest{
			Topic: topic, Key: l.prefix, KeyIsPrefix: true, Cursor: l.cursor, Wait: durationpb.New(20 * time.Second),
		})
		l.apply(page.Records, page.Cursor)
	}
	return l
}

func (l *liveList) apply(records []*pb.ConsumedRecord, cursor string) {
	for _, one := range records {
		if name := path.Base(string(one.Record.Key)); one.Record.Deletion {
			delete(l.names, name)
		} else {
			l.names[name] = true
		}
	}
	l.cursor = cursor
}

func (l *liveList) String() string { return fmt.Sprint(slices.Sorted(maps.Keys(l.names))) }

// lock takes a free lock if held is nil, and otherwise renews that version.
// It returns the new version, or nil if the caller does not hold the lock.
func lock(key, owner string, ttl time.Duration, held *uint64) *uint64 {
	response := call(client.Produce, &pb.ProduceRequest{
		Topic:         topic,
		Records:       []*pb.Record{{Key: []byte(key), Value: []byte(owner), Ttl: durationpb.New(ttl)}},
		RecordOptions: []*pb.RecordOptions{{Id: rand.Text()}},
		ExpectedKeys:  []*pb.ExpectedKey{{Key: []byte(key), LastOffset: held}},
	})
	if response == nil {
		return nil
	}
	return &response.FirstOffset
}

func main() {
	flag.Parse()
	topic = flag.Arg(0)
	url := cmp.Or(flag.Arg(1), "http://localhost:8400")
	client = pb.NewLogServiceClient(connect.NewClient(connecthttp.NewTransport(http.DefaultClient, url)))

	for _, reading := range []string{"18C", "19C", "21C"} {
		report("acme", "truck-1", reading, time.Hour)
	}
	report("acme", "truck-2", "17C", time.Hour)
	report("globex", "van-1", "4C", time.Hour)
	fmt.Println("Last readings of truck-1:", history("acme", "truck-1", 2))

	online := list("acme/online/")
	fmt.Println("Online:", online)
	report("acme", "truck-3", "20C", time.Hour)
	fmt.Println("After truck-3 has reported:", online.awaitChange())
	report("acme", "truck-2", "16C", time.Second)
	fmt.Println("After truck-2 has fallen silent:", online.awaitChange())

	const rollout = "acme/locks/rollout"
	held := lock(rollout, "ann", time.Hour, nil)
	fmt.Println("Ann gets the lock:", held != nil)
	fmt.Println("Ben gets the lock:", lock(rollout, "ben", time.Hour, nil) != nil)
	held = lock(rollout, "ann", time.Second, held)
	for lock(rollout, "ben", time.Hour, nil) == nil {
		time.Sleep(200 * time.Millisecond)
	}
	fmt.Println("Ben gets it when it has expired. Ann can renew it:", lock(rollout, "ann", time.Hour, held) != nil)

	call(client.DeleteKeys, &pb.DeleteKeysRequest{Topic: topic, KeyPrefix: []byte("acme/"), Erase: true})
	fmt.Println("After its deletion, acme has", list("acme/"), "and globex has", list("globex/online/"))
}
