package main

import (
	"context"
	"net/http"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"time"

	"connectrpc.com/connect/v2"
	"connectrpc.com/connect/v2/connecthttp"

	pb "proglog/bench/internal/gen/proglog/v1"
)

// reference is a connect-go server that stores nothing. It counts appended records and computes those
// that are read, so its cost is that of the protocol alone.
type reference struct {
	nextOffset atomic.Uint64
	awaited    atomic.Pointer[delivery]
}

// A delivery is a message for all tails. Its other fields are set when isReady is closed.
type delivery struct {
	isReady chan struct{}
	message *pb.ConsumeStreamResponse
	next    *delivery
}

func newDelivery() *delivery { return &delivery{isReady: make(chan struct{})} }

// serve uses TLS if certs names a directory.
func serve(addr, certs string) error {
	r := new(reference)
	r.awaited.Store(newDelivery())
	methods := connect.NewServer()
	methods.Register(
		unary("Produce", r.produce), unary("Consume", r.consume), unary("GetLatest", r.getLatest),
		connect.Method{
			Spec:    connect.Spec{StreamType: connect.StreamTypeServer, Procedure: logService + "ConsumeStream"},
			Handler: r.consumeStream,
		},
	)
	mux := http.NewServeMux()
	connecthttp.Mount(mux, methods)
	versions := new(http.Protocols)
	versions.SetHTTP1(true)
	versions.SetHTTP2(true)
	versions.SetUnencryptedHTTP2(true)
	server := &http.Server{Addr: addr, Handler: mux, Protocols: versions}
	if certs == "" {
		return server.ListenAndServe()
	}
	return server.ListenAndServeTLS(filepath.Join(certs, "server.pem"), filepath.Join(certs, "server.key"))
}

func unary[Request, Response any](
	method string, handle func(context.Context, *Request) (*Response, error),
) connect.Method {
	handler := func(ctx context.Context, _ connect.Spec, stream connect.ServerStream) error {
		request := new(Request)
		if err := stream.Receive(request); err != nil {
			return err
		}
		response, err := handle(ctx, request)
		if err != nil {
			return err
		}
		return stream.Send(response)
	}
	return connect.Method{Spec: connect.Spec{Procedure: logService + method}, Handler: handler}
}

func consumed(offset uint64, record *pb.Record) *pb.ConsumedRecord {
	return &pb.ConsumedRecord{Offset: offset, AppendTimeUnixUs: time.Now().UnixMicro(), Record: record}
}

func (r *reference) produce(_ context.Context, request *pb.ProduceRequest) (*pb.ProduceResponse, error) {
	count := uint64(len(request.Records))
	end := r.nextOffset.Add(count)
	if request.Topic == tailedTopic {
		message := &pb.ConsumeStreamResponse{ResumeOffset: end, HighWatermark: end, TopicId: 1}
		for at, record := range request.Records {
			message.Records = append(message.Records, consumed(end-count+uint64(at), record))
		}
		next := newDelivery()
		due := r.awaited.Swap(next)
		due.message, due.next = message, next
		close(due.isReady)
	}
	return &pb.ProduceResponse{
		FirstOffset: end - count, LastOffset: end - 1, AppendTimeUnixUs: time.Now().UnixMicro(), Durability: 1,
	}, nil
}

func (r *reference) consume(_ context.Context, request *pb.ConsumeRequest) (*pb.ConsumeResponse, error) {
	offset := request.GetOffset()
	records := []*pb.ConsumedRecord{consumed(offset, recordOf(keyOf(int(offset))))}
	return &pb.ConsumeResponse{Records: records, ResumeOffset: offset + 1, HighWatermark: readRecords, TopicId: 1}, nil
}

func (r *reference) getLatest(_ context.Context, request *pb.GetLatestRequest) (*pb.GetLatestResponse, error) {
	response := &pb.GetLatestResponse{ReadOffset: readRecords, TopicId: 1}
	for _, key := range request.Keys {
		offset, err := strconv.ParseUint(string(key), 10, 64)
		if err != nil {
			return nil, err
		}
		response.Results = append(response.Results, &pb.LatestRecord{Record: consumed(offset, recordOf(key))})
	}
	return response, nil
}

// consumeStream begins with a message without records, as proglog does.
func (r *reference) consumeStream(ctx context.Context, _ connect.Spec, stream connect.ServerStream) error {
	if err := stream.Receive(new(pb.ConsumeStreamRequest)); err != nil {
		return err
	}
	awaited := r.awaited.Load()
	err := stream.Send(&pb.ConsumeStreamResponse{TopicId: 1})
	for ; err == nil; awaited = awaited.next {
		select {
		case <-awaited.isReady:
			err = stream.Send(awaited.message)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return err
}
