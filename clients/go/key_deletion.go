package proglog

import (
	"context"
	"sync"
	"time"

	"example.com/proglog/internal/pb"
)

// erasureCallTime is how long one call waits for an erasure. Each call also covers the tombstones since the previous
// one, so short calls might never succeed.
const erasureCallTime = 10 * time.Minute

// Erase makes [Topic.DeleteKeys] erase the records now, and wait until no replica has them in any file, or its context
// ends. This needs the permission delete on the whole topic. In a topic that keeps the history of deleted keys, it fails with
// [ReasonErasureOff].
func Erase() ReadOption {
	return readOption(func(r *reading) *Error {
		r.erases = true
		return r.accepts("Erase", "DeleteKeys")
	})
}

// DeletedKeys is the result of [Topic.DeleteKeys].
type DeletedKeys struct {
	// Count is the number of keys. A key counts once for each partition that had it.
	Count int
	// KeepsHistory is true if their earlier records stay readable, because the topic has EraseDeletedKeys off.
	KeepsHistory bool
}

// DeleteKeys deletes a key, or all keys with a prefix, in every partition that has them. It needs [WithKey] or
// [WithKeyPrefix], and takes [Erase]. Stop the appends to these keys first. The call is not atomic. If it fails, repeat it.
func (t *Topic) DeleteKeys(ctx context.Context, options ...ReadOption) (DeletedKeys, error) {
	r, err := t.newReading("DeleteKeys", options)
	switch {
	case err != nil:
		return DeletedKeys{}, err
	case r.key == nil:
		return DeletedKeys{}, invalid("DeleteKeys needs WithKey or WithKeyPrefix")
	case t.partition != anyPartition:
		return DeletedKeys{}, invalid("DeleteKeys applies to all partitions, so it does not take Topic.Partition")
	}
	ctx, done := until(ctx, t.client.life)
	defer done()
	d := &keyDeletion{reading: r}
	if err = d.run(ctx); err == nil && r.erases {
		request := &pb.EraseDeletedKeysRequest{Topic: t.name, Key: r.key}
		if r.isPrefix {
			request.Key, request.KeyPrefix = nil, r.key
		}
		err = (&retrier{client: t.client, isPatient: true}).do(ctx, &call{
			method: "TopicService/EraseDeletedKeys", wait: erasureCallTime,
			request: request, response: &pb.EraseDeletedKeysResponse{},
		})
	}
	return d.result, err.orNil()
}

type keyDeletion struct {
	*reading
	// mu guards result.
	mu     sync.Mutex
	result DeletedKeys
}

// run lists the keys again after a growth, or when compaction has overtaken a list.
func (d *keyDeletion) run(ctx context.Context) *Error {
	for l := (&layout{count: 1}); ; {
		err := inParallel(ctx, l.count, func(ctx context.Context, at int) *Error {
			if l.count == 1 {
				return d.deleteIn(ctx, d.client.retrier(false), d.name, 0)
			}
			if err := d.deleteIn(ctx, &retrier{client: d.client}, partitionName(d.name, at), l.topicID); err != nil {
				return err.inPartition(d.name, at)
			}
			return nil
		})
		if next := layoutOf(err); next != nil && next.topicID != l.topicID {
			l = next
		} else if err == nil || err.Reason != ReasonOffsetOutOfRange {
			return err
		}
	}
}

func (d *keyDeletion) deleteIn(ctx context.Context, retrier *retrier, name string, topicID uint64) *Error {
	request := &pb.ListKeysRequest{
		Topic: name, TopicId: topicID, Key: d.key, Deletable: true, PageSize: listKeysMax,
		// Any other list would omit the keys behind an open transaction.
		Consistency: pb.ReadConsistency_READ_CONSISTENCY_LINEARIZABLE,
	}
	if d.isPrefix {
		request.Key, request.KeyPrefix = nil, d.key
	}
	var p *producer
	// It is halved whenever the server finds a batch too large.
	keysMax := listKeysMax
	for {
		var page pb.ListKeysResponse
		c := &call{method: "LogService/ListKeys", leaderOf: request.Topic, request: request, response: &page}
		if err := retrier.do(ctx, c); err != nil {
			return err.withOutcome(false)
		}
		if page.Partition != nil {
			request.Topic = partitionName(d.name, int(*page.Partition))
		}
		request.TopicId, request.PageToken = page.TopicId, page.NextPageToken
		if p == nil {
			p = newProducer(d.client, request.Topic, page.TopicId)
		}
		var tombstones []*entry
		for _, listed := range page.Records {
			bytes, _, err := (&Record{Key: listed.GetRecord().GetKey(), Tombstone: true}).encode()
			if err != nil {
				return err
			}
			tombstones = append(tombstones, &entry{encodedRecord: encodedRecord{bytes: bytes}})
		}
		for len(tombstones) > 0 {
			count := min(len(tombstones), keysMax)
			b := &batch{entries: tombstones[:count], deadline: time.Now().Add(d.client.timeout)}
			switch _, err := p.deliver(b, func(*Error) bool { return ctx.Err() != nil }); {
			case b.isGivenUp:
				return contextError(ctx, b.mayBeAppended)
			case err == nil:
				tombstones = tombstones[count:]
				d.mu.Lock()
				d.result.Count += count
				d.mu.Unlock()
			case count > 1 && !err.MayBeDone && err.Reason.needsSmallerBatch():
				keysMax = (count + 1) / 2
			default:
				return err
			}
		}
		d.mu.Lock()
		d.result.KeepsHistory = d.result.KeepsHistory || page.GetKeepsHistory()
		d.mu.Unlock()
		if page.NextPageToken == "" {
			return nil
		}
	}
}
