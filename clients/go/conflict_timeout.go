package proglog

import "time"

// conflictTimeout ends the retries of one Transact or Transaction that an open transaction blocks. Under ordinary
// contention, each run reads at a later offset, and the retries continue. It holds the last conflict of each partition.
type conflictTimeout map[string]lastConflict

type lastConflict struct {
	readOffset string
	// since is the time of the first conflict with that offset.
	since time.Time
}

// note returns an error if the read offset has not advanced within the timeout.
func (c conflictTimeout) note(conflict *Error, timeout time.Duration) *Error {
	topic, offset := conflict.Metadata["topic"], conflict.Metadata["unchangedSince"]
	last, ok := c[topic]
	if !ok || last.readOffset != offset {
		c[topic] = lastConflict{offset, time.Now()}
		return nil
	}
	if time.Since(last.since) < timeout {
		return nil
	}
	err := refusal(ReasonTransactionPending, map[string]string{"topic": topic, "stableOffset": offset},
		"cannot use the keys of topic %q yet: an open transaction holds up the records from offset %s on; try again",
		topic, offset)
	err.Retryable = true
	return err
}
