package proglog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
	"unicode/utf8"
)

const (
	// ScheduledTimeHeader holds the time of an occurrence of [Topic.Schedule], such as "2027-01-01T03:00:00Z".
	ScheduledTimeHeader = "scheduled-time"

	scheduleKeyPrefix    = "schedule:"
	scheduleNameBytesMax = 200
	// An occurrence is appended this long before it is due.
	scheduleLead = time.Minute
)

// passingReasons are final for a call, but not for a schedule.
var passingReasons = []Reason{ReasonTopicReplaced, ReasonPartitionRequired, ReasonDelayedRecordsFull}

// Recurrence defines the times of a recurring job. The package example.com/proglog/cron makes one from a cron
// expression.
type Recurrence interface {
	// Next returns the first occurrence after a time, in whole seconds, or the zero time if there is none. The
	// occurrences must be the same in every process.
	Next(after time.Time) time.Time
}

// Schedule appends a record with value for each occurrence of times, which consumer groups receive when it is due. Each
// occurrence is appended once, however many processes run the schedule with this name. Of those that were missed
// because no process or no server ran, only the latest is appended. A new schedule starts with its next occurrence.
//
// Schedule logs and retries outages. It returns nil when ctx ends, the client is closed or no occurrence is left, and
// otherwise only a final error, such as a missing topic.
func (t *Topic) Schedule(ctx context.Context, name string, times Recurrence, value []byte) error {
	switch {
	case t.checkWhole() != nil:
		return t.checkWhole()
	case name == "" || len(name) > scheduleNameBytesMax || !utf8.ValidString(name):
		return invalid("cannot use %.100q as the name of a schedule: expected 1 to %d bytes of UTF-8",
			name, scheduleNameBytesMax)
	case times == nil:
		return invalid("the recurrence is nil")
	case t.client.stopping.Err() != nil:
		return closedError()
	}
	ctx, done := until(ctx, t.client.stopping)
	defer done()
	s := &schedule{name: name, key: []byte(scheduleKeyPrefix + name), times: times, value: value, start: time.Now()}
	decide := func(latest []*StoredRecord) ([]Record, error) { return s.decide(latest[0], time.Now()) }
	for delays := (backoff{}); ; {
		appended, err := t.Transact(ctx, [][]byte{s.key}, decide)
		if errors.Is(err, ReasonPartitionRequired) {
			// Clients choose the partitions of this topic. A hash would select another one when partitions are added.
			appended, err = t.Partition(0).Transact(ctx, [][]byte{s.key}, decide)
		}
		failure, _ := errors.AsType[*Error](err)
		switch {
		case ctx.Err() != nil || t.client.stopping.Err() != nil || err == nil && s.next.IsZero():
			return nil
		case len(appended) > 0:
			s.last = s.next
		case err == nil:
			// Timers do not follow the wall clock when it is set, or while the machine is suspended.
			sleep(ctx, min(time.Until(s.next)-scheduleLead, scheduleLead))
		case failure.Retryable || failure.MayBeDone || slices.Contains(passingReasons, failure.Reason):
			t.client.logger.Warn("proglog: a schedule cannot append, and is being retried",
				"topic", t.name, "schedule", name, "error", err)
			sleep(ctx, delays.next())
		default:
			return err
		}
	}
}

// schedule is the state of one call of Schedule.
type schedule struct {
	name       string
	key, value []byte
	times      Recurrence
	// last is the latest occurrence that is known to be appended, if any. It outlasts the retention of its record.
	start, last, next time.Time
}

// decide sets next from the latest record of the key, and returns the record of next if it is time to append it.
func (s *schedule) decide(latest *StoredRecord, now time.Time) ([]Record, error) {
	if latest != nil {
		stored, err := time.Parse(time.RFC3339, string(latest.Header(ScheduledTimeHeader)))
		if err != nil {
			stored = latest.Time
		}
		if stored.After(s.last) {
			s.last = stored
		}
	}
	s.next = time.Time{}
	for after := cmp.Or(s.last, s.start); !s.next.After(now); after = s.next {
		following := s.times.Next(after).Truncate(time.Second)
		if following.IsZero() || following.After(now) && !s.next.IsZero() {
			break
		}
		if !following.After(after) {
			return nil, invalid("the recurrence returned %v as the occurrence after %v", following, after)
		}
		s.next = following
	}
	if s.next.IsZero() || s.next.Sub(now) > scheduleLead {
		return nil, nil
	}
	return []Record{{
		Key: s.key, Value: s.value, ID: fmt.Sprintf("%s@%d", s.name, s.next.Unix()), NotBefore: s.next,
		Headers: []Header{{ScheduledTimeHeader, []byte(s.next.UTC().Format(time.RFC3339))}},
	}}, nil
}
