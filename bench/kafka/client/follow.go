package main

import (
	"context"
	"encoding/binary"
	"log"
	"math/rand"
	"runtime"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"proglog/bench/internal/measure"
)

// drainMax is how long a run waits for outstanding records after the last one was due.
const drainMax = 15 * time.Second

// A ledger knows when each record of a run is due, and what has become of it.
type ledger struct {
	start time.Time
	rate  int

	mutex   sync.Mutex
	isAcked []bool
	// latencies has 0 for a record that has not been consumed.
	latencies                 []time.Duration
	acked, consumed, repeated int
}

func (l *ledger) due(number int) time.Time {
	return l.start.Add(time.Duration(number) * time.Second / time.Duration(l.rate))
}

// tag identifies a record and its run, so that a topic can be used again.
func (l *ledger) tag(number int) []kgo.RecordHeader {
	value := binary.BigEndian.AppendUint64(nil, uint64(l.start.UnixNano())+uint64(number))
	return []kgo.RecordHeader{{Key: "id", Value: value}}
}

func (l *ledger) numberOf(record *kgo.Record) int {
	return int(int64(binary.BigEndian.Uint64(record.Headers[0].Value)) - l.start.UnixNano())
}

func (l *ledger) acknowledge(record *kgo.Record, err error) {
	requireAck(record, err)
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.isAcked[l.numberOf(record)] = true
	l.acked++
}

func (l *ledger) consume(record *kgo.Record) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	switch number := l.numberOf(record); {
	case number < 0: // It is from an earlier run.
	case l.latencies[number] != 0:
		l.repeated++
	default:
		l.latencies[number] = time.Since(l.due(number))
		l.consumed++
	}
}

func (l *ledger) isComplete() bool {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	return min(l.acked, l.consumed) == len(l.isAcked)
}

// report adds the faults of all records, and the latencies of those from first on. A record that
// has not arrived counts with the time that it has waited.
func (l *ledger) report(found result, first int) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	var all, last measure.Latencies
	missing, count := 0, len(l.latencies)
	for number, latency := range l.latencies {
		if latency == 0 {
			latency = time.Since(l.due(number))
			if l.isAcked[number] {
				missing++
			}
		}
		if number >= first {
			all.Add(latency)
		}
		if number >= count-(count-first)/5 {
			last.Add(latency)
		}
	}
	found["p50Ms"], found["p99Ms"], found["p999Ms"] = all.QuantileMs(0.5), all.QuantileMs(0.99), all.QuantileMs(0.999)
	found["lastFifthP50Ms"] = last.QuantileMs(0.5)
	found["unacknowledged"], found["missing"], found["repeated"] = float64(count-l.acked), float64(missing), float64(l.repeated)
}

// follow sends at a fixed rate while consumers follow. A latency lasts from when a record is due
// until a consumer has it. Records that do not arrive are counted, and do not fail the run.
func follow(ctx context.Context, o options) (result, error) {
	first := int(o.leadIn.Seconds() * float64(o.rate))
	count := first + max(1, int(o.dur.Seconds()*float64(o.rate)))
	source := newCorpus(count)
	records := &ledger{start: time.Now(), rate: o.rate, isAcked: make([]bool, count), latencies: make([]time.Duration, count)}
	if err := startConsumers(ctx, o, records); err != nil {
		return nil, err
	}
	if err := startProducers(ctx, o, records, source); err != nil {
		return nil, err
	}
	time.Sleep(time.Until(records.due(first)))
	found, err := timed(o, func() (int, error) {
		time.Sleep(time.Until(records.due(count)))
		return count - first, nil
	})
	if err != nil {
		return nil, err
	}
	for !records.isComplete() && time.Since(records.due(count)) < drainMax {
		time.Sleep(pollEvery)
	}
	records.report(found, first)
	found["cpuShare"] = (found["serverCpuUs"] + found["clientCpuUs"]) * float64(o.rate) / 1e6 / float64(runtime.NumCPU())
	removed, err := countRemoved(ctx, o)
	found["removed"] = float64(removed)
	return found, err
}

// startProducers gives each record to a random producer. Its key selects the topic and the partition.
func startProducers(ctx context.Context, o options, records *ledger, source *corpus) error {
	var producers []*kgo.Client
	for range o.producers {
		client, err := o.connect()
		if err != nil {
			return err
		}
		producers = append(producers, client)
	}
	partitions, random := o.allPartitions(), rand.New(rand.NewSource(1))
	places := random.Perm(keyCount)
	go func() {
		for number := range len(records.isAcked) {
			record := source.next()
			record.Topic = partitions[places[number%keyCount]%len(partitions)].topic
			record.Headers = records.tag(number)
			time.Sleep(time.Until(records.due(number)))
			producers[random.Intn(len(producers))].Produce(ctx, record, records.acknowledge)
		}
	}()
	return nil
}

// startConsumers divides the partitions among the consumers, without a consumer group.
func startConsumers(ctx context.Context, o options, records *ledger) error {
	partitions := o.allPartitions()
	for consumer := range o.consumers {
		own := map[string]map[int32]kgo.Offset{}
		for at := consumer; at < len(partitions); at += o.consumers {
			topic := partitions[at].topic
			if own[topic] == nil {
				own[topic] = map[int32]kgo.Offset{}
			}
			own[topic][partitions[at].index] = kgo.NewOffset().AtStart()
		}
		client, err := o.connect(kgo.ConsumePartitions(own))
		if err != nil {
			return err
		}
		go func() {
			for {
				fetches := client.PollFetches(ctx)
				if err := fetches.Err(); err != nil {
					log.Fatalf("a consumer failed: %v", err)
				}
				fetches.EachRecord(records.consume)
			}
		}()
	}
	return nil
}
