package main

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"math/rand/v2"

	"proglog/bench/internal/measure"
	"proglog/bench/internal/wire"
)

// appendID appends 32 digits that look random, and depend only on the record.
func appendID(to []byte, record int) []byte {
	var id [16]byte
	random := rand.NewPCG(uint64(record), 1)
	binary.BigEndian.PutUint64(id[:8], random.Uint64())
	binary.BigEndian.PutUint64(id[8:], random.Uint64())
	return hex.AppendEncode(to, id[:])
}

// runIDs appends records with IDs. In the mode "repeat", all must be duplicates, and otherwise none.
func runIDs(ctx context.Context, s *proglogStore) error {
	return measure.Repeat(ctx, s.Inflight, s.Pids, measure.Batches(s.Records, s.Batch, func(ctx context.Context, first, end int) error {
		request, value := wire.ProduceRequest(s.Topic, nil), make([]byte, valueBytes)
		var id []byte
		for index := range end - first {
			record := s.First + first + index
			id = appendID(id[:0], record)
			request = wire.AppendRecord(request, s.keyOf(record).appendTo(value[:0], delimiter), value)
			request = wire.AppendID(request, index, id)
		}
		expected := 0
		if s.mode == "repeat" {
			expected = end - first
		}
		return s.connection.Invoke(ctx, logService+"Produce", request, func(message []byte) error {
			found, err := wire.CountDuplicates(message)
			if err == nil && found != expected {
				return fmt.Errorf("the batch at record %d has %d duplicates instead of %d", s.First+first, found, expected)
			}
			return err
		})
	}))
}
