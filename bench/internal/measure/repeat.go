package measure

import (
	"context"
	"encoding/json"
	"errors"
	"os"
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

// Repeat takes steps until they end, and prints their rate and the CPU time of the servers as JSON.
func Repeat(ctx context.Context, inflight int, servers Processes, next Step) error {
	cpuBefore, err := servers.CPUSeconds()
	if err != nil {
		return err
	}
	var total atomic.Int64
	var callers sync.WaitGroup
	failures := make([]error, inflight)
	start := time.Now()
	for caller := range inflight {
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
	})
}
