package proglog

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"example.com/proglog/internal/pb"
)

const jobPollTime = 20 * time.Second

// JobID identifies a job within its topic, in a form for a database or a URL. All libraries and the CLI accept it. It
// may end with a time, with which a recreated topic refuses it. Call a JobID method only for that check. Otherwise use
// [JobIdentity], whose results can be compared.
type JobID string

// JobRef is a [JobID], the result of an append, a record or an item of a listing.
type JobRef interface {
	JobID() JobID
}

// JobIdentity returns a job's ID, such as "0-17": the partition and the offset that its append returned. It is the same
// for the result of an append, a duplicate of it, the record in a handler and an item of a listing.
func JobIdentity(job JobRef) JobID {
	parts := strings.Split(string(job.JobID()), "-")
	return JobID(strings.Join(parts[:min(len(parts), 2)], "-"))
}

// JobID returns id.
func (id JobID) JobID() JobID { return id }

// JobID identifies the appended job, or the earlier one if the record was a duplicate.
func (a Appended) JobID() JobID {
	if a.Duplicate {
		return newJobID(a.Partition, a.Offset, time.Time{})
	}
	return newJobID(a.Partition, a.Offset, a.Time)
}

// JobID identifies the record as a job.
func (r *StoredRecord) JobID() JobID {
	partition := *cmp.Or(r.originalPartition, &r.Partition)
	// A record that a program has built may lack its OriginalOffset.
	if r.NotBefore.IsZero() {
		return newJobID(partition, r.Offset, r.Time)
	}
	return newJobID(partition, r.OriginalOffset, cmp.Or(r.originalTime, r.Time))
}

// JobID identifies the delayed job.
func (d DelayedInfo) JobID() JobID {
	return DeadLetterInfo{Partition: d.Partition, Offset: d.Offset, Record: d.Record}.JobID()
}

// JobID identifies the failed job.
func (d DeadLetterInfo) JobID() JobID {
	if d.Record != nil {
		return JobIdentity(d.Record)
	}
	return newJobID(d.Partition, d.Offset, time.Time{})
}

func newJobID(partition int, offset int64, appended time.Time) JobID {
	if appended.IsZero() {
		return JobID(fmt.Sprintf("%d-%d", partition, offset))
	}
	return JobID(fmt.Sprintf("%d-%d-%d", partition, offset, appended.UnixMicro()))
}

func optionalJobID(partition uint32, offset *uint64) JobID {
	if offset == nil {
		return ""
	}
	return newJobID(int(partition), int64(*offset), time.Time{})
}

// JobState is the state of a job in one consumer group.
type JobState string

// A blocked job waits for an earlier job of its key that is retrying or is a dead letter.
const (
	JobDelayed    JobState = "delayed"
	JobQueued     JobState = "queued"
	JobBlocked    JobState = "blocked"
	JobRunning    JobState = "running"
	JobRetrying   JobState = "retrying"
	JobDeadLetter JobState = "dead-letter"
	JobDone       JobState = "done"
	JobCanceled   JobState = "canceled"
	JobUnknown    JobState = "unknown"
)

// JobStatus describes a job. A field that does not apply to its state is zero.
type JobStatus struct {
	State JobState
	// Ended is true if the state does not change unless somebody acts. Only [JobDone] is a success.
	Ended bool
	// Attempts is the number of failed attempts. Reason and Failed describe the last one.
	Attempts int
	Reason   string
	Failed   time.Time
	// Member is the worker that runs the job, or else the one whose attempt failed last.
	Member string
	// Due is the earliest time at which the job runs.
	Due time.Time
	// BlockedBy is the job for which a blocked one waits.
	BlockedBy JobID
	// UnknownCause says why the state is [JobUnknown], such as "removed" after retention.
	UnknownCause string
}

// JobHandle inspects and changes one job in one consumer group.
type JobHandle struct {
	group      string
	partition  *Topic
	offset     uint64
	appendTime int64
	allGroups  bool
	running    bool
	err        *Error
}

// Job returns a handle to a job, without sending a request.
func (g *Group) Job(job JobRef) *JobHandle {
	id := cmp.Or[JobRef](job, JobID("")).JobID()
	var numbers [3]uint64
	isValid := strings.Contains(string(id), "-")
	for at, part := range strings.SplitN(string(id), "-", len(numbers)) {
		number, err := strconv.ParseUint(part, 10, 53)
		numbers[at], isValid = number, isValid && err == nil
	}
	if !isValid || numbers[0] >= partitionsMax {
		return &JobHandle{partition: g.topic, err: invalid("cannot use %.100q as a job: expected an ID such as 0-17", id)}
	}
	return &JobHandle{
		group: g.name, partition: g.topic.Partition(int(numbers[0])), offset: numbers[1], appendTime: int64(numbers[2]),
		err: g.check(),
	}
}

