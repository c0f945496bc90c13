package proglog

import (
	"context"
	"iter"
	"time"

	"example.com/proglog/internal/pb"
)

// ScheduleInfo is the stored definition of a recurring job.
type ScheduleInfo struct {
	// Cron and TimeZone are empty unless the recurrence is a [DefinedRecurrence].
	Name, Cron, TimeZone string
	// LastRun is the scheduled time of the latest occurrence that is due, and LastJob its ID. Both can be zero.
	LastRun time.Time
	LastJob JobID
	// NextRun is zero if no scheduler has reported it.
	NextRun time.Time
	// Overdue is true if no scheduler has appended the next run a minute after it was due.
	Overdue bool
}

// Schedules lists the stored schedules of the topic, by name. An error is the last element.
func (t *Topic) Schedules(ctx context.Context) iter.Seq2[ScheduleInfo, error] {
	convert := func(s *pb.Schedule) ScheduleInfo {
		return ScheduleInfo{
			Name: s.Name, Cron: s.Cron, TimeZone: s.TimeZone,
			LastRun: optionalTime(s.LastRunTimeUnixUs), LastJob: optionalJobID(s.GetPartition(), s.LastOffset),
			NextRun: optionalTime(s.NextRunTimeUnixUs), Overdue: s.Overdue,
		}
	}
	return pagesOf(convert, func(token string) ([]*pb.Schedule, string, *Error) {
		var response pb.ListSchedulesResponse
		request := &pb.ListSchedulesRequest{Topic: t.name, PageToken: token}
		err := t.client.admin(ctx, t.checkWhole(), newCall("GroupService/ListSchedules", request, &response))
		return response.Schedules, response.NextPageToken, err
	})
}

// DeleteSchedule deletes a retired schedule, and reports whether it existed. A scheduler that still runs stores it
// again. The call is not retried after an unknown outcome.
func (t *Topic) DeleteSchedule(ctx context.Context, name string) (bool, error) {
	var response pb.DeleteScheduleResponse
	c := newCall("GroupService/DeleteSchedule", &pb.DeleteScheduleRequest{Topic: t.name, Name: name}, &response)
	c.isUnsafe = true
	err := t.client.admin(ctx, t.checkWhole(), c)
	return response.Deleted, err.orNil()
}
