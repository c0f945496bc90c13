package main

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"

	"proglog/bench/internal/wire"
)

const (
	// windowBytes is the flow-control window of streams and connections. It corresponds to the
	// fetch size of a Kafka consumer.
	windowBytes     = 8 << 20
	messageBytesMax = 64 << 20
)

// grpcConnections carry messages that are already encoded, which keeps the generator cheap.
type grpcConnections []*grpc.ClientConn

// dialGRPC opens connections to the first server that accepts them. They move to another server
// when that one is lost.
func dialGRPC(o options) (grpcConnections, error) {
	var state resolver.State
	for _, addr := range o.addrs {
		state.Addresses = append(state.Addresses, resolver.Address{Addr: addr})
	}
	retry := backoff.Config{BaseDelay: retryEvery, Multiplier: 1, MaxDelay: retryEvery}
	var connections grpcConnections
	for range o.conns {
		servers := manual.NewBuilderWithScheme("servers")
		servers.InitialState(state)
		connection, err := grpc.NewClient("servers:///bench", grpc.WithResolvers(servers),
			grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithInitialWindowSize(windowBytes), grpc.WithInitialConnWindowSize(windowBytes),
			grpc.WithConnectParams(grpc.ConnectParams{Backoff: retry, MinConnectTimeout: 5 * time.Second}),
			grpc.WithDefaultCallOptions(
				grpc.ForceCodecV2(wire.Codec{}), grpc.MaxCallRecvMsgSize(messageBytesMax)))
		if err != nil {
			return nil, err
		}
		connections = append(connections, connection)
	}
	return connections, nil
}

// receive makes a server-streaming call, and passes its messages to take while more returns true.
func (c grpcConnections) receive(
	ctx context.Context, method string, request []byte, more func() bool, take func([]byte) error,
) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := c[0].NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, method)
	if err != nil {
		return err
	}
	if err := stream.SendMsg(request); err != nil {
		return err
	}
	err = stream.CloseSend()
	for err == nil && more() {
		err = stream.RecvMsg(take)
	}
	return err
}

func (c grpcConnections) close() {
	for _, connection := range c {
		_ = connection.Close()
	}
}

func always() bool { return true }

func ignore([]byte) error { return nil }
