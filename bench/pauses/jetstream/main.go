// Command jetstream is the application that uses JetStream. ../applications.ts describes its output.
//
//	jetstream SERVERS STREAM          publishes, tails and works until its input ends
//	jetstream SERVERS STREAM LEADER   creates the stream and its consumer, and fails unless LEADER leads both
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const durable = "workers"

func main() {
	switch len(os.Args) {
	case 3:
		run(os.Args[1], os.Args[2])
	case 4:
		prepare(connect(os.Args[1]), os.Args[2], os.Args[3])
	default:
		log.Fatal("usage: jetstream SERVERS STREAM [LEADER]")
	}
}

func prepare(client jetstream.JetStream, name, leader string) {
	ctx := context.Background()
	stream := must(client.CreateOrUpdateStream(ctx, jetstream.StreamConfig{Name: name, Replicas: 3}))
	consumer := must(stream.CreateOrUpdateConsumer(ctx, jetstream.ConsumerConfig{Durable: durable}))
	for subject, cluster := range map[string]*jetstream.ClusterInfo{
		"$JS.API.STREAM.LEADER.STEPDOWN." + name:                   must(stream.Info(ctx)).Cluster,
		"$JS.API.CONSUMER.LEADER.STEPDOWN." + name + "." + durable: must(consumer.Info(ctx)).Cluster,
	} {
		if cluster.Leader != leader {
			request := fmt.Appendf(nil, `{"placement": {"preferred": %q}}`, leader)
			reply := must(client.Conn().Request(subject, request, 5*time.Second))
			log.Fatalf("%s does not lead yet: %s", leader, reply.Data)
		}
	}
}

func run(servers, name string) {
	ctx := context.Background()
	tail := must(connect(servers).OrderedConsumer(ctx, name, jetstream.OrderedConsumerConfig{}))
	must(tail.Consume(func(message jetstream.Msg) { report("tail", message) }))
	worker := must(connect(servers).Consumer(ctx, name, durable))
	must(worker.Consume(func(message jetstream.Msg) {
		report("worker", message)
		if err := message.Ack(); err != nil {
			log.Print(err)
		}
	}))
	go publish(ctx, connect(servers), name)
	must(io.Copy(io.Discard, os.Stdin))
}

func publish(ctx context.Context, client jetstream.JetStream, subject string) {
	for number := 0; ; number++ {
		value := fmt.Sprintf("native-%d", number)
		fmt.Println("sent", value)
		go func() {
			if ack, err := client.Publish(ctx, subject, []byte(value)); err != nil {
				fmt.Println("failed", value)
			} else {
				fmt.Println("producer", value, ack.Sequence)
			}
		}()
		time.Sleep(100 * time.Millisecond)
	}
}

func connect(servers string) jetstream.JetStream {
	return must(jetstream.New(must(nats.Connect(servers, nats.DontRandomize()))))
}

func report(role string, message jetstream.Msg) {
	fmt.Println(role, string(message.Data()), must(message.Metadata()).Sequence.Stream)
}

func must[Value any](value Value, err error) Value {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
