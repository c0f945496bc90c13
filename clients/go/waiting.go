package proglog

import (
	"cmp"
	"context"
	"iter"
	"time"

	"example.com/proglog/internal/pb"
)

// DelayedInfo describes a record that consumer groups have not received yet, because it is not due.
type DelayedInfo struct {
	Partition int
	// Offset is the offset that the append returned.
	Offset int64
	Due    time.Time
	// Record is nil if the record is corrupt.
	Record *StoredRecord
}

// RetryingInfo describes a record that has failed or was postponed, and awaits its next attempt.
type RetryingInfo struct {
	// DeadLetterInfo describes the record and its last failure.
	DeadLetterInfo
	// Due is the earliest time of the next attempt.
	Due time.Time
}

// Delayed lists the records of the topic that are not due, by partition and offset. An error is the last element.
func (t *Topic) Delayed(ctx context.Context) iter.Seq2[DelayedInfo, error] {
	convert := func(r *pb.DelayedRecord) DelayedInfo {
		return DelayedInfo{
			Partition: int(r.GetPartition()), Offset: int64(r.Offset), Due: time.UnixMicro(r.DueTimeUnixUs),
			Record: listedRecord(r.Record, r.GetPartition(), r.Identity),
		}
	}
	return pagesOf(convert, func(token string) ([]*pb.DelayedRecord, string, *Error) {
		var response pb.ListDelayedResponse
		request := &pb.ListDelayedRequest{Topic: t.name, PageToken: token, IncludeRecords: true}
		err := t.client.admin(ctx, t.checkWhole(), newCall("GroupService/ListDelayed", request, &response))
		return response.Records, response.NextPageToken, err
	})
}

// CancelDelayed keeps a delayed record from all consumer groups. Reads still return it. The result is false if the
// record was not waiting, for example because it was already due. The call is not retried after an unknown outcome.
//
// Use it only if the topic has no consumer group, or you know none. Otherwise use [JobHandle.Cancel].
func (t *Topic) CancelDelayed(ctx context.Context, partition int, offset int64) (bool, error) {
	var response pb.CancelDelayedResponse
	err := t.changeOne(ctx, partition, offset, func(name string, offsets []uint64) *call {
		return newCall("GroupService/CancelDelayed", &pb.CancelDelayedRequest{Topic: name, Offsets: offsets}, &response)
	})
	return response.Count > 0, err
}

// Retrying lists the records that await a retry, by partition and offset, without the later records of their keys. An
// error is the last element.
func (g *Group) Retrying(ctx context.Context) iter.Seq2[RetryingInfo, error] {
	convert := func(r *pb.AsideRecord) RetryingInfo {
		return RetryingInfo{deadLetterInfo(r), time.UnixMicro(r.GetDueTimeUnixUs())}
	}
	return pagesOf(convert, func(token string) ([]*pb.AsideRecord, string, *Error) {
		var response pb.ListRetryingResponse
		request := &pb.ListRetryingRequest{Topic: g.topic.name, Group: g.name, PageToken: token, IncludeRecords: true}
		err := g.topic.client.admin(ctx, g.check(), newCall("GroupService/ListRetrying", request, &response))
		return response.Records, response.NextPageToken, err
	})
}

func (t *Topic) changeOne(ctx context.Context, partition int, offset int64, build func(string, []uint64) *call) error {
	if offset < 0 || offset >= numberLimit {
		return invalid("cannot use %d as an offset", offset)
	}
	one := t.Partition(partition)
	return one.inChosenPartition(func(name string) *Error {
		c := build(name, []uint64{uint64(offset)})
		// A retry would report that the call came too late.
		c.isUnsafe = true
		return t.client.admin(ctx, cmp.Or(t.checkWhole(), one.err), c)
	}).orNil()
}
