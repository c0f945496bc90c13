package proglog

import (
	"context"
	"iter"
	"slices"
	"strconv"
	"strings"
	"time"

	"example.com/proglog/internal/pb"
)

// callOffsetsMax limits the dead letters of one request.
const callOffsetsMax = 10_000

// DeadLetterInfo describes a record that a consumer group has stopped delivering.
type DeadLetterInfo struct {
	Partition int
	Offset    int64
	// Attempts is the number of failed attempts.
	Attempts int
	// Reason is the handler's error, shortened to 1,000 bytes, or a note that the lease expired.
	Reason string
	// Failed is the time of the last failure, and Member the ID of its worker, which starts with the host and the
	// process ID. They are zero if they are unknown.
	Failed time.Time
	Member string
	// Record is nil if the record has been removed.
	Record *StoredRecord
}

// DeadLetters lists the dead letters of the group, by partition and offset. An error is the last element.
func (g *Group) DeadLetters(ctx context.Context) iter.Seq2[DeadLetterInfo, error] {
	return g.deadLetters(ctx, true)
}

func (g *Group) deadLetters(ctx context.Context, hasRecords bool) iter.Seq2[DeadLetterInfo, error] {
	return pagesOf(deadLetterInfo, func(token string) ([]*pb.AsideRecord, string, *Error) {
		var response pb.ListAsideResponse
		request := &pb.ListAsideRequest{
			Topic: g.topic.name, Group: g.name, PageToken: token, PageSize: 1_000,
			IncludeRecords: hasRecords,
		}
		err := g.topic.client.admin(ctx, g.check(), newCall("GroupService/ListAside", request, &response))
		return response.Records, response.NextPageToken, err
	})
}

func deadLetterInfo(r *pb.AsideRecord) DeadLetterInfo {
	info := DeadLetterInfo{
		Partition: int(r.GetPartition()), Offset: int64(r.Offset), Attempts: int(r.Attempts), Reason: r.Reason,
		Member: r.Member, Record: listedRecord(r.Record, r.GetPartition(), r.Identity),
	}
	if r.FailTimeUnixUs != nil {
		info.Failed = time.UnixMicro(*r.FailTimeUnixUs)
	}
	return info
}

func listedRecord(record *pb.ConsumedRecord, partition uint32, identity string) *StoredRecord {
	if record == nil {
		return nil
	}
	decoded := decodeRecord(record, int(partition))
	first, _, _ := strings.Cut(identity, "-")
	if origin, err := strconv.Atoi(first); err == nil && origin != decoded.Partition {
		decoded.originalPartition = &origin
	}
	return decoded
}

// RetryDeadLetters delivers these dead letters again, from attempt 1, and returns how many of them were still dead
// letters. It is not atomic, and is not retried after an unknown outcome.
func (g *Group) RetryDeadLetters(ctx context.Context, letters ...DeadLetterInfo) (int, error) {
	return g.inEachPartition(ctx, letters, g.retryOffsets)
}

// RetryAllDeadLetters is [Group.RetryDeadLetters] for all dead letters of the group.
func (g *Group) RetryAllDeadLetters(ctx context.Context) (int, error) {
	count, err := g.retryOffsets(ctx, g.topic.name, nil)
	return count, err.orNil()
}

// SkipDeadLetters marks these dead letters as done, which unblocks their keys. It returns as [Group.RetryDeadLetters]
// does.
func (g *Group) SkipDeadLetters(ctx context.Context, letters ...DeadLetterInfo) (int, error) {
	return g.inEachPartition(ctx, letters, g.skipOffsets)
}

// SkipAllDeadLetters is [Group.SkipDeadLetters] for all dead letters of the group.
func (g *Group) SkipAllDeadLetters(ctx context.Context) (int, error) {
	var letters []DeadLetterInfo
	for letter, err := range g.deadLetters(ctx, false) {
		if err != nil {
			return 0, err
		}
		// There can be millions, so their reasons are not kept.
		letters = append(letters, DeadLetterInfo{Partition: letter.Partition, Offset: letter.Offset})
	}
	return g.SkipDeadLetters(ctx, letters...)
}

func (g *Group) retryOffsets(ctx context.Context, topic string, offsets []uint64) (int, *Error) {
	var response pb.RetryAsideResponse
	request := &pb.RetryAsideRequest{Topic: topic, Group: g.name, Offsets: offsets}
	c := newCall("GroupService/RetryAside", request, &response)
	c.isUnsafe = true
	err := g.topic.client.admin(ctx, g.check(), c)
	return int(response.Count), err
}

func (g *Group) skipOffsets(ctx context.Context, topic string, offsets []uint64) (int, *Error) {
	var response pb.SkipAsideResponse
	request := &pb.SkipAsideRequest{Topic: topic, Group: g.name, Offsets: offsets}
	c := newCall("GroupService/SkipAside", request, &response)
	c.isUnsafe = true
	err := g.topic.client.admin(ctx, g.check(), c)
	return int(response.Count), err
}

// inEachPartition never calls change without offsets, which would select all dead letters.
func (g *Group) inEachPartition(
	ctx context.Context, letters []DeadLetterInfo, change func(context.Context, string, []uint64) (int, *Error),
) (int, error) {
	byPartition := map[int][]uint64{}
	for _, letter := range letters {
		isPartitionValid := letter.Partition >= 0 && letter.Partition < partitionsMax
		isOffsetValid := letter.Offset >= 0 && letter.Offset < numberLimit
		if !isPartitionValid || !isOffsetValid {
			return 0, invalid("cannot use offset %d of partition %d as a dead letter", letter.Offset, letter.Partition)
		}
		byPartition[letter.Partition] = append(byPartition[letter.Partition], uint64(letter.Offset))
	}
	total := 0
	for partition, all := range byPartition {
		for offsets := range slices.Chunk(all, callOffsetsMax) {
			err := g.topic.Partition(partition).inChosenPartition(func(name string) *Error {
				count, err := change(ctx, name, offsets)
				total += count
				return err
			})
			if err != nil {
				return total, err.withOutcome(err.MayBeDone || total > 0)
			}
		}
	}
	return total, nil
}
