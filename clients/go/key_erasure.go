package proglog

import (
	"time"

	"example.com/proglog/internal/pb"
)

// KeyErasure describes what remains of the deleted keys of a partition. Nothing remains in its files if WaitingFor is
// [ErasureWaitNothing] and RewritingServers is empty.
type KeyErasure struct {
	// Tombstones below ErasedOffset have taken effect, unless they were postponed for a job: no reader gets the records that they erase.
	ErasedOffset int64
	// WaitingTombstones counts up to 10,000 others. It is nil while they are being indexed.
	WaitingTombstones *int
	// WaitingFor is why they have not taken effect.
	WaitingFor ErasureWait
	// Due is when their erasure is due, or zero if no tombstone is known to wait.
	Due time.Time
	// RewritingServers has the IDs of the servers whose files may still hold erased records.
	RewritingServers []string
	// UnfinishedJobs has up to ten of the jobs for which tombstones wait.
	UnfinishedJobs []UnfinishedJob
}

// UnfinishedJob is a job that must run or be canceled before its key can be erased.
type UnfinishedJob struct {
	Group string
	// JobID is empty if the job's record is corrupt.
	JobID string
}

// ErasureWait is the reason why tombstones have not erased their keys yet. Newer servers may report other values.
type ErasureWait int32

const (
	// ErasureWaitNothing means that no tombstone is waiting.
	ErasureWaitNothing = ErasureWait(pb.KeyErasureWait_KEY_ERASURE_WAIT_NOTHING)
	// ErasureWaitIndex means that the partition is being searched for tombstones.
	ErasureWaitIndex = ErasureWait(pb.KeyErasureWait_KEY_ERASURE_WAIT_INDEX)
	// ErasureWaitDueTime means that they are erased at the first retention check after [KeyErasure.Due].
	ErasureWaitDueTime = ErasureWait(pb.KeyErasureWait_KEY_ERASURE_WAIT_DUE_TIME)
	// ErasureWaitTransaction means that the first of them belongs to an open transaction, or follows one.
	ErasureWaitTransaction = ErasureWait(pb.KeyErasureWait_KEY_ERASURE_WAIT_TRANSACTION)
	// ErasureWaitArchive means that the continuous archive does not have the first of them yet.
	ErasureWaitArchive = ErasureWait(pb.KeyErasureWait_KEY_ERASURE_WAIT_ARCHIVE)
	// ErasureWaitJob means that some of them wait for [KeyErasure.UnfinishedJobs].
	ErasureWaitJob = ErasureWait(pb.KeyErasureWait_KEY_ERASURE_WAIT_JOB)
)

func keyErasure(s *pb.KeyErasureStatus) *KeyErasure {
	if s == nil {
		return nil
	}
	erasure := &KeyErasure{
		ErasedOffset: int64(s.ErasedOffset), WaitingTombstones: signed[int](s.WaitingTombstones),
		WaitingFor: ErasureWait(s.WaitingFor), RewritingServers: s.RewritingServers,
	}
	if s.DueTimeUnixUs != nil {
		erasure.Due = time.UnixMicro(*s.DueTimeUnixUs)
	}
	for _, job := range s.UnfinishedJobs {
		erasure.UnfinishedJobs = append(erasure.UnfinishedJobs, UnfinishedJob{Group: job.Group, JobID: job.JobId})
	}
	return erasure
}
