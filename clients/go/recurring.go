package proglog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
	"unicode/utf8"

	"example.com/proglog/internal/pb"
)

const (
	// ScheduledTimeHeader holds the time of an occurrence of [Topic.Schedule], such as "2027-01-01T03:00:00Z".
	ScheduledTimeHeader = "scheduled-time"

	scheduleKeyPrefix    = "schedule:"
	scheduleNameBytesMax = 200
	// An occurrence is appended this long before it is due.
	scheduleLead          = time.Minute
	scheduleRegisterEvery = 20 * time.Second
	// A superseded definition applies again when the other one has been silent for this time, which it then covers.
	scheduleTakeover = time.Minute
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

// DefinedRecurrence is a [Recurrence] whose changes [Topic.Schedule] notices, such as those of the package cron.
type DefinedRecurrence interface {
	Recurrence
	// Definition returns two texts that are stored and listed. They must differ whenever the times do.
	Definition() (expression, timeZone string)
}

type coalesced struct{ Recurrence }

// Coalesce makes [Topic.Schedule] append no occurrence while the previous one waits or runs, and afterwards only the
// latest. Without it, occurrences pile up behind a failing one, or in a paused queue.
func Coalesce(times Recurrence) Recurrence {
	if _, isCoalesced := times.(coalesced); isCoalesced || times == nil {
		return times
	}
	return coalesced{times}
}

// Schedule appends a record with value for each occurrence of times, which consumer groups receive when it is due. Each
// occurrence is appended once, however many processes run the schedule with this name. Of those that were missed
// because no process or no server ran, only the latest is appended. A schedule that is new or has changed starts
// with its next occurrence.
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
	s := &schedule{topic: t, name: name, key: []byte(scheduleKeyPrefix + name), times: times, value: value}
	s.start = time.Now().Round(0)
	s.proposedStart = s.start
	if wrapper, isCoalesced := times.(coalesced); isCoalesced {
		s.times, s.coalesces = wrapper.Recurrence, true
	}
	if defined, isDefined := s.times.(DefinedRecurrence); isDefined {
		s.expression, s.timeZone = defined.Definition()
	}
	for delays := (backoff{}); ; {
		err := s.advance(ctx)
		failure, _ := errors.AsType[*Error](err)
		switch {
		case ctx.Err() != nil || t.client.stopping.Err() != nil || err == nil && s.next.IsZero():
			return nil
		case err == nil:
			delays = backoff{}
		case failure != nil && (failure.Retryable || failure.MayBeDone || slices.Contains(passingReasons, failure.Reason)):
			s.warn("cannot append, and is being retried", "error", err)
			sleep(ctx, delays.next())
		default:
			return err
		}
	}
}

// schedule is the state of one call of Schedule. ADR 70 explains its rules.
type schedule struct {
	topic                      *Topic
	name, expression, timeZone string
	key, value                 []byte
	times                      Recurrence
	// proposedStart is the start that a registration asks for, and start the one that applies.
	proposedStart, start time.Time
	// last is the latest occurrence that is known to be appended, if any. It outlasts the retention of its record.
	last, next time.Time
	// manual is the append time of a record of the key that is not an occurrence, but counts as one.
	manual time.Time

	coalesces, hasReadKey, hasWarned, isChanged, isSuperseded, isHeldBack bool
}

// advance registers the definition, and then appends an occurrence or pauses.
func (s *schedule) advance(ctx context.Context) error {
	reported := s.nextTimes()
	if err := s.register(ctx, reported); err != nil {
		return err
	}
	s.proposedStart = latestOf(s.proposedStart, time.Now().Add(-scheduleTakeover))
	if err := s.plan(time.Now()); err != nil {
		return err
	}
	if !s.hasReadKey || s.pause() == 0 {
		appended, err := s.topic.Transact(ctx, [][]byte{s.key}, s.decide)
		if errors.Is(err, ReasonPartitionRequired) {
			// Clients choose the partitions of this topic. A hash would select another one when partitions are added.
			appended, err = s.topic.Partition(0).Transact(ctx, [][]byte{s.key}, s.decide)
		}
		if err != nil {
			return err
		}
		if s.hasReadKey = true; len(appended) > 0 {
			s.last = s.next
		}
	}
	if !s.next.IsZero() && slices.Equal(reported, s.nextTimes()) {
		sleep(ctx, s.pause())
	}
	return nil
}

