package main

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"proglog/bench/internal/measure"
)

// transact sends as fast as the client accepts records.
func transact(ctx context.Context, o options) (result, error) {
	return runTransactions(ctx, o, valueCount, func(send func()) {
		for end := time.Now().Add(o.commitEvery); time.Now().Before(end); {
			for range stride {
				send()
			}
		}
	})
}

// transactSteadily sends at a fixed rate while a transaction is open, so all have the same size.
func transactSteadily(ctx context.Context, o options) (result, error) {
	gap := time.Second / time.Duration(o.rate)
	return runTransactions(ctx, o, int(o.dur/gap), func(send func()) {
		start := time.Now()
		for due := gap; due <= o.commitEvery; due += gap {
			time.Sleep(time.Until(start.Add(due)))
			send()
		}
	})
}

// runTransactions commits one transaction after the other. fill sends the records of each.
func runTransactions(ctx context.Context, o options, records int, fill func(send func())) (result, error) {
	client, err := o.connect(kgo.TransactionalID(o.topic + "-" + o.mode))
	if err != nil {
		return nil, err
	}
	source := newCorpus(stride + records)
	runOne := func(commits, ends *measure.Latencies) error {
		if err := client.BeginTransaction(); err != nil {
			return err
		}
		fill(func() { client.Produce(ctx, source.next(), requireAck) })
		filled := time.Now()
		if err := client.Flush(ctx); err != nil {
			return err
		}
		flushed := time.Now()
		err := client.EndTransaction(ctx, kgo.TryCommit)
		commits.Add(time.Since(filled))
		ends.Add(time.Since(flushed))
		return err
	}
	// The first transaction opens the connections and gets the producer ID.
	var ignored, commits, ends measure.Latencies
	if err := runOne(&ignored, &ignored); err != nil {
		return nil, err
	}
	found, err := timed(o, func() (_ int, err error) {
		before := source.records
		for end := time.Now().Add(o.dur); err == nil && time.Now().Before(end); {
			err = runOne(&commits, &ends)
		}
		return source.records - before, err
	})
	if err != nil {
		return nil, err
	}
	found["records"], found["bytes"] = float64(source.records), float64(source.bytes)
	found["commits"] = float64(commits.Count())
	found["commitP50Ms"], found["commitP90Ms"] = commits.QuantileMs(0.5), commits.QuantileMs(0.9)
	found["endP50Ms"], found["endP90Ms"] = ends.QuantileMs(0.5), ends.QuantileMs(0.9)
	return found, nil
}

// consumeCommitted verifies the numbers of committed records and bytes. Kafka's markers take
// offsets, so those need not be consecutive.
func consumeCommitted(ctx context.Context, o options) (result, error) {
	client, err := o.connect(kgo.ConsumeTopics(o.topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	records, bytes := 0, 0
	for records < o.records && err == nil {
		fetches := client.PollFetches(ctx)
		err = fetches.Err()
		fetches.EachRecord(func(record *kgo.Record) {
			records++
			bytes += len(record.Key) + len(record.Value)
		})
	}
	if err == nil && (records != o.records || bytes != o.bytes) {
		err = fmt.Errorf("read %d records with %d bytes, but expected %d with %d", records, bytes, o.records, o.bytes)
	}
	return result{}, err
}
