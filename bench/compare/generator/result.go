package main

import (
	"time"

	"proglog/bench/internal/measure"
)

// result is the output of a run. Each mode sets the fields that it measures.
type result struct {
	Calls            int     `json:"calls,omitempty"`
	RecordsPerSecond float64 `json:"recordsPerSecond,omitempty"`
	P50Ms            float64 `json:"p50Ms,omitempty"`
	P99Ms            float64 `json:"p99Ms,omitempty"`
	// The CPU times are per call, and per 1,000 records in a scan.
	ServerCPUUs    float64 `json:"serverCpuUs,omitempty"`
	GeneratorCPUUs float64 `json:"generatorCpuUs,omitempty"`
	// GapMs is the longest time without an acknowledgement.
	GapMs        float64 `json:"gapMs,omitempty"`
	Failures     int     `json:"failures,omitempty"`
	FirstReadMs  float64 `json:"firstReadMs,omitempty"`
	FirstWriteMs float64 `json:"firstWriteMs,omitempty"`
}

func (r *result) setLatencies(latencies *measure.Latencies) {
	r.P50Ms, r.P99Ms = latencies.QuantileMs(0.5), latencies.QuantileMs(0.99)
}

// setUsage sets the rate and the CPU times from the readings before and after the measured work.
func (r *result) setUsage(before, after reading, records int, calls float64) {
	r.RecordsPerSecond = float64(records) / after.at.Sub(before.at).Seconds()
	r.ServerCPUUs = (after.serverSeconds - before.serverSeconds) * 1e6 / calls
	r.GeneratorCPUUs = (after.generatorSeconds - before.generatorSeconds) * 1e6 / calls
}

// A reading holds the clocks at one moment.
type reading struct {
	at                              time.Time
	serverSeconds, generatorSeconds float64
}

func readClocks(pids measure.Processes) (reading, error) {
	serverSeconds, err := pids.CPUSeconds()
	return reading{time.Now(), serverSeconds, measure.CPUSeconds()}, err
}
