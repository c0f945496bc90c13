// The load generator of bench/groups: workers that share a log, on proglog, JetStream, Redis and Kafka.
//
//	drain    members take and settle everything that is there, as fast as they can
//	deliver  records come at a fixed rate; measures the appends, and the time from the start of an append until a member
//	         has the record. Without members there are only the appends
package main

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"proglog/bench/internal/measure"
)

// timeMax bounds every run.
const timeMax = 2 * time.Minute

// leadIn is how long records are delivered before their times count: all clients open their connections when they first
// need them.
const leadIn = 250 * time.Millisecond

// lateMax is how long after the last append records may still be delivered. Those that are not count as so late: a
// system that cannot keep up has at least the times that are printed.
const lateMax = 3 * time.Second

// receivedMax is how many records a member takes at once.
var receivedMax = 100

// settledWait is how long a member that settles records waits for more in the same call. What it has settled counts when
// it has the answer, so that the last one is late by that.
var settledWait time.Duration

// calls is how many calls a member has under way: with two it gets the next records while it settles the last ones.
// JetStream's client fetches ahead by itself.
var calls = 1

// openMax is the setting max-open-records of the group of proglog's own workers.
var openMax = 10_000

// servers are the processes whose CPU time a drain measures.
var servers measure.Processes

// pause is how long a cluster of proglog gets to make the replicas of a new topic, and to choose their leader.
var pause time.Duration

// A system keeps a log and a group that works on it.
type system interface {
	// prepare makes an empty log with an empty group.
	prepare(ctx context.Context) error
	// append returns when the records are stored.
	append(ctx context.Context, values [][]byte) error
	// work receives and settles records until ctx ends, one call after the other. visit gets each of them before it is
	// settled, and settled is told how many are. A member with several calls under way runs it as often.
	work(ctx context.Context, member int, visit func(value []byte), settled func(count int)) error
}

var systems = map[string]func(addr string) (system, error){
	"proglog": newProglog,
	"nats":    newNats,
	"redis":   newRedis,
	"shares":  func(addr string) (system, error) { return newShareSystem(addr) },
}

type result struct {
	Records          int64   `json:"records"`
	RecordsPerSecond float64 `json:"recordsPerSecond"`
	P50Ms            float64 `json:"p50Ms,omitempty"`
	P99Ms            float64 `json:"p99Ms,omitempty"`
	AppendP50Ms      float64 `json:"appendP50Ms,omitempty"`
	AppendP99Ms      float64 `json:"appendP99Ms,omitempty"`
	ClientCPUSeconds float64 `json:"clientCpuSeconds"`
	ServerCPUSeconds float64 `json:"serverCpuSeconds,omitempty"`
	Error            string  `json:"error,omitempty"`
}

func main() {
	name := flag.String("system", "proglog", "proglog, nats, redis, or shares, which can only drain")
	addr := flag.String("addr", "127.0.0.1:8400", "server, a loopback address")
	load := flag.String("load", "drain", "drain or deliver")
	members := flag.Int("members", 10, "members of the group")
	records := flag.Int("records", 50_000, "records that are drained")
	rate := flag.Int("rate", 500, "appends a second (deliver)")
	batch := flag.Int("batch", 1, "records of an append (deliver)")
	seconds := flag.Int("seconds", 2, "length of a delivery")
	size := flag.Int("size", 100, "bytes of a record")
	flag.IntVar(&receivedMax, "take", receivedMax, "records that a member takes at once")
	flag.IntVar(&calls, "calls", calls, "calls of a member under way, on proglog and Redis")
	flag.IntVar(&keys, "keys", keys, "different keys of the records, on proglog and Kafka")
	flag.BoolVar(&isSkewed, "skewed", false, "the keys roughly follow Zipf's distribution")
	flag.BoolVar(&isMixed, "mixed", false, "every hundredth record is 100 times as large (drain)")
	flag.BoolVar(&isCompressed, "compressed", false, "a Kafka producer appends batches of up to 1 MB with LZ4")
	isBeside := flag.Bool("beside", false, "Kafka clients append to another topic and read it meanwhile")
	flag.DurationVar(&pause, "pause", pause, "time for a cluster to place a new topic, on proglog")
	flag.IntVar(&openMax, "open", openMax, "records that may be open, on proglog")
	flag.Func("pids", "process IDs of the servers, separated by commas", servers.Add)
	flag.Parse()
	if err := measure.CheckLoopback(*addr); err != nil {
		fail(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeMax)
	defer cancel()
	make, isKnown := systems[*name]
	if !isKnown {
		fail(fmt.Errorf("no system is called %s", *name))
	}
	if *name == "nats" {
		calls = 1
	}
	target, err := make(*addr)
	if err == nil {
		err = target.prepare(ctx)
	}
	if *isBeside {
		go func() {
			if err := loadBeside(ctx, *addr, *size); ctx.Err() == nil {
				fail(err)
			}
		}()
	}
	var found result
	if err == nil && *load == "drain" {
		found, err = drain(ctx, target, *members, *records, *size)
	} else if err == nil {
		found, err = deliver(ctx, target, *members, *rate, *batch, *seconds, *size)
	}
	if err != nil {
		fail(err)
	}
	_ = json.NewEncoder(os.Stdout).Encode(found)
}

func fail(err error) {
	fmt.Fprintln(os.Stderr, err)
	os.Exit(1)
}

// run has all members work until done is closed.
func run(
	ctx context.Context, target system, members int, done <-chan struct{}, visit func([]byte), settled func(int),
) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	errs := make(chan error, members*calls)
	var wait sync.WaitGroup
	for at := range members * calls {
		wait.Go(func() {
			if err := target.work(ctx, at%members, visit, settled); err != nil && ctx.Err() == nil {
				errs <- err
			}
		})
	}
	var err error
	select {
	case <-done:
	case err = <-errs:
	case <-ctx.Done():
		err = ctx.Err()
	}
	cancel()
	wait.Wait()
	return err
}

