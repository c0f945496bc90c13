package proglog

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"example.com/proglog/internal/pb"
)

// descent holds the next records of one partition, newest first.
type descent struct {
	partition int
	records   []*pb.ConsumedRecord
	hasMore   bool
	// fetch replaces records with those of the next response, which may have none although more follow.
	fetch func(context.Context) *Error
}

// fill fetches until the partition has a record or has ended.
func (d *descent) fill(ctx context.Context) (err *Error) {
	for err == nil && d.hasMore && len(d.records) == 0 {
		err = d.fetch(ctx)
	}
	return err
}

// newestFirst merges partitions by append time, from their newest records to their oldest.
type newestFirst struct {
	topic string
	// isMerged is true if there are several partitions, so that an error has to name one.
	isMerged bool
	// unfilled holds the partitions whose next record is not known yet.
	unfilled []*descent
	// ready holds the others that have a record. The one with the newest record is last.
	ready []*descent
}

func mergeNewestFirst(topic string, descents []*descent) *newestFirst {
	return &newestFirst{topic: topic, isMerged: len(descents) > 1, unfilled: descents}
}

// fill finds the next record of every partition. After an error, it can be called again.
func (m *newestFirst) fill(ctx context.Context) *Error {
	err := inParallel(ctx, len(m.unfilled), func(ctx context.Context, at int) *Error {
		err := m.unfilled[at].fill(ctx)
		if err != nil && m.isMerged && ctx.Err() == nil {
			return err.inPartition(m.topic, m.unfilled[at].partition)
		}
		return err
	})
	if err != nil {
		return err
	}
	for _, d := range m.unfilled {
		if len(d.records) > 0 {
			at, _ := slices.BinarySearchFunc(m.ready, d, func(a, b *descent) int {
				byTime := cmp.Compare(a.records[0].AppendTimeUnixUs, b.records[0].AppendTimeUnixUs)
				return cmp.Or(byTime, a.partition-b.partition)
			})
			m.ready = slices.Insert(m.ready, at, d)
		}
	}
	m.unfilled = m.unfilled[:0]
	return nil
}

// next returns nil after the oldest record.
func (m *newestFirst) next(ctx context.Context) (*StoredRecord, *Error) {
	if err := m.fill(ctx); err != nil || len(m.ready) == 0 {
		return nil, err
	}
	d := m.ready[len(m.ready)-1]
	record := decodeRecord(d.records[0], d.partition)
	d.records, m.ready, m.unfilled = d.records[1:], m.ready[:len(m.ready)-1], append(m.unfilled, d)
	return record, nil
}

// inParallel calls work for each index below count. The first error cancels the other calls, and is the result.
func inParallel(ctx context.Context, count int, work func(ctx context.Context, at int) *Error) (first *Error) {
	if count == 1 {
		return work(ctx, 0)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var running sync.WaitGroup
	var once sync.Once
	for at := range count {
		running.Go(func() {
			if err := work(ctx, at); err != nil {
				once.Do(func() { first = err })
				cancel()
			}
		})
	}
	running.Wait()
	return first
}
