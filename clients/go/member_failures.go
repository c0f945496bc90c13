package proglog

import (
	"fmt"
	"math/rand/v2"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"example.com/proglog/internal/pb"
)

const (
	// An unknown job is postponed for a tenth of its age within these limits, and for up to half of that again.
	postponeTimeMin    = time.Second
	postponeTimeMax    = 20 * time.Second
	unknownLogInterval = time.Minute
	// Without a grace, an unknown job gets this many attempts, because released programs wait for its dead letter.
	unknownAttemptsMax = 5
)

// reportFailure logs a failure, unless its record is behind another one, and returns its settlement.
func (m *member) reportFailure(l *lease, received *pb.ReceivedRecord, result outcome, isBehind bool) outcome {
	w := m.worker
	age := max(0, time.Since(time.UnixMicro(received.Record.GetAppendTimeUnixUs())))
	if result.isUnknown && !isBehind && l.decodeGrace == 0 && received.Attempt >= unknownAttemptsMax {
		result.kind = pb.Outcome_OUTCOME_SET_ASIDE
	}
	switch {
	case result.isUnknown && age < l.decodeGrace:
		if w.mayLogUnknown() {
			m.warnOf(received, result, "a record is left for a newer worker (logged at most once a minute)")
		}
		least := min(max(age/10, postponeTimeMin), postponeTimeMax)
		delay := (least + rand.N(least/2)).Round(time.Millisecond)
		return outcome{kind: pb.Outcome_OUTCOME_RELEASED, delay: durationpb.New(delay), reason: result.reason}
	case isBehind:
	case result.kind == pb.Outcome_OUTCOME_SET_ASIDE || l.maxAttempts > 0 && int(received.Attempt) >= l.maxAttempts:
		args := append(m.failureArgs(received, result), m.blockageArgs(l, received)...)
		w.client.logger.ErrorContext(w.values, "proglog: a record became a dead letter", args...)
	default:
		m.warnOf(received, result, "an attempt to process a record failed")
	}
	return result
}

func (w *worker) mayLogUnknown() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if time.Since(w.unknownLogged) < unknownLogInterval {
		return false
	}
	w.unknownLogged = time.Now()
	return true
}

func (m *member) warnOf(received *pb.ReceivedRecord, result outcome, message string) {
	m.worker.client.logger.WarnContext(m.worker.values, "proglog: "+message, m.failureArgs(received, result)...)
}

func (m *member) failureArgs(received *pb.ReceivedRecord, result outcome) []any {
	args := []any{
		"topic", m.worker.topic.name, "group", m.worker.name, "job", m.identityOf(received), "partition", m.partition,
		"offset", received.Record.GetOffset(), "attempt", int(received.Attempt), "error", result.err,
	}
	if result.stack != "" {
		args = append(args, "stack", result.stack)
	}
	return args
}

func (m *member) identityOf(received *pb.ReceivedRecord) JobID {
	return JobIdentity(decodeRecord(received.Record, m.partition))
}

// blockageArgs describes what a dead letter blocks, and the remedy.
func (m *member) blockageArgs(l *lease, received *pb.ReceivedRecord) []any {
	if !l.asideBlocksKey || len(keyOf(received)) == 0 && !l.isTotal {
		return nil
	}
	blocked := "its key"
	if l.isTotal {
		blocked = "all later records"
	}
	names, place := m.worker.topic.name+" "+m.worker.name, m.identityOf(received)
	return []any{"blocks", blocked, "remedy", fmt.Sprintf("Run `proglog job retry %s %s`, or the same with `cancel`. "+
		"To continue after dead letters, run `proglog queue update %s --after-dead-letter continue`", names, place, names)}
}

// noteStop logs once for all members that the group has stopped in this partition.
func (m *member) noteStop(err *Error) {
	w := m.worker
	if _, isKnown := w.stops.LoadOrStore(m.topic, true); !isKnown {
		w.client.logger.ErrorContext(w.values, "proglog: the worker waits until dead letters are retried or skipped",
			"topic", w.topic.name, "group", w.name, "partition", m.partition, "error", err,
			"remedy", "proglog queue dead-letters "+w.topic.name+" "+w.name)
	}
}
