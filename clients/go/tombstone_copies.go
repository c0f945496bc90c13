package proglog

import (
	"context"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
)

// deletionField is the number of the field of the message Record that marks a tombstone.
const deletionField = 5

func (r encodedRecord) deletesKey() bool {
	for rest := r.bytes; ; {
		number, _, size := protowire.ConsumeField(rest)
		if size < 0 || number == deletionField {
			return size > 0 && len(r.key()) > 0
		}
		rest = rest[size:]
	}
}

// copyTombstones appends the tombstones of a round to the other partitions that have their keys, if the topic is
// partitioned by client (ADR 105). The originals follow, so that no copy is newer than a later record of its key.
func (q *partitionQueue) copyTombstones(round []*batch) *Error {
	if q.layout.isByKey || q.layout.count == 1 {
		return nil
	}
	for _, b := range round {
		var tombstones []*entry
		for _, e := range b.entries {
			if e.partition == anyPartition && e.deletesKey() {
				tombstones = append(tombstones, e)
			}
		}
		if len(tombstones) == 0 {
			continue
		}
		if q.copiers == nil {
			q.copiers = make([]*producer, q.layout.count)
		}
		err := inParallel(q.appender.client.life, q.layout.count, func(ctx context.Context, at int) *Error {
			if err := q.copyTo(ctx, at, tombstones); err != nil {
				// The originals have not been sent, and have other numbers in their batch.
				named := err.withOutcome(false).inPartition(q.appender.topic, at)
				delete(named.Metadata, "recordNumber")
				return named
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (q *partitionQueue) copyTo(ctx context.Context, partition int, tombstones []*entry) *Error {
	if partition == q.partition {
		return nil
	}
	client, name := q.appender.client, partitionName(q.appender.topic, partition)
	keys := make([][]byte, len(tombstones))
	for at, e := range tombstones {
		keys[at] = e.key()
	}
	found, err := client.Topic(q.appender.topic).readLatest(ctx, name, q.layout.topicID, keys)
	// If the caller may not read the keys, or one is too long to be looked up, the partition gets every tombstone.
	if err != nil && err.Code != "permission_denied" && err.Code != "invalid_argument" {
		return err
	}
	copies := &batch{deadline: time.Now().Add(client.timeout)}
	for at, e := range tombstones {
		if err != nil || found.records[at] != nil {
			copies.entries = append(copies.entries, e)
		}
	}
	if len(copies.entries) == 0 {
		return nil
	}
	if q.copiers[partition] == nil {
		q.copiers[partition] = newProducer(client, name, q.layout.topicID)
	}
	_, err = q.copiers[partition].deliver(copies, func(*Error) bool { return false })
	return err
}
