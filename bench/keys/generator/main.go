// Command generator appends records with distinct keys, or reads the last record of random keys and
// checks it. A run is bounded in time, and prints one line of JSON. If a call fails or an answer is
// wrong, it prints the error instead, and exits with 1.
//
//	generator -addr 127.0.0.1:8400 -mode append -records 1000000
//	generator -addr 127.0.0.1:8400 -mode present -records 1000000 -dur 2s
package main

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"time"

	"proglog/bench/internal/measure"
)

const (
	runMax   = 4 * time.Minute
	keyBytes = 10
	hotKeys  = 1000
)

// A store is the client of one system. A record's value begins with its key.
type store interface {
	// append returns when the keys from first to below end are stored.
	append(ctx context.Context, first, end int) error
	// latest returns the last value of a key, or nil if it has none.
	latest(ctx context.Context, key []byte) ([]byte, error)
}

type options struct {
	system, mode, topic, addr             string
	pids                                  measure.Processes
	first, records, size, batch, inflight int
	dur                                   time.Duration
}

func main() {
	o, err := parseFlags()
	if err == nil {
		err = run(o)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func parseFlags() (options, error) {
	var o options
	flag.StringVar(&o.system, "system", "proglog", "proglog or nats")
	flag.StringVar(&o.mode, "mode", "present", "append, or look up keys that are present, hot or absent")
	flag.StringVar(&o.topic, "topic", "default", "the topic or stream")
	flag.StringVar(&o.addr, "addr", "127.0.0.1:8400", "a loopback address; of a list, the first is used")
	flag.Func("pids", "processes whose CPU time is measured, separated by commas (Linux)", o.pids.Add)
	flag.IntVar(&o.first, "first", 0, "the first key (append)")
	flag.IntVar(&o.records, "records", 1, "the keys that are appended, or that exist")
	flag.IntVar(&o.size, "size", 16, "bytes per value (append)")
	flag.IntVar(&o.batch, "batch", 1000, "records per call (append)")
	flag.IntVar(&o.inflight, "inflight", 16, "calls in flight, on one connection")
	flag.DurationVar(&o.dur, "dur", time.Second, "measured time (look-ups)")
	flag.Parse()
	o.addr, _, _ = strings.Cut(o.addr, ",")
	if min(o.records, o.batch, o.inflight) < 1 || o.size < keyBytes || o.first < 0 {
		return o, fmt.Errorf("counts must be positive, and -size at least %d", keyBytes)
	}
	return o, measure.CheckLoopback(o.addr)
}

// appendKey appends the ten digits of a key.
func appendKey(to []byte, number int) []byte {
	to = append(to, "0000000000"...)
	for at := len(to) - 1; number > 0; at, number = at-1, number/10 {
		to[at] += byte(number % 10)
	}
	return to
}

func lookingUp(s store, o options, isPresent bool) measure.Step {
	end := time.Now().Add(o.dur)
	return func(ctx context.Context) (int, error) {
		if time.Now().After(end) {
			return 0, nil
		}
		number := rand.IntN(o.records)
		if o.mode == "hot" {
			number = rand.IntN(hotKeys) * o.records / hotKeys
		}
		if !isPresent {
			number += o.records
		}
		key := appendKey(nil, number)
		value, err := s.latest(ctx, key)
		if err == nil && (isPresent != (value != nil) || isPresent && !bytes.HasPrefix(value, key)) {
			err = fmt.Errorf("the key %s has the value %q", key, value)
		}
		return 1, err
	}
}

func run(o options) error {
	ctx, cancel := context.WithTimeout(context.Background(), runMax)
	defer cancel()
	open := map[string]func(context.Context, options) (store, error){"proglog": openProglog, "nats": openNats}[o.system]
	if open == nil {
		return fmt.Errorf("unknown system %q", o.system)
	}
	s, err := open(ctx, o)
	if err != nil {
		return err
	}
	switch o.mode {
	case "append":
		return measure.Repeat(ctx, o.inflight, o.pids, measure.Batches(o.records, o.batch, func(ctx context.Context, first, end int) error {
			return s.append(ctx, o.first+first, o.first+end)
		}))
	case "present", "hot", "absent":
		return measure.Repeat(ctx, o.inflight, o.pids, lookingUp(s, o, o.mode != "absent"))
	}
	return fmt.Errorf("unknown mode %q", o.mode)
}
