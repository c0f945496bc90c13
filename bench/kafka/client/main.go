// Command client uses franz-go with its defaults to produce and consume keyed JSON records. A run
// performs one action, is bounded in time, and prints one line of JSON. If a request fails or a
// record is missing, it prints the error instead, and exits with 1. The mode follow counts
// missing records.
//
//	client -addr 127.0.0.1:8400 -topic orders -mode create
//	client -addr 127.0.0.1:8400 -topic orders -mode produce -codec zstd -dur 5s
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"proglog/bench/internal/measure"
)

// runMax bounds every run, whatever the flags say.
const runMax = 4 * time.Minute

// A result holds the figures of a run by name.
type result map[string]float64

var modes = map[string]func(context.Context, options) (result, error){
	"create":            forEachTopic(createTopic),
	"delete":            forEachTopic(deleteTopic),
	"follow":            follow,
	"produce":           produce,
	"steady":            produceSteadily,
	"consume":           consume,
	"transact":          transact,
	"transact-steady":   transactSteadily,
	"consume-committed": consumeCommitted,
}

var codecs = map[string]kgo.CompressionCodec{
	"none":   kgo.NoCompression(),
	"gzip":   kgo.GzipCompression(),
	"snappy": kgo.SnappyCompression(),
	"lz4":    kgo.Lz4Compression(),
	"zstd":   kgo.ZstdCompression(),
}

type options struct {
	mode, topic, codec, compressionType      string
	addrs                                    []string
	pids                                     measure.Processes
	partitions, records, bytes, rate, buffer int
	producers, consumers, expiring           int
	configs                                  map[string]string
	dur, leadIn, commitEvery                 time.Duration
}

// connect returns a client that lives until the process exits.
func (o options) connect(more ...kgo.Opt) (*kgo.Client, error) {
	if o.buffer > 0 {
		more = append(more, kgo.MaxBufferedRecords(o.buffer))
	}
	return kgo.NewClient(append(more, kgo.SeedBrokers(o.addrs...), kgo.DefaultProduceTopic(o.topic),
		kgo.ProducerBatchCompression(codecs[o.codec]))...)
}

func main() {
	log.SetFlags(0)
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func run() error {
	o, err := parseFlags()
	if err != nil {
		return err
	}
	// An idempotent producer ignores its context while a batch is in flight.
	time.AfterFunc(runMax, func() { log.Fatalf("%s did not finish within %s", o.mode, runMax) })
	found, err := modes[o.mode](context.Background(), o)
	if err != nil {
		return fmt.Errorf("%s failed: %w", o.mode, err)
	}
	return json.NewEncoder(os.Stdout).Encode(found)
}

func parseFlags() (options, error) {
	var o options
	addrs := flag.String("addr", "127.0.0.1:8400", "loopback addresses of all servers, separated by commas")
	flag.Func("pids", "processes whose CPU time is measured, separated by commas (Linux)", o.pids.Add)
	flag.StringVar(&o.mode, "mode", "produce", "create, delete, produce, steady, follow, consume, transact, transact-steady or consume-committed")
	flag.StringVar(&o.topic, "topic", "orders", "the topic")
	flag.StringVar(&o.codec, "codec", "none", "none, gzip, snappy, lz4 or zstd (produce, steady, follow)")
	flag.StringVar(&o.compressionType, "compression-type", "", "the topic's compression.type (create)")
	flag.IntVar(&o.partitions, "partitions", 12, "partitions, in several topics if necessary (create, follow, delete)")
	flag.IntVar(&o.expiring, "expiring", 0, "partitions that retain records for 15 s, while the others do for an hour (create, follow, delete)")
	flag.IntVar(&o.producers, "producers", 1, "producers that share the rate (follow)")
	flag.IntVar(&o.consumers, "consumers", 2, "consumers that share the partitions (follow)")
	flag.DurationVar(&o.leadIn, "lead-in", 0, "how long records are sent before the measurement (follow)")
	flag.IntVar(&o.records, "records", 0, "records in the topic (consume), or the most to send (produce)")
	flag.IntVar(&o.bytes, "bytes", 0, "bytes of all keys and values in the topic (consume)")
	flag.IntVar(&o.rate, "rate", 5000, "records per second (steady, follow)")
	flag.IntVar(&o.buffer, "buffer", 0, "the most unacknowledged records, if not franz-go's default")
	flag.DurationVar(&o.dur, "dur", time.Second, "how long records are sent (produce, steady, follow)")
	flag.DurationVar(&o.commitEvery, "commit-every", 100*time.Millisecond, "how long a transaction sends records")
	flag.Parse()
	o.addrs = strings.Split(*addrs, ",")
	for _, addr := range o.addrs {
		if err := measure.CheckLoopback(addr); err != nil {
			return o, err
		}
	}
	_, isCodec := codecs[o.codec]
	switch {
	case modes[o.mode] == nil:
		return o, fmt.Errorf("unknown mode %q", o.mode)
	case !isCodec:
		return o, fmt.Errorf("unknown codec %q", o.codec)
	case min(o.partitions, o.producers, o.consumers) < 1 || o.leadIn < 0:
		return o, fmt.Errorf("-partitions, -producers and -consumers must be positive, and -lead-in must not be negative")
	case o.rate < 1 || o.dur <= 0 || o.commitEvery <= 0:
		return o, fmt.Errorf("-rate, -dur and -commit-every must be positive")
	}
	return o, nil
}
