package main

import (
	"bytes"
	"context"

	"google.golang.org/grpc"

	"proglog/bench/internal/wire"
)

const logService = "/proglog.v1.LogService/"

type proglogStore struct {
	options
	connection *grpc.ClientConn
}

func openProglog(o options) (store, error) {
	connection, err := o.DialProglog()
	return &proglogStore{o, connection}, err
}

func (s *proglogStore) append(ctx context.Context, first, end int) error {
	request := wire.ProduceRequest(s.Topic, nil)
	value := make([]byte, s.size)
	for number := first; number < end; number++ {
		request = wire.AppendRecord(request, appendKey(value[:0], number), value)
	}
	return s.connection.Invoke(ctx, logService+"Produce", request, func([]byte) error { return nil })
}

func (s *proglogStore) latest(ctx context.Context, key []byte) (value []byte, err error) {
	take := func(message []byte) error {
		return wire.EachLatestValue(message, func(found []byte) { value = bytes.Clone(found) })
	}
	err = s.connection.Invoke(ctx, logService+"GetLatest", wire.LatestRequest(s.Topic, key), take)
	return value, err
}

func (s *proglogStore) latestOfEach(ctx context.Context, keys [][]byte, visit func([]byte)) error {
	take := func(message []byte) error { return wire.EachLatestValue(message, visit) }
	return s.connection.Invoke(ctx, logService+"GetLatest", wire.LatestRequest(s.Topic, keys...), take)
}