// A counter closes done when it has counted all records.
type counter struct {
	all    atomic.Int64
	wanted int64
	// ended is when done was closed: members may take a moment to stop.
	ended time.Time
	done  chan struct{}
}

func newCounter(wanted int) *counter {
	return &counter{wanted: int64(wanted), done: make(chan struct{})}
}

func (c *counter) add(more int) {
	// Records that are delivered twice count twice: only the call that completes the number closes.
	if after := c.all.Add(int64(more)); after >= c.wanted && after-int64(more) < c.wanted {
		c.ended = time.Now()
		close(c.done)
	}
}

func drain(ctx context.Context, target system, members, records, size int) (result, error) {
	const batch = 1_000
	for left := records; left > 0; left -= batch {
		values := make([][]byte, min(batch, left))
		for at := range values {
			values[at] = valueOf(records-left+at, size)
		}
		if err := target.append(ctx, values); err != nil {
			return result{}, err
		}
	}
	if shares, ok := target.(*shareSystem); ok {
		if err := shares.join(ctx, members); err != nil {
			return result{}, err
		}
	}
	serversBefore, errBefore := servers.CPUSeconds()
	count := newCounter(records)
	cpu, began := measure.CPUSeconds(), time.Now()
	err := run(ctx, target, members, count.done, func([]byte) {}, count.add)
	serversAfter, errAfter := servers.CPUSeconds()
	took := count.ended.Sub(began).Seconds()
	return result{
		Records:          count.all.Load(),
		RecordsPerSecond: float64(count.all.Load()) / took,
		ClientCPUSeconds: measure.CPUSeconds() - cpu,
		ServerCPUSeconds: serversAfter - serversBefore,
	}, errors.Join(err, errBefore, errAfter)
}

func deliver(ctx context.Context, target system, members, rate, batch, seconds, size int) (result, error) {
	settledWait = 100 * time.Millisecond
	total := rate*seconds + int(leadIn.Seconds()*float64(rate))
	count := newCounter(total * batch)
	var delivered, appended measure.Latencies
	began := time.Now()
	visit := func(value []byte) {
		if due := time.Duration(binary.LittleEndian.Uint64(value)); due >= leadIn {
			delivered.Add(time.Since(began) - due)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, leadIn+time.Duration(seconds)*time.Second+lateMax)
	defer cancel()
	failed := make(chan error, total)
	cpu := measure.CPUSeconds()
	go func() {
		// An open loop: a slow answer delays no other append.
		for at := range total {
			due := time.Duration(at) * time.Second / time.Duration(rate)
			time.Sleep(due - time.Since(began))
			go func() {
				value := make([]byte, size)
				binary.LittleEndian.PutUint64(value, uint64(due))
				sent := time.Now()
				if err := target.append(ctx, slices.Repeat([][]byte{value}, batch)); err != nil && ctx.Err() == nil {
					failed <- err
				}
				if due >= leadIn {
					appended.Add(time.Since(sent))
				}
				if members == 0 {
					count.add(batch)
				}
			}()
		}
	}()
	err := run(ctx, target, members, count.done, visit, count.add)
	if errors.Is(err, context.DeadlineExceeded) && members > 0 {
		for range count.wanted - count.all.Load() {
			delivered.Add(lateMax)
		}
		count.ended, err = time.Now(), nil
	}
	select {
	case err = <-failed:
	default:
	}
	if err != nil {
		return result{}, err
	}
	return result{
		Records:          count.all.Load(),
		RecordsPerSecond: float64(count.all.Load()) / count.ended.Sub(began).Seconds(),
		P50Ms:            delivered.QuantileMs(0.5),
		P99Ms:            delivered.QuantileMs(0.99),
		AppendP50Ms:      appended.QuantileMs(0.5),
		AppendP99Ms:      appended.QuantileMs(0.99),
		ClientCPUSeconds: measure.CPUSeconds() - cpu,
	}, nil
}
