// Command prefixes appends records whose keys have prefixes, reads or lists random prefixes and
// checks the results, or deletes a key. A run is bounded in time, and prints one line of JSON. If a
// call fails or an answer is wrong, it prints the error instead, and exits with 1.
//
// Each prefix has ten keys, and each key ten records, which are evenly spread over the topic.
// The modes of histories.go and ids.go have other records, and are only for proglog.
//
//	prefixes -addr 127.0.0.1:8400 -mode append -prefixes 1000 -records 100000
//	prefixes -addr 127.0.0.1:8400 -mode last -prefixes 1000 -dur 2s
package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"time"

	"proglog/bench/internal/measure"
	"proglog/bench/keys/internal/driver"
)

const (
	prefixDigits  = 8
	keyBytes      = prefixDigits + 2
	valueBytes    = 16
	keysPerPrefix = 10
	recordsPerKey = 10
)

// A store is the client of one system. A record's value begins with the digits of its prefix.
type store interface {
	// append returns when the records from first to below end are stored.
	append(ctx context.Context, first, end int, keyOf func(record int) key) error
	// appendTimed is like append, for the keys of options.keyOf. They expire unless ttl is 0.
	appendTimed(ctx context.Context, first, end int, ttl time.Duration) error
	// last visits the values of the last count records of a prefix.
	last(ctx context.Context, prefix, count int, visit func(value []byte)) error
	// list visits the latest value of each key of a prefix.
	list(ctx context.Context, prefix int, visit func(value []byte)) error
	// tail returns when the tail waits. Its function then waits for the next record.
	tail(ctx context.Context, prefix int) (next func() error, err error)
	// erase deletes the history of a key.
	erase(ctx context.Context, k key) error
}

type key struct{ prefix, member int }

// appendDigits appends the eight digits of a prefix.
func appendDigits(to []byte, prefix int) []byte {
	to = append(to, "00000000"...)
	for at := len(to) - 1; prefix > 0; at, prefix = at-1, prefix/10 {
		to[at] += byte(prefix % 10)
	}
	return to
}

func (k key) appendTo(to []byte, delimiter byte) []byte {
	return append(appendDigits(to, k.prefix), delimiter, byte('0'+k.member))
}

type options struct {
	driver.Options
	mode            string
	prefixes, tails int
	ttl             time.Duration
	until           int64
}

func (o options) keyOf(record int) key {
	return key{record % o.prefixes, record / o.prefixes % keysPerPrefix}
}

func main() {
	var o options
	flag.StringVar(&o.mode, "mode", "last", "append, last, list, sorted (a list in the order of the keys) or erase; histories, and then shallow, deep or long; ids or repeat; timed or expired")
	flag.IntVar(&o.prefixes, "prefixes", 1, "the number of prefixes")
	flag.IntVar(&o.tails, "tails", 0, "tails of other prefixes that wait meanwhile (append)")
	flag.DurationVar(&o.ttl, "ttl", 0, "the time to live (timed)")
	flag.Int64Var(&o.until, "until", 0, "instead of -ttl, the deadline in milliseconds since 1970")
	driver.Main(&o.Options, func(ctx context.Context) error { return run(ctx, o) })
}

func open(ctx context.Context, o options) (store, error) {
	if o.System == "nats" {
		return openNats(ctx, o)
	}
	return openProglog(o)
}

func run(ctx context.Context, o options) error {
	if o.prefixes < 1 || o.tails < 0 {
		return errors.New("counts must be positive")
	}
	s, err := open(ctx, o)
	if err != nil {
		return err
	}
	if own, isProglog := s.(*proglogStore); isProglog {
		switch o.mode {
		case "histories", "shallow", "deep", "long":
			return runHistories(ctx, own)
		case "ids", "repeat":
			return runIDs(ctx, own)
		}
	}
	switch o.mode {
	case "append":
		return appendBesideTails(ctx, s, o)
	case "timed", "expired":
		return runExpiry(ctx, s, o)
	case "last":
		const count = keysPerPrefix * recordsPerKey
		return measure.Repeat(ctx, o.Inflight, o.Pids, reading(o, count, func(ctx context.Context, prefix int, visit func([]byte)) error {
			return s.last(ctx, prefix, count, visit)
		}))
	case "list", "sorted":
		return measure.Repeat(ctx, o.Inflight, o.Pids, reading(o, keysPerPrefix, s.list))
	case "erase":
		return measure.Repeat(ctx, 1, o.Pids, measure.Batches(1, 1, func(ctx context.Context, _, _ int) error {
			return s.erase(ctx, o.keyOf(o.First))
		}))
	}
	return fmt.Errorf("unknown mode %q for %s", o.mode, o.System)
}

// appendBesideTails measures the appends. It then checks that each tail gets a record of its own prefix.
func appendBesideTails(ctx context.Context, s store, o options) error {
	var waiting []func() error
	for number := range o.tails {
		next, err := s.tail(ctx, o.prefixes+number)
		if err != nil {
			return err
		}
		waiting = append(waiting, next)
	}
	err := measure.Repeat(ctx, o.Inflight, o.Pids, measure.Batches(o.Records, o.Batch, func(ctx context.Context, first, end int) error {
		return s.append(ctx, o.First+first, o.First+end, o.keyOf)
	}))
	if err == nil && o.tails > 0 {
		err = s.append(ctx, 0, o.tails, func(number int) key { return key{o.prefixes + number, 0} })
	}
	for _, next := range waiting {
		if err == nil {
			err = next()
		}
	}
	return err
}

// reading reads random prefixes, each of which must have count values.
func reading(o options, count int, read func(context.Context, int, func([]byte)) error) measure.Step {
	return measure.During(time.Now().Add(o.Dur), func(ctx context.Context) error {
		prefix := rand.IntN(o.prefixes)
		digits, own, all := appendDigits(nil, prefix), 0, 0
		err := read(ctx, prefix, func(value []byte) {
			all++
			if bytes.HasPrefix(value, digits) {
				own++
			}
		})
		if err == nil && (own != count || all != count) {
			err = fmt.Errorf("the prefix %s has %d values, of which %d are its own, instead of %d", digits, all, own, count)
		}
		return err
	})
}
