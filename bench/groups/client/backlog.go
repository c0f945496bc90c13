package main

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// keys is how many different keys the records have, on proglog and Kafka. 0: they have none.
var keys = 0

// The shape of a backlog: see the flags in main.
var isSkewed, isMixed, isCompressed bool

func keyOf(number int64) []byte {
	if keys == 0 {
		return nil
	}
	if isSkewed {
		number = int64(math.Pow(float64(keys), rand.New(rand.NewPCG(uint64(number), 1)).Float64()))
	}
	return fmt.Appendf(nil, "key-%d", number%int64(keys))
}

// valueOf returns text that compresses about as well as JSON.
func valueOf(number, size int) []byte {
	if isMixed && number%100 == 0 {
		size *= 100
	}
	random := rand.New(rand.NewPCG(uint64(number), 2))
	var value []byte
	for len(value) < size {
		value = fmt.Appendf(value, `{"item":%d,"state":"shipped"},`, random.IntN(1_000_000))
	}
	return value[:size]
}

// loadBeside appends up to 2,000 records per second to a topic of its own, and reads them, until ctx ends.
func loadBeside(ctx context.Context, addr string, size int) error {
	other, err := newShareSystem(addr)
	if err == nil {
		err = other.prepare(ctx)
	}
	if err != nil {
		return err
	}
	reader, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.ConsumeTopics(other.topic))
	values := make([][]byte, 100)
	for at := range values {
		values[at] = valueOf(at, size)
	}
	for tick := time.Tick(50 * time.Millisecond); err == nil; <-tick {
		if err = other.append(ctx, values); err == nil {
			err = reader.PollFetches(ctx).Err()
		}
	}
	return err
}
