package main

import (
	"bytes"
	"context"

	"google.golang.org/grpc"

	"proglog/bench/internal/wire"
)

const (
	logService = "/proglog.v1.LogService/"
	delimiter  = '/'
	// tailsPerConnection stays below the server's limit of streams on one connection.
	tailsPerConnection = 100
)

type proglogStore struct {
	options
	connection, ofTails *grpc.ClientConn
	tailCount           int
}

func openProglog(o options) (store, error) {
	connection, err := o.DialProglog()
	return &proglogStore{options: o, connection: connection}, err
}

func textOf(prefix int) []byte { return append(appendDigits(nil, prefix), delimiter) }

func ignore([]byte) error { return nil }

func (s *proglogStore) append(ctx context.Context, first, end int, keyOf func(int) key) error {
	request := wire.ProduceRequest(s.Topic, nil)
	value := make([]byte, valueBytes)
	for record := first; record < end; record++ {
		request = wire.AppendRecord(request, keyOf(record).appendTo(value[:0], delimiter), value)
	}
	return s.connection.Invoke(ctx, logService+"Produce", request, ignore)
}

func (s *proglogStore) last(ctx context.Context, prefix, count int, visit func([]byte)) (err error) {
	for before, isFirst := uint64(0), true; err == nil && count > 0 && (isFirst || before > 0); isFirst = false {
		request := wire.PrefixRequest(s.Topic, textOf(prefix), before, count)
		err = s.connection.Invoke(ctx, logService+"Consume", request, func(message []byte) error {
			before = wire.ResumeOffset(message)
			return wire.EachValue(message, func(value []byte) { count--; visit(value) })
		})
	}
	return err
}

func (s *proglogStore) list(ctx context.Context, prefix int, visit func([]byte)) (err error) {
	var token []byte
	for isFirst := true; err == nil && (isFirst || len(token) > 0); isFirst = false {
		request := wire.ListKeysRequest(s.Topic, textOf(prefix), token)
		if s.mode == "sorted" {
			request = wire.InKeyOrder(request)
		}
		err = s.connection.Invoke(ctx, logService+"ListKeys", request, func(message []byte) error {
			token = bytes.Clone(wire.NextPageToken(message))
			return wire.EachValue(message, visit)
		})
	}
	return err
}

func (s *proglogStore) tail(ctx context.Context, prefix int) (next func() error, err error) {
	if s.tailCount%tailsPerConnection == 0 {
		if s.ofTails, err = s.DialProglog(); err != nil {
			return nil, err
		}
	}
	s.tailCount++
	stream, err := s.ofTails.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, logService+"ConsumeStream")
	if err == nil {
		err = stream.SendMsg(wire.PrefixTailRequest(s.Topic, textOf(prefix)))
	}
	if err == nil {
		err = stream.CloseSend()
	}
	if err == nil {
		err = stream.RecvMsg(ignore)
	}
	return func() (err error) {
		for found := false; err == nil && !found; {
			err = stream.RecvMsg(func(message []byte) error {
				return wire.EachValue(message, func([]byte) { found = true })
			})
		}
		return err
	}, err
}

func (s *proglogStore) erase(ctx context.Context, k key) error {
	request := wire.AppendTombstone(wire.ProduceRequest(s.Topic, nil), k.appendTo(nil, delimiter))
	return s.connection.Invoke(ctx, logService+"Produce", request, ignore)
}
