package proglog

import (
	"cmp"
	"context"
	"iter"

	"example.com/proglog/internal/pb"
)

const (
	firstListKeys = 100
	listKeysMax   = 1000
	// One page of every partition has at most this many keys.
	listPagesKeys = 10_240
)

// OmitValues makes [Topic.ListKeys] return its records without their values.
func OmitValues() ReadOption {
	return readOption(func(r *reading) *Error {
		r.omitsValues = true
		return r.accepts("OmitValues", "ListKeys")
	})
}

// KeyList is the result of [Topic.ListKeys]. It holds no resources, and is not safe for concurrent use.
type KeyList struct {
	// Cursor is the position of the list. A read with [AfterCursor] returns exactly the later changes. It fails with
	// [ReasonDeletionsMissed] when retention removes one of the keys. List them again in that case.
	Cursor string

	client  *Client
	records *newestFirst
}

// ListKeys lists the latest record of each key that is not deleted, most recent first, as of the time of the call. It
// takes [WithKeyPrefix] and [OmitValues]. In a topic that is partitioned by client, a key appears once for each
// partition that has it.
func (t *Topic) ListKeys(ctx context.Context, options ...ReadOption) (*KeyList, error) {
	r, err := t.newReading("ListKeys", options)
	if err != nil {
		return nil, err
	}
	ctx, done := until(ctx, t.client.life)
	defer done()
	for {
		list, err := r.list(ctx)
		if err == nil {
			return list, nil
		} else if !hasGrown(err) {
			return nil, err.withOutcome(false)
		}
	}
}

// Records returns the records that have not been taken yet, and fetches further pages as it needs them. An error is the
// last element, and has a nil record. It has [ReasonOffsetOutOfRange] if compaction has passed the list, which must then
// be started again.
func (l *KeyList) Records(ctx context.Context) iter.Seq2[*StoredRecord, error] {
	return func(yield func(*StoredRecord, error) bool) {
		ctx, done := until(ctx, l.client.life)
		defer done()
		for ctx.Err() == nil {
			record, err := l.records.next(ctx)
			if err != nil {
				yield(nil, err.withOutcome(false))
			}
			if record == nil || !yield(record, nil) {
				return
			}
		}
		yield(nil, contextError(ctx, false))
	}
}

// list fetches the first page of every partition.
func (r *reading) list(ctx context.Context) (*KeyList, *Error) {
	var only *keyPages
	err := r.inChosenPartition(func(name string) *Error {
		only = r.newKeyPages(r.client.retrier(false), name, 0, 1)
		return only.fetch(ctx)
	})
	all, topicID := []*keyPages{only}, only.request.TopicId
	if l := layoutOf(err); l != nil {
		all, topicID = make([]*keyPages, l.count), l.topicID
		err = inParallel(ctx, l.count, func(ctx context.Context, at int) *Error {
			all[at] = r.newKeyPages(&retrier{client: r.client}, partitionName(r.name, at), l.topicID, l.count)
			if err := all[at].fetch(ctx); err != nil {
				return err.inPartition(r.name, at)
			}
			return nil
		})
	}
	if err != nil {
		return nil, err
	}
	c := &cursor{topicID: topicID}
	var descents []*descent
	for slot, pages := range all {
		c.positions = append(c.positions, position{slot, true, pages.readOffset, pages.cleanOffset})
		descents = append(descents, &pages.descent)
	}
	return &KeyList{c.String(), r.client, mergeNewestFirst(r.name, descents)}, nil
}

// keyPages fetches the list of one partition.
type keyPages struct {
	descent
	request                 *pb.ListKeysRequest
	readOffset, cleanOffset uint64
}

func (r *reading) newKeyPages(retrier *retrier, name string, topicID uint64, partitionCount int) *keyPages {
	keysMax := int32(min(listKeysMax, listPagesKeys/partitionCount))
	request := &pb.ListKeysRequest{
		Topic: name, TopicId: topicID, KeyPrefix: r.key, OmitValues: r.omitsValues, PageSize: min(firstListKeys, keysMax),
	}
	p := &keyPages{request: request}
	p.fetch = func(ctx context.Context) *Error {
		var response pb.ListKeysResponse
		c := &call{method: "LogService/ListKeys", leaderOf: request.Topic, request: request, response: &response}
		switch err := retrier.do(ctx, c); {
		case hasGrown(err) && request.PageToken != "" && request.Topic == r.name:
			// The topic has become the first of several partitions.
			request.Topic = partitionName(r.name, 0)
			return nil
		case err != nil:
			return err
		}
		p.partition, p.readOffset = int(response.GetPartition()), response.ReadOffset
		p.cleanOffset = cmp.Or(p.cleanOffset, response.CleanOffset)
		p.records, p.hasMore = response.Records, response.NextPageToken != ""
		request.TopicId, request.PageToken, request.PageSize = response.TopicId, response.NextPageToken, keysMax
		return nil
	}
	return p
}
