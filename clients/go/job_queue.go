package proglog

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sort"
	"time"

	"example.com/proglog/internal/pb"
)

const (
	queueRetryFor       = 24 * time.Hour
	queueRetryDelay     = time.Second
	queueOpenRecordsMax = 10_000
	// These are limits of the server.
	retryDelayMax = 10 * time.Minute
	attemptsMax   = 10_000
)

// QueueOptions configures [Client.CreateQueue].
type QueueOptions struct {
	// RetryFor is how long a failing job is retried at least, up to 69 days. The default is one day.
	RetryFor time.Duration
	// Partitions is the number of partitions of a new topic. The default is 1.
	Partitions int
}

// CreateQueue creates what is missing of a job queue: a topic, and a consumer group that starts at its oldest record
// and retries for a day. Any number of processes may call it at once.
//
// If both exist, it changes nothing and needs no permission to create them. It then logs a warning if the group's
// retries end sooner than requested.
func (c *Client) CreateQueue(ctx context.Context, topic, group string, options QueueOptions) (*Topic, error) {
	t, retryFor := c.Topic(topic), cmp.Or(options.RetryFor, queueRetryFor)
	if retryFor < 0 || retryFor > retryDuration(queueRetryDelay, attemptsMax) {
		return nil, invalid("cannot retry for %v: expected a positive time of up to 69 days", retryFor)
	}
	if options.Partitions < 0 || options.Partitions > partitionsMax {
		return nil, invalid("cannot use %d partitions: expected 1 to %d", options.Partitions, partitionsMax)
	}
	g := t.Group(group)
	settings := GroupSettings{
		MaxAttempts: new(attemptsFor(retryFor)), RetryDelay: new(queueRetryDelay),
		MaxOpenRecords: new(queueOpenRecordsMax),
	}
	existing, err := g.get(ctx)
	switch {
	case err == nil:
		g.warnOfShortRetries(existing.GetEffectiveSettings(), retryFor)
		if !slices.ContainsFunc(existing.GetPartitions(), (*pb.GroupPartition).GetMissing) {
			return t, nil
		}
		// Its creation is in progress, or was interrupted.
		settings = decodeGroupSettings(existing.GetSettings())
	case err.Reason == ReasonTopicNotFound:
		var ofTopic TopicSettings
		if options.Partitions > 0 {
			ofTopic.Partitions = &options.Partitions
		}
		if err := t.Ensure(ctx, ofTopic); err != nil {
			return nil, err
		}
	case err.Reason != ReasonGroupNotFound:
		return nil, err
	}
	if err := g.Ensure(ctx, FromStart(), settings); err != nil {
		return nil, err
	}
	return t, nil
}

func (g *Group) warnOfShortRetries(settings *pb.GroupSettings, wanted time.Duration) {
	kept := retryDuration(settings.GetRetryDelay().AsDuration(), int(settings.GetMaxAttempts()))
	if kept >= wanted {
		return
	}
	seconds := int64((wanted + time.Second - 1) / time.Second)
	g.topic.client.logger.Warn("proglog: the consumer group already exists, and its retries end sooner than requested",
		"topic", g.topic.name, "group", g.name, "kept", kept, "given", wanted,
		"remedy", fmt.Sprintf("proglog group update %s %s --retry-for %ds", g.topic.name, g.name, seconds))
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