// ForAllGroups returns a handle that may change a delayed job of a topic with several consumer groups. Such a change
// applies to all of them. Once the job is due, the change fails with JOB_NOT_DELAYED.
func (j *JobHandle) ForAllGroups() *JobHandle {
	all := *j
	all.allGroups = true
	return &all
}

// IncludingRunning returns a handle whose Cancel also cancels a running job: the context of its handler ends with a
// [JobCanceledError], and Cancel waits until the job has ended.
func (j *JobHandle) IncludingRunning() *JobHandle {
	including := *j
	including.running = true
	return &including
}

// Status returns the present state of the job.
func (j *JobHandle) Status(ctx context.Context) (JobStatus, error) {
	return j.get(ctx, j.partition.client.retrier(false), 0)
}

// Wait returns when the job or ctx has ended, and outlasts outages. Check the state, because a dead letter is no error.
func (j *JobHandle) Wait(ctx context.Context) (JobStatus, error) {
	for retries := j.partition.client.retrier(true); ; {
		if status, err := j.get(ctx, retries, jobPollTime); err != nil || status.Ended {
			return status, err
		}
	}
}

func (j *JobHandle) get(ctx context.Context, retries *retrier, wait time.Duration) (JobStatus, error) {
	request := &pb.GetJobRequest{
		Group: j.group, Offset: &j.offset, AppendTimeUnixUs: j.appendTime, Wait: durationpb.New(wait),
	}
	c := newCall("GroupService/GetJob", request, &pb.GetJobResponse{})
	c.wait = wait
	return j.send(ctx, retries, c, &request.Topic)
}

// Cancel returns true if the job is canceled, and false if it is running, done or unknown.
func (j *JobHandle) Cancel(ctx context.Context) (bool, error) {
	request := &pb.CancelJobRequest{
		Group: j.group, Offset: &j.offset, AppendTimeUnixUs: j.appendTime, AllGroups: j.allGroups, IncludeRunning: j.running,
	}
	c := newCall("GroupService/CancelJob", request, &pb.CancelJobResponse{})
	status, err := j.send(ctx, j.partition.client.retrier(false), c, &request.Topic)
	if j.running && status.State == JobRunning {
		status, err = j.Wait(ctx)
	}
	return status.State == JobCanceled, err
}

// Reschedule moves the time of a waiting job, or retries a dead letter. With the zero time, the job is due at once. Any
// other job fails with [ReasonJobNotWaiting].
func (j *JobHandle) Reschedule(ctx context.Context, notBefore time.Time) (JobStatus, error) {
	request := &pb.RescheduleJobRequest{
		Group: j.group, Offset: &j.offset, AppendTimeUnixUs: j.appendTime, AllGroups: j.allGroups, RequestId: rand.Text(),
	}
	if !notBefore.IsZero() {
		if !isValidTime(notBefore) {
			return JobStatus{}, invalid("notBefore must be between the years 1970 and 2255")
		}
		request.Due = &pb.RescheduleJobRequest_NotBeforeUnixUs{NotBeforeUnixUs: notBefore.UnixMicro()}
	}
	c := newCall("GroupService/RescheduleJob", request, &pb.RescheduleJobResponse{})
	return j.send(ctx, j.partition.client.retrier(false), c, &request.Topic)
}

// send sets topic, which is a field of the request, to the name of the job's partition.
func (j *JobHandle) send(ctx context.Context, retries *retrier, c *call, topic *string) (JobStatus, error) {
	if j.err != nil {
		return JobStatus{}, j.err
	}
	ctx, done := until(ctx, j.partition.client.life)
	defer done()
	err := j.partition.inChosenPartition(func(name string) *Error {
		*topic = name
		return retries.do(ctx, c)
	})
	if err != nil {
		return JobStatus{}, err
	}
	return jobStatus(c.response.(interface{ GetJob() *pb.Job }).GetJob()), nil
}

func jobStatus(job *pb.Job) JobStatus {
	word := func(value fmt.Stringer, prefix string) string {
		return strings.ReplaceAll(strings.ToLower(strings.TrimPrefix(value.String(), prefix)), "_", "-")
	}
	status := JobStatus{
		State: JobState(word(job.State, "JOB_STATE_")), Ended: job.Ended, Attempts: int(job.Attempts),
		Reason: job.Reason, Failed: optionalTime(job.FailTimeUnixUs), Member: job.Member,
		Due:       optionalTime(job.DueTimeUnixUs),
		BlockedBy: cmp.Or(JobID(job.BlockingJob), optionalJobID(job.GetPartition(), job.BlockingOffset)),
	}
	if status.State == JobUnknown {
		status.UnknownCause = word(job.UnknownCause, "UNKNOWN_CAUSE_")
	}
	return status
}

func optionalTime(micros *int64) time.Time {
	if micros == nil {
		return time.Time{}
	}
	return time.UnixMicro(*micros)
}
