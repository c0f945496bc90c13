package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"sync"

	"example.com/proglog"
	"example.com/proglog/cron"
)

// jobFields has the fields of a request that concern job queues.
type jobFields struct {
	Name, Cron, TimeZone, Value, Context, Cause                  string
	RetryForMs, HandlerTimeoutMs, ShutdownMs, Offset             int64
	Partitions, MaxConcurrency, MaxRate                          int
	BatchSize                                                    *int
	IsTyped, IsPermanent, IsUnknown, AwaitsCancel, ReportsCancel bool
	AfterDeadLetter                                              proglog.AfterDeadLetter
	LeaseMs, RetentionMs, RatePeriodMs                           int64
	DecodeGraceMs                                                *int64
	Middleware                                                   []string
	FailAt                                                       []int
	Data                                                         typedValue
	RateLimit                                                    struct {
		Records  int
		PeriodMs int64
	}
}

type typedValue struct {
	ID int `json:"id"`
}

type contextKey string

// logs collects the lines of a slog.TextHandler.
type logs struct {
	mu    sync.Mutex
	lines []string
}

func (l *logs) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines = append(l.lines, string(line))
	return len(line), nil
}

func (l *logs) all() []object {
	l.mu.Lock()
	defer l.mu.Unlock()
	levels := map[string]string{"level=WARN": "warning", "level=ERROR": "error"}
	return mapped(l.lines, func(line string) object {
		return object{"level": levels[strings.Fields(line)[1]], "text": line}
	})
}

func newMiddleware(name string) proglog.Middleware {
	return proglog.Middleware{
		Append: func(_ context.Context, _ string, record *proglog.Record) (proglog.AppendDone, error) {
			record.SetHeader("via", []byte(string(record.Header("via"))+name))
			return nil, nil
		},
		Handle: func(ctx context.Context, _ []proglog.Delivery, next func(context.Context) error) error {
			via, _ := ctx.Value(contextKey("via")).(string)
			return next(context.WithValue(ctx, contextKey("via"), via+name))
		},
	}
}

// result is what a callback returns for this reply.
func (r *request) result() error {
	switch {
	case r.Fail != nil:
		err := errors.New(*r.Fail)
		if r.Cause != "" {
			err = fmt.Errorf("%s: %w", *r.Fail, errors.New(r.Cause))
		}
		if r.IsUnknown {
			return proglog.UnknownJob(err)
		}
		if r.IsPermanent {
			return proglog.DeadLetter(err)
		}
		return err
	case r.RetryAfterMs != nil:
		return proglog.RetryAfter(*duration(r.RetryAfterMs))
	case r.FailAt != nil:
		failed := proglog.BatchError{}
		for _, index := range r.FailAt {
			failed[index] = errors.New("the record failed")
		}
		return failed
	}
	return nil
}

func (r *request) useJobs(ctx context.Context, topic *proglog.Topic) (object, error) {
	group := topic.Group(r.Group)
	switch r.Op {
	case "work":
		return object{}, r.work(ctx, topic)
	case "appendTyped":
		appended, err := proglog.Typed[typedValue](topic).Append(ctx, r.Data, proglog.Record{})
		return describeAppended(appended), err
	case "schedule":
		times, err := cron.Parse(r.Cron, r.TimeZone)
		if err != nil {
			return nil, err
		}
		if r.Coalesce {
			times = proglog.Coalesce(times)
		}
		return object{}, topic.Schedule(ctx, r.Name, times, []byte(r.Value))
	case "listDelayed":
		return listJobs(topic.Delayed(ctx), func(j proglog.DelayedInfo) object {
			return object{
				"identity": proglog.JobIdentity(j),
				"offset":   j.Offset, "partition": j.Partition, "value": string(j.Record.Value),
				"dueMs": j.Due.UnixMilli(),
			}
		})
	case "listRetrying":
		return listJobs(group.Retrying(ctx), func(j proglog.RetryingInfo) object {
			return object{
				"identity": proglog.JobIdentity(j),
				"offset":   j.Offset, "partition": j.Partition, "value": string(j.Record.Value), "reason": j.Reason,
			}
		})
	}
	return r.control(ctx, topic)
}

func (r *request) changeJob(
	ctx context.Context, change func(context.Context, int, int64) (bool, error),
) (object, error) {
	isInTime, err := change(ctx, *cmp.Or(r.Partition, new(0)), r.Offset)
	return object{"isInTime": isInTime}, err
}

func listJobs[Info any](list iter.Seq2[Info, error], describe func(Info) object) (object, error) {
	jobs := []object{}
	for job, err := range list {
		if err != nil {
			return nil, err
		}
		jobs = append(jobs, describe(job))
	}
	return object{"jobs": jobs}, nil
}

func describeDelivery(d proglog.Delivery) object {
	return object{
		"record": describeRecord(d.StoredRecord), "attempt": d.Attempt, "idempotencyKey": d.IdempotencyKey(),
		"job": d.JobID(), "identity": proglog.JobIdentity(d), "isLastAttempt": d.IsLastAttempt(),
	}
}

func (r *request) work(ctx context.Context, topic *proglog.Topic) error {
	options := proglog.RunOptions{
		Concurrency: r.Concurrency, TimeLimit: *duration(&r.HandlerTimeoutMs), ShutdownTimeout: *duration(&r.ShutdownMs),
		RateLimit: proglog.RateLimit{Records: r.RateLimit.Records, Per: *duration(&r.RateLimit.PeriodMs)},
	}
	if r.From != nil {
		options.CreateAt = new(r.position())
	}
	ctx = context.WithValue(ctx, contextKey("context"), r.Context)
	handle := func(ctx context.Context, tx *proglog.Tx, event object) error {
		event["context"], event["via"] = ctx.Value(contextKey("context")), ctx.Value(contextKey("via"))
		_, err := r.ask(ctx, tx, event)
		return err
	}
	switch {
	case r.BatchSize != nil && r.IsTyped:
		group := proglog.Typed[typedValue](topic).Group(r.Group)
		describe := func(job proglog.Job[typedValue]) object { return describeDelivery(job.Delivery) }
		return group.RunBatch(ctx, *r.BatchSize, func(ctx context.Context, all []proglog.Job[typedValue]) error {
			return handle(ctx, all[0].Tx, object{"batch": mapped(all, describe)})
		}, options)
	case r.BatchSize != nil:
		return topic.Group(r.Group).RunBatch(ctx, *r.BatchSize, func(ctx context.Context, all []proglog.Delivery) error {
			return handle(ctx, all[0].Tx, object{"batch": mapped(all, describeDelivery)})
		}, options)
	case r.IsTyped:
		group := proglog.Typed[typedValue](topic).Group(r.Group)
		return group.Run(ctx, func(ctx context.Context, job proglog.Job[typedValue]) error {
			event := describeDelivery(job.Delivery)
			event["data"] = job.Value
			return handle(ctx, job.Tx, event)
		}, options)
	}
	return topic.Group(r.Group).Run(ctx, func(ctx context.Context, d proglog.Delivery) error {
		return handle(ctx, d.Tx, describeDelivery(d))
	}, options)
}
