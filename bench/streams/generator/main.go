// Command generator appends to and reads from streams of the Durable Streams protocol, and checks the
// answers. A run is bounded in time, and prints one line of JSON. If a call fails or an answer is
// wrong, it prints the error, and exits with 1.
//
//	generator -addr 127.0.0.1:8400 -mode create -name read -streams 1000 -records 20
//	generator -addr 127.0.0.1:8400 -mode get -name read -streams 1000 -records 20 -dur 2s
package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"proglog/bench/internal/measure"
)

const (
	runMax      = 4 * time.Minute
	recordBytes = 100
	// checkedStreams are read back after appends. All of them would take about as long as the turn.
	checkedStreams = 10
)

type options struct {
	mode, addr, name           string
	pids                       measure.Processes
	streams, records, inflight int
	dur                        time.Duration
}

var modes = map[string]func(options, []*connection) error{"create": create, "post": post, "get": get}

func main() {
	var o options
	flag.StringVar(&o.mode, "mode", "get", "create, post or get")
	flag.StringVar(&o.addr, "addr", "127.0.0.1:8400", "a loopback address")
	flag.StringVar(&o.name, "name", "stream", "the names of the streams begin with it")
	flag.Func("pids", "processes whose CPU time is measured, separated by commas (Linux)", o.pids.Add)
	flag.IntVar(&o.streams, "streams", 1, "the number of streams")
	flag.IntVar(&o.records, "records", 0, "the records of each stream (create, get)")
	flag.IntVar(&o.inflight, "inflight", 64, "connections, with one call in flight each")
	flag.DurationVar(&o.dur, "dur", time.Second, "measured time (post, get)")
	flag.Parse()
	if err := run(o); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(o options) error {
	switch {
	case modes[o.mode] == nil:
		return fmt.Errorf("unknown mode %q", o.mode)
	case min(o.streams, o.inflight) < 1 || o.records < 0 || o.dur <= 0:
		return errors.New("counts and -dur must be positive")
	}
	if err := measure.CheckLoopback(o.addr); err != nil {
		return err
	}
	deadline := time.Now().Add(runMax)
	connections := make([]*connection, o.inflight)
	for at := range connections {
		var err error
		if connections[at], err = dial(o.addr, deadline); err != nil {
			return err
		}
	}
	return modes[o.mode](o, connections)
}

func (o options) request(method string, stream int, query string, body []byte) request {
	return newRequest(method, o.addr, fmt.Sprintf("/streams/default/%s-%d%s", o.name, stream, query), body)
}

func recordOf(stream, number int) []byte {
	return fmt.Appendf(nil, "%0*d%0*d", recordBytes/2, stream, recordBytes/2, number)
}

// create gives every stream its next record before any gets another, so that their records are scattered.
func create(o options, connections []*connection) error {
	for number := -1; number < o.records; number++ {
		var callers sync.WaitGroup
		failures := make([]error, len(connections))
		for at, c := range connections {
			callers.Go(func() {
				for stream := at; stream < o.streams && failures[at] == nil; stream += len(connections) {
					r := o.request(http.MethodPut, stream, "", nil)
					if number >= 0 {
						r = o.request(http.MethodPost, stream, "", recordOf(stream, number))
					}
					_, _, failures[at] = c.call(r)
				}
			})
		}
		callers.Wait()
		if err := errors.Join(failures...); err != nil {
			return err
		}
	}
	_, err := fmt.Println("{}")
	return err
}

// repeat measures calls for random streams.
func repeat(o options, connections []*connection, call func(c *connection, stream int) error) error {
	end := time.Now().Add(o.dur)
	steps := make([]measure.Step, len(connections))
	for at, c := range connections {
		steps[at] = measure.During(end, func(context.Context) error { return call(c, rand.IntN(o.streams)) })
	}
	return measure.RepeatEach(context.Background(), o.pids, steps)
}

func get(o options, connections []*connection) error {
	requests, bodies := make([]request, o.streams), make([][]byte, o.streams)
	for stream := range requests {
		requests[stream] = o.request(http.MethodGet, stream, "?offset=-1", nil)
		for number := range o.records {
			bodies[stream] = append(bodies[stream], recordOf(stream, number)...)
		}
	}
	return repeat(o, connections, func(c *connection, stream int) error {
		_, _, err := c.call(requests[stream])
		if err == nil && !bytes.Equal(c.body.Bytes(), bodies[stream]) {
			return fmt.Errorf("the %d bytes of stream %d are not its %d records", c.body.Len(), stream, o.records)
		}
		return err
	})
}

// post measures appends, and then checks that some streams have gained exactly the acknowledged records.
func post(o options, connections []*connection) error {
	requests, counts := make([]request, o.streams), make([]atomic.Int64, o.streams)
	for stream := range requests {
		requests[stream] = o.request(http.MethodPost, stream, "", recordOf(stream, 0))
	}
	starts := map[int]string{}
	for _, stream := range rand.Perm(o.streams)[:min(o.streams, checkedStreams)] {
		start, _, err := connections[0].call(o.request(http.MethodHead, stream, "", nil))
		if err != nil {
			return err
		}
		starts[stream] = start
	}
	err := repeat(o, connections, func(c *connection, stream int) error {
		counts[stream].Add(1)
		_, _, err := c.call(requests[stream])
		return err
	})
	for stream, start := range starts {
		if err == nil {
			err = checkAppended(o, connections[0], stream, start, int(counts[stream].Load()))
		}
	}
	return err
}

func checkAppended(o options, c *connection, stream int, offset string, count int) (err error) {
	var all []byte
	for isUpToDate := false; !isUpToDate; all = append(all, c.body.Bytes()...) {
		offset, isUpToDate, err = c.call(o.request(http.MethodGet, stream, "?offset="+url.QueryEscape(offset), nil))
		if err != nil {
			return err
		}
	}
	if !bytes.Equal(all, bytes.Repeat(recordOf(stream, 0), count)) {
		return fmt.Errorf("the %d new bytes of stream %d are not its %d acknowledged records", len(all), stream, count)
	}
	return nil
}
