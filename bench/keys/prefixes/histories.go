package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"time"

	"proglog/bench/internal/measure"
	"proglog/bench/internal/wire"
)

// In a topic with histories, three further prefixes have records that are evenly spread among the
// others. With 2 million records, the 20 keys of the first have 5,000 each, those of the second have
// 10 each, and the only key of the third has 50,000.
const (
	listedKeys     = 20
	deepEvery      = 20
	shallowRecords = 10
	longEvery      = 40
	historyBytes   = 100
	// pageRecords is the highest max_records of Consume.
	pageRecords = 100_000
)

// A history holds every record whose number has a certain remainder. Its keys take turns.
type history struct{ prefix, keys, every, remainder int }

func (h history) keyOf(record int) key { return key{h.prefix, record / h.every % h.keys} }

// valueOf begins with the key and the number of the record.
func valueOf(to []byte, k key, record int) []byte {
	return binary.BigEndian.AppendUint64(k.appendTo(to[:0], delimiter), uint64(record))
}

func runHistories(ctx context.Context, s *proglogStore) error {
	const unit = listedKeys * shallowRecords * longEvery
	if s.Records%unit != 0 {
		return fmt.Errorf("-records must be a multiple of %d", unit)
	}
	deep := history{s.prefixes, listedKeys, deepEvery, 0}
	shallow := history{s.prefixes + 1, listedKeys, s.Records / listedKeys / shallowRecords, 2}
	long := history{s.prefixes + 2, 1, longEvery, 1}
	if s.mode == "histories" {
		// With one call in flight, the records are stored in the order of their numbers.
		return measure.Repeat(ctx, 1, s.Pids, measure.Batches(s.Records, s.Batch, func(ctx context.Context, first, end int) error {
			return s.appendHistories(ctx, first, end, deep, shallow, long)
		}))
	}
	return measure.Repeat(ctx, s.Inflight, s.Pids, measure.During(time.Now().Add(s.Dur), func(ctx context.Context) error {
		if s.mode == "long" {
			return s.readHistory(ctx, long)
		}
		h := deep
		if s.mode == "shallow" {
			h = shallow
		}
		newest := s.Records - h.every + h.remainder
		return h.expect(h.keys, newest, -h.every, func(visit func([]byte)) error { return s.list(ctx, h.prefix, visit) })
	}))
}

func (s *proglogStore) appendHistories(ctx context.Context, first, end int, all ...history) error {
	request, value := wire.ProduceRequest(s.Topic, nil), make([]byte, historyBytes)
	for record := first; record < end; record++ {
		k := s.keyOf(record)
		for _, h := range all {
			if record%h.every == h.remainder {
				k = h.keyOf(record)
			}
		}
		request = wire.AppendRecord(request, valueOf(value, k, record)[:keyBytes], value)
	}
	return s.connection.Invoke(ctx, logService+"Produce", request, ignore)
}

// readHistory reads all records of a key, oldest first.
func (s *proglogStore) readHistory(ctx context.Context, h history) error {
	name := h.keyOf(0).appendTo(nil, delimiter)
	return h.expect(s.Records/h.every, h.remainder, h.every, func(visit func([]byte)) (err error) {
		for offset := uint64(0); err == nil && offset < uint64(s.Records); {
			request := wire.KeyRequest(s.Topic, name, offset, pageRecords)
			err = s.connection.Invoke(ctx, logService+"Consume", request, func(message []byte) error {
				offset = wire.ResumeOffset(message)
				return wire.EachValue(message, visit)
			})
		}
		return err
	})
}

// expect checks that read visits count records, whose numbers begin at first and change by step.
func (h history) expect(count, first, step int, read func(visit func([]byte)) error) error {
	var expected []byte
	all, right := 0, 0
	err := read(func(value []byte) {
		record := first + all*step
		all++
		if expected = valueOf(expected, h.keyOf(record), record); bytes.HasPrefix(value, expected) {
			right++
		}
	})
	if err == nil && (all != count || right != count) {
		return fmt.Errorf("the prefix %d has %d values, of which %d are right, instead of %d", h.prefix, all, right, count)
	}
	return err
}
