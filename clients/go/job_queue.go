package proglog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"
	"strings"
	"time"

	"example.com/proglog/internal/pb"
)

const (
	queueRetryFor = 24 * time.Hour
	// It is the server's default, from which the number of attempts is derived.
	queueRetryDelay = time.Second
	// These are limits of the server.
	retryDelayMax = 10 * time.Minute
	attemptsMax   = 10_000
)

// AfterDeadLetter says what happens to the later jobs of a dead letter's key.
type AfterDeadLetter string

const (
	// ContinueKey lets them run.
	ContinueKey AfterDeadLetter = "continue"
	// BlockKey lets them wait until the dead letter is retried or skipped.
	BlockKey AfterDeadLetter = "block"
)

// QueueOptions configures [Client.CreateQueue].
type QueueOptions struct {
	// RetryFor is how long a failing job is retried at least, up to 69 days. The default is one day.
	RetryFor time.Duration
	// Partitions is the number of partitions of a new topic. The default is 1.
	Partitions int
	// AfterDeadLetter is [BlockKey] by default.
	AfterDeadLetter AfterDeadLetter
	// Lease is how long the jobs of a worker that has died wait. The default is 30 seconds.
	Lease time.Duration
	// Retention removes finished jobs that are older. Unfinished jobs and dead letters are kept.
	// By default, all jobs are kept.
	Retention time.Duration
	// DecodeGrace is the age up to which a job that a worker cannot decode is left for a newer one, as by [UnknownJob].
	// The default is 15 minutes. With 0, such a job gets five attempts.
	DecodeGrace *time.Duration
	// MaxConcurrency is how many jobs may run at once, and MaxRate how many may start in any RatePeriod, in all workers
	// together. They are divided among the partitions. By default, there is no limit.
	MaxConcurrency, MaxRate int
	// RatePeriod is from one second, which is the default, to one day.
	RatePeriod time.Duration
	// SkipTombstones is true by default. Set it to new(false) if the workers keep a copy of the data, such as an index.
	SkipTombstones *bool
}

func (o QueueOptions) check() *Error {
	switch {
	case o.RetryFor < 0 || o.RetryFor > retryDuration(queueRetryDelay, attemptsMax):
		return invalid("cannot retry for %v: expected a positive time of up to 69 days", o.RetryFor)
	case o.Partitions < 0 || o.Partitions > partitionsMax:
		return invalid("cannot use %d partitions: expected 1 to %d", o.Partitions, partitionsMax)
	case !slices.Contains([]AfterDeadLetter{"", ContinueKey, BlockKey}, o.AfterDeadLetter):
		return invalid("cannot use %q as AfterDeadLetter: expected ContinueKey or BlockKey", o.AfterDeadLetter)
	case min(cmp.Or(o.MaxConcurrency, o.Partitions), cmp.Or(o.MaxRate, o.Partitions)) < o.Partitions:
		// The server would refuse the group only after the topic has been created.
		return invalid("cannot use this MaxConcurrency or MaxRate: expected at least 1 for each partition")
	case o.Retention < 0:
		return invalid("cannot use %v as Retention", o.Retention)
	}
	_, err := o.groupSettings().encode()
	return err
}

func (o QueueOptions) groupSettings() GroupSettings {
	settings := GroupSettings{
		MaxAttempts: new(attemptsFor(o.RetryFor)), Lease: unlessZero(o.Lease), DecodeGrace: o.DecodeGrace,
		HoldsRetention: unlessZero(o.Retention > 0),
		MaxConcurrency: unlessZero(o.MaxConcurrency), MaxRate: unlessZero(o.MaxRate), RatePeriod: unlessZero(o.RatePeriod),
		SkipTombstones: o.SkipTombstones,
	}
	if o.AfterDeadLetter != "" {
		settings.ContinuePastDeadLetters = new(o.AfterDeadLetter == ContinueKey)
	}
	return settings
}

func unlessZero[T comparable](value T) *T {
	if value == *new(T) {
		return nil
	}
	return &value
}

// CreateQueue creates what is missing of a job queue: a topic, and a consumer group that starts at its oldest record
// and retries for a day. Any number of processes may call it at once.
//
// If both exist, it changes nothing and needs no permission to create them. It logs a warning if they differ from the
// options, or if the group's retries end sooner.
func (c *Client) CreateQueue(ctx context.Context, topic, group string, options QueueOptions) (*Topic, error) {
	options.RetryFor = cmp.Or(options.RetryFor, queueRetryFor)
	if err := options.check(); err != nil {
		return nil, err
	}
	t := c.Topic(topic)
	g := t.Group(group)
	found, err := g.get(ctx)
	if err != nil && (err.Reason == ReasonTopicNotFound || err.Reason == ReasonGroupNotFound) {
		if err := g.createQueue(ctx, options, err.Reason == ReasonTopicNotFound); err != nil {
			return nil, err
		}
		// Another process may have been first, with other settings.
		found, err = g.get(ctx)
	}
	if err != nil {
		return nil, err
	}
	// Its creation is in progress, or was interrupted.
	if slices.ContainsFunc(found.GetPartitions(), (*pb.GroupPartition).GetMissing) {
		if err := g.Ensure(ctx, FromStart(), decodeGroupSettings(found.GetSettings())); err != nil {
			return nil, err
		}
	}
	g.compareQueue(found.GetEffectiveSettings(), options)
	if err := t.compareQueue(ctx, g.name, max(len(found.GetPartitions()), 1), options); err != nil {
		return nil, err
	}
	return t, nil
}

