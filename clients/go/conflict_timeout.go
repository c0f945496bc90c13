package proglog

import "time"

// conflictTimeout ends the retries of one Transact or Transaction when the client's timeout has passed since its first
// conflict.
type conflictTimeout struct {
	end time.Time
	// readOffsets has the read offset of each partition's last conflict.
	readOffsets map[string]string
	err         *Error
}

// note returns an error after the timeout: [ReasonTransactionPending] if the read offset has not advanced, or else the
// conflict.
func (c *conflictTimeout) note(conflict *Error, timeout time.Duration) *Error {
	topic, offset := conflict.Metadata["topic"], conflict.Metadata["unchangedSince"]
	if c.readOffsets == nil {
		c.end, c.readOffsets = time.Now().Add(timeout), map[string]string{}
	}
	if c.err != nil || time.Now().Before(c.end) {
		c.readOffsets[topic] = offset
		return c.err
	}
	if last, ok := c.readOffsets[topic]; ok && last == offset {
		c.err = refusal(ReasonTransactionPending, map[string]string{"topic": topic, "stableOffset": offset},
			"cannot use the keys of topic %q yet: an open transaction holds up the records from offset %s on; try again",
			topic, offset)
	} else {
		c.err = refusal(conflict.Reason, conflict.Metadata,
			"every attempt until the timeout had a conflict: %s", conflict.Message)
	}
	c.err.Retryable = true
	return c.err
}
