package main

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"proglog/bench/internal/measure"
)

// stride is the number of records that a producer sends between two readings of the clock.
const stride = 100

// leadIn is load at the fixed rate that is not measured, because the topic is new.
const leadIn = 200 * time.Millisecond

// startProducer sends a few records, so that the client has its connections and its producer ID.
func startProducer(ctx context.Context, o options, records int) (*kgo.Client, *corpus, error) {
	client, err := o.connect()
	if err != nil {
		return nil, nil, err
	}
	source := newCorpus(stride + records)
	for range stride {
		client.Produce(ctx, source.next(), requireAck)
	}
	return client, source, client.Flush(ctx)
}

func requireAck(_ *kgo.Record, err error) {
	if err != nil {
		log.Fatalf("a record was not acknowledged: %v", err)
	}
}

// produce sends as fast as the client accepts records. The time ends with the last acknowledgement.
func produce(ctx context.Context, o options) (result, error) {
	client, source, err := startProducer(ctx, o, valueCount)
	if err != nil {
		return nil, err
	}
	found, err := timed(o, func() (int, error) {
		before, end := source.records, time.Now().Add(o.dur)
		for time.Now().Before(end) && (o.records == 0 || source.records < o.records) {
			for range stride {
				client.Produce(ctx, source.next(), requireAck)
			}
		}
		return source.records - before, client.Flush(ctx)
	})
	if err != nil {
		return nil, err
	}
	found["records"], found["bytes"] = float64(source.records), float64(source.bytes)
	return found, nil
}

// produceSteadily sends at a fixed rate. A latency starts when the record is due, so a stall counts
// for every record that it delays.
func produceSteadily(ctx context.Context, o options) (result, error) {
	records := int((leadIn + o.dur).Seconds() * float64(o.rate))
	client, source, err := startProducer(ctx, o, records)
	if err != nil {
		return nil, err
	}
	var latencies measure.Latencies
	start := time.Now()
	for number := range records {
		due := start.Add(time.Duration(number) * time.Second / time.Duration(o.rate))
		time.Sleep(time.Until(due))
		client.Produce(ctx, source.next(), func(record *kgo.Record, err error) {
			requireAck(record, err)
			if due.Sub(start) >= leadIn {
				latencies.Add(time.Since(due))
			}
		})
	}
	err = client.Flush(ctx)
	return result{
		"p50Ms": latencies.QuantileMs(0.5), "p99Ms": latencies.QuantileMs(0.99),
		"records": float64(source.records), "bytes": float64(source.bytes),
	}, err
}

// consume reads the whole topic, and verifies the offsets and the numbers of records and bytes.
func consume(ctx context.Context, o options) (result, error) {
	return timed(o, func() (int, error) {
		client, err := o.connect(kgo.ConsumeTopics(o.topic))
		if err != nil {
			return 0, err
		}
		records, bytes := 0, 0
		next, ends := map[int32]int64{}, map[int32]int64{}
		for records < o.records && err == nil {
			fetches := client.PollFetches(ctx)
			err = fetches.Err()
			fetches.EachPartition(func(part kgo.FetchTopicPartition) {
				offset := next[part.Partition]
				for _, record := range part.Records {
					if record.Offset != offset {
						err = fmt.Errorf("partition %d returned offset %d instead of %d", part.Partition, record.Offset, offset)
					}
					offset++
					bytes += len(record.Key) + len(record.Value)
				}
				records += len(part.Records)
				next[part.Partition], ends[part.Partition] = offset, part.HighWatermark
			})
		}
		stored := 0
		for _, end := range ends {
			stored += int(end)
		}
		if err == nil && (records != o.records || stored != o.records || bytes != o.bytes) {
			err = fmt.Errorf("read %d of %d stored records with %d bytes, but expected %d records with %d bytes",
				records, stored, bytes, o.records, o.bytes)
		}
		return records, err
	})
}

// timed returns the rate and the CPU times per record. work returns its number of records.
func timed(o options, work func() (int, error)) (result, error) {
	serversBefore, err := o.pids.CPUSeconds()
	if err != nil {
		return nil, err
	}
	start, clientBefore := time.Now(), measure.CPUSeconds()
	records, err := work()
	if err != nil {
		return nil, err
	}
	serversAfter, err := o.pids.CPUSeconds()
	return result{
		"recordsPerSecond": float64(records) / time.Since(start).Seconds(),
		"serverCpuUs":      (serversAfter - serversBefore) * 1e6 / float64(records),
		"clientCpuUs":      (measure.CPUSeconds() - clientBefore) * 1e6 / float64(records),
	}, err
}
