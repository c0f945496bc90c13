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
	"time"

	"proglog/bench/internal/measure"
	"proglog/bench/keys/internal/driver"
)

const (
	keyBytes = 10
	hotKeys  = 1000
	manyKeys = 100
)

// A store is the client of one system. A record's value begins with its key.
type store interface {
	// append returns when the keys from first to below end are stored.
	append(ctx context.Context, first, end int) error
	// latest returns the last value of a key, or nil if it has none.
	latest(ctx context.Context, key []byte) ([]byte, error)
	// latestOfEach visits the last values of several keys, in any order.
	latestOfEach(ctx context.Context, keys [][]byte, visit func(value []byte)) error
}

type options struct {
	driver.Options
	mode       string
	size       int
	isSeparate bool
	isLibrary  bool
}

func main() {
	var o options
	flag.StringVar(&o.mode, "mode", "present", "append; look up a key that is present, hot or absent; or look up 100 keys in one call (many) or, with nats, in 100 (pipelined)")
	flag.IntVar(&o.size, "size", 16, "bytes per value (append)")
	flag.BoolVar(&o.isSeparate, "separate", false, "a connection for each call in flight, instead of one for all (look-ups)")
	flag.BoolVar(&o.isLibrary, "library", false, "look up single keys through the Go library of proglog, instead of gRPC")
	driver.Main(&o.Options, func(ctx context.Context) error { return run(ctx, o) })
}

func open(ctx context.Context, o options) (store, error) {
	if o.System == "nats" {
		return openNats(ctx, o)
	}
	if o.isLibrary {
		return openLibrary(o)
	}
	return openProglog(o)
}

// appendKey appends the ten digits of a key.
func appendKey(to []byte, number int) []byte {
	to = append(to, "0000000000"...)
	for at := len(to) - 1; number > 0; at, number = at-1, number/10 {
		to[at] += byte(number % 10)
	}
	return to
}

func run(ctx context.Context, o options) error {
	switch o.mode {
	case "append":
		return measureAppends(ctx, o)
	case "present", "hot", "absent", "many", "pipelined":
		return measureLookUps(ctx, o)
	}
	return fmt.Errorf("unknown mode %q", o.mode)
}

func measureAppends(ctx context.Context, o options) error {
	if o.size < keyBytes {
		return fmt.Errorf("-size must be at least %d", keyBytes)
	}
	s, err := open(ctx, o)
	if err != nil {
		return err
	}
	return measure.Repeat(ctx, o.Inflight, o.Pids, measure.Batches(o.Records, o.Batch, func(ctx context.Context, first, end int) error {
		return s.append(ctx, o.First+first, o.First+end)
	}))
}

// measureLookUps counts keys. It does not measure the first call of a connection, which establishes it.
func measureLookUps(ctx context.Context, o options) error {
	call, keyCount := lookUp, 1
	if o.mode == "many" || o.mode == "pipelined" {
		call, keyCount = lookUpMany, manyKeys
	}
	if o.Records < keyCount {
		return fmt.Errorf("-records must be at least %d", keyCount)
	}
	stores := make([]store, 1)
	if o.isSeparate {
		stores = make([]store, o.Inflight)
	}
	for at := range stores {
		s, err := open(ctx, o)
		if err == nil {
			err = call(ctx, s, o)
		}
		if err != nil {
			return err
		}
		stores[at] = s
	}
	end := time.Now().Add(o.Dur)
	steps := make([]measure.Step, o.Inflight)
	for caller := range steps {
		s := stores[caller%len(stores)]
		step := measure.During(end, func(ctx context.Context) error { return call(ctx, s, o) })
		steps[caller] = func(ctx context.Context) (int, error) {
			calls, err := step(ctx)
			return calls * keyCount, err
		}
	}
	return measure.RepeatEach(ctx, o.Pids, steps)
}

// lookUpMany reads distinct random keys, and checks that each has exactly one answer.
func lookUpMany(ctx context.Context, s store, o options) error {
	keys, digits := make([][]byte, 0, manyKeys), make([]byte, 0, manyKeys*keyBytes)
	awaited := make(map[[keyBytes]byte]bool, manyKeys)
	for len(keys) < manyKeys {
		key := appendKey(digits[len(digits):], rand.IntN(o.Records))
		if !awaited[[keyBytes]byte(key)] {
			awaited[[keyBytes]byte(key)] = true
			keys, digits = append(keys, key), digits[:len(digits)+keyBytes]
		}
	}
	count := 0
	err := s.latestOfEach(ctx, keys, func(value []byte) {
		count++
		if len(value) >= keyBytes {
			delete(awaited, [keyBytes]byte(value))
		}
	})
	if err == nil && (count != manyKeys || len(awaited) > 0) {
		return fmt.Errorf("%d keys have %d values, and %d of them lack their own", manyKeys, count, len(awaited))
	}
	return err
}

// lookUp reads a random key, and checks the answer.
func lookUp(ctx context.Context, s store, o options) error {
	number := rand.IntN(o.Records)
	switch o.mode {
	case "hot":
		number = rand.IntN(hotKeys) * o.Records / hotKeys
	case "absent":
		number += o.Records
	}
	key, isPresent := appendKey(nil, number), o.mode != "absent"
	value, err := s.latest(ctx, key)
	if err == nil && (isPresent != (value != nil) || isPresent && !bytes.HasPrefix(value, key)) {
		return fmt.Errorf("the key %s has the value %q", key, value)
	}
	return err
}
