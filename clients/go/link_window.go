package proglog

import "time"

const (
	// windowBytesMin is the first size of a page or a batch. It arrives in time on a slow connection.
	windowBytesMin = 1 << 20
	// windowBytesMax is the most that a server puts into one response, and that gRPC's proxies accept by default.
	windowBytesMax = 4_000_000
	// Below nearTime, a larger window would only cost memory.
	nearTime = 10 * time.Millisecond
	// A window should take less than windowTime, so that it stays far from any timeout.
	windowTime = time.Second
)

// nextWindow returns the size of the next page or batch, after used bytes of the last one were transferred in elapsed.
func nextWindow(size, used int, elapsed time.Duration) int {
	switch {
	case elapsed > windowTime:
		return windowBytesMin
	case 2*used > size && elapsed >= nearTime && 2*elapsed < windowTime:
		return min(2*size, windowBytesMax)
	}
	return size
}
