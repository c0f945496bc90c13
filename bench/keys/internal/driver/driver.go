// Package driver holds what the generators of bench:keys share: their common flags, and the
// connections to proglog and JetStream.
package driver

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"strings"
	"time"

	"proglog/bench/internal/measure"
)

const runMax = 4 * time.Minute

// Options holds the common flags.
type Options struct {
	System, Topic, Addr             string
	Pids                            measure.Processes
	First, Records, Batch, Inflight int
	Dur                             time.Duration
}

// Main parses the common flags and those that the caller has defined, and calls run with a time
// limit. If that fails, it prints the error and exits with 1.
func Main(o *Options, run func(context.Context) error) {
	ctx, cancel := context.WithTimeout(context.Background(), runMax)
	defer cancel()
	err := o.parse()
	if err == nil {
		err = run(ctx)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func (o *Options) parse() error {
	flag.StringVar(&o.System, "system", "proglog", "proglog or nats")
	flag.StringVar(&o.Topic, "topic", "default", "the topic or stream")
	flag.StringVar(&o.Addr, "addr", "127.0.0.1:8400", "a loopback address; of a list, the first is used")
	flag.Func("pids", "processes whose CPU time is measured, separated by commas (Linux)", o.Pids.Add)
	flag.IntVar(&o.First, "first", 0, "the first record (append), or one of the key (erase)")
	flag.IntVar(&o.Records, "records", 1, "the records that are appended, or that exist")
	flag.IntVar(&o.Batch, "batch", 1000, "records per call (append)")
	flag.IntVar(&o.Inflight, "inflight", 16, "calls in flight")
	flag.DurationVar(&o.Dur, "dur", time.Second, "measured time of reads")
	flag.Parse()
	o.Addr, _, _ = strings.Cut(o.Addr, ",")
	switch {
	case o.System != "proglog" && o.System != "nats":
		return fmt.Errorf("unknown system %q", o.System)
	case min(o.Records, o.Batch, o.Inflight) < 1 || o.First < 0:
		return errors.New("counts must be positive")
	}
	return measure.CheckLoopback(o.Addr)
}
