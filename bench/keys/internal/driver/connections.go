package driver

import (
	"context"
	"errors"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"proglog/bench/internal/wire"
)

// callMax replaces the JetStream client's timeout of 5 s, which a large stream can exceed.
const callMax = time.Minute

// DialProglog returns a new gRPC connection, which is established by its first call.
func (o Options) DialProglog() (*grpc.ClientConn, error) {
	return grpc.NewClient("passthrough:///"+o.Addr,
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.ForceCodecV2(wire.Codec{})))
}

// OpenStream makes a new connection to JetStream, and creates the stream if it does not exist.
func (o Options) OpenStream(ctx context.Context, subjects string) (jetstream.JetStream, jetstream.Stream, error) {
	connection, err := nats.Connect(o.Addr)
	if err != nil {
		return nil, nil, err
	}
	client, err := jetstream.New(connection, jetstream.WithDefaultTimeout(callMax))
	if err != nil {
		return nil, nil, err
	}
	stream, err := client.Stream(ctx, o.Topic)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		stream, err = client.CreateStream(ctx, jetstream.StreamConfig{
			Name: o.Topic, Subjects: []string{subjects}, Storage: jetstream.FileStorage, AllowDirect: true,
		})
	}
	return client, stream, err
}
