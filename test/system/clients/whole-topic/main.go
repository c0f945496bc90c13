// The program of whole-topic.test.ts, with connect-go. Usage: main TOPIC URL...
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect/v2"
	"connectrpc.com/connect/v2/connecthttp"
	pb "example.com/app/gen/proglog/v1"
	"google.golang.org/protobuf/types/known/durationpb"
)

var (
	topic = os.Args[1]
	input = bufio.NewScanner(os.Stdin)
)

// try calls the servers in turn until one gives a response or a final error.
func try[T any](call func(context.Context, *connect.Client) (T, error)) (T, error) {
	servers := os.Args[2:]
	for tries := 0; ; tries++ {
		client := connect.NewClient(connecthttp.NewTransport(http.DefaultClient, servers[tries%len(servers)]))
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		response, err := call(ctx, client)
		cancel()
		final := []connect.Code{connect.CodeFailedPrecondition, connect.CodeInvalidArgument}
		if err == nil || tries == 200 || slices.Contains(final, connect.CodeOf(err)) {
			return response, err
		}
		time.Sleep(200 * time.Millisecond)
	}
}

func must[T any](call func(context.Context, *connect.Client) (T, error)) T {
	response, err := try(call)
	if err != nil {
		log.Fatal(err)
	}
	return response
}

func shown(records ...*pb.ConsumedRecord) (texts []string) {
	for _, one := range records {
		texts = append(texts, fmt.Sprintf("%s=%s", one.Record.Key, one.Record.Value))
	}
	return texts
}

func report(words ...string) {
	fmt.Println(strings.Join(words, " "))
	input.Scan()
}

func produce(request *pb.ProduceRequest) error {
	_, err := try(func(ctx context.Context, c *connect.Client) (*pb.ProduceResponse, error) {
		return pb.NewLogServiceClient(c).Produce(ctx, request)
	})
	return err
}

func appendRound(round string) {
	request := &pb.ProduceRequest{Topic: topic}
	for index := range uint32(20) {
		key := fmt.Appendf(nil, "%c/%d", "ab"[index/10], index%10)
		request.Records = append(request.Records, &pb.Record{Key: key, Value: []byte(round)})
		request.RecordOptions = append(request.RecordOptions, &pb.RecordOptions{Index: index, Id: round})
	}
	if err := produce(request); err != nil {
		log.Fatal(err)
	}
}

func lock(id string) string {
	err := produce(&pb.ProduceRequest{
		Topic:         topic,
		Records:       []*pb.Record{{Key: []byte("lock"), Value: []byte("held")}},
		RecordOptions: []*pb.RecordOptions{{Id: id}},
		ExpectedKeys:  []*pb.ExpectedKey{{Key: []byte("lock")}},
	})
	if err != nil {
		return connect.CodeOf(err).String()
	}
	return "ok"
}

func list(prefix string) (listed []string, cursor string) {
	request := &pb.ListKeysRequest{
		Topic: topic, KeyPrefix: []byte(prefix), Order: pb.KeyOrder_KEY_ORDER_ASCENDING, PageSize: 3,
	}
	for {
		page := must(func(ctx context.Context, c *connect.Client) (*pb.ListKeysResponse, error) {
			return pb.NewLogServiceClient(c).ListKeys(ctx, request)
		})
		listed = append(listed, shown(page.Records...)...)
		if request.PageToken = page.NextPageToken; request.PageToken == "" {
			return listed, page.Cursor
		}
	}
}

func tail(prefix, cursor string, count int) (changes []string) {
	return must(func(ctx context.Context, c *connect.Client) ([]string, error) {
		request := &pb.ConsumeStreamRequest{Topic: topic, Key: []byte(prefix), KeyIsPrefix: true, Cursor: cursor}
		stream, err := pb.NewLogServiceClient(c).ConsumeStream(ctx, request)
		for err == nil && len(changes) < count {
			var message *pb.ConsumeStreamResponse
			if message, err = stream.Receive(); err == nil {
				changes, cursor = append(changes, shown(message.Records...)...), message.Cursor
			}
		}
		return changes, err
	})
}

func backwards(key string) (values []string) {
	request := &pb.ConsumeRequest{
		Topic: topic, Key: []byte(key), Direction: pb.ReadDirection_READ_DIRECTION_NEWEST_FIRST, MaxRecords: 7,
	}
	for {
		page := must(func(ctx context.Context, c *connect.Client) (*pb.ConsumeResponse, error) {
			return pb.NewLogServiceClient(c).Consume(ctx, request)
		})
		for _, one := range page.Records {
			values = append(values, string(one.Record.Value))
		}
		if request.Cursor = page.Cursor; page.AtEnd {
			return values
		}
	}
}

// runs gives the length and the value of each run of equal values.
func runs(values []string) (words []string) {
	start := 0
	for at := range values {
		if at+1 == len(values) || values[at+1] != values[at] {
			words, start = append(words, fmt.Sprint(at+1-start), values[at]), at+1
		}
	}
	return words
}

func work() (done []string) {
	request := &pb.ReceiveRequest{Topic: topic, Group: "workers", Member: "go", Wait: durationpb.New(time.Second)}
	for {
		request.Sequence++
		page := must(func(ctx context.Context, c *connect.Client) (*pb.ReceiveResponse, error) {
			return pb.NewGroupServiceClient(c).Receive(ctx, request)
		})
		if page.AllSettled {
			return slices.Compact(slices.Sorted(slices.Values(done)))
		}
		request.Settlements = nil
		for _, job := range page.Records {
			done = append(done, shown(job.Record)...)
			request.Settlements = append(request.Settlements, &pb.Settlement{
				DeliveryId: page.DeliveryId, Offsets: []uint64{job.Record.Offset}, Outcome: pb.Outcome_OUTCOME_DONE,
			})
		}
	}
}

func deleteKeys(prefix string, validateOnly bool) uint64 {
	request := &pb.DeleteKeysRequest{Topic: topic, KeyPrefix: []byte(prefix), ValidateOnly: validateOnly}
	return must(func(ctx context.Context, c *connect.Client) (*pb.DeleteKeysResponse, error) {
		return pb.NewLogServiceClient(c).DeleteKeys(ctx, request)
	}).KeyCount
}

func main() {
	input.Scan()
	appendRound("1")
	appendRound("2")
	report("appended")

	report(lock("first"), lock("first"), lock("second"))

	listed, cursor := list("a/")
	report(listed...)

	appendRound("3")
	report(slices.Sorted(slices.Values(tail("a/", cursor, 10)))...)

	var words []string
	request := &pb.GetLatestRequest{Topic: topic, Keys: [][]byte{[]byte("b/7"), []byte("none"), []byte("lock")}}
	for _, result := range must(func(ctx context.Context, c *connect.Client) (*pb.GetLatestResponse, error) {
		return pb.NewLogServiceClient(c).GetLatest(ctx, request)
	}).Results {
		if result.Record == nil {
			words = append(words, "-")
		} else {
			words = append(words, string(result.Record.Record.Value))
		}
	}
	report(slices.Concat(words, []string{"/"}, backwards("b/3"), []string{"/"}, runs(backwards("")))...)

	report(fmt.Sprint(len(work())), "jobs")

	count := deleteKeys("a/", true)
	deleteKeys("a/", false)
	listed, _ = list("")
	fmt.Println(count, "deleted:", strings.Join(listed, " "))
}
