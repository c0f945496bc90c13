package main

import (
	"context"

	"example.com/proglog"
)

// libraryStore looks up single keys through the Go library.
type libraryStore struct {
	store
	topic *proglog.Topic
}

func openLibrary(o options) (store, error) {
	plain, err := openProglog(o)
	if err != nil {
		return nil, err
	}
	client, err := proglog.Connect("http://" + o.Addr)
	if err != nil {
		return nil, err
	}
	return &libraryStore{plain, client.Topic(o.Topic)}, nil
}

func (s *libraryStore) latest(ctx context.Context, key []byte) ([]byte, error) {
	found, err := s.topic.Latest(ctx, key)
	if err != nil || found[0] == nil {
		return nil, err
	}
	return found[0].Value, nil
}