func (s *schedule) register(ctx context.Context, nextTimes []int64) error {
	var response pb.RegisterScheduleResponse
	request := &pb.RegisterScheduleRequest{
		Topic: s.topic.name, Name: s.name, Cron: s.expression, TimeZone: s.timeZone,
		StartTimeUnixUs: s.proposedStart.UnixMicro(), NextTimesUnixUs: nextTimes, CheckUnfinished: s.coalesces,
	}
	if err := s.topic.client.admin(ctx, nil, newCall("GroupService/RegisterSchedule", request, &response)); err != nil {
		if err.Retryable || ctx.Err() != nil {
			return err
		}
		s.isHeldBack = false
		// The next append reports a missing topic.
		if !s.hasWarned && (s.coalesces || err.Code != "not_found") {
			s.hasWarned = true
			s.warn("is not stored, so it is neither listed nor coalesced", "error", err)
		}
		return nil
	}
	stored := response.Schedule
	if response.Superseded && !s.isSuperseded {
		s.warn("is superseded, and waits until the schedulers of the other definition stop",
			"other", stored.GetCron()+" "+stored.GetTimeZone())
	}
	s.isSuperseded, s.isHeldBack = response.Superseded, response.LastUnfinished
	s.isChanged = s.isChanged || response.Changed
	s.start = time.UnixMicro(stored.GetStartTimeUnixUs())
	s.last = latestOf(s.last, optionalTime(response.LastAppendedTimeUnixUs).UTC())
	return nil
}

func (s *schedule) warn(text, key string, value any) {
	s.topic.client.logger.Warn("proglog: a schedule "+text, "topic", s.topic.name, "schedule", s.name, key, value)
}

// since returns the time after which occurrences are owed.
func (s *schedule) since() time.Time {
	// A last occurrence that the expression does not have reveals a change too.
	if !s.last.IsZero() && !s.isChanged &&
		(s.expression == "" || s.last.Equal(s.manual) || s.times.Next(s.last.Add(-time.Second)).Equal(s.last)) {
		return s.last
	}
	return latestOf(s.last, s.start)
}

// nextTimes returns up to two times. The second lets the server list the next run if this process ends after an append.
func (s *schedule) nextTimes() (micros []int64) {
	after := s.since()
	for round := range 2 {
		if round > 0 || s.isHeldBack {
			after = latestOf(after, time.Now())
		}
		if after = s.times.Next(after).Truncate(time.Second); !isValidTime(after) {
			break
		}
		micros = append(micros, after.UnixMicro())
	}
	return micros
}

// pause returns 0 if it is time to append next.
func (s *schedule) pause() time.Duration {
	if s.isSuperseded || s.isHeldBack || s.next.IsZero() {
		return scheduleRegisterEvery
	}
	return max(0, min(time.Until(s.next)-scheduleLead, scheduleRegisterEvery))
}

// plan sets next to the latest occurrence that was missed, or else to the next one.
func (s *schedule) plan(now time.Time) error {
	s.next = time.Time{}
	for after := s.since(); !s.next.After(now); after = s.next {
		following := s.times.Next(after).Truncate(time.Second)
		if following.IsZero() || following.After(now) && !s.next.IsZero() {
			break
		}
		if !following.After(after) {
			return invalid("the recurrence returned %v as the occurrence after %v", following, after)
		}
		s.next = following
	}
	return nil
}

// decide returns the record of the next occurrence if it is time to append it.
func (s *schedule) decide(records []*StoredRecord) ([]Record, error) {
	if latest := records[0]; latest != nil {
		stored, err := time.Parse(time.RFC3339, string(latest.Header(ScheduledTimeHeader)))
		if err != nil {
			stored, s.manual = latest.Time, latest.Time
		}
		s.last = latestOf(s.last, stored)
	}
	if err := s.plan(time.Now()); err != nil || s.pause() > 0 {
		return nil, err
	}
	return []Record{{
		Key: s.key, Value: s.value, ID: fmt.Sprintf("%s@%d", s.name, s.next.Unix()), NotBefore: s.next,
		Headers: []Header{{ScheduledTimeHeader, []byte(s.next.UTC().Format(time.RFC3339))}},
	}}, nil
}

func latestOf(one, other time.Time) time.Time {
	if other.After(one) {
		return other
	}
	return one
}
