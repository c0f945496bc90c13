package measure

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// A Step makes one call. It returns the number of its records, or 0 at the end of the run.
type Step func(ctx context.Context) (int, error)

// Batches divides the numbers below count among its calls.
func Batches(count, size int, call func(ctx context.Context, first, end int) error) Step {
	var taken atomic.Int64
	return func(ctx context.Context) (int, error) {
		first := int(taken.Add(int64(size))) - size
		end := min(first+size, count)
		if end <= first {
			return 0, nil
		}
		return end - first, call(ctx, first, end)
	}
}

// During repeats a call until a deadline.
func During(end time.Time, call func(ctx context.Context) error) Step {
	return func(ctx context.Context) (int, error) {
		if time.Now().After(end) {
			return 0, nil
		}
		return 1, call(ctx)
	}
}

// Repeat is RepeatEach with the same step for all calls in flight.
func Repeat(ctx context.Context, inflight int, servers Processes, next Step) error {
	return RepeatEach(ctx, servers, slices.Repeat([]Step{next}, inflight))
}

// RepeatEach repeats the steps concurrently until they end, and prints their rate and the CPU time
// of the servers and of this process as JSON.
func RepeatEach(ctx context.Context, servers Processes, steps []Step) error {
	cpuBefore, err := servers.CPUSeconds()
	if err != nil {
		return err
	}
	var total atomic.Int64
	var callers sync.WaitGroup
	failures := make([]error, len(steps))
	start, ownBefore := time.Now(), CPUSeconds()
	for caller, next := range steps {
		callers.Go(func() {
			for count := 1; count > 0 && failures[caller] == nil; {
				count, failures[caller] = next(ctx)
				total.Add(int64(count))
			}
		})
	}
	callers.Wait()
	seconds := time.Since(start).Seconds()
	cpuAfter, err := servers.CPUSeconds()
	if err := errors.Join(append(failures, err)...); err != nil {
		return err
	}
	count := float64(total.Load())
	return json.NewEncoder(os.Stdout).Encode(map[string]float64{
		"count": count, "perSecond": count / seconds, "serverUs": 1e6 * (cpuAfter - cpuBefore) / count,
		"clientUs": 1e6 * (CPUSeconds() - ownBefore) / count,
	})
}
