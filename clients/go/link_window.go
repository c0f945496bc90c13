package proglog

import "time"

const (
	// windowBytesMin is the first size of a page or a message. It arrives in time on a slow connection.
	windowBytesMin = 1 << 20
	// windowBytesMax is the most that a server puts into one response, and that gRPC's proxies accept by default.
	windowBytesMax = 4_000_000
	// Below nearTime, a larger window would only cost memory.
	nearTime = 10 * time.Millisecond
	// A window should take less than windowTime, so that it stays far from any timeout.
	windowTime = time.Second
	// After a stream has failed, its messages keep the first size for holdTime.
	holdTime = time.Minute
)

// nextWindow returns the size of the next page or message, after used bytes of the last one took elapsed.
func nextWindow(size, used int, elapsed time.Duration) int {
	switch {
	case elapsed > windowTime:
		return windowBytesMin
	case 2*used > size && elapsed >= nearTime && 2*elapsed < windowTime:
		return min(2*size, windowBytesMax)
	}
	return size
}

// messageWindow decides how many batches share a message of a stream. The batches do not grow, so they can be
// retried one by one if a proxy or a server refuses the message.
type messageWindow struct {
	size      int
	heldUntil time.Time
}

func (w *messageWindow) batchCount() int { return w.size / batchBytesMax }

// streamed adapts the window to a stream that has sent size bytes in a number of messages.
func (w *messageWindow) streamed(size, messages int, elapsed time.Duration, hasFailed bool) {
	if hasFailed {
		w.size, w.heldUntil = windowBytesMin, time.Now().Add(holdTime)
	} else if time.Now().After(w.heldUntil) {
		w.size = nextWindow(w.size, size/messages, elapsed/time.Duration(messages))
	}
}