func (g *Group) createQueue(ctx context.Context, options QueueOptions, lacksTopic bool) error {
	if lacksTopic {
		ofTopic := TopicSettings{Partitions: unlessZero(options.Partitions), RetentionAge: unlessZero(options.Retention)}
		if _, err := g.topic.Create(ctx, ofTopic); err != nil && !errors.Is(err, ReasonTopicExists) {
			return err
		}
	}
	options.SkipTombstones = cmp.Or(options.SkipTombstones, new(true))
	return g.Ensure(ctx, FromStart(), options.groupSettings())
}

func (g *Group) compareQueue(found *pb.GroupSettings, options QueueOptions) {
	var facts, flags []string
	firstDelay := found.GetRetryDelay().AsDuration()
	if kept := retryDuration(firstDelay, int(found.GetMaxAttempts())); kept < options.RetryFor {
		if firstDelay == 0 {
			flags = append(flags, "--retry-delay "+flagValue(new(queueRetryDelay)))
		}
		facts, flags = append(facts, "retry-for "+flagValue(&kept)), append(flags, "--retry-for "+flagValue(&options.RetryFor))
	}
	compare := func(flag, asked, kept string) {
		if asked != "" && asked != kept {
			facts, flags = append(facts, flag+" "+kept), append(flags, "--"+flag+" "+asked)
		}
	}
	asked := options.groupSettings()
	if continues := asked.ContinuePastDeadLetters; continues != nil {
		policies := map[bool]string{true: "continue", false: "block"}
		compare("after-dead-letter", policies[*continues], policies[found.GetContinuePastAside()])
	}
	compare("lease", flagValue(asked.Lease), flagValue(new(found.GetLease().AsDuration())))
	compare("decode-grace", flagValue(asked.DecodeGrace), flagValue(new(found.GetDecodeGrace().AsDuration())))
	compare("holds-retention", flagValue(asked.HoldsRetention), flagValue(new(found.GetHoldsRetention())))
	compare("max-concurrency", flagValue(asked.MaxConcurrency), fmt.Sprint(found.GetMaxConcurrency()))
	compare("max-rate", flagValue(asked.MaxRate), fmt.Sprint(found.GetMaxRate()))
	compare("rate-period", flagValue(asked.RatePeriod), flagValue(new(found.GetRatePeriod().AsDuration())))
	compare("skip-tombstones", flagValue(asked.SkipTombstones), flagValue(new(found.GetSkipTombstones())))
	if len(flags) > 0 {
		g.topic.client.logger.Warn("proglog: the consumer group already exists and keeps its settings",
			"topic", g.topic.name, "group", g.name, "kept", strings.Join(facts, ", "),
			"remedy", fmt.Sprintf("proglog queue update %s %s %s", g.topic.name, g.name, strings.Join(flags, " ")))
	}
}

func (t *Topic) compareQueue(ctx context.Context, group string, partitions int, options QueueOptions) error {
	const message = "proglog: the topic already exists and keeps its setting"
	if cmp.Or(options.Partitions, partitions) != partitions {
		t.client.logger.Warn(message, "topic", t.name, "setting", "Partitions", "kept", partitions, "given", options.Partitions)
	}
	if options.Retention == 0 {
		return nil
	}
	info, err := t.Info(ctx)
	// A worker may be allowed to see only its group.
	if errors.Is(err, ReasonAccessDenied) {
		return nil
	}
	if asked, kept := flagValue(&options.Retention), flagValue(info.Effective.RetentionAge); err == nil && asked != kept {
		t.client.logger.Warn(message, "topic", t.name, "setting", "RetentionAge", "kept", kept,
			"remedy", fmt.Sprintf("proglog queue update %s %s --retention %s", t.name, group, asked))
	}
	return err
}

// flagValue returns a setting as the CLI takes it, or "" for nil.
func flagValue[T bool | int | time.Duration](value *T) string {
	if value == nil {
		return ""
	}
	if count, isCount := any(*value).(int); isCount {
		return fmt.Sprint(count)
	}
	length, isDuration := any(*value).(time.Duration)
	switch {
	case isDuration && length%time.Second == 0:
		return fmt.Sprintf("%ds", length/time.Second)
	case isDuration:
		return fmt.Sprintf("%dms", length.Milliseconds())
	case *value == *new(T):
		return "off"
	default:
		return "on"
	}
}

// retryDuration returns the sum of the delays between the attempts.
func retryDuration(delay time.Duration, attempts int) (sum time.Duration) {
	for range attempts - 1 {
		sum, delay = sum+delay, min(2*delay, retryDelayMax)
	}
	return sum
}

// attemptsFor returns the least number of attempts whose delays add up to retryFor.
func attemptsFor(retryFor time.Duration) int {
	return sort.Search(attemptsMax, func(attempts int) bool {
		return retryDuration(queueRetryDelay, attempts) >= retryFor
	})
}
