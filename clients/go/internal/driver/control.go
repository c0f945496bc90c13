package main

import (
	"context"
	"errors"
	"time"

	"example.com/proglog"
	"example.com/proglog/cron"
)

// controlFields has the fields of a request that concern schedules and single jobs.
type controlFields struct {
	Job                                 proglog.JobID
	AllGroups, Coalesce, IncludeRunning bool
	NotBeforeMs                         *int64
	AfterMs                             []int64
}

func (r *request) control(ctx context.Context, topic *proglog.Topic) (object, error) {
	group := topic.Group(r.Group)
	job := group.Job(r.Job)
	if r.IncludeRunning {
		job = job.IncludingRunning()
	}
	if r.AllGroups {
		job = job.ForAllGroups()
	}
	switch r.Op {
	case "pause":
		return object{}, group.Pause(ctx)
	case "resume":
		return object{}, group.Resume(ctx)
	case "jobStatus":
		return describeStatus(job.Status(ctx))
	case "waitForJob":
		return describeStatus(job.Wait(ctx))
	case "cancelJob":
		isInTime, err := job.Cancel(ctx)
		return object{"isInTime": isInTime}, err
	case "rescheduleJob":
		if r.NotBeforeMs == nil {
			return describeStatus(job.Reschedule(ctx, time.Time{}))
		}
		return describeStatus(job.Reschedule(ctx, time.UnixMilli(*r.NotBeforeMs)))
	case "listSchedules":
		listed, err := listJobs(topic.Schedules(ctx), func(s proglog.ScheduleInfo) object {
			return object{
				"name": s.Name, "cron": s.Cron, "timeZone": s.TimeZone, "lastJob": s.LastJob,
				"lastRunMs": optionalMs(s.LastRun), "nextRunMs": optionalMs(s.NextRun), "isOverdue": s.Overdue,
			}
		})
		return object{"schedules": listed["jobs"]}, err
	case "deleteSchedule":
		isDeleted, err := topic.DeleteSchedule(ctx, r.Name)
		return object{"isDeleted": isDeleted}, err
	case "cronTimes":
		times, err := cron.Parse(r.Cron, r.TimeZone)
		if err != nil {
			return nil, err
		}
		next := []int64{}
		for _, after := range r.AfterMs {
			next = append(next, times.Next(time.UnixMilli(after)).UnixMilli())
		}
		return object{"nextMs": next}, nil
	}
	return nil, errors.New("unknown operation: " + r.Op)
}

func describeStatus(s proglog.JobStatus, err error) (object, error) {
	return object{
		"state": s.State, "isEnded": s.Ended, "attempts": s.Attempts, "reason": s.Reason, "dueMs": optionalMs(s.Due),
		"blockedBy": s.BlockedBy, "unknownCause": s.UnknownCause,
	}, err
}

func optionalMs(at time.Time) any {
	if at.IsZero() {
		return nil
	}
	return at.UnixMilli()
}
