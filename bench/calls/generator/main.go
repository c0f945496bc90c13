// Command generator calls a server in the protocols of Connect's clients, and checks every answer. A
// run is bounded in time, and prints one line of JSON. If a call fails or an answer is wrong, it prints
// the error instead, and exits with 1. With -mode serve, it is the reference server.
//
//	generator -addr 127.0.0.1:8400 -mode produce -protocol json -dur 2s
//	generator -addr 127.0.0.1:8400 -mode consume -protocol json -http2 -separate -certs DIR
//	generator -addr 127.0.0.1:8400 -mode tail -protocol grpc-web -interval 1s -dur 5s
package main

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"proglog/bench/internal/measure"
)

const runMax = 4 * time.Minute

type options struct {
	mode, addr, origin, agent string
	certs                     string
	roots                     *x509.CertPool
	isHTTP2, isSeparate       bool
	protocol                  protocol
	pids                      measure.Processes
	batch, inflight, tails    int
	dur, interval             time.Duration
}

type figures map[string]float64

var modes = map[string]func(context.Context, options) (figures, error){
	"fill":    fill,
	"produce": produce,
	"consume": consume,
	"latest":  latest,
	"tail":    tail,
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
	flag.StringVar(&o.mode, "mode", "produce", "fill, produce, consume, latest, tail or serve")
	flag.StringVar(&o.addr, "addr", "127.0.0.1:8400", "a loopback address")
	name := flag.String("protocol", "json", "json, grpc-web, or grpc, which needs -http2")
	flag.BoolVar(&o.isHTTP2, "http2", false, "use HTTP/2 instead of HTTP/1.1")
	flag.BoolVar(&o.isSeparate, "separate", false, "a connection for each call in flight, as in HTTP/1.1 (produce, consume, latest)")
	flag.Func("certs", "use TLS, with a directory that proglog cert has made", o.readCerts)
	flag.Func("pids", "processes whose CPU time is measured, separated by commas (Linux)", o.pids.Add)
	flag.IntVar(&o.batch, "batch", 1, "records per call (produce)")
	flag.IntVar(&o.inflight, "inflight", 16, "calls in flight (produce, consume, latest)")
	flag.IntVar(&o.tails, "tails", 500, "pages, with a connection each in HTTP/1.1 (tail)")
	flag.StringVar(&o.origin, "origin", "", "the origin of the pages (tail)")
	flag.StringVar(&o.agent, "agent", "", "the User-Agent of the pages (tail)")
	flag.DurationVar(&o.interval, "interval", 0, "the least time from one record to the next (tail)")
	flag.DurationVar(&o.dur, "dur", time.Second, "measured time")
	flag.Parse()
	var isKnown bool
	switch o.protocol, isKnown = protocols[*name]; {
	case !isKnown:
		return o, fmt.Errorf("unknown protocol %q", *name)
	case *name == "grpc" && !o.isHTTP2:
		return o, errors.New("gRPC needs -http2")
	case modes[o.mode] == nil && o.mode != "serve":
		return o, fmt.Errorf("unknown mode %q", o.mode)
	case min(o.batch, o.inflight, o.tails) < 1 || o.dur <= 0:
		return o, errors.New("counts and -dur must be positive")
	}
	return o, measure.CheckLoopback(o.addr)
}

func (o *options) readCerts(dir string) error {
	authority, err := os.ReadFile(filepath.Join(dir, "ca.pem"))
	o.certs, o.roots = dir, x509.NewCertPool()
	if err == nil && !o.roots.AppendCertsFromPEM(authority) {
		return errors.New("ca.pem holds no certificate")
	}
	return err
}

func run(o options) error {
	if o.mode == "serve" {
		return serve(o.addr, o.certs)
	}
	ctx, cancel := context.WithTimeout(context.Background(), runMax)
	defer cancel()
	found, err := modes[o.mode](ctx, o)
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(found)
}

// timed divides the time of work, and the servers' CPU time during it, by the count that it returns.
func timed(o options, work func() (count int, err error)) (figures, error) {
	cpuBefore, err := o.pids.CPUSeconds()
	if err != nil {
		return nil, err
	}
	start := time.Now()
	count, err := work()
	if err != nil {
		return nil, err
	}
	seconds := time.Since(start).Seconds()
	cpuAfter, err := o.pids.CPUSeconds()
	return figures{
		"perSecond": float64(count) / seconds,
		"serverUs":  1e6 * (cpuAfter - cpuBefore) / float64(count),
	}, err
}
