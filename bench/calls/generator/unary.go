package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	pb "proglog/bench/internal/gen/proglog/v1"
)

const (
	writtenTopic = "default"
	// The record at each offset of readTopic has that offset as its key.
	readTopic   = "read"
	readRecords = 10_000
	fillBatch   = 100
	// A run repeats so many different requests, for records that are evenly spread.
	requestCount = 200
)

func keyOf(number int) []byte { return fmt.Appendf(nil, "%010d", number) }

// recordOf returns a record with a value of 100 bytes.
func recordOf(key []byte) *pb.Record { return &pb.Record{Key: key, Value: bytes.Repeat(key, 10)} }

func batchOf(topic string, first, count int) *pb.ProduceRequest {
	request := &pb.ProduceRequest{Topic: topic}
	for number := first; number < first+count; number++ {
		request.Records = append(request.Records, recordOf(keyOf(number)))
	}
	return request
}

func (c client) produce(ctx context.Context, body []byte, count int) error {
	var answer pb.ProduceResponse
	err := c.call(ctx, "Produce", body, &answer)
	if err == nil && (answer.AppendTimeUnixUs == 0 || answer.LastOffset+1-answer.FirstOffset != uint64(count)) {
		return fmt.Errorf("%d records were acknowledged with %v", count, &answer)
	}
	return err
}

func checkRecord(found *pb.ConsumedRecord, number int) error {
	if found.GetOffset() != uint64(number) || !bytes.Equal(found.GetRecord().GetValue(), recordOf(keyOf(number)).Value) {
		return fmt.Errorf("record %d was read as %v", number, found)
	}
	return nil
}

// fill appends the records that consume and latest read.
func fill(ctx context.Context, o options) (figures, error) {
	c := newClient(o)
	for first := 0; first < readRecords; first += fillBatch {
		if err := c.produce(ctx, c.encode(batchOf(readTopic, first, fillBatch), false), fillBatch); err != nil {
			return nil, err
		}
	}
	return figures{}, nil
}

func produce(ctx context.Context, o options) (figures, error) {
	request := func(number int) proto.Message { return batchOf(writtenTopic, number, o.batch) }
	return repeat(o, request, func(c client, body []byte, _ int) error { return c.produce(ctx, body, o.batch) })
}

func consume(ctx context.Context, o options) (figures, error) {
	request := func(number int) proto.Message {
		return &pb.ConsumeRequest{Topic: readTopic, Start: &pb.ConsumeRequest_Offset{Offset: uint64(number)}, MaxRecords: 1}
	}
	return repeat(o, request, func(c client, body []byte, number int) error {
		var answer pb.ConsumeResponse
		if err := c.call(ctx, "Consume", body, &answer); err != nil {
			return err
		}
		if len(answer.Records) != 1 {
			return fmt.Errorf("Consume returned %d records", len(answer.Records))
		}
		return checkRecord(answer.Records[0], number)
	})
}

func latest(ctx context.Context, o options) (figures, error) {
	request := func(number int) proto.Message {
		return &pb.GetLatestRequest{Topic: readTopic, Keys: [][]byte{keyOf(number)}}
	}
	return repeat(o, request, func(c client, body []byte, number int) error {
		var answer pb.GetLatestResponse
		if err := c.call(ctx, "GetLatest", body, &answer); err != nil {
			return err
		}
		if len(answer.Results) != 1 {
			return fmt.Errorf("GetLatest returned %d results", len(answer.Results))
		}
		return checkRecord(answer.Results[0].Record, number)
	})
}

// repeat keeps calls in flight for the measured time. Each caller makes at least one. The call
// that establishes a connection is not measured.
func repeat(
	o options, request func(number int) proto.Message, call func(c client, body []byte, number int) error,
) (figures, error) {
	const spacing = readRecords / requestCount
	clients := []client{newClient(o)}
	for (o.isSeparate || !o.isHTTP2) && len(clients) < o.inflight {
		clients = append(clients, newClient(o))
	}
	bodies := make([][]byte, requestCount)
	for at := range bodies {
		bodies[at] = clients[0].encode(request(at*spacing), false)
	}
	for _, c := range clients {
		if err := call(c, bodies[0], 0); err != nil {
			return nil, err
		}
	}
	return timed(o, func() (int, error) {
		var calls atomic.Int64
		var callers sync.WaitGroup
		failures := make([]error, o.inflight)
		end := time.Now().Add(o.dur)
		for caller := range o.inflight {
			c := clients[caller%len(clients)]
			callers.Go(func() {
				for isDue := true; isDue && failures[caller] == nil; isDue = time.Now().Before(end) {
					at := int(calls.Add(1) % requestCount)
					failures[caller] = call(c, bodies[at], at*spacing)
				}
			})
		}
		callers.Wait()
		return int(calls.Load()), errors.Join(failures...)
	})
}
